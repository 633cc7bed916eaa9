// Package httpapi is the HTTP surface: it lets a request through the gate, finds its function, checks access, and hands it
// to the handler of its route family. One file per family; what a handler does beyond decoding and encoding is a use case
// that app hands in.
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
	// Programs are judged by their address even if their User-Agent looks like a browser's.
	Programs access.Programs
	// CorsIsDefault says that the operator has not set Cors, which then does not apply to public data.
	CorsIsDefault bool
	// StrictOrigins refuses unknown host names, and replaces Cors with each function's own
	// SlimFaas/CorsAllowOrigin. See strict.go.
	StrictOrigins bool
	// Limits of a request's head.
	Limits validate.Limits
	// MaxBody is the largest request body in bytes, unless the function has a limit of its own; more is 413.
	MaxBody int64
	// Keys are the callers' API keys. If nil, no key is required, except by functions that demand a
	// key themselves: these functions then cannot be called from outside.
	Keys *apikey.Keys
	// OperatorKeys are the operators' API keys; nil: there are none.
	OperatorKeys *apikey.Keys
	// Log writes a line per request. Shed refuses requests to the public listener under overload.
	// Each may be nil.
	Log  *accesslog.Log
	Shed *shed.Shedder
	// Notices logs messages for the operator of this edge; nil: none are logged.
	Notices *slog.Logger
	// Tracer makes a span of every request; nil: none.
	Tracer *tracing.Tracer
	// Requests counts requests; nil: they are not counted.
	Requests *counters.Requests
	// Troubles looks for current problems until ctx ends; nil: none are reported.
	Troubles func(ctx context.Context) (found []health.Trouble, known bool)
	// InternalOnPublic answers operators' routes on the public listener, too.
	InternalOnPublic bool
	// Synced reports whether a whole function table has been read. Until then, an unknown function
	// gets 503, not 404.
	Synced func() bool
	// AwaitSynced waits until Synced is true or ctx ends; nil: requests do not wait.
	AwaitSynced func(ctx context.Context) error

	// Published says at which ports people reach the listeners. The public listener listens on
	// PublicPort.
	Published  published.Ports
	PublicPort int
	PublicTLS  bool
}

// Request is what passed the gate.
type Request struct {
	route.Route
	// Function is set for route families that call a function. The caller is allowed to see the
	// function.
	Function *replica.Function
	// Inside says that the request came to the internal listener.
	Inside bool
	// Caller is who asks, behind trusted proxies.
	Caller access.Caller
	// Holder names the holder of the API key that the caller sent; empty: none.
	Holder string
	// Preflight says that a browser asks the function what pages of other origins may do.
	Preflight bool
	// Accepted is the status of the answer when an async call is taken. 0: http.StatusAccepted.
	Accepted int
	// Excused says that the edge has answered for a function that sleeps or starts, as the caller or the function
	// wished. BrokeOff says that the function has not finished its answer. Neither shows in the status.
	Excused, BrokeOff bool
	// Began is when the request was read.
	Began time.Time

	basis basis
	again bool // AdmitAgain may use the result of read
	span  tracing.Request
	limit message.Limit  // limits the body
	noted responseWriter // wraps the ResponseWriter; is a field to save an allocation
	shed  bool           // the request was refused because of CPU overload

	exception exception // with StrictOrigins only

	namespace string // of the data that the caller may use; empty: that of SlimFaas
}

// Counted returns the identity under which the caller's use of this edge is counted. Internal
// callers have no limit of their own.
func (in *Request) Counted() quota.Caller {
	if in.Caller.Internal {
		return quota.Caller{}
	}
	return quota.CallerOf(in.Holder, in.Caller.Addr)
}

// Handler answers one route family.
type Handler func(w http.ResponseWriter, r *http.Request, in *Request)

// API dispatches requests. Set all handlers before the first request.
type API struct {
	Options
	handlers [route.Home + 1]Handler
	bodies   map[route.Family]message.Limit // for families with their own body limit
	began    time.Time
	awaiting atomic.Int64 // requests that wait for the table
	runs     atomic.Int64 // requests of callers that may be runs of jobs, see awaitRun
	front    *Front       // nil: there is no live page
	public   bool         // data is public

	unbelieved unbelieved
}

// New returns an API with handlers for the families that need only the function table. Handle adds
// the others.
func New(o Options) *API {
	a := &API{Options: o, bodies: map[route.Family]message.Limit{}, began: time.Now()}
	a.unbelieved.log = o.Notices
	a.Handle(route.StatusFunction, a.statusFunction)
	a.Handle(route.StatusFunctions, a.statusFunctions)
	a.Handle(route.NotBuilt, sayNotBuilt)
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

// Internal is the handler of the internal listener: the same routes and the operators' routes.
func (a *API) Internal() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, true) })
}

func (a *API) serve(w http.ResponseWriter, r *http.Request, inside bool) {
	in := &Request{}
	r = a.begin(w, r, in, inside)
	a.finish(r, in, a.answer)
}

// begin prepares the Request for r, which has just been read. The result is r within its span.
func (a *API) begin(w http.ResponseWriter, r *http.Request, in *Request, inside bool) *http.Request {
	*in = Request{Inside: inside, Began: time.Now(), noted: responseWriter{Writer: accesslog.Writer{ResponseWriter: w}, requestHeader: r.Header}}
	if a.Tracer != nil && !quiet(route.Parse(r.RequestURI).Family) {
		r, in.span = a.Tracer.Request(r)
	}
	return r
}

// finish lets a handler answer, and ends the request.
func (a *API) finish(r *http.Request, in *Request, h Handler) {
	whole := false
	defer func() { a.end(r, in, whole) }() // also when the answer breaks off, which is a panic
	h(&in.noted, r, in)
	whole = true
}

// end counts and logs a request, and ends its span. whole is false where the connection was cut.
func (a *API) end(r *http.Request, in *Request, whole bool) {
	a.count(r, in, time.Since(in.Began), whole)
	if a.Log == nil && a.Tracer == nil {
		return
	}
	a.note(r, in, !whole)
	name := ""
	if in.Function != nil {
		name = in.Function.Name()
	}
	path, _, _ := strings.Cut(r.RequestURI, "?")
	in.span.End(path, name, in.noted.Status, !whole)
}

// count counts a request. Like the original, it skips monitors' requests and requests refused
// because of CPU overload.
func (a *API) count(r *http.Request, in *Request, took time.Duration, whole bool) {
	if a.Requests == nil || in.shed || quiet(in.Family) {
		return
	}
	class := counters.ClassOf(in.noted.Status)
	switch {
	case !whole:
		class = counters.Aborted
	case in.noted.Status != 0:
	case r.Header["Upgrade"] != nil:
		class = counters.Informational // the connection was taken over
	default:
		class = counters.Successful // net/http answers 200 if a handler writes nothing
	}
	a.Requests.Count(in.Family, r.Method, class, took)
	if in.Function != nil && in.Family == route.Function {
		in.Function.Calls.Count(counters.Sync, class, took)
		in.noteOutcome(took, whole)
	}
}

// quiet reports whether only monitors use the family. Their requests are not logged or counted.
func quiet(f route.Family) bool { return f == route.Health || f == route.Ready || f == route.Metrics }

// note writes a request to the access log.
func (a *API) note(r *http.Request, in *Request, aborted bool) {
	if a.Log == nil || quiet(in.Family) {
		return
	}
	e := accesslog.Entry{
		Began: in.Began, Method: r.Method, Agent: r.UserAgent(), Status: in.noted.Status, Bytes: in.noted.Bytes,
		Aborted: aborted, Trace: accesslog.TraceID(r.Header.Get("Traceparent")),
	}
	e.Path, _, _ = strings.Cut(r.RequestURI, "?")
	if in.Caller.Addr.IsValid() {
		e.Caller = in.Caller.Addr.String()
	}
	if in.Function != nil {
		e.Function = in.Function.Name()
	}
	a.Log.Write(e)
}

// overloaded refuses the request, in the original's words, while this edge is overloaded.
func (a *API) overloaded(w http.ResponseWriter, r *http.Request) bool {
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

// sandbox is the policy for what functions answer on the internal listener: a page runs, in an origin of its own.
const sandbox = "sandbox allow-scripts allow-forms"

// answer applies the rules to a request, and hands the request to the handler of its family. The event loop applies the
// same rules: see Admit. So a rule belongs in permit, and waits only until the request's context ends.
func (a *API) answer(w http.ResponseWriter, r *http.Request, in *Request) {
	w = a.read(w, r, in)
	if w != nil && a.permit(w, r, in) {
		a.handlers[in.Family](w, r, in)
	}
}

// basis is all that the result of read depends on, beside the request and its connection.
type basis struct {
	judged          *judgment
	owner           string
	keys, operators apikey.Version
}

func (a *API) basis(r *http.Request, judged *judgment, inside bool) basis {
	return basis{judged, a.owner(r, judged, inside), a.Keys.Version(), a.OperatorKeys.Version()}
}

// read finds out who asks for which route, and returns the writer for the answer. Nil: read has answered the request.
// The event loop keeps the result for equal requests, as long as the basis stays and the edge sheds no load.
func (a *API) read(w http.ResponseWriter, r *http.Request, in *Request) http.ResponseWriter {
	inside := in.Inside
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
	w, done := a.cors(w, r, in)
	if done {
		return nil
	}
	if !inside && a.overloaded(w, r) {
		in.shed = true
		return nil
	}
	a.awaitTable(r)
	judged := a.judge(r, in)
	in.basis = a.basis(r, judged, inside)
	asked := validate.Head{Method: r.Method, Target: r.RequestURI, Header: r.Header, Function: in.basis.owner}
	rt, refused := validate.Check(asked, a.Limits)
	if a.StrictOrigins && a.refuseUnknownApplication(w, r, in, rt) {
		return nil
	}
	if refused.Status != 0 {
		Refuse(w, refused)
		return nil
	}
	in.Route = rt
	in.Caller = judged.caller
	in.Holder, _ = a.Keys.Take(r.Header)
	if _, operator := a.OperatorKeys.Take(r.Header); operator {
		in.Caller.Operator, in.Caller.Internal = true, true
	}
	return w
}

// permit decides on a request that was read. False: permit has refused the request.
func (a *API) permit(w http.ResponseWriter, r *http.Request, in *Request) bool {
	rt, inside := &in.Route, in.Inside
	if rt.Family.Operators() && (!in.Caller.Operator || !inside && !a.InternalOnPublic) {
		Refuse(w, validate.NotFound())
		return false
	}
	if rt.Family.OfFunction() {
		f, ok := a.Find(rt.Name)
		if (!ok || !in.MayCall(f, rt.Rest)) && a.awaitRun(r, in) {
			f, ok = a.Find(rt.Name)
		}
		switch {
		case !ok && !a.Synced():
			noTable(w)
			return false
		case !ok || !in.MayCall(f, rt.Rest):
			Refuse(w, validate.NotFound())
			return false
		}
		in.Function = f
		if r.Header["Origin"] == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			a.corsOf(f).Unasked(w.Header())
		}
		if inside {
			// A function's page must not share this listener's origin: pages of this origin may do
			// everything.
			w.Header().Set("Content-Security-Policy", sandbox)
		}
		if rt.Host {
			in.Accepted = f.Spec().AsyncStatus(r.Method, rt.Rest, rt.Query, r.Header)
			if in.Accepted != 0 {
				in.Family = route.AsyncFunction
			}
		}
	}
	if !a.opens(w, in, in.Function) || dataTables[rt.Family] != 0 && !a.mayUseData(w, r, in) {
		return false
	}
	if !a.limitBody(w, r, in) {
		return false
	}
	if a.handlers[in.Family] == nil {
		Refuse(w, validate.NotFound())
		return false
	}
	warnOfKey(w, r, in)
	return true
}

// judgment is what the rules of access say of a request's caller and host name.
type judgment struct {
	host   string
	own    bool // the host name is the edge's own
	caller access.Caller
}

// judge determines who the caller is and which host name the caller used. For most requests both
// depend only on the connection and Host, so the result is cached for the connection's next
// request.
func (a *API) judge(r *http.Request, in *Request) *judgment {
	forwarded, site, origin := r.Header["X-Forwarded-For"], r.Header["Sec-Fetch-Site"], r.Header["Origin"]
	asked := access.Request{
		Forwarded: forwarded, Host: r.Host, Site: firstOf(site), Origin: firstOf(origin),
		Agent: firstOf(r.Header["User-Agent"]), Inside: in.Inside,
	}
	if a.Programs.Match(asked.Agent) {
		asked.Agent = ""
	}
	silent := len(forwarded)+len(site)+len(origin) == 0 && !access.Unmarked(asked)
	rules := a.Access
	if in.exception.host != "" { // valid for this request's route only, so it must not be cached
		rules.OwnHosts, silent = []string{in.exception.host}, false
	}
	memo := serve.Memo(r)
	if silent && memo != nil {
		if last, ok := memo.Load().(*judgment); ok && last.host == r.Host {
			return last
		}
	}
	asked.Peer = access.Peer(r.RemoteAddr)
	found := &judgment{host: r.Host, own: rules.Own(r.Host), caller: rules.Caller(asked)}
	a.unbelieved.look(r, &found.caller)
	if silent && memo != nil {
		memo.Store(found)
	}
	return found
}

func firstOf(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// owner returns the function that owns the request's host name, or "". No function owns a name on
// the internal listener.
func (a *API) owner(r *http.Request, by *judgment, inside bool) string {
	if inside || by.own {
		return ""
	}
	name, _ := a.Functions.ByHost(r.Host)
	if name != "" && a.StrictOrigins && a.reservesHost(name, r.Host) {
		return ""
	}
	return name
}

// limitBody bounds what may be read of the body. If the body is known to be too large, limitBody
// refuses the request and returns false.
func (a *API) limitBody(w http.ResponseWriter, r *http.Request, in *Request) bool {
	own := int64(0)
	if in.Function != nil {
		own = in.Function.Spec().MaxBodySize
	}
	in.limit = message.OfSync(own, a.MaxBody)
	if l, ok := a.bodies[in.Family]; ok && l.Bytes < in.limit.Bytes {
		in.limit = l
	}
	most := in.limit.Bytes
	if r.ContentLength > most {
		if r.ProtoMajor == 1 {
			w.Header().Set("Connection", "close") // or the body would be read
		}
		problem.Write(w, in.limit.TooLarge())
		return false
	}
	if r.Body != http.NoBody && http1.BodyOf(r) == nil {
		// Only the server's own writer closes the connection of a caller who sends more.
		r.Body = http.MaxBytesReader(in.noted.ResponseWriter, r.Body, most)
	}
	return true
}

// An edge has the table within milliseconds of starting, but a load balancer without health checks
// sends requests earlier.
const (
	tablePatience = 5 * time.Second // from the start
	mostAwaiting  = 1000
)

// awaitTable holds a request that needs the function table while the edge starts.
func (a *API) awaitTable(r *http.Request) {
	if a.Synced() || a.AwaitSynced == nil {
		return
	}
	left := tablePatience - time.Since(a.began)
	if left <= 0 {
		return
	}
	if quiet(route.Parse(r.RequestURI).Family) {
		return
	}
	defer a.awaiting.Add(-1)
	if a.awaiting.Add(1) > mostAwaiting {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), left)
	defer cancel()
	_ = a.AwaitSynced(ctx) // Synced reports the outcome
}

// The address of a run of a job may be known a second after its program has begun, and some seconds on a busy node of Kubernetes.
const (
	runPatience = 5 * time.Second
	mostRuns    = 100
)

// awaitRun delays a refusal while the caller may be a job run that has just begun, and reports
// whether there was a wait. The wait does not depend on whether the function exists, so an
// anonymous caller learns nothing.
func (a *API) awaitRun(r *http.Request, in *Request) bool {
	if in.Caller.Internal || in.Caller.Page || in.Caller.ViaProxy || !a.Functions.Arriving(in.Caller.Addr) {
		return false
	}
	defer a.runs.Add(-1)
	if a.runs.Add(1) > mostRuns {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), runPatience)
	defer cancel()
	a.Functions.AwaitArrival(ctx, in.Caller.Addr)
	return true
}

// opens reports whether the caller has the required API key, and refuses the request if not. f is
// the function that the request is about, or nil.
func (a *API) opens(w http.ResponseWriter, in *Request, f *replica.Function) bool {
	var holders []string
	needed := in.Family.Keyed() && a.Keys != nil
	if f != nil && f.Spec().RequireKey {
		needed, holders = true, f.Spec().KeyHolders
	}
	if !needed || in.Preflight || a.insider(in, f) { // browsers send no key with a preflight
		return true
	}
	known := in.Holder != ""
	if known && apikey.Opens(in.Holder, holders) {
		return true
	}
	refuseKey(w, known)
	return false
}

// refuseKey refuses a caller who has no key, or a known key that does not open what is asked for.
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

// insider reports whether the caller is internal to f and so needs no key. If the request is about
// no function, being internal to any function is enough.
func (a *API) insider(in *Request, f *replica.Function) bool {
	if f == nil && in.Family == route.WakeFunction {
		f, _ = a.Find(in.Name)
	}
	if f != nil {
		return in.internalTo(f)
	}
	return in.Caller.Internal || !in.Caller.Page && a.Functions.Trusts(in.Caller.Addr)
}

// Find looks a function up by exact name and, if there is no match, as name.namespace or as a short name in the
// namespace of SlimFaas. The name of a function of workers is found in any case.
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

// MayCall says whether the caller may call the path (raw, as sent) of the function.
func (in *Request) MayCall(f *replica.Function, path string) bool {
	return f.Spec().PathVisibility(path) == function.Public || in.internalTo(f)
}

// internalTo says whether the caller is internal to the function: by configuration, or as a replica that the function trusts.
func (in *Request) internalTo(f *replica.Function) bool {
	return in.Caller.Internal || !in.Caller.Page && f.Trusts(in.Caller.Addr)
}

// Refuse writes a refusal of the gate as problem+json.
func Refuse(w http.ResponseWriter, refused validate.Refusal) {
	if len(refused.Allow) > 0 {
		w.Header().Set("Allow", strings.Join(refused.Allow, ", "))
	}
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:" + refused.Type, Title: refused.Title, Status: refused.Status, Detail: refused.Detail,
	})
}

// NotImplemented answers a route that exists and is not built yet.
func NotImplemented(w http.ResponseWriter, detail string) {
	problem.Write(w, problem.Problem{
		Type: "urn:slimfaas:not-yet", Title: "Not built yet", Status: http.StatusNotImplemented, Detail: detail,
	})
}
