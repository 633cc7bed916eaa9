// Package streamapi serves /publish-stream and /data/streams.
package streamapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Queue is the part of *queueclient.Client that the stream routes use.
type Queue interface {
	// Publish appends a message.
	Publish(context.Context, *wire.PublishMessage) (*wire.OpResult, error)
	// ForwardStreamRequest sends any other request to the queue's leader.
	ForwardStreamRequest(context.Context, *wire.StreamRequest) (*wire.StreamResponse, error)
}

// Uploader stores large messages. *async.Uploader implements it.
type Uploader interface {
	// UploadMessageBody stores a body in parts, and then calls publish.
	UploadMessageBody(
		ctx context.Context, body async.Body, kind wire.CallerKind, bodyHash *storedrequest.BodyHash,
		publish func(*wire.PublishMessage) (isRefused bool),
	) error
}

// Routes serves /publish-stream and /data/streams. The edge identifies the caller, and the queue's leader, which
// knows each stream's visibility and namespace, decides on access.
type Routes struct {
	// IsAdministrationPublic lets every caller read and administer public streams.
	IsAdministrationPublic bool
	Queue                  Queue
	Uploader               Uploader
	// Budget limits the number and memory of the requests in progress. UploadSlots and DownloadSlots limit the
	// transfers of large bodies. None is shared with async calls, so that publishers cannot shut those out.
	Budget                     *storedrequest.Budget
	UploadSlots, DownloadSlots *quota.Pool
	Log                        *slog.Logger

	api                *httpapi.API
	warnings           httpapi.ThrottledLog
	maxInlineBodyBytes int64
}

// Register registers /publish-stream and /data/streams.
func Register(api *httpapi.API, routes *Routes) {
	routes.api, routes.maxInlineBodyBytes = api, httpapi.InlineBodyLimit(api.RequestLimits)
	api.PublicStreams = routes.IsAdministrationPublic
	api.SetPrecheck(route.Streams, routes.precheckAdministration)
	api.SetPrecheck(route.Stream, routes.precheckAdministration)
	api.Handle(route.PublishStream, routes.servePublish)
	api.Handle(route.Streams, routes.serveAdministration)
	api.Handle(route.Stream, routes.serveAdministration)
}

// identifyCaller describes the caller for the queue. It returns nil after refusing the request.
func (s *Routes) identifyCaller(w http.ResponseWriter, info *httpapi.RequestInfo) *wire.StreamCaller {
	a := s.api
	if !a.FunctionTable.Synced() { // the function table maps callers to namespaces
		httpapi.RefuseFunctionTableNotSynced(w)
		return nil
	}
	caller, ok := info.Caller.StreamCaller()
	if !ok {
		streams.WriteProblem(w, streams.Unavailable(
			"the caller's namespace is not known yet. Retry the request, and check that the scalers are upgraded."))
		return nil
	}
	return caller
}

// streamOperations maps a method and the path after a stream's name, with {} for a message ID or a function's name, to
// its operation.
var streamOperations = map[string]wire.StreamOperation{
	"GET ":                     wire.StreamOperation_STREAM_OPERATION_LIST_MESSAGES,
	"DELETE ":                  wire.StreamOperation_STREAM_OPERATION_DELETE,
	"GET metadata":             wire.StreamOperation_STREAM_OPERATION_GET,
	"GET messages":             wire.StreamOperation_STREAM_OPERATION_LIST_MESSAGES,
	"GET messages/{}":          wire.StreamOperation_STREAM_OPERATION_GET_MESSAGE,
	"GET messages/{}/body":     wire.StreamOperation_STREAM_OPERATION_READ_BODY,
	"GET functions":            wire.StreamOperation_STREAM_OPERATION_LIST_SUBSCRIPTIONS,
	"GET functions/{}":         wire.StreamOperation_STREAM_OPERATION_GET_SUBSCRIPTION,
	"POST functions/{}":        wire.StreamOperation_STREAM_OPERATION_SUBSCRIBE,
	"DELETE functions/{}":      wire.StreamOperation_STREAM_OPERATION_UNSUBSCRIBE,
	"GET functions/{}/replay":  wire.StreamOperation_STREAM_OPERATION_PREVIEW_REPLAY,
	"POST functions/{}/replay": wire.StreamOperation_STREAM_OPERATION_REPLAY,
}

// parseStreamPath splits the raw path after a stream's name into a key of streamOperations, without the method, and
// the decoded parameter.
func parseStreamPath(subpath string) (pattern, item string) {
	segments := strings.Split(strings.TrimSuffix(strings.TrimPrefix(subpath, "/"), "/"), "/")
	if len(segments) > 1 {
		item, _ = url.PathUnescape(segments[1]) // an invalid escape names nothing
		segments[1] = "{}"
	}
	return strings.ToLower(strings.Join(segments, "/")), item
}

// serveAdministration serves the routes under /data/streams.
func (s *Routes) serveAdministration(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
	pattern, item := parseStreamPath(info.Subpath)
	if info.Action(r.Method) == access.Publish {
		info.Family = route.PublishStream // for the metrics
		s.servePublish(w, r, info)
		return
	}
	if info.Family == route.Stream && !s.addressStream(w, r, info) {
		return
	}
	caller := s.identifyCaller(w, info)
	if caller == nil {
		return
	}
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	request := &wire.StreamRequest{
		Operation: streamOperations[method+" "+pattern],
		Caller:    caller,
		Stream:    info.Name,
		Item:      []byte(item),
		Query:     []byte(info.Query),
	}
	if strings.HasPrefix(pattern, "functions/") {
		request.Item = []byte(s.subscriberName(info, item))
	}
	switch {
	case info.Family == route.Streams:
		request.Operation = wire.StreamOperation_STREAM_OPERATION_LIST
	case r.Method == http.MethodPost &&
		(pattern == "functions/{}/read" || strings.HasPrefix(pattern, "functions/{}/ack/")):
		s.refuseNotImplemented(w, r, info, request, detailManualDelivery)
		return
	case method == http.MethodGet && pattern == "messages/{}/deliveries":
		s.refuseNotImplemented(w, r, info, request, detailDeliveries)
		return
	case request.GetOperation() == wire.StreamOperation_STREAM_OPERATION_UNSPECIFIED:
		streams.WriteProblem(w, streams.NotFound())
		return
	case request.GetOperation() == wire.StreamOperation_STREAM_OPERATION_READ_BODY:
		s.serveBody(w, r, info, request)
		return
	}
	reservation, err := s.Budget.Reserve(info.QuotaKey())
	if err != nil {
		httpapi.RefuseBody(w, r, err, info.BodyLimit)
		return
	}
	defer reservation.Release()
	if response := s.queryQueueLeader(w, r, request); response != nil {
		if streams.IsChange(request.GetOperation()) && response.GetAnswer().GetStatus() < http.StatusBadRequest {
			s.Log.Info("stream changed by request", "method", r.Method, "stream", info.Name, "path", info.Subpath)
		}
		relayStreamResponse(w, info, response.GetAnswer())
	}
}

// precheckAdministration refuses pages of other origins, and callers that cannot be identified yet.
func (s *Routes) precheckAdministration(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) bool {
	if info.Action(r.Method) == access.Publish {
		return true
	}
	if s.IsAdministrationPublic && !s.api.CheckDataOrigin(w, r, info) {
		return false
	}
	return s.identifyCaller(w, info) != nil
}

// What to use in place of the routes of SlimFaas for .NET that are not implemented.
const (
	detailManualDelivery = "Reading and acknowledging messages by hand is not implemented, because SlimFaas delivers " +
		"every message to its subscribers. Subscribe with " + function.AnnotationSubscribeStream + ", or use GET " +
		"/data/streams/{stream}/messages to read messages without consuming them."
	detailDeliveries = "Listing the deliveries of a message is not implemented, because SlimFaas stores nothing for " +
		"each replica. GET /data/streams/{stream}/functions shows how far each subscriber is, and " +
		"`slimfaas calls FUNCTION` lists its unfinished deliveries."
)

// refuseNotImplemented responds with 501 to a caller that may see the stream, and with 404 to any other.
func (s *Routes) refuseNotImplemented(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, request *wire.StreamRequest, detail string,
) {
	request.Operation = wire.StreamOperation_STREAM_OPERATION_GET
	request.Query = nil
	response := s.queryQueueLeader(w, r, request)
	switch {
	case response == nil:
	case response.GetAnswer().GetStatus() != http.StatusOK:
		relayStreamResponse(w, info, response.GetAnswer())
	default:
		httpapi.WriteNotImplemented(w, detail)
	}
}

// checkPublish asks the queue whether a caller may publish to a stream, and refuses the request if not.
func (s *Routes) checkPublish(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, request *wire.StreamRequest,
) bool {
	request.Operation = wire.StreamOperation_STREAM_OPERATION_CHECK_PUBLISH
	response := s.queryQueueLeader(w, r, request)
	isAllowed := response.GetAnswer().GetStatus() == http.StatusNoContent
	if response != nil && !isAllowed {
		relayStreamResponse(w, info, response.GetAnswer())
	}
	return isAllowed
}

// queryQueueLeader sends a request to the queue's leader. On failure it writes the error response and returns nil.
func (s *Routes) queryQueueLeader(
	w http.ResponseWriter, r *http.Request, request *wire.StreamRequest,
) *wire.StreamResponse {
	ctx, cancel := context.WithTimeout(r.Context(), httpapi.DataTimeout)
	defer cancel()
	response, err := s.Queue.ForwardStreamRequest(ctx, request)
	if err != nil {
		s.writeQueueError(w, r, err, "Read the stream to check, or repeat the request.")
	}
	return response
}

// writeQueueError responds to a request that failed with err. advice says what to do if its outcome is unknown.
func (s *Routes) writeQueueError(w http.ResponseWriter, r *http.Request, err error, advice string) {
	problems := httpapi.QueueProblems{
		Unreachable: streams.Unavailable(httpapi.ReasonUnreachable),
		Full:        streams.Full("too many messages are waiting for the queue. Retry later."),
	}
	if errors.Is(err, queueclient.ErrOutcomeUnknown) { // the client knows which requests are changes
		problems.Unknown = streams.OutcomeUnknown(advice)
	}
	if r.Context().Err() == nil {
		s.warnings.Warn(s.Log, "stream request to the queue failed", err)
	}
	streams.WriteProblem(w, problems.For(err))
}

// relayStreamResponse writes a response of the queue's leader, whose errors already have the fields of stream errors.
func relayStreamResponse(w http.ResponseWriter, info *httpapi.RequestInfo, response *wire.AskResponse) {
	info.OmitStreamFields()
	controller := http.NewResponseController(w)
	_ = controller.SetWriteDeadline(time.Now().Add(httpapi.DataWriteTimeout)) // test writers do not support deadlines
	defer func() { _ = controller.SetWriteDeadline(time.Time{}) }()
	httpapi.RelayResponse(w, response)
}

// serveBody sends the body of a message, or a range of it. It reads one chunk at a time from the queue. If the message
// expires meanwhile, it aborts the response so that the caller notices that the body is incomplete.
func (s *Routes) serveBody(
	w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo, request *wire.StreamRequest,
) {
	if !httpapi.AcquireTransferSlot(w, info, s.DownloadSlots) {
		return
	}
	defer s.DownloadSlots.Release(info.QuotaKey(), 1)
	response := s.queryQueueLeader(w, r, request)
	if response == nil {
		return
	}
	if response.GetAnswer().GetStatus() != http.StatusOK {
		relayStreamResponse(w, info, response.GetAnswer())
		return
	}
	reply, byteRange, ok := httpapi.SelectFileRange(w, r, response.GetAnswer(), response.GetBodySize())
	if !ok {
		return
	}
	httpapi.RelayResponse(w, reply)
	if r.Method == http.MethodHead {
		return
	}
	controller := http.NewResponseController(w)
	defer func() { _ = controller.SetWriteDeadline(time.Time{}) }()
	chunk := response.GetAnswer().GetBody()
	chunk = chunk[min(byteRange.Offset, uint64(len(chunk))):]
	for offset, end := byteRange.Offset, byteRange.Offset+byteRange.Length; offset < end; chunk = nil {
		if len(chunk) == 0 {
			request.Offset = offset
			chunk = s.readChunk(r.Context(), request)
		}
		chunk = chunk[:min(uint64(len(chunk)), end-offset)]
		_ = controller.SetWriteDeadline(time.Now().Add(httpapi.DataWriteTimeout)) // test writers do not support deadlines
		_, err := w.Write(chunk)
		if err != nil || len(chunk) == 0 {
			panic(http.ErrAbortHandler)
		}
		offset += uint64(len(chunk))
	}
}

// readChunk returns the next chunk of a message's body, or nil if it cannot be read.
func (s *Routes) readChunk(ctx context.Context, request *wire.StreamRequest) []byte {
	ctx, cancel := context.WithTimeout(ctx, httpapi.DataTimeout)
	defer cancel()
	response, err := s.Queue.ForwardStreamRequest(ctx, request)
	if err != nil || response.GetAnswer().GetStatus() != http.StatusOK {
		return nil
	}
	return response.GetAnswer().GetBody()
}
