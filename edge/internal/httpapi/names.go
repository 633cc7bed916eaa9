package httpapi

import (
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// nameMatch is what the function name in a route means to a caller.
type nameMatch struct {
	name      string   // for FindFunction
	ambiguous []string // the namespaces among which the caller must choose
	isShort   bool     // the result depends on the caller's namespace
}

// matchName resolves the name that the caller has sent in a route that names a function.
func (a *API) matchName(requestRoute *route.Route, method string, caller *access.Principal) nameMatch {
	name := requestRoute.SentName()
	if name == "" || requestRoute.RoutedByHost || !requestRoute.Family.NamesFunction() {
		return nameMatch{name: name}
	}
	if f, ok := a.Functions.GetByFullName(name); ok {
		return nameMatch{name: f.Name()}
	}
	namespace, action := a.Functions.NamespaceOf(caller.Addr), requestRoute.Action(method)
	if action == access.Operate && namespace == "" {
		if _, isListed := a.Functions.Get(name); isListed {
			return nameMatch{name: name} // operators use the names of their lists
		}
	}
	f, ambiguous := a.Functions.ResolveShortName(name, namespace, func(f *replica.Function) bool {
		call := access.Resource{Function: f, Path: requestRoute.Subpath}
		return action == access.Operate || namespace != "" || access.Decide(caller, access.Call, call) != access.Deny
	})
	if f == nil && len(ambiguous) == 0 && action != access.Call { // a private function has a status, and can be woken
		f, ambiguous = a.Functions.ResolveShortName(name, namespace, replica.Any)
	}
	match := nameMatch{name: replica.NoFunction, ambiguous: ambiguous, isShort: true}
	switch {
	case f != nil:
		match.name = f.Name()
	case action != access.Operate:
	case namespace == "" || strings.Contains(name, "."): // operators also ask for what a removed function has left
		match.name = name
	default:
		match.name = environment.Called.Qualify(name, namespace)
	}
	return match
}

// resolveName gives the route the full name of its function, so that no later step depends on the caller's namespace.
// It may be repeated. If ok is false, it has written the error response.
func (a *API) resolveName(w http.ResponseWriter, r *http.Request, info *RequestInfo) (ok bool) {
	if !a.Functions.NamespaceRules().AreApart {
		return true
	}
	match := a.matchName(&info.Route, r.Method, &info.Caller)
	differsIn := func(namespace string) bool {
		f, _ := a.Functions.ResolveShortName(info.SentName(), namespace, replica.Any)
		if f == nil {
			return match.name != replica.NoFunction || len(match.ambiguous) > 0
		}
		return f.Name() != match.name
	}
	if match.isShort && a.AwaitEnvironment(r, info, differsIn) {
		if r.Context().Err() != nil { // the event loop cannot wait, and passes the request on
			RefuseFunctionTableNotSynced(w)
			return false
		}
		match = a.matchName(&info.Route, r.Method, &info.Caller)
	}
	if len(match.ambiguous) > 0 {
		RefuseAmbiguous(w, environment.Called.ExplainAmbiguous("worker", info.SentName(), match.ambiguous))
		return false
	}
	info.SetName(match.name)
	return true
}

// RefuseAmbiguous responds to a short name that several namespaces have.
func RefuseAmbiguous(w http.ResponseWriter, detail string) {
	problem.Write(w, problem.FromCode(wire.Code_CODE_CONFLICT, detail))
}

// AwaitEnvironment waits, once for each request, while the sender of a short name may be a new pod whose address is not
// known yet. It reports whether it has waited. differsIn reports whether the name means something else to the pods of
// an environment than to outside callers.
func (a *API) AwaitEnvironment(r *http.Request, info *RequestInfo, differsIn func(namespace string) bool) bool {
	caller := &info.Caller
	if !a.Functions.AwaitsPods() || info.hasAwaitedEnvironment || caller.ViaTrustedProxy ||
		a.Functions.NamespaceOf(caller.Addr) != "" {
		return false
	}
	query := replica.NewPodQuery{Addr: caller.Addr, ConnectedAt: httpserver.ConnOpenedAt(r), DiffersIn: differsIn}
	hasWaited, hasTimedOut := a.addressWaiter.WaitForNewPod(r.Context(), a.Functions, query)
	info.hasAwaitedEnvironment = hasWaited
	info.hasAwaitedAddress = info.hasAwaitedAddress || hasTimedOut
	return hasWaited
}

// AddressTo addresses a request for an event or stream to a namespace, and decides its route's action again with the
// permissions that the caller has there. If ok is false, it has written the error response.
func (a *API) AddressTo(w http.ResponseWriter, r *http.Request, info *RequestInfo, target access.Target) (ok bool) {
	target.IsApart = a.Functions.NamespaceRules().AreApart && target.Namespace != ""
	action := info.Action(r.Method)
	info.Caller.SetTarget(action, target)
	decision := access.Decide(&info.Caller, action, access.Resource{})
	if decision != access.Allow {
		RefuseAccess(w, action, decision)
	}
	return decision == access.Allow
}
