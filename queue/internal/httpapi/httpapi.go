// Package httpapi implements the HTTP routes for operators (the people who run SlimFaas) that the queue's
// leader serves itself: lists of calls, dead letters (calls that failed permanently), statistics, a summary
// of what the /data API stores, and worker names. An edge (a proxy node) authenticates the caller and
// forwards the HTTP request with the Ask RPC, as a wire.AskRequest. The wire.AskResponse holds the HTTP
// response.
//
// A worker is a process that connects to an edge to receive the calls of a function. A worker name is the
// function name under which it registers. To redrive a dead letter is to requeue it.
package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/backlog"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/hosts"
	"github.com/slimfaas/slimfaas/queue/internal/namespaces"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrNoRoute means that the edge forwarded a route that this release does not have.
var ErrNoRoute = errors.New("this release has no such route")

// Queue is the part of the leader that the routes use.
type Queue interface {
	CallStore
	// ReadState calls read with a state that includes everything committed so far.
	ReadState(ctx context.Context, read func(*fsm.Machine)) error
	// PublicName converts the name under which a function's calls are stored, which may include a namespace,
	// to the function name that operators see.
	PublicName(storedName string) string
	// IsPaused reports whether the function with this public name, or one of its dependencies, is paused.
	IsPaused(function string) bool
	// StatsUnavailableReason returns a message that explains why no statistics are kept, or "" if they are.
	StatsUnavailableReason() string
	// Backlog returns the history of the backlogs, or nil if none is kept.
	Backlog() *backlog.History
	// DataSummary summarizes the stored values and files.
	DataSummary(*fsm.Machine) data.Summary
	// DeleteWorkerNames deletes function names that workers registered and that have no connected worker any
	// more.
	DeleteWorkerNames(ctx context.Context, names []string) error
	// ReleaseHost deletes the reservation of a host name.
	ReleaseHost(context.Context, hosts.Reservation) error
	// Namespaces lists and erases namespaces. RPCError converts its errors for the edge, which may retry elsewhere.
	Namespaces() *namespaces.Service
	RPCError(error) error
	// ListCallSchedules returns a function's schedules with their latest calls.
	ListCallSchedules(ctx context.Context, function string) ([]callview.Schedule, error)
}

// request is an operator's request. The route handlers are its methods.
type request struct {
	Queue
	function string // empty if the request names no function
	query    url.Values
	// responseHeader is for the few routes that have more to say than their JSON.
	responseHeader http.Header
}

// A handler returns the value to send as JSON. A *routeError is sent as a problem response. Any other error fails the
// RPC, so that the edge can try another node.
type handler func(request, context.Context) (any, error)

// routes has the handlers by method and path, with {} for a function name.
var routes = map[string]handler{
	"GET /async-calls":              request.listCalls,
	"DELETE /async-calls":           request.cancelCalls,
	"POST /async-calls/retry":       request.retryCalls,
	"GET /data":                     request.summarizeData,
	"GET /dead-letters":             request.countDeadLetters,
	"GET /dead-letters/{}":          request.listDeadLetters,
	"DELETE /dead-letters/{}":       request.purgeDead,
	"POST /dead-letters/{}":         request.rejectPostWithoutRedrive,
	"POST /dead-letters/{}/redrive": request.redriveDead,
	"GET /history":                  request.getHistory,
	"GET /history/{}":               request.getHistory,
	"GET /hosts":                    request.listHosts,
	"DELETE /hosts/{}":              request.releaseHost,
	"GET /namespaces":               request.listNamespaces,
	"DELETE /namespaces/{}":         request.eraseNamespace,
	"GET /savings":                  request.getSavings,
	"GET /savings/{}":               request.getSavings,
	"GET /schedules/{}":             request.listCallSchedules,
	"GET /workers":                  request.listWorkerNames,
	"DELETE /workers/{}":            request.deleteWorkerNames,
}

// listCallSchedules supplies a part of GET /explain/{function}.
func (r request) listCallSchedules(ctx context.Context) (any, error) {
	return r.ListCallSchedules(ctx, r.function)
}

// routeError is an error that is sent to the caller as a problem response (application/problem+json).
type routeError struct {
	problem.Problem
	allow string // the Allow header of a 405
}

func (r *routeError) Error() string { return r.Detail }

func newRouteError(code wire.Code, detail string) error {
	return &routeError{Problem: problem.FromCode(code, detail)}
}

func badRequest(detail string) error {
	return &routeError{Problem: problem.Problem{
		Status: http.StatusBadRequest,
		Type:   "urn:slimfaas:bad-request",
		Title:  "Bad request",
		Detail: detail,
	}}
}

// Serve handles one forwarded request and returns the HTTP response.
func Serve(ctx context.Context, q Queue, req *wire.AskRequest) (*wire.AskResponse, error) {
	w := NewRecorder()
	value, err := routeRequest(ctx, q, req, w.header)
	if err == nil {
		w.header.Set("Content-Type", "application/json; charset=utf-8")
		w.WriteHeader(http.StatusOK)
		w.Response.Body, err = json.Marshal(value)
		if err != nil {
			err = newRouteError(wire.Code_CODE_INTERNAL, "Encoding the response failed: "+err.Error()+".")
		}
	}
	if routeErr, ok := errors.AsType[*routeError](err); ok {
		if routeErr.allow != "" {
			w.header.Set("Allow", routeErr.allow)
		}
		problem.Write(w, routeErr.Problem)
	} else if err != nil {
		return nil, err
	}
	return w.Response, nil
}

// routeRequest looks up the request in the route table and returns the result of its handler.
func routeRequest(ctx context.Context, q Queue, req *wire.AskRequest, responseHeader http.Header) (any, error) {
	path := string(req.GetRoute())
	handle := routes[req.GetMethod()+" "+path]
	query, err := url.ParseQuery(string(req.GetQuery()))
	switch {
	// Respond with 404 to a caller who is not an operator, and to an unknown path that continues after a
	// function name. The edge forwards such paths without checking them, so they are the caller's mistake.
	// Any other unknown route must come from an edge of a newer release.
	case !req.GetOperator(), handle == nil && strings.Contains(path, "{}/"):
		return nil, newRouteError(wire.Code_CODE_NOT_FOUND,
			"This path does not exist, or the caller may not access it. GET /status-functions lists the functions.")
	case handle == nil:
		return nil, ErrNoRoute
	case err != nil:
		return nil, badRequest("Invalid query string: " + err.Error() + ".")
	}
	parsed := request{Queue: q, function: string(req.GetFunction()), query: query, responseHeader: responseHeader}
	return handle(parsed, ctx)
}

// Recorder is an http.ResponseWriter that records the response in a wire.AskResponse.
type Recorder struct {
	Response *wire.AskResponse
	header   http.Header
}

// NewRecorder returns a Recorder with an empty response.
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
