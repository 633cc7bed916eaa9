// Package httpapi implements the edge's HTTP API.
//
// # The path of a request
//
// Every request, on the public or the internal port, passes through these steps:
//  1. serve.go starts the request and runs the other steps (dispatch).
//  2. resolve.go handles CORS and load shedding, validates the request, and resolves its route (resolveRequest).
//  3. identify.go, as part of step 2, determines who the caller is (identifyCaller).
//  4. authorize.go asks package access about the route's action, and checks the body limit (authorize).
//  5. The handler of the route's family writes the response.
//  6. record.go counts and logs the request, and ends its span (endRequest).
//
// Package eventloop, the fast path for simple sync calls, runs the same checks through admit.go.
//
// # Where to find a handler
//
// A route family is a group of paths that share a handler (see package route). Package synccall handles sync calls. The
// other handlers are in the packages below this one, by subject, and package app passes each Register function the
// dependencies of its routes. This package also has what handlers share: body limits, long polls and error responses.
//
// # Callers
//
// An internal caller may call private functions. An operator may also inspect and control the installation.
// All other callers are external. Package access has the rules.
package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/access/addresswait"
	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/projects"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/reservedhosts"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// Options configure the API.
type Options struct {
	Functions   *replica.Set
	AccessRules access.Rules
	Cors        validate.Cors
	// NonBrowserAgents identifies clients that are authorized by their address even though their User-Agent
	// looks like a browser's.
	NonBrowserAgents access.NonBrowserAgents
	// CorsIsDefault replaces Cors with validate.DefaultCors, which applies neither to functions' ports nor to the /data
	// routes when they are open to external callers.
	CorsIsDefault bool
	// NoDefaultCors turns that default off everywhere. Annotations still apply.
	NoDefaultCors bool
	// StrictOrigins refuses unknown host names, and replaces Cors with each function's own
	// SlimFaas/CorsAllowOrigin. See strict.go.
	StrictOrigins bool
	// LocalProcesses finds the connections of trusted local functions and job runs. It is nil outside a local stack.
	LocalProcesses *sockowner.Finder
	// InternalPort returns the number under which programs on this machine reach the internal port. It may be nil.
	InternalPort func() int
	// HasDashboard is true if the internal port serves the dashboard.
	HasDashboard bool
	// ReservedHosts are the host names under which the edge serves none of its own routes. It may be nil.
	ReservedHosts *reservedhosts.List
	// RejectUnknownHosts extends that to every name that is not the edge's own.
	RejectUnknownHosts bool
	// RequestLimits bounds the size of a request's header and URI.
	RequestLimits validate.Limits
	// MaxBodyBytes is the maximum request body size in bytes, unless the function sets its own. Larger bodies get
	// 413.
	MaxBodyBytes int64
	// MaxBodyBytesIsExplicit keeps MaxBodyBytes in force for a gRPC call that the replica has responded to.
	MaxBodyBytesIsExplicit bool
	// CallerKeys are the callers' API keys. If it is nil, the edge's routes require no key, and external
	// callers cannot call a function that requires one with SlimFaas/RequireKey.
	CallerKeys *apikey.Keys
	// OperatorKeys are the operators' API keys. It may be nil.
	OperatorKeys *apikey.Keys
	// AccessLog logs each request. LoadShedder refuses requests to the public port during CPU overload.
	// Either may be nil.
	AccessLog   *accesslog.Log
	LoadShedder *shed.Shedder
	// StallBudget limits the memory of stalled HTTP/2 streams. If it is nil, there is no limit.
	StallBudget *stall.Budget
	// Logger receives warnings about the edge's configuration. It may be nil.
	Logger *slog.Logger
	// Tracer creates a span for each request. It may be nil.
	Tracer *tracing.Tracer
	// RequestCounters counts requests for the metrics. It may be nil.
	RequestCounters *counters.Requests
	// OperatorRoutesOnPublic serves the operator routes on the public port too.
	OperatorRoutesOnPublic bool
	// FunctionTable tells whether Functions is complete. Until it is, an unknown function gets 503 instead of 404.
	FunctionTable FunctionTable
}

// FunctionTable is the edge's copy of the scaler's list of all functions and their replicas. *functiontable.Table
// implements it.
type FunctionTable interface {
	// Synced reports whether the edge has received the complete table.
	Synced() bool
	// WaitSynced blocks until Synced is true or ctx is done.
	WaitSynced(ctx context.Context) error
	// Get returns the record with the given name.
	Get(name string) (*functiontable.Entry, bool)
}

// A Handler responds to the authorized requests of one route family.
type Handler func(w http.ResponseWriter, r *http.Request, info *RequestInfo)

// A Precheck runs before access to a route is decided. It returns false after refusing the request.
type Precheck func(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool

// API dispatches requests. Set all handlers before the first request.
type API struct {
	Options
	// PublicData, PublicStreams and OpenWorkers are as in access.Settings. They are set when their routes are registered.
	PublicData, PublicStreams, OpenWorkers bool
	// Projects is nil outside a local stack.
	Projects *projects.Set

	// handlers is indexed by route.Family, of which route.Home is the last.
	handlers             [route.Home + 1]Handler
	prechecks            [route.Home + 1]Precheck
	bodyLimits           map[route.Family]storedrequest.Limit // for families with their own body limit
	startedAt            time.Time
	functionTableWaiters atomic.Int64 // number of requests blocked in awaitFunctionTable
	addressWaiter        addresswait.Waiter

	proxyWarner untrustedProxyWarner
}

// New returns an API without routes, apart from those that respond with 501.
func New(options Options) *API {
	a := &API{Options: options, bodyLimits: map[route.Family]storedrequest.Limit{}, startedAt: time.Now()}
	a.proxyWarner.log = options.Logger
	a.Handle(route.NotBuilt, serveNotImplemented)
	return a
}

// Handle sets the handler of a family.
func (a *API) Handle(family route.Family, h Handler) { a.handlers[family] = h }

// Serves reports whether a family has a handler.
func (a *API) Serves(family route.Family) bool { return a.handlers[family] != nil }

// SetBodyLimit gives a family a body limit of its own.
func (a *API) SetBodyLimit(family route.Family, limit storedrequest.Limit) {
	a.bodyLimits[family] = limit
}

// SetPrecheck sets the precheck of a family.
func (a *API) SetPrecheck(family route.Family, p Precheck) { a.prechecks[family] = p }

// HandlerFor returns a handler that delegates to the family's handler. That handler is looked up for each
// request, so it may be registered later.
func (a *API) HandlerFor(family route.Family) Handler {
	return func(w http.ResponseWriter, r *http.Request, info *RequestInfo) { a.handlers[family](w, r, info) }
}
