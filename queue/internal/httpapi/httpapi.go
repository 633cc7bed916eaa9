// Package httpapi has the routes that the leader of the queue answers itself. An edge judges who asks, and passes the
// request on with the RPC Ask.
package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/stats"
	"github.com/slimfaas/slimfaas/shared/surface"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrNoRoute says that this release does not have a route that the edge has.
var ErrNoRoute = errors.New("this release has no such route")

// Queue is what the routes need of the leader.
type Queue interface {
	Calls
	// Read shows the state with all that was committed before.
	Read(ctx context.Context, read func(*fsm.Machine)) error
	// PublicName returns the name by which operators know the calls of a stored name.
	PublicName(stored string) string
	// NoStats says why no statistics are kept, for people; empty: they are kept.
	NoStats() string
	// Data says how much data the state has.
	Data(*fsm.Machine) data.Summary
	// ForgetWorkerNames removes names of departed workers.
	ForgetWorkerNames(ctx context.Context, names []string) error
}

// request of an operator.
type request struct {
	Queue
	function string // empty: the request names none
	query    url.Values
}

// route is one for operators.
type route struct {
	// handle gives the value that is answered as JSON. A refusal is answered as a problem. Any other error goes back to
	// the edge, which may ask another node.
	handle func(request, context.Context) (any, error)
	// answer has the type of that value, for Surface.
	answer any
}

var routes = map[string]route{
	"GET /async-calls":              {request.listCalls, []callview.Line{}},
	"DELETE /async-calls":           {request.cancelCalls, struct{ Cancelled uint64 }{}},
	"GET /data":                     {request.sumData, data.Summary{}},
	"GET /dead-letters":             {request.countDead, []deadCount{}},
	"GET /dead-letters/{}":          {request.listDead, []callview.Line{}},
	"DELETE /dead-letters/{}":       {request.purge, struct{ Purged uint64 }{}},
	"POST /dead-letters/{}":         {request.misdirected, nil},
	"POST /dead-letters/{}/redrive": {request.redrive, struct{ Redriven uint64 }{}},
	"GET /history":                  {request.history, stats.History{}},
	"GET /history/{}":               {request.history, stats.History{}},
	"GET /savings":                  {request.savings, stats.Savings{}},
	"GET /savings/{}":               {request.savings, stats.Savings{}},
	"GET /workers":                  {request.listWorkerNames, []workerName{}},
	"DELETE /workers/{}":            {request.forgetWorkerNames, forgottenNames{}},
}

// Surface lists the members of the answers for package surface.
func Surface() (facts []string) {
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		if answer := routes[name].answer; answer != nil {
			facts = append(facts, surface.JSON("json "+name, answer)...)
		}
	}
	return append(facts, surface.JSON("json GET /data/sets", []data.Listed{})...)
}

// refusal is an answer that tells the caller what to do.
type refusal struct {
	problem.Problem
	allow string // the header of a 405
}

func (r *refusal) Error() string { return r.Detail }

func refuse(code wire.Code, detail string) error {
	return &refusal{Problem: problem.FromCode(code, detail)}
}

func badRequest(detail string) error {
	return &refusal{Problem: problem.Problem{
		Status: http.StatusBadRequest, Type: "urn:slimfaas:bad-request", Title: "Bad request", Detail: detail,
	}}
}

// Answer one request.
func Answer(ctx context.Context, q Queue, ask *wire.AskRequest) (*wire.AskResponse, error) {
	w := NewRecorder()
	value, err := handle(ctx, q, ask)
	if err == nil {
		w.header.Set("Content-Type", "application/json; charset=utf-8")
		w.WriteHeader(http.StatusOK)
		if w.Response.Body, err = json.Marshal(value); err != nil {
			err = refuse(wire.Code_CODE_INTERNAL, "Encoding the answer failed: "+err.Error()+".")
		}
	}
	if refused, ok := errors.AsType[*refusal](err); ok {
		if refused.allow != "" {
			w.header.Set("Allow", refused.allow)
		}
		problem.Write(w, refused.Problem)
	} else if err != nil {
		return nil, err
	}
	return w.Response, nil
}

func handle(ctx context.Context, q Queue, ask *wire.AskRequest) (any, error) {
	path := string(ask.GetRoute())
	route := routes[ask.GetMethod()+" "+path].handle
	query, err := url.ParseQuery(string(ask.GetQuery()))
	switch {
	case !ask.GetOperator(), route == nil && strings.Contains(path, "{}/"): // the edge passes on whatever follows a name
		return nil, refuse(wire.Code_CODE_NOT_FOUND,
			"There is nothing at this path, or it is not for this caller. GET /status-functions lists the functions.")
	case route == nil:
		return nil, ErrNoRoute
	case err != nil:
		return nil, badRequest("The query cannot be read: " + err.Error() + ".")
	}
	return route(request{Queue: q, function: string(ask.GetFunction()), query: query}, ctx)
}

// Recorder is an http.ResponseWriter that fills a message.
type Recorder struct {
	Response *wire.AskResponse
	header   http.Header
}

// NewRecorder returns a Recorder with an empty message.
func NewRecorder() Recorder {
	return Recorder{&wire.AskResponse{Header: map[string]string{}}, http.Header{}}
}

// Header implements http.ResponseWriter.
func (r Recorder) Header() http.Header { return r.header }

// WriteHeader implements http.ResponseWriter.
func (r Recorder) WriteHeader(status int) {
	r.Response.Status = uint32(status)
	for name := range r.header {
		r.Response.Header[name] = r.header.Get(name)
	}
}

// Write implements http.ResponseWriter.
func (r Recorder) Write(p []byte) (int, error) {
	r.Response.Body = append(r.Response.Body, p...)
	return len(p), nil
}
