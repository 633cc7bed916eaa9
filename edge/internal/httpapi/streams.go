package httpapi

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
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// StreamRoutes serves /publish-stream and /data/streams. The edge identifies the caller, and the queue's leader, which
// knows each stream's visibility and namespace, decides on access.
type StreamRoutes struct {
	// IsAdministrationPublic lets every caller read and administer public streams.
	IsAdministrationPublic bool
	// Publish appends a message; see queueclient.Client.Publish.
	Publish func(context.Context, *wire.PublishMessage) (*wire.OpResult, error)
	// Upload stores a large body in parts, and then calls publish; see async.Uploader.UploadMessageBody.
	Upload func(
		ctx context.Context, body async.Body, kind wire.CallerKind, publish func(*wire.PublishMessage) (isRefused bool),
	) error
	// SendToQueue sends any other request to the queue's leader.
	SendToQueue func(context.Context, *wire.StreamRequest) (*wire.StreamResponse, error)
	// List returns all streams with their subscriptions.
	List func(context.Context) ([]streams.Stream, error)
	// Budget limits the number and memory of the requests in progress. UploadSlots and DownloadSlots limit the
	// transfers of large bodies. None is shared with async calls, so that publishers cannot shut those out.
	Budget                     *message.Budget
	UploadSlots, DownloadSlots *quota.Pool
	Log                        *slog.Logger

	api                *API
	warnings           throttledLog
	maxInlineBodyBytes int64
}

// HandleStreams registers /publish-stream and /data/streams.
func (a *API) HandleStreams(routes *StreamRoutes) {
	routes.api, routes.maxInlineBodyBytes = a, inlineBodyLimit(a.RequestLimits)
	a.streams = routes
	a.PublicStreams = routes.IsAdministrationPublic
	a.SetPrecheck(route.Streams, routes.precheckAdministration)
	a.SetPrecheck(route.Stream, routes.precheckAdministration)
	a.Handle(route.PublishStream, routes.servePublish)
	a.Handle(route.Streams, routes.serveAdministration)
	a.Handle(route.Stream, routes.serveAdministration)
}

// isPublicStreamAdministration reports whether a family's routes are open to external callers by
// EDGE_STREAMS_VISIBILITY. They then have the same CORS policy as public data.
func (a *API) isPublicStreamAdministration(family route.Family) bool {
	return (family == route.Streams || family == route.Stream) && a.PublicStreams
}

// identifyCaller describes the caller for the queue. It returns nil after refusing the request.
func (s *StreamRoutes) identifyCaller(w http.ResponseWriter, info *RequestInfo) *wire.StreamCaller {
	a := s.api
	if !a.FunctionTableSynced() { // the function table maps callers to namespaces
		refuseFunctionTableNotSynced(w)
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
func (s *StreamRoutes) serveAdministration(w http.ResponseWriter, r *http.Request, info *RequestInfo) {
	pattern, item := parseStreamPath(info.Subpath)
	if info.Action(r.Method) == access.Publish {
		info.Family = route.PublishStream // for the metrics
		s.servePublish(w, r, info)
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
		Operation: streamOperations[method+" "+pattern], Caller: caller, Stream: info.Name, Item: []byte(item),
		Query: []byte(info.Query),
	}
	if strings.HasPrefix(pattern, "functions/") {
		request.Item = []byte(s.api.canonicalFunctionName(item))
	}
	switch {
	case info.Family == route.Streams:
		request.Operation = wire.StreamOperation_STREAM_OPERATION_LIST
	case !function.ValidStreamName(info.Name):
		streams.WriteProblem(w, streams.InvalidName())
		return
	case r.Method == http.MethodPost &&
		(pattern == "functions/{}/read" || strings.HasPrefix(pattern, "functions/{}/ack/")):
		s.refuseManualDelivery(w, r, info, request)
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
		refuseBody(w, r, err, info.bodyLimit)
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
func (s *StreamRoutes) precheckAdministration(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	if info.Action(r.Method) == access.Publish {
		return true
	}
	if s.IsAdministrationPublic && !s.api.checkDataOrigin(w, r, info) {
		return false
	}
	return s.identifyCaller(w, info) != nil
}

// refuseManualDelivery responds with 501 to a caller that may see the stream, and with 404 to any other.
func (s *StreamRoutes) refuseManualDelivery(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, request *wire.StreamRequest,
) {
	request.Operation, request.Query = wire.StreamOperation_STREAM_OPERATION_GET, nil
	response := s.queryQueueLeader(w, r, request)
	switch {
	case response == nil:
	case response.GetAnswer().GetStatus() != http.StatusOK:
		relayStreamResponse(w, info, response.GetAnswer())
	default:
		WriteNotImplemented(w, "Reading and acknowledging messages by hand is not implemented, because SlimFaas delivers "+
			"every message to its subscribers. Subscribe with "+function.AnnotationSubscribeStream+", or use GET "+
			"/data/streams/{stream}/messages to read messages without consuming them.")
	}
}

// checkStreamCallback reports whether the caller may report the result of a call, and refuses the request if not. Only
// internal callers may do so for a message of a private stream, even if the function is public.
func (a AsyncRoutes) checkStreamCallback(w http.ResponseWriter, r *http.Request, info *RequestInfo, id callid.ID) bool {
	s := a.api.streams
	if s == nil || !id.IsStreamDelivery() || info.Caller.MayFor(access.ReportAnyMessage, info.Function) {
		return true
	}
	ctx, cancel := context.WithTimeout(r.Context(), queueTimeout)
	defer cancel()
	found, err := a.GetCall(ctx, &wire.GetCallRequest{Id: id[:]})
	if err != nil {
		s.writeQueueError(w, r, err, "")
		return false
	}
	if found.GetCall() == nil {
		return true // the callback will be ignored
	}
	return s.checkPublish(w, r, info, found.GetCall().GetStream(), &wire.StreamCaller{})
}

// checkPublish asks the queue whether a caller may publish to a stream, and refuses the request if not.
func (s *StreamRoutes) checkPublish(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, stream string, caller *wire.StreamCaller,
) bool {
	response := s.queryQueueLeader(w, r, &wire.StreamRequest{
		Operation: wire.StreamOperation_STREAM_OPERATION_CHECK_PUBLISH, Caller: caller, Stream: stream,
	})
	isAllowed := response.GetAnswer().GetStatus() == http.StatusNoContent
	if response != nil && !isAllowed {
		relayStreamResponse(w, info, response.GetAnswer())
	}
	return isAllowed
}

// queryQueueLeader sends a request to the queue's leader. On failure it writes the error response and returns nil.
func (s *StreamRoutes) queryQueueLeader(
	w http.ResponseWriter, r *http.Request, request *wire.StreamRequest,
) *wire.StreamResponse {
	ctx, cancel := context.WithTimeout(r.Context(), dataTimeout)
	defer cancel()
	response, err := s.SendToQueue(ctx, request)
	if err != nil {
		s.writeQueueError(w, r, err, "Read the stream to check, or repeat the request.")
	}
	return response
}

// writeQueueError responds to a request that failed with err. advice says what to do if its outcome is unknown.
func (s *StreamRoutes) writeQueueError(w http.ResponseWriter, r *http.Request, err error, advice string) {
	p := streams.Unavailable("the queue is unreachable or has no quorum. Retry the request.")
	switch {
	case errors.Is(err, queueclient.ErrOutcomeUnknown):
		p = streams.OutcomeUnknown(advice)
	case errors.Is(err, queueclient.ErrFull):
		p = streams.Full("too many messages are waiting for the queue. Retry later.")
	case errors.Is(err, queueclient.ErrLeaderTooOld):
		p = streams.Unavailable(streams.ReasonOutdatedQueue)
	}
	if r.Context().Err() == nil {
		s.warnings.warn(s.Log, "stream request to the queue failed", err)
	}
	streams.WriteProblem(w, p)
}

// relayStreamResponse writes a response of the queue's leader, whose errors already have the fields of stream errors.
func relayStreamResponse(w http.ResponseWriter, info *RequestInfo, response *wire.AskResponse) {
	info.writer.addsStreamFields = false
	controller := http.NewResponseController(w)
	_ = controller.SetWriteDeadline(time.Now().Add(dataWriteTimeout)) // test writers do not support deadlines
	defer func() { _ = controller.SetWriteDeadline(time.Time{}) }()
	relayResponse(w, response)
}

// serveBody sends the body of a message, or a range of it. It reads one chunk at a time from the queue. If the message
// expires meanwhile, it aborts the response so that the caller notices that the body is incomplete.
func (s *StreamRoutes) serveBody(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, request *wire.StreamRequest,
) {
	if !acquireTransferSlot(w, info, s.DownloadSlots) {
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
	reply, byteRange, ok := selectFileRange(w, r, response.GetAnswer(), response.GetBodySize())
	if !ok {
		return
	}
	relayResponse(w, reply)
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
		_ = controller.SetWriteDeadline(time.Now().Add(dataWriteTimeout)) // test writers do not support deadlines
		_, err := w.Write(chunk)
		if err != nil || len(chunk) == 0 {
			panic(http.ErrAbortHandler)
		}
		offset += uint64(len(chunk))
	}
}

// readChunk returns the next chunk of a message's body, or nil if it cannot be read.
func (s *StreamRoutes) readChunk(ctx context.Context, request *wire.StreamRequest) []byte {
	ctx, cancel := context.WithTimeout(ctx, dataTimeout)
	defer cancel()
	response, err := s.SendToQueue(ctx, request)
	if err != nil || response.GetAnswer().GetStatus() != http.StatusOK {
		return nil
	}
	return response.GetAnswer().GetBody()
}
