package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// dataTimeout is the timeout for a request to the queue. It covers the wait for a leader and the leader's
	// own write timeout.
	dataTimeout = 8 * time.Second
	// maxUnbudgetedResponse is the size in bytes up to which a response fits into the socket buffers, and so
	// is not charged to the memory budget.
	maxUnbudgetedResponse = 16 << 10
	// dataWriteTimeout is how long a caller may take to read a value, or one chunk of a file.
	dataWriteTimeout = time.Minute
)

// Data holds the dependencies of the /data routes.
type Data struct {
	Public bool // external callers may use /data
	Ask    func(context.Context, *wire.DataRequest) (*wire.DataResponse, error)
	// Upload streams a file to the queue and calls finish once all parts are stored. See async.Uploader.File.
	Upload   func(ctx context.Context, body async.Body, hashed bool, finish func(*wire.DataUpload)) (uint64, error)
	Download func(context.Context, *wire.StoredFile) io.ReadCloser
	// DownloadRange reads a part of a file.
	DownloadRange func(ctx context.Context, file *wire.StoredFile, offset, length uint64) io.ReadCloser
	// Values and Files limit the concurrent requests and the memory for their bodies. Uploads and Downloads
	// limit the concurrent transfers of streamed files, and Polls the requests that wait for a change.
	Values, Files             *message.Budget
	Uploads, Downloads, Polls *quota.Pool
	Shutdown                  <-chan struct{} // closed when the edge shuts down
	Log                       *slog.Logger
	warnings                  *throttledLog
	watches                   *watchSet
	largeResponses            *sync.Map // the set of large responses that are being sent
}

// dataTables maps each /data route family to its table in the queue. It is zero for other families.
var dataTables = [route.Home + 1]wire.DataTable{
	route.Sets: wire.DataTable_DATA_TABLE_SETS, route.Set: wire.DataTable_DATA_TABLE_SETS,
	route.Counter:  wire.DataTable_DATA_TABLE_SETS,
	route.Hashsets: wire.DataTable_DATA_TABLE_HASHSETS, route.Hashset: wire.DataTable_DATA_TABLE_HASHSETS,
	route.Files: wire.DataTable_DATA_TABLE_FILES, route.File: wire.DataTable_DATA_TABLE_FILES,
}

// HandleData registers /data/sets, /data/hashsets and /data/files.
func (a *API) HandleData(o Data) {
	o.warnings, o.watches, o.largeResponses = &throttledLog{}, &watchSet{byVersion: map[valueVersion]*watch{}}, &sync.Map{}
	a.dataIsPublic = o.Public
	for family, table := range dataTables {
		if table != 0 {
			a.Handle(route.Family(family), o.serve)
		}
	}
}

// authorizeData reports whether the caller may use /data, and sets in.dataNamespace. If not, it has written
// the refusal.
func (a *API) authorizeData(w http.ResponseWriter, r *http.Request, in *Request) bool {
	if !a.dataIsPublic && !a.Synced() { // the function table maps callers to namespaces
		refuseNotSynced(w)
		return false
	}
	if a.dataIsPublic && !a.checkDataOrigin(w, r, in) {
		return false
	}
	internal := a.isInternal(in, nil) || !a.dataIsPublic && a.awaitJobRunAddress(r, in) && a.isInternal(in, nil)
	switch {
	case !a.dataIsPublic && !internal:
		problem.Write(w, data.NotFound())
		return false
	case !internal && a.Keys != nil && in.KeyHolder == "":
		refuseKey(w, false)
		return false
	}
	known := true
	if !a.dataIsPublic && !in.Caller.FromWebPage {
		in.dataNamespace, known = a.Functions.DataNamespaceOf(in.Caller.Addr)
	}
	switch requested := data.ParseQuery(in.Query)["namespace"]; {
	case requested == "":
	case !in.Caller.Internal && (!internal || !slices.Contains(a.Functions.TrustedIn(in.Caller.Addr), requested)):
		problem.Write(w, data.NotFound())
		return false
	case !in.Caller.Internal: // a replica requested its own namespace
	case !function.ValidName(requested):
		badRequest(w, "namespace is the name of a namespace, such as team-a.")
		return false
	default:
		in.dataNamespace, known = a.Functions.ResolveDataNamespace(requested)
	}
	if !known {
		data.WriteProblem(w, data.Unavailable("the function table does not tell the namespace of this request yet. "+
			"The table tells when a function exists and the scalers run this release."))
	}
	return known
}

// parseDataRequest builds the request for the queue, without a body. It returns nil after refusing an invalid
// request.
func parseDataRequest(w http.ResponseWriter, r *http.Request, in *Request) *wire.DataRequest {
	request := &wire.DataRequest{
		Method: r.Method, Table: dataTables[in.Family], Namespace: in.dataNamespace, Id: []byte(in.Name),
		Query: []byte(in.Query), IfMatch: toByteSlices(r.Header["If-Match"]),
		IfNoneMatch: toByteSlices(r.Header["If-None-Match"]),
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		request.Method = http.MethodGet // the queue knows only GET, POST and DELETE
		return request
	}
	switch {
	case r.Method == http.MethodPut:
		if !data.ValidID(in.Name) {
			refuseInvalidDataID(w)
			return nil
		}
		request.Method = http.MethodPost
	case in.Family == route.Counter:
		request.Count = strings.ToLower(strings.ToValidUTF8(in.Params[0], "?"))
	case r.Method == http.MethodPost:
		id := in.Name
		if strings.TrimSpace(id) == "" {
			id = data.ParseQuery(in.Query)["id"]
		}
		if id != "" && !data.ValidID(id) {
			refuseInvalidDataID(w)
			return nil
		}
		request.Id = []byte(id)
	}
	if keys := r.Header[message.HeaderIdempotencyKey]; keys != nil {
		options, err := message.ParseCallOptions(http.Header{message.HeaderIdempotencyKey: keys})
		if err != nil {
			badRequest(w, err.Error()+".")
			return nil
		}
		request.IdempotencyKey = options.IdempotencyKey
	}
	return request
}

// refuseInvalidDataID refuses a write to an invalid ID before its body is read.
func refuseInvalidDataID(w http.ResponseWriter) {
	w.Header().Set("Connection", "close") // otherwise net/http would drain the body
	data.WriteInvalidID(w)
}

func toByteSlices(values []string) (all [][]byte) {
	for _, value := range values {
		all = append(all, []byte(value))
	}
	return all
}

func (d Data) serve(w http.ResponseWriter, r *http.Request, in *Request) {
	request := parseDataRequest(w, r, in)
	if request == nil {
		return
	}
	if w.Header()["Access-Control-Allow-Origin"] != nil {
		w.Header().Set("Access-Control-Expose-Headers",
			"ETag, Link, Retry-After, Outcome, Content-Disposition, Content-Range, Accept-Ranges, "+data.HeaderDetail)
	}
	var changed *wire.DataResponse
	if request.GetMethod() == http.MethodGet && in.Name != "" {
		var ok bool
		changed, ok = d.waitForChange(w, r, in, request)
		if !ok {
			return
		}
	}
	budget := d.Values
	if in.Family == route.Files || r.Method == http.MethodPut {
		budget = d.Files
	}
	share, err := budget.Reserve(in.QuotaKey())
	if err != nil {
		refuseData(w, r, in, err)
		return
	}
	defer share.Release()
	switch {
	case changed != nil:
		d.writeResponse(w, r, in, changed, share)
		return
	case r.Method == http.MethodPost && in.Family == route.Files, r.Method == http.MethodPut:
		d.putFile(w, r, in, request, share)
		return
	case r.Method == http.MethodPost && in.Family != route.Counter:
		serve.IgnoreDisconnect(r) // a write sent to the queue is applied even if the caller disconnects
		request.Body, err = message.ReadBody(w, r, min(data.MaxValue, in.bodyLimit.Bytes), share)
		if err != nil {
			refuseData(w, r, in, err)
			return
		}
	}
	if response := d.queryLeader(w, r, request); response != nil {
		d.writeResponse(w, r, in, response, share)
	}
}

// queryLeader sends a request to the queue's leader. On failure it writes the error response and returns nil.
func (d Data) queryLeader(w http.ResponseWriter, r *http.Request, request *wire.DataRequest) *wire.DataResponse {
	ctx, cancel := context.WithTimeout(r.Context(), dataTimeout)
	defer cancel()
	response, err := d.Ask(ctx, request)
	if err != nil {
		d.writeQueueError(w, r, request, err)
		return nil
	}
	return response
}

func (d Data) writeQueueError(w http.ResponseWriter, r *http.Request, request *wire.DataRequest, err error) {
	p := data.Unavailable("the queue has no majority or cannot be reached. Ask again.")
	switch {
	case errors.Is(err, queueclient.ErrUnknown):
		p = data.OutcomeUnknown(request.GetIdempotencyKey() != "")
	case errors.Is(err, queueclient.ErrFull):
		p = data.Busy("too many writes wait for the queue. Send the write again.", time.Second)
	case errors.Is(err, queueclient.ErrLeaderTooOld):
		p = data.Unavailable(data.ReasonOutdatedQueue)
	}
	if r.Context().Err() == nil {
		d.warnings.warn(d.Log, "data request to the queue failed", err)
	}
	data.WriteProblem(w, p)
}

// writeResponse relays the leader's response. A large body is charged to share while the caller reads it.
func (d Data) writeResponse(
	w http.ResponseWriter, r *http.Request, in *Request, response *wire.DataResponse, share *message.Reservation,
) {
	if response.GetFile() != nil {
		share.Release()
		d.sendFile(w, r, in, response)
		return
	}
	reply := response.GetAnswer()
	size := len(reply.GetBody())
	if size > maxUnbudgetedResponse {
		if _, counted := d.largeResponses.LoadOrStore(reply, nil); !counted { // long polls share one response
			defer d.largeResponses.Delete(reply)
			if err := share.Grow(int64(size)); err != nil {
				refuseData(w, r, in, err)
				return
			}
		}
		control := http.NewResponseController(w)
		_ = control.SetWriteDeadline(time.Now().Add(dataWriteTimeout)) // test writers do not support deadlines
		defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	}
	if reply.GetStatus() == http.StatusOK {
		if in.Family == route.File {
			sendSmallFile(w, r, reply)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(size))
	}
	relayResponse(w, reply)
}

// refuseData writes the response for an error from reading or budgeting the body of a /data request.
func refuseData(w http.ResponseWriter, r *http.Request, in *Request, err error) {
	switch {
	case errors.Is(err, message.ErrTooLarge) && dataTables[in.Family] != wire.DataTable_DATA_TABLE_FILES:
		problem.Write(w, data.TooLarge(fmt.Sprintf(
			"A value may have %d bytes, and no setting raises this limit. POST /data/files takes up to EDGE_MAX_BODY_BYTES.",
			min(data.MaxValue, in.bodyLimit.Bytes))))
	case errors.Is(err, message.ErrFull):
		data.WriteProblem(w, data.Busy("this edge holds as many requests about data as it may. Ask again.", time.Second))
	default:
		refuseBody(w, r, err, in.bodyLimit)
	}
}
