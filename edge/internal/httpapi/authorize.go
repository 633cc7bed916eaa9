package httpapi

import (
	"net/http"
	"net/netip"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// SandboxPolicy is the Content-Security-Policy for function responses on the internal port. It lets a
// page run scripts, but in an opaque origin.
const SandboxPolicy = "sandbox allow-scripts allow-forms"

// authorize reports whether a request, whose route and caller are already in info, may proceed to its
// handler. If not, it has written the error response.
func (a *API) authorize(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	if a.handlers[info.Family] == nil && !info.Family.CallsFunction() {
		Refuse(w, validate.NotFound())
		return false
	}
	if !a.authorizeRoute(w, r, info) || !checkHops(w, r, info) || !a.enforceBodyLimit(w, r, info) {
		return false
	}
	if a.handlers[info.Family] == nil { // a call's family is known only now
		Refuse(w, validate.NotFound())
		return false
	}
	warnIfIdempotencyKeyIgnored(w, r, info)
	return checkReachable(w, info)
}

// authorizeRoute decides the action that the request's route names.
func (a *API) authorizeRoute(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	if precheck := a.prechecks[info.Family]; precheck != nil && !precheck(w, r, info) {
		return false
	}
	action := info.Action(r.Method)
	f, decision, ok := a.resolveAndDecide(w, r, info, action)
	needsFunction := action == access.Call || action == access.ReportResult
	if ok && needsFunction && f == nil && a.awaitWorkers(r) {
		f, decision, ok = a.resolveAndDecide(w, r, info, action)
	}
	// The wait does not depend on whether the resource exists, so its duration reveals nothing.
	if ok && decision != access.Allow && action.IsOpenToReplicas() && a.AwaitAddress(r, info) {
		f, decision, ok = a.resolveAndDecide(w, r, info, action)
	}
	if !ok {
		return false
	}
	if needsFunction && f == nil && !a.KnowsAllFunctions() {
		RefuseFunctionTableNotSynced(w)
		return false
	}
	if action == access.ReportResult && f != nil {
		info.SetName(f.Name()) // and not info.Function, whose limits would reveal a private function
	}
	if action == access.Call {
		if !checkPortGranted(w, f, info) {
			return false
		}
		if info.Port != nil {
			noteRelay(r, info, f)
		}
		if f != nil && decision != access.Allow {
			recordRefusal(r, info, f, decision)
		}
		// A call that only lacks a key counts as a call of its function.
		if decision != access.Deny && decision != access.DenyOtherAddress {
			a.bindFunction(w, r, info, f)
		}
	}
	if decision != access.Allow {
		RefuseAccess(w, action, decision)
	}
	return decision == access.Allow
}

// recordRefusal notes a refused call for `slimfaas doctor`, if the reason may surprise the owner of f.
func recordRefusal(r *http.Request, info *RequestInfo, f *replica.Function, decision access.Decision) {
	switch {
	case r.Context().Err() != nil: // the event loop passes a refused request on, and its caller may then be recognized
	case decision == access.DenyOtherAddress:
		f.RecordOtherAddressRefusal(info.Caller.Addr, info.ReceivedAt)
	case info.Caller.ForwardsTo(f) && !f.IsTCPOnly():
		info.RecordForwardedRefusal(r, f)
	}
}

// RecordForwardedRefusal notes for `slimfaas doctor` that a rule of f refuses a request which its caller forwards.
func (info *RequestInfo) RecordForwardedRefusal(r *http.Request, f *replica.Function) {
	var origin *replica.Function
	if info.Caller.Addr.IsLoopback() { // the address of a local process does not show its function
		client, server := httpserver.ConnEnds(r)
		origin = f.FindOrigin(r.Context(), info.Caller.Addr, sockowner.Conn{Client: client, Server: server})
	}
	f.RecordForwardedRefusal(info.Caller.Addr, origin, info.ReceivedAt)
}

// resolveAndDecide applies the policy to the resource that the route names. f is the function to call, wake or report
// for, if any. If ok is false, it has written the error response.
func (a *API) resolveAndDecide(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, action access.Action,
) (f *replica.Function, decision access.Decision, ok bool) {
	if !a.resolveName(w, r, info) {
		return nil, access.Deny, false
	}
	resource := access.Resource{Path: info.Subpath, IsPreflight: info.IsPreflight}
	switch {
	case action == access.UseData:
		resource.Namespace = data.ParseQuery(info.Query)["namespace"]
	case action == access.Call, action == access.ReportResult, info.Family == route.WakeFunction:
		f, _ = a.FindFunction(info.Name)
		if f == nil && !info.RoutedByHost { // workers keep a name with a namespace when namespaces cease to be apart
			f = a.findWorkers(info.Name, info.Caller.Namespace())
		}
		if f != nil && (action != access.Call || !f.IsTCPOnly()) {
			resource.Function = f
			resource.BypassesOwnAddress = a.bypassesOwnAddress(r, info, f)
		}
	}
	return f, access.Decide(&info.Caller, action, resource), true
}

// AwaitAddress waits, once for each request, while the caller may be a replica or job run whose address is not known
// yet. In a local stack, it looks for the caller's process instead. It reports whether a decision may have changed.
func (a *API) AwaitAddress(r *http.Request, info *RequestInfo) bool {
	if info.hasAwaitedAddress {
		return false
	}
	switch {
	case access.IsLocalhost(info.Caller.Addr):
		return a.FindLocalProcess(r, info)
	case info.Action(r.Method) != access.Publish:
		info.hasAwaitedAddress = a.addressWaiter.Wait(r.Context(), a.Functions, &info.Caller)
	case !a.isGateway(info.Caller.Addr):
		info.hasAwaitedAddress = a.addressWaiter.WaitForPublisher(r.Context(), a.Functions, &info.Caller,
			httpserver.ConnOpenedAt(r))
	}
	return info.hasAwaitedAddress
}

// isGateway reports whether addr is known to be that of the container's host.
func (a *API) isGateway(addr netip.Addr) bool {
	return a.AccessRules.OperatorGateway != nil && addr == a.AccessRules.OperatorGateway()
}

// bindFunction makes the request a call of f.
func (a *API) bindFunction(w http.ResponseWriter, r *http.Request, info *RequestInfo, f *replica.Function) {
	info.Function = f
	if r.Header["Origin"] == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		a.corsPolicyOf(f, info).AddHeadersForCaches(w.Header(), r.Header)
	}
	if info.OnInternalPort {
		// Without the sandbox, a page served by the function would share the dashboard's origin, and its
		// scripts could use the operator routes.
		w.Header().Set("Content-Security-Policy", SandboxPolicy)
	}
	if info.RoutedByHost {
		// A function's annotations can turn some requests to its host name into async calls. AsyncStatus
		// returns the status with which to accept such a call, or 0 for a sync call.
		info.AcceptedStatus = f.Spec().AsyncStatus(r.Method, info.Subpath, info.Query, r.Header)
		if info.AcceptedStatus != 0 {
			info.Family = route.AsyncFunction
		}
	}
}
