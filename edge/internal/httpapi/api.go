// Package httpapi implements the edge's HTTP API.
//
// # The path of a request
//
// Every request, on the public or the internal listener, passes through these steps:
//  1. serve.go starts the request and runs the other steps (dispatch).
//  2. resolve.go handles CORS and load shedding, validates the request, and resolves its route (resolveRequest).
//  3. identify.go, as part of step 2, determines who the caller is (identifyCaller).
//  4. authorize.go looks up the function, and checks visibility, API keys and the body limit (authorize).
//  5. The handler of the route's family writes the response.
//  6. record.go counts and logs the request, and ends its span (endRequest).
//
// The event loop runs the same checks through admit.go.
//
// # Where to find a handler
//
// A route family is a group of paths that share a handler (see package route). Each kind of route has a file
// named after it, with the Handle method that registers its handlers: sync.go (HandleSync), async.go
// (HandleAsync), events.go, jobs.go, data.go, operator.go and so on. The mechanism behind the routes has a
// package of its own, which package app passes to the Handle method: call for sync calls, async for async
// calls, events for events, and queueclient for jobs and data.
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
	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/published"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
)

// Options configure the API.
type Options struct {
	Functions *replica.Set
	Access    access.Rules
	Cors      validate.Cors
	// ProgramAgents identifies clients that are authorized by their address even though their User-Agent
	// looks like a browser's.
	ProgramAgents access.Programs
	// CorsIsDefault is true if the operator has not configured Cors. The default does not apply to public
	// data.
	CorsIsDefault bool
	// StrictOrigins refuses unknown host names, and replaces Cors with each function's own
	// SlimFaas/CorsAllowOrigin. See strict.go.
	StrictOrigins bool
	// Limits bounds the size of a request's header and URI.
	Limits validate.Limits
	// MaxBody is the maximum request body size in bytes, unless the function sets its own. Larger bodies get
	// 413.
	MaxBody int64
	// Keys are the callers' API keys. If nil, no key is required, except by functions that demand a
	// key themselves: these functions then cannot be called from outside.
	Keys *apikey.Keys
	// OperatorKeys are the operators' API keys. It may be nil.
	OperatorKeys *apikey.Keys
	// AccessLog logs each request. Shed refuses requests to the public listener during CPU overload. Either
	// may be nil.
	AccessLog *accesslog.Log
	Shed      *shed.Shedder
	// Logger receives warnings about the edge's configuration. It may be nil.
	Logger *slog.Logger
	// Tracer creates a span for each request. It may be nil.
	Tracer *tracing.Tracer
	// Requests counts requests for the metrics. It may be nil.
	Requests *counters.Requests
	// HealthIssues returns the current health issues, waiting at most until ctx is done. If it is nil, none
	// are reported.
	HealthIssues func(ctx context.Context) (found []health.Issue, known bool)
	// InternalOnPublic serves the operator routes on the public listener too.
	InternalOnPublic bool
	// Synced reports whether the edge has received a complete function table. Until then, an unknown function
	// gets 503 instead of 404.
	Synced func() bool
	// AwaitSynced blocks until Synced is true or ctx is done. If it is nil, requests do not wait.
	AwaitSynced func(ctx context.Context) error

	// Published maps the listeners' ports to the ports that users connect to. PublicPort is the port of the
	// public listener, and PublicTLS is true if that listener serves HTTPS.
	Published  published.Ports
	PublicPort int
	PublicTLS  bool
}

// A Handler responds to the authorized requests of one route family.
type Handler func(w http.ResponseWriter, r *http.Request, in *Request)

// API dispatches requests. Set all handlers before the first request.
type API struct {
	Options
	handlers      [route.Home + 1]Handler
	bodyLimits    map[route.Family]message.Limit // for families with their own body limit
	startedAt     time.Time
	tableWaiters  atomic.Int64 // requests blocked in awaitTable
	jobRunWaiters atomic.Int64 // requests blocked in awaitJobRunAddress
	dashboard     *Dashboard   // nil if the dashboard is disabled
	dataIsPublic  bool

	proxyWarner untrustedProxyWarner
}

// New returns an API with handlers for the families that need only the function table. Handle adds
// the others.
func New(o Options) *API {
	a := &API{Options: o, bodyLimits: map[route.Family]message.Limit{}, startedAt: time.Now()}
	a.proxyWarner.log = o.Logger
	a.Handle(route.StatusFunction, a.serveFunctionStatus)
	a.Handle(route.StatusFunctions, a.serveFunctionList)
	a.Handle(route.NotBuilt, serveNotBuilt)
	return a
}

// Handle sets the handler of a family.
func (a *API) Handle(f route.Family, h Handler) { a.handlers[f] = h }

// Handler returns a handler that delegates to the family's handler, which is looked up at each
// request.
func (a *API) Handler(f route.Family) Handler {
	return func(w http.ResponseWriter, r *http.Request, in *Request) { a.handlers[f](w, r, in) }
}
