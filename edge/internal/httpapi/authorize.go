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

// Find looks up a function by its exact name, then as name.namespace, and then as a short name in SlimFaas's
// own namespace. Functions that are served by workers are matched case-insensitively.
func (a *API) Find(name string) (*replica.Function, bool) {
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
func (in *Request) MayCall(f *replica.Function, path string) bool {
	return f.Spec().PathVisibility(path) == function.Public || in.isInternalTo(f)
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
	return in.Caller.Internal || !in.Caller.FromWebPage && a.Functions.Trusts(in.Caller.Addr)
}

// isInternalTo reports whether the caller is internal to the function, either by configuration or because it
// is a replica that the function trusts.
func (in *Request) isInternalTo(f *replica.Function) bool {
	return in.Caller.Internal || !in.Caller.FromWebPage && f.Trusts(in.Caller.Addr)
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
	if in.Caller.Internal || in.Caller.FromWebPage || in.Caller.ViaProxy || !a.Functions.MayBeNewRun(in.Caller.Addr) {
		return false
	}
	defer a.jobRunWaiters.Add(-1)
	if a.jobRunWaiters.Add(1) > maxJobRunWaiters {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), jobRunWaitTimeout)
	defer cancel()
	a.Functions.WaitForRunAddress(ctx, in.Caller.Addr)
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
		Detail: "Show one in the header SlimFaas-Api-Key, or as Authorization: Bearer. " +
			"Keys are given by whoever runs this SlimFaas (EDGE_API_KEYS_FILE).",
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
