package httpapi

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/problem"
)

// sandboxPolicy is the Content-Security-Policy for function responses on the internal listener. It lets a
// page run scripts, but in an opaque origin.
const sandboxPolicy = "sandbox allow-scripts allow-forms"

// authorize reports whether a request, whose route and caller are already in info, may proceed to its
// handler. If not, it has written the error response.
func (a *API) authorize(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	requestRoute, onInternalListener := &info.Route, info.OnInternalListener
	if requestRoute.Family.IsOperatorOnly() &&
		(!info.Caller.IsOperator || !onInternalListener && !a.OperatorRoutesOnPublic) {
		Refuse(w, validate.NotFound())
		return false
	}
	if requestRoute.Family.CallsFunction() {
		f, ok := a.FindFunction(requestRoute.Name)
		if (!ok || !info.MayCall(f, requestRoute.Subpath)) && a.awaitJobRunAddress(r, info) {
			f, ok = a.FindFunction(requestRoute.Name)
		}
		switch {
		case !ok && !a.FunctionTableSynced():
			refuseFunctionTableNotSynced(w)
			return false
		case !checkPortGranted(w, f, info):
			return false
		case !ok || f.IsTCPOnly() || !info.MayCall(f, requestRoute.Subpath):
			Refuse(w, validate.NotFound())
			return false
		}
		info.Function = f
		if r.Header["Origin"] == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			a.corsPolicyOf(f).AddHeadersForCaches(w.Header())
		}
		if onInternalListener {
			// Without the sandbox, a page served by the function would share the dashboard's origin, and its
			// scripts could use the operator routes.
			w.Header().Set("Content-Security-Policy", sandboxPolicy)
		}
		if requestRoute.RoutedByHost {
			// A function's annotations can turn some requests to its host name into async calls. AsyncStatus
			// returns the status with which to accept such a call, or 0 for a sync call.
			info.AcceptedStatus = f.Spec().AsyncStatus(r.Method, requestRoute.Subpath, requestRoute.Query, r.Header)
			if info.AcceptedStatus != 0 {
				info.Family = route.AsyncFunction
			}
		}
	}
	// Only the /data routes have an entry in dataTables.
	if !a.checkAPIKey(w, info, info.Function) || dataTables[requestRoute.Family] != 0 && !a.authorizeData(w, r, info) {
		return false
	}
	if !checkHops(w, r, info) || !a.enforceBodyLimit(w, r, info) {
		return false
	}
	if a.handlers[info.Family] == nil {
		Refuse(w, validate.NotFound())
		return false
	}
	warnIfIdempotencyKeyIgnored(w, r, info)
	return true
}

// FindFunction looks up a function by its exact name, then as name.namespace, and then as a short name in
// SlimFaas's own namespace. Functions that are served by WebSocket workers are matched case-insensitively.
func (a *API) FindFunction(name string) (*replica.Function, bool) {
	if f, ok := a.Functions.Get(name); ok {
		return f, true
	}
	if f, ok := a.Functions.Get(strings.ToLower(name)); ok && f.HasWorkers() {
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
func (info *RequestInfo) MayCall(f *replica.Function, path string) bool {
	return f.Spec().PathVisibility(path) == function.Public || info.isInternalTo(f)
}

// isInternalToFunctionOrAny reports whether the caller is internal to f, which means that it may call f's
// private paths and needs no API key. If the request concerns no particular function, f is nil, and being
// internal to any function is enough. This is weaker than info.Caller.IsInternal, which means internal to all
// functions.
func (a *API) isInternalToFunctionOrAny(info *RequestInfo, f *replica.Function) bool {
	if f == nil && info.Family == route.WakeFunction {
		f, _ = a.FindFunction(info.Name)
	}
	if f != nil {
		return info.isInternalTo(f)
	}
	return info.Caller.IsInternal || !info.Caller.FromWebPage && a.Functions.Trusts(info.Caller.Addr)
}

// isInternalTo reports whether the caller is internal to the function, either by configuration or because it
// is a replica that the function trusts.
func (info *RequestInfo) isInternalTo(f *replica.Function) bool {
	return info.Caller.IsInternal || !info.Caller.FromWebPage && f.Trusts(info.Caller.Addr)
}

// A job's process is recognized as an internal caller by its IP address. That address may reach the function
// table a second after the process has started, or several seconds on a busy Kubernetes node, so its first
// requests wait.
const (
	jobRunWaitTimeout = 5 * time.Second
	maxJobRunWaiters  = 100
)

// awaitJobRunAddress delays a refusal while the caller might be a job run whose address is not in the
// function table yet, and reports whether it waited. The wait does not depend on whether the function exists,
// so its duration reveals nothing to an external caller.
func (a *API) awaitJobRunAddress(r *http.Request, info *RequestInfo) bool {
	if info.Caller.IsInternal || info.Caller.FromWebPage || info.Caller.ViaTrustedProxy ||
		!a.Functions.MayBeNewJobRun(info.Caller.Addr) {
		return false
	}
	defer a.jobRunWaiters.Add(-1)
	if a.jobRunWaiters.Add(1) > maxJobRunWaiters {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), jobRunWaitTimeout)
	defer cancel()
	a.Functions.WaitForJobRunAddress(ctx, info.Caller.Addr)
	return true
}

// checkAPIKey reports whether the caller has the required API key, and refuses the request if not. f is the
// function that the request concerns, or nil.
func (a *API) checkAPIKey(w http.ResponseWriter, info *RequestInfo, f *replica.Function) bool {
	var allowedKeyHolders []string
	keyIsRequired := info.Family.RequiresKey() && a.CallerKeys != nil
	if f != nil && f.Spec().RequireKey {
		keyIsRequired, allowedKeyHolders = true, f.Spec().KeyHolders
	}
	if !keyIsRequired || info.IsPreflight || a.isInternalToFunctionOrAny(info, f) {
		// browsers send no key with a preflight
		return true
	}
	keyIsKnown := info.KeyHolder != ""
	if keyIsKnown && apikey.IsHolderAllowed(info.KeyHolder, allowedKeyHolders) {
		return true
	}
	refuseAPIKey(w, keyIsKnown)
	return false
}

// refuseAPIKey responds with 401 to a caller without a valid key, or with 403 if the key is known but does
// not grant access to the function.
func refuseAPIKey(w http.ResponseWriter, keyIsKnown bool) {
	p := problem.Problem{
		Status: http.StatusUnauthorized, Type: "urn:slimfaas:key-required", Title: "API key required",
		Detail: "Send an API key in the SlimFaas-Api-Key header or as Authorization: Bearer. The operator of this " +
			"installation issues keys (EDGE_API_KEYS_FILE).",
	}
	switch {
	case keyIsKnown:
		p.Status, p.Type, p.Title = http.StatusForbidden, "urn:slimfaas:key-not-for-this", "API key not authorized"
		p.Detail = "This API key may not call the function. Use a key whose name is listed in the function's " +
			"SlimFaas/RequireKey annotation."
	default:
		w.Header().Set("WWW-Authenticate", `Bearer realm="slimfaas"`)
	}
	problem.Write(w, p)
}
