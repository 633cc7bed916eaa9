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
	// dataWithin bounds a request to the queue: the wait for a leader, and the leader's own limit for a write.
	dataWithin = 8 * time.Second
	// smallAnswer is the size in bytes up to which an answer fits into the buffers of its connection.
	smallAnswer = 16 << 10
	// callerTakes is how long a caller may take for a value, or for one piece of a file.
	callerTakes = time.Minute
)

// Data is what the routes of values and files need.
type Data struct {
	Public bool // everybody may use data
	Ask    func(context.Context, *wire.DataRequest) (*wire.DataResponse, error)
	// Upload is async.Uploader.File.
	Upload   func(ctx context.Context, body async.Body, hashed bool, finish func(*wire.DataUpload)) (uint64, error)
	Download func(context.Context, *wire.StoredFile) io.ReadCloser
	// DownloadRange reads a part of a file.
	DownloadRange func(ctx context.Context, file *wire.StoredFile, offset, length uint64) io.ReadCloser
	// Values and Files bound the requests, and the bodies in memory. Uploads and Downloads bound the larger files.
	Values, Files             *message.Budget
	Uploads, Downloads, Polls *quota.Pool
	Ending                    <-chan struct{} // is closed when the edge stops
	Log                       *slog.Logger
	seldom                    *seldom
	watches                   *watches
	sending                   *sync.Map // the large answers that are being sent
}

// dataTables has the table of each family of data, and zero for other families.
var dataTables = [route.Home + 1]wire.DataTable{
	route.Sets: wire.DataTable_DATA_TABLE_SETS, route.Set: wire.DataTable_DATA_TABLE_SETS,
	route.Counter:  wire.DataTable_DATA_TABLE_SETS,
	route.Hashsets: wire.DataTable_DATA_TABLE_HASHSETS, route.Hashset: wire.DataTable_DATA_TABLE_HASHSETS,
	route.Files: wire.DataTable_DATA_TABLE_FILES, route.File: wire.DataTable_DATA_TABLE_FILES,
}

// HandleData answers /data/sets, /data/hashsets and /data/files.
func (a *API) HandleData(o Data) {
	o.seldom, o.watches, o.sending = &seldom{}, &watches{by: map[version]*watch{}}, &sync.Map{}
	a.public = o.Public
	for family, table := range dataTables {
		if table != 0 {
			a.Handle(route.Family(family), o.serve)
		}
	}
}

// mayUseData finds the namespace whose data the caller uses. False: mayUseData has refused the request.
func (a *API) mayUseData(w http.ResponseWriter, r *http.Request, in *Request) bool {
	if !a.public && !a.Synced() { // the table tells which caller is a function, and of which namespace
		noTable(w)
		return false
	}
	if a.public && !a.checkDataOrigin(w, r, in) {
		return false
	}
	insider := a.insider(in, nil) || !a.public && a.awaitRun(r, in) && a.insider(in, nil)
	switch {
	case !a.public && !insider:
		problem.Write(w, data.NotFound())
		return false
	case !insider && a.Keys != nil && in.Holder == "":
		refuseKey(w, false)
		return false
	}
	known := true
	if !a.public && !in.Caller.Page {
		in.namespace, known = a.Functions.DataOf(in.Caller.Addr)
	}
	switch named := data.ParseQuery(in.Query)["namespace"]; {
	case named == "":
	case !in.Caller.Internal && (!insider || !slices.Contains(a.Functions.TrustedIn(in.Caller.Addr), named)):
		problem.Write(w, data.NotFound())
		return false
	case !in.Caller.Internal: // a function has named its own namespace
	case !function.ValidName(named):
		badRequest(w, "namespace is the name of a namespace, such as team-a.")
		return false
	default:
		in.namespace, known = a.Functions.DataNamed(named)
	}
	if !known {
		data.WriteProblem(w, data.Unavailable("the function table does not tell the namespace of this request yet. "+
			"The table tells when a function exists and the scalers run this release."))
	}
	return known
}

// dataRequest reads the head of a request. nil: dataRequest has refused the request.
func dataRequest(w http.ResponseWriter, r *http.Request, in *Request) *wire.DataRequest {
	ask := &wire.DataRequest{
		Method: r.Method, Table: dataTables[in.Family], Namespace: in.namespace, Id: []byte(in.Name),
		Query: []byte(in.Query), IfMatch: lines(r.Header["If-Match"]), IfNoneMatch: lines(r.Header["If-None-Match"]),
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		ask.Method = http.MethodGet // the queue knows only GET, POST and DELETE
		return ask
	}
	switch {
	case r.Method == http.MethodPut:
		if !data.ValidID(in.Name) {
			refuseID(w)
			return nil
		}
		ask.Method = http.MethodPost
	case in.Family == route.Counter:
		ask.Count = strings.ToLower(strings.ToValidUTF8(in.Params[0], "?"))
	case r.Method == http.MethodPost:
		id := in.Name
		if strings.TrimSpace(id) == "" {
			id = data.ParseQuery(in.Query)["id"]
		}
		if id != "" && !data.ValidID(id) {
			refuseID(w)
			return nil
		}
		ask.Id = []byte(id)
	}
	if keys := r.Header[message.HeaderIdempotencyKey]; keys != nil {
		options, err := message.OptionsFrom(http.Header{message.HeaderIdempotencyKey: keys})
		if err != nil {
			badRequest(w, err.Error()+".")
			return nil
		}
		ask.IdempotencyKey = options.Key
	}
	return ask
}

// refuseID refuses a write to an invalid id before its body is read.
func refuseID(w http.ResponseWriter) {
	w.Header().Set("Connection", "close") // or the body would be read
	data.WriteInvalidID(w)
}

func lines(values []string) (all [][]byte) {
	for _, value := range values {
		all = append(all, []byte(value))
	}
	return all
}

func (o Data) serve(w http.ResponseWriter, r *http.Request, in *Request) {
	ask := dataRequest(w, r, in)
	if ask == nil {
		return
	}
	if w.Header()["Access-Control-Allow-Origin"] != nil {
		w.Header().Set("Access-Control-Expose-Headers",
			"ETag, Link, Retry-After, Outcome, Content-Disposition, Content-Range, Accept-Ranges, "+data.HeaderDetail)
	}
	var waited *wire.DataResponse
	if ask.GetMethod() == http.MethodGet && in.Name != "" {
		var ok bool
		if waited, ok = o.wait(w, r, in, ask); !ok {
			return
		}
	}
	budget := o.Values
	if in.Family == route.Files || r.Method == http.MethodPut {
		budget = o.Files
	}
	share, err := budget.Begin(in.Counted())
	if err != nil {
		refuseData(w, r, in, err)
		return
	}
	defer share.Release()
	switch {
	case waited != nil:
		o.answer(w, r, in, waited, share)
		return
	case r.Method == http.MethodPost && in.Family == route.Files, r.Method == http.MethodPut:
		o.putFile(w, r, in, ask, share)
		return
	case r.Method == http.MethodPost && in.Family != route.Counter:
		serve.Forgo(r) // a write that the queue has is done even if the caller leaves
		if ask.Body, err = message.Body(w, r, min(data.MaxValue, in.limit.Bytes), share); err != nil {
			refuseData(w, r, in, err)
			return
		}
	}
	if answer := o.ask(w, r, ask); answer != nil {
		o.answer(w, r, in, answer, share)
	}
}

// ask asks the leader of the queue. nil: ask has told the caller why there is no answer.
func (o Data) ask(w http.ResponseWriter, r *http.Request, ask *wire.DataRequest) *wire.DataResponse {
	ctx, cancel := context.WithTimeout(r.Context(), dataWithin)
	defer cancel()
	answer, err := o.Ask(ctx, ask)
	if err != nil {
		o.unanswered(w, r, ask, err)
		return nil
	}
	return answer
}

func (o Data) unanswered(w http.ResponseWriter, r *http.Request, ask *wire.DataRequest, err error) {
	p := data.Unavailable("the queue has no majority or cannot be reached. Ask again.")
	switch {
	case errors.Is(err, queueclient.ErrUnknown):
		p = data.Unknown(ask.GetIdempotencyKey() != "")
	case errors.Is(err, queueclient.ErrFull):
		p = data.Busy("too many writes wait for the queue. Send the write again.", time.Second)
	case errors.Is(err, queueclient.ErrOlder):
		p = data.Unavailable(data.Older)
	}
	if r.Context().Err() == nil {
		o.seldom.warn(o.Log, "the queue did not answer about data", err)
	}
	data.WriteProblem(w, p)
}

// answer passes on the leader's answer. share counts a large body while the caller takes the body.
func (o Data) answer(
	w http.ResponseWriter, r *http.Request, in *Request, response *wire.DataResponse, share *message.Share,
) {
	if response.GetFile() != nil {
		share.Release()
		o.sendFile(w, r, in, response)
		return
	}
	answer := response.GetAnswer()
	size := len(answer.GetBody())
	if size > smallAnswer {
		if _, counted := o.sending.LoadOrStore(answer, nil); !counted { // waiters share one answer
			defer o.sending.Delete(answer)
			if err := share.Take(int64(size)); err != nil {
				refuseData(w, r, in, err)
				return
			}
		}
		control := http.NewResponseController(w)
		_ = control.SetWriteDeadline(time.Now().Add(callerTakes)) // writers of tests have none
		defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	}
	if answer.GetStatus() == http.StatusOK {
		if in.Family == route.File {
			sendSmallFile(w, r, answer)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(size))
	}
	passOn(w, answer)
}

// refuseData answers why the edge has not taken a request or its body.
func refuseData(w http.ResponseWriter, r *http.Request, in *Request, err error) {
	switch {
	case errors.Is(err, message.ErrTooLarge) && dataTables[in.Family] != wire.DataTable_DATA_TABLE_FILES:
		problem.Write(w, data.TooLarge(fmt.Sprintf(
			"A value may have %d bytes, and no setting raises this limit. POST /data/files takes up to EDGE_MAX_BODY_BYTES.",
			min(data.MaxValue, in.limit.Bytes))))
	case errors.Is(err, message.ErrFull):
		data.WriteProblem(w, data.Busy("this edge holds as many requests about data as it may. Ask again.", time.Second))
	default:
		refuseBody(w, r, err, in.limit)
	}
}
