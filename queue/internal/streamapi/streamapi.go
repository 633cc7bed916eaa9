// Package streamapi implements the HTTP routes of streams on the queue's leader. An edge has identified the caller and
// parsed the path. This package decides on access, reads the state of fsm/stream, passes changes to package streams,
// and builds the HTTP response.
package streamapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Node is the part of the Raft node that the routes use. See rpc.Node for details.
type Node interface {
	ReadBarrier(ctx context.Context) error
	View(read func(*fsm.Machine))
	Payload(seq uint64) ([]byte, error)
	BodyPart(seq uint64, number uint32) ([]byte, error)
}

// API serves the stream routes.
type API struct {
	Node    Node
	Streams *streams.Service
	Table   *functiontable.Table
	Names   *naming.Resolver

	reads readTimes
}

// request is the state of one request. The handlers are its methods.
type request struct {
	*API
	*wire.StreamRequest
	query      data.Query
	storedName string // of the requested stream
	// viewState sets snapshot and directory.
	snapshot  api.Snapshot
	directory streams.Directory
	w         httpapi.Recorder
	bodySize  uint64
}

// handlers return the value to send as JSON, or nil if they have written the response or it is 204.
var handlers = map[wire.StreamOperation]func(*request, context.Context) (any, error){
	wire.StreamOperation_STREAM_OPERATION_LIST:               (*request).listStreams,
	wire.StreamOperation_STREAM_OPERATION_GET:                (*request).getStream,
	wire.StreamOperation_STREAM_OPERATION_DELETE:             (*request).deleteStream,
	wire.StreamOperation_STREAM_OPERATION_LIST_MESSAGES:      (*request).listMessages,
	wire.StreamOperation_STREAM_OPERATION_GET_MESSAGE:        (*request).getMessage,
	wire.StreamOperation_STREAM_OPERATION_READ_BODY:          (*request).readBody,
	wire.StreamOperation_STREAM_OPERATION_LIST_SUBSCRIPTIONS: (*request).listSubscriptions,
	wire.StreamOperation_STREAM_OPERATION_GET_SUBSCRIPTION:   (*request).getSubscription,
	wire.StreamOperation_STREAM_OPERATION_SUBSCRIBE:          (*request).subscribe,
	wire.StreamOperation_STREAM_OPERATION_UNSUBSCRIBE:        (*request).unsubscribe,
	wire.StreamOperation_STREAM_OPERATION_REPLAY:             (*request).replay,
	wire.StreamOperation_STREAM_OPERATION_PREVIEW_REPLAY:     (*request).replay,
	wire.StreamOperation_STREAM_OPERATION_CHECK_PUBLISH:      (*request).checkPublish,
}

// Serve handles one forwarded request. An error comes from the Raft node, and means that the request may have to go to
// another node.
func (a *API) Serve(ctx context.Context, req *wire.StreamRequest) (*wire.StreamResponse, error) {
	r := &request{API: a, StreamRequest: req, query: data.ParseQuery(string(req.GetQuery())), w: httpapi.NewRecorder()}
	err := a.Node.ReadBarrier(ctx)
	if err != nil {
		return nil, err
	}
	var value any
	handle := handlers[req.GetOperation()]
	switch {
	case handle == nil:
		err = refuse(api.Unavailable(wire.DetailUnknownOp + "."))
	case req.GetStream() != "" && req.GetOperation() != wire.StreamOperation_STREAM_OPERATION_CHECK_PUBLISH:
		err = r.resolveStream()
	}
	if err == nil {
		value, err = handle(r, ctx)
	}
	switch {
	case err != nil:
		answer := refusalOf(err)
		if answer == nil {
			return nil, err
		}
		return &wire.StreamResponse{Answer: answer}, nil
	case value != nil:
		r.w.Header().Set("Content-Type", "application/json; charset=utf-8")
		r.w.Header().Set("Cache-Control", "no-store")
		r.w.WriteHeader(http.StatusOK)
		r.w.Response.Body, err = json.Marshal(value)
	case r.w.Response.GetStatus() == 0:
		r.w.WriteHeader(http.StatusNoContent)
	}
	return &wire.StreamResponse{Answer: r.w.Response, BodySize: r.bodySize}, err
}

// problemError is an error that is sent to the caller as a problem response.
type problemError problem.Problem

func (e *problemError) Error() string { return e.Detail }

func refuse(p problem.Problem) error { return (*problemError)(&p) }

// refusalOf returns the HTTP response for an error that refuses a request, and nil for an error of the Raft node.
func refusalOf(err error) *wire.AskResponse {
	var p problem.Problem
	if refusal, ok := errors.AsType[*problemError](err); ok {
		p = problem.Problem(*refusal)
	} else if refusal, ok := errors.AsType[*streams.Error](err); ok {
		p = problemOf(refusal)
	} else {
		return nil
	}
	w := httpapi.NewRecorder()
	api.WriteProblem(w, p)
	return w.Response
}

func problemOf(err *streams.Error) problem.Problem {
	switch err.Reason {
	case streams.NotFound:
		return api.NotFound() // the detail could reveal that a private stream exists
	case streams.Conflict:
		return problem.FromCode(wire.Code_CODE_CONFLICT, "Nothing was changed: "+err.Detail+".")
	case streams.Gone:
		return api.Gone(nil)
	case streams.Invalid:
		return api.BadRequest("Invalid request.", "Nothing was changed: "+err.Detail+".")
	case streams.TooLarge:
		return problem.FromCode(wire.Code_CODE_TOO_LARGE,
			"Nothing was changed: "+err.Detail+". Store large content with POST /data/files, and publish its ID.")
	case streams.Full:
		return api.Full(err.Detail + ". Retry later.")
	default:
		return api.Unavailable(err.Detail + ".")
	}
}

// viewState calls read with the state of all streams, which does not change during the call.
func (r *request) viewState(read func(*stream.State)) {
	r.Streams.View(func(m *fsm.Machine, d streams.Directory) {
		r.directory = d
		r.snapshot = api.Snapshot{CapturedAt: time.Now().UTC(), Revision: m.AppliedIndex()}
		read(fsm.StateOf[*stream.State](m))
	})
}

// viewStream calls read with the requested stream, if it exists and the caller may use it for the operation.
func (r *request) viewStream(read func(*stream.Stream, stream.Info) error) error {
	isAllowed := api.MayRead
	if api.IsChange(r.GetOperation()) {
		isAllowed = api.MayAdminister
	}
	err := refuse(api.NotFound())
	r.viewState(func(state *stream.State) {
		if s := state.Stream(r.storedName); s != nil && isAllowed(r.GetCaller(), scopeOf(s.Info())) {
			err = read(s, s.Info())
		}
	})
	return err
}

func scopeOf(info stream.Info) api.Scope {
	return api.Scope{Private: info.Private, Namespace: info.Namespace}
}
