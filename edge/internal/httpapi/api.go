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
	"strings"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/published"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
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
	HealthIssues func(ctx context.Context) (found []health.Trouble, known bool)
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

// Request holds what the API has determined about an HTTP request: its route, its caller and its function.
type Request struct {
	route.Route
	// Function is set for route families that call a function. The caller is allowed to see the
	// function.
	Function *replica.Function
	// OnInternalListener is true if the request arrived on the internal listener.
	OnInternalListener bool
	// Caller is the original client, after trusted proxies have been resolved.
	Caller access.Caller
	// KeyHolder is the name under which the caller's API key is listed, or empty if no valid key was sent.
	KeyHolder string
	// Preflight is true for a CORS preflight request that is forwarded to the function.
	Preflight bool
	// AcceptedStatus is the response status for an accepted async call. Zero means 202.
	AcceptedStatus int
	// ExpectedUnavailable is true if the edge responded in place of a sleeping or starting function, as the
	// caller or the function's configuration requested. Such a call does not count as a failure.
	// ResponseAborted is true if the function did not finish its response. Neither can be told from the
	// status.
	ExpectedUnavailable, ResponseAborted bool
	// Start is the time at which the request was read.
	Began/*→Start*/ time.Time

	inputs    resolveInputs
	reusable  bool // AdmitAgain may reuse the result of resolveRequest
	span      tracing.Request
	bodyLimit message.Limit
	writer    responseWriter // wraps the ResponseWriter; is a field to save an allocation
	wasShed   bool           // the request was refused because of CPU overload

	exception exception // set only with StrictOrigins

	dataNamespace string // the namespace of /data requests; empty means SlimFaas's own
}

// QuotaKey returns the identity to which per-caller limits apply. Internal callers get the zero value, which
// has no per-caller limit.
func (in *Request) QuotaKey() quota.Caller {
	if in.Caller.Internal {
		return quota.Caller{}
	}
	return quota.CallerOf(in.KeyHolder, in.Caller.Addr)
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

// Public is the handler of the public listener.
func (a *API) Public() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, false) })
}

// Internal is the handler of the internal listener, which serves the public routes and the operator routes.
func (a *API) Internal() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, true) })
}

func (a *API) serve(w http.ResponseWriter, r *http.Request, onInternalListener bool) {
	in := &Request{}
	r = a.beginRequest(w, r, in, onInternalListener)
	a.runHandler(r, in, a.dispatch)
}

// beginRequest initializes in for r, which has just been read. It returns r with its tracing span attached.
func (a *API) beginRequest(w http.ResponseWriter, r *http.Request, in *Request, onInternalListener bool) *http.Request {
	*in = Request{OnInternalListener: onInternalListener, Began: time.Now(), writer: responseWriter{Writer: accesslog.Writer{ResponseWriter: w}, requestHeader: r.Header}}
	if a.Tracer != nil && !isMonitoringRoute(route.Parse(r.RequestURI).Family) {
		r, in.span = a.Tracer.Request(r)
	}
	return r
}

// runHandler calls h and then records the request, even if h panics.
func (a *API) runHandler(r *http.Request, in *Request, h Handler) {
	completed := false
	defer func() { a.endRequest(r, in, completed) }() // an aborted response is a panic
	h(&in.writer, r, in)
	completed = true
}

// endRequest counts and logs a request, and ends its span. completed is false if the response was aborted.
func (a *API) endRequest(r *http.Request, in *Request, completed bool) {
	a.countRequest(r, in, time.Since(in.Began), completed)
	if a.AccessLog == nil && a.Tracer == nil {
		return
	}
	a.logRequest(r, in, !completed)
	name := ""
	if in.Function != nil {
		name = in.Function.Name()
	}
	path, _, _ := strings.Cut(r.RequestURI, "?")
	in.span.End(path, name, in.writer.Status, !completed)
}

// countRequest updates the request metrics. Like SlimFaas for .NET, it skips monitoring requests and requests
// that were shed.
func (a *API) countRequest(r *http.Request, in *Request, duration time.Duration, completed bool) {
	if a.Requests == nil || in.wasShed || isMonitoringRoute(in.Family) {
		return
	}
	class := counters.ClassOf(in.writer.Status)
	switch {
	case !completed:
		class = counters.Aborted
	case in.writer.Status != 0:
	case r.Header["Upgrade"] != nil:
		class = counters.Informational // the connection was hijacked
	default:
		class = counters.Successful // net/http answers 200 if a handler writes nothing
	}
	a.Requests.Count(in.Family, r.Method, class, duration)
	if in.Function != nil && in.Family == route.Function {
		in.Function.Calls.Count(counters.Sync, class, duration)
		in.recordOutcome(duration, completed)
	}
}

// isMonitoringRoute reports whether f is /health, /ready or /metrics. Such requests are not logged or
// counted.
func isMonitoringRoute(f route.Family) bool {
	return f == route.Health || f == route.Ready || f == route.Metrics
}

// logRequest writes a request to the access log.
func (a *API) logRequest(r *http.Request, in *Request, aborted bool) {
	if a.AccessLog == nil || isMonitoringRoute(in.Family) {
		return
	}
	e := accesslog.Entry{
		Began: in.Began, Method: r.Method, Agent: r.UserAgent(), Status: in.writer.Status, Bytes: in.writer.Bytes,
		Aborted: aborted, Trace: accesslog.TraceID(r.Header.Get("Traceparent")),
	}
	e.Path, _, _ = strings.Cut(r.RequestURI, "?")
	if in.Caller.Addr.IsValid() {
		e.Caller = in.Caller.Addr.String()
	}
	if in.Function != nil {
		e.Function = in.Function.Name()
	}
	a.AccessLog.Write(e)
}

// refuseIfOverloaded responds with 429 while the edge is shedding load, and reports whether it did. The title
// matches that of SlimFaas for .NET.
func (a *API) refuseIfOverloaded(w http.ResponseWriter, r *http.Request) bool {
	path, _, _ := strings.Cut(r.RequestURI, "?")
	after, refuses := a.Shed.Refuses(path)
	if refuses {
		problem.Write(w, problem.Problem{
			Type: "urn:slimfaas:overloaded", Title: "Service temporarily overloaded. Please retry later.", Status: http.StatusTooManyRequests, RetryAfter: after,
			Detail: "This edge uses more of its processors than EDGE_RATE_LIMIT_CPU_HIGH allows; nothing was done with the request.",
		})
	}
	return refuses
}

// sandboxPolicy is the Content-Security-Policy for function responses on the internal listener. It lets a
// page run scripts, but in an opaque origin.
const sandboxPolicy = "sandbox allow-scripts allow-forms"

// dispatch resolves and authorizes a request, and passes it to the handler of its route family. The event
// loop runs the same checks through Admit. A new check therefore belongs in authorize, and must stop blocking
// when the request's context is done.
func (a *API) dispatch(w http.ResponseWriter, r *http.Request, in *Request) {
	w = a.resolveRequest(w, r, in)
	if w != nil && a.authorize(w, r, in) {
		a.handlers[in.Family](w, r, in)
	}
}

// resolveInputs is everything that the result of resolveRequest depends on, apart from the request and its
// connection. A cached result is valid as long as these inputs compare equal.
type resolveInputs struct {
	identity           *callerIdentity
	hostOwner          string
	keys, operatorKeys apikey.Version
}

func (a *API) currentInputs(r *http.Request, identity *callerIdentity, onInternalListener bool) resolveInputs {
	return resolveInputs{identity, a.hostOwner(r, identity, onInternalListener), a.Keys.Version(), a.OperatorKeys.Version()}
}

// resolveRequest determines the caller and the route, and returns the writer to use for the response. It
// returns nil if it has already responded. The event loop reuses the result for identical requests, as long
// as the resolveInputs are unchanged and the edge is not shedding load.
func (a *API) resolveRequest(w http.ResponseWriter, r *http.Request, in *Request) http.ResponseWriter {
	onInternalListener := in.OnInternalListener
	if offered := r.Header["Upgrade"]; offered != nil {
		r.Header["Upgrade"] = header.Upgrades(offered)
		if len(r.Header["Upgrade"]) == 0 {
			delete(r.Header, "Upgrade")
		}
	}
	// RFC 9112 §6.1: a connection that has carried both framings must not carry another request,
	// because a proxy in front may disagree about where this request ends. net/http does not report
	// whether there was a Content-Length too.
	if r.ProtoMajor == 1 && len(r.TransferEncoding) > 0 {
		w.Header().Set("Connection", "close")
	}
	if a.StrictOrigins && !a.checkHost(w, r, in) {
		return nil
	}
	w, done := a.handleCORS(w, r, in)
	if done {
		return nil
	}
	if !onInternalListener && a.refuseIfOverloaded(w, r) {
		in.wasShed = true
		return nil
	}
	a.awaitTable(r)
	identity := a.identifyCaller(r, in)
	in.inputs = a.currentInputs(r, identity, onInternalListener)
	head := validate.Request{Method: r.Method, Target: r.RequestURI, Header: r.Header, HostOwner: in.inputs.hostOwner}
	rt, refused := validate.Check(head, a.Limits)
	if a.StrictOrigins && a.refuseUnknownApplication(w, r, in, rt) {
		return nil
	}
	if refused.Status != 0 {
		Refuse(w, refused)
		return nil
	}
	in.Route = rt
	in.Caller = identity.caller
	in.KeyHolder, _ = a.Keys.Extract(r.Header)
	if _, operator := a.OperatorKeys.Extract(r.Header); operator {
		in.Caller.Operator, in.Caller.Internal = true, true
	}
	return w
}

// authorize reports whether a resolved request may proceed to its handler. If not, it has written the
// refusal.
func (a *API) authorize(w http.ResponseWriter, r *http.Request, in *Request) bool {
	rt, onInternalListener := &in.Route, in.OnInternalListener
	if rt.Family.IsOperatorOnly() && (!in.Caller.Operator || !onInternalListener && !a.InternalOnPublic) {
		Refuse(w, validate.NotFound())
		return false
	}
	if rt.Family.CallsFunction() {
		f, ok := a.Find(rt.Name)
		if (!ok || !in.MayCall(f, rt.Rest)) && a.awaitJobRunAddress(r, in) {
			f, ok = a.Find(rt.Name)
		}
		switch {
		case !ok && !a.Synced():
			refuseNotSynced(w)
			return false
		case !ok || !in.MayCall(f, rt.Rest):
			Refuse(w, validate.NotFound())
			return false
		}
		in.Function = f
		if r.Header["Origin"] == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			a.corsOf(f).AddCacheHeaders(w.Header())
		}
		if onInternalListener {
			// A function's page must not share this listener's origin, because pages of this origin have
			// operator permissions.
			w.Header().Set("Content-Security-Policy", sandboxPolicy)
		}
		if rt.ByHostName {
			in.AcceptedStatus = f.Spec().AsyncStatus(r.Method, rt.Rest, rt.Query, r.Header)
			if in.AcceptedStatus != 0 {
				in.Family = route.AsyncFunction
			}
		}
	}
	if !a.checkAPIKey(w, in, in.Function) || dataTables[rt.Family] != 0 && !a.authorizeData(w, r, in) {
		return false
	}
	if !a.limitBody(w, r, in) {
		return false
	}
	if a.handlers[in.Family] == nil {
		Refuse(w, validate.NotFound())
		return false
	}
	warnIfIdempotencyKeyIgnored(w, r, in)
	return true
}

// callerIdentity is the result of applying the access rules to a request's caller and host name.
type callerIdentity struct {
	host       string
	isEdgeHost bool // host names the edge itself, so no function can own it
	caller     access.Caller
}

// identifyCaller determines who the caller is and which host name the caller used. For most requests both
// depend only on the connection and Host, so the result is cached for the connection's next
// request.
func (a *API) identifyCaller(r *http.Request, in *Request) *callerIdentity {
	forwarded, site, origin := r.Header["X-Forwarded-For"], r.Header["Sec-Fetch-Site"], r.Header["Origin"]
	request := access.Request{
		ForwardedFor: forwarded, Host: r.Host, FetchSite: firstValue(site), Origin: firstValue(origin),
		UserAgent: firstValue(r.Header["User-Agent"]), OnInternalListener: in.OnInternalListener,
	}
	if a.ProgramAgents.Match(request.UserAgent) {
		request.UserAgent = ""
	}
	cacheable := len(forwarded)+len(site)+len(origin) == 0 && !access.IsUnattributedBrowser(request)
	rules := a.Access
	if in.exception.host != "" { // valid for this request's route only, so it must not be cached
		rules.OwnHosts, cacheable = []string{in.exception.host}, false
	}
	memo := serve.Memo(r)
	if cacheable && memo != nil {
		if last, ok := memo.Load().(*callerIdentity); ok && last.host == r.Host {
			return last
		}
	}
	request.Peer = access.ParsePeer(r.RemoteAddr)
	identity := &callerIdentity{host: r.Host, isEdgeHost: rules.IsEdgeHost(r.Host), caller: rules.Identify(request)}
	a.proxyWarner.checkRequest(r, &identity.caller)
	if cacheable && memo != nil {
		memo.Store(identity)
	}
	return identity
}

func firstValue(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// hostOwner returns the name of the function that owns the request's host name (SlimFaas/Host), or "". Host
// names do not route to functions on the internal listener.
func (a *API) hostOwner(r *http.Request, identity *callerIdentity, onInternalListener bool) string {
	if onInternalListener || identity.isEdgeHost {
		return ""
	}
	name, _ := a.Functions.ByHost(r.Host)
	if name != "" && a.StrictOrigins && a.isReservedForEdge(name, r.Host) {
		return ""
	}
	return name
}

// limitBody limits how much of the request body can be read. If Content-Length already exceeds the limit, it
// refuses the request and returns false.
func (a *API) limitBody(w http.ResponseWriter, r *http.Request, in *Request) bool {
	functionLimit := int64(0)
	if in.Function != nil {
		functionLimit = in.Function.Spec().MaxBodySize
	}
	in.bodyLimit = message.OfSync(functionLimit, a.MaxBody)
	if l, ok := a.bodyLimits[in.Family]; ok && l.Bytes < in.bodyLimit.Bytes {
		in.bodyLimit = l
	}
	maxBytes := in.bodyLimit.Bytes
	if r.ContentLength > maxBytes {
		if r.ProtoMajor == 1 {
			w.Header().Set("Connection", "close") // otherwise net/http would drain the body
		}
		problem.Write(w, in.bodyLimit.TooLarge())
		return false
	}
	if r.Body != http.NoBody && http1.BodyOf(r) == nil {
		// MaxBytesReader needs the server's own writer to close the connection when the limit is exceeded.
		r.Body = http.MaxBytesReader(in.writer.ResponseWriter, r.Body, maxBytes)
	}
	return true
}

// An edge receives the function table within milliseconds of starting, but a load balancer without health
// checks may send requests even earlier.
const (
	tableWaitTimeout = 5 * time.Second // measured from the start of the edge
	maxTableWaiters  = 1000
)

// awaitTable blocks until a starting edge has the function table. Monitoring requests do not wait.
func (a *API) awaitTable(r *http.Request) {
	if a.Synced() || a.AwaitSynced == nil {
		return
	}
	left := tableWaitTimeout - time.Since(a.startedAt)
	if left <= 0 {
		return
	}
	if isMonitoringRoute(route.Parse(r.RequestURI).Family) {
		return
	}
	defer a.tableWaiters.Add(-1)
	if a.tableWaiters.Add(1) > maxTableWaiters {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), left)
	defer cancel()
	_ = a.AwaitSynced(ctx) // Synced reports the outcome
}

// A job run's address may reach the function table a second after its process has started, or several seconds
// on a busy Kubernetes node.
const (
	jobRunWaitTimeout = 5 * time.Second
	maxJobRunWaiters  = 100
)

// awaitJobRunAddress delays a refusal while the caller might be a job run whose address is not in the
// function table yet, and reports whether it waited. The wait does not depend on whether the function exists,
// so its duration reveals nothing to an external caller.
func (a *API) awaitJobRunAddress(r *http.Request, in *Request) bool {
	if in.Caller.Internal || in.Caller.Page || in.Caller.ViaProxy || !a.Functions.Arriving(in.Caller.Addr) {
		return false
	}
	defer a.jobRunWaiters.Add(-1)
	if a.jobRunWaiters.Add(1) > maxJobRunWaiters {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), jobRunWaitTimeout)
	defer cancel()
	a.Functions.AwaitArrival(ctx, in.Caller.Addr)
	return true
}

// checkAPIKey reports whether the caller has the required API key, and refuses the request if not. f is the
// function that the request concerns, or nil.
func (a *API) checkAPIKey(w http.ResponseWriter, in *Request, f *replica.Function) bool {
	var holders []string
	needed := in.Family.RequiresKey() && a.Keys != nil
	if f != nil && f.Spec().RequireKey {
		needed, holders = true, f.Spec().KeyHolders
	}
	if !needed || in.Preflight || a.isInternal(in, f) { // browsers send no key with a preflight
		return true
	}
	known := in.KeyHolder != ""
	if known && apikey.IsAllowed(in.KeyHolder, holders) {
		return true
	}
	refuseKey(w, known)
	return false
}

// refuseKey responds with 401 to a caller without a valid key, or with 403 if the key is known but does not
// grant access to the function.
func refuseKey(w http.ResponseWriter, known bool) {
	p := problem.Problem{
		Status: http.StatusUnauthorized, Type: "urn:slimfaas:key-required", Title: "A key is required",
		Detail: "Show one in the header SlimFaas-Api-Key, or as Authorization: Bearer. Keys are given by whoever runs this SlimFaas (EDGE_API_KEYS_FILE).",
	}
	switch {
	case known:
		p.Status, p.Type, p.Title = http.StatusForbidden, "urn:slimfaas:key-not-for-this", "The key does not open this"
		p.Detail = "The function is for holders of other keys (SlimFaas/RequireKey)."
	default:
		w.Header().Set("WWW-Authenticate", `Bearer realm="slimfaas"`)
	}
	problem.Write(w, p)
}

// isInternal reports whether the caller is internal to f and so needs no key. If the request is about
// no function, being internal to any function is enough.
func (a *API) isInternal(in *Request, f *replica.Function) bool {
	if f == nil && in.Family == route.WakeFunction {
		f, _ = a.Find(in.Name)
	}
	if f != nil {
		return in.isInternalTo(f)
	}
	return in.Caller.Internal || !in.Caller.Page && a.Functions.Trusts(in.Caller.Addr)
}

// Find looks up a function by its exact name, then as name.namespace, and then as a short name in SlimFaas's
// own namespace. Functions that are served by workers are matched case-insensitively.
func (a *API) Find(name string) (*replica.Function, bool) {
	if f, ok := a.Functions.Get(name); ok {
		return f, true
	}
	if f, ok := a.Functions.Get(strings.ToLower(name)); ok && f.OfWorkers() {
		return f, true
	}
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		f, ok := a.Functions.Get(name[:dot])
		if ok && f.Record().GetNamespace() == name[dot+1:] {
			return f, true
		}
	}
	return a.Functions.GetInOwnNamespace(name)
}

// MayCall reports whether the caller may call the given path of the function. The path is not decoded.
func (in *Request) MayCall(f *replica.Function, path string) bool {
	return f.Spec().PathVisibility(path) == function.Public || in.isInternalTo(f)
}

// isInternalTo reports whether the caller is internal to the function, either by configuration or because it
// is a replica that the function trusts.
func (in *Request) isInternalTo(f *replica.Function) bool {
	return in.Caller.Internal || !in.Caller.Page && f.Trusts(in.Caller.Addr)
}

// Refuse writes a validate.Refusal as an application/problem+json response.
func Refuse(w http.ResponseWriter, refused validate.Refusal) {
	if len(refused.Allow) > 0 {
		w.Header().Set("Allow", strings.Join(refused.Allow, ", "))
	}
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:" + refused.Type, Title: refused.Title, Status: refused.Status, Detail: refused.Detail,
	})
}

// NotImplemented responds with 501 to a route that is recognized but not implemented.
func NotImplemented(w http.ResponseWriter, detail string) {
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:not-yet", Title: "Not built yet", Status: http.StatusNotImplemented, Detail: detail,
	})
}
