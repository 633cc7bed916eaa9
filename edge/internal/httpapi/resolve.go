package httpapi

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// resolveInputs is everything that the result of resolveRequest depends on, apart from the request and its
// connection. A cached result is valid as long as these inputs compare equal.
type resolveInputs struct {
	identity           *callerIdentity
	hostOwner          string
	keys, operatorKeys apikey.Version
}

func (a *API) currentInputs(r *http.Request, identity *callerIdentity, onInternalListener bool) resolveInputs {
	return resolveInputs{
		identity, a.hostOwner(r, identity, onInternalListener), a.Keys.Version(), a.OperatorKeys.Version(),
	}
}

// resolveRequest determines the caller and the route, and returns the writer to use for the response. It
// returns nil if it has already responded. The event loop reuses the result for identical requests, as long
// as the resolveInputs are unchanged and the edge is not shedding load.
func (a *API) resolveRequest(w http.ResponseWriter, r *http.Request, in *Request) http.ResponseWriter {
	onInternalListener := in.OnInternalListener
	if offered := r.Header["Upgrade"]; offered != nil {
		r.Header["Upgrade"] = header.FilterUpgrades(offered)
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

// refuseIfOverloaded responds with 429 while the edge is shedding load, and reports whether it did. The title
// matches that of SlimFaas for .NET.
func (a *API) refuseIfOverloaded(w http.ResponseWriter, r *http.Request) bool {
	path, _, _ := strings.Cut(r.RequestURI, "?")
	after, refuses := a.Shed.ShouldReject(path)
	if refuses {
		problem.Write(w, problem.Problem{
			Type: "urn:slimfaas:overloaded", Title: "Service temporarily overloaded. Please retry later.",
			Status: http.StatusTooManyRequests, RetryAfter: after,
			Detail: "This edge uses more of its processors than EDGE_RATE_LIMIT_CPU_HIGH allows; " +
				"nothing was done with the request.",
		})
	}
	return refuses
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
