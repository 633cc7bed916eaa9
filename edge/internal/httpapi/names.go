package httpapi

import (
	"net/http"
	"slices"
	"strings"
	"time"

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
func (a *API) matchName(requestRoute *route.Route, r *http.Request, caller *access.Principal) nameMatch {
	name := requestRoute.SentName()
	if name == "" || requestRoute.RoutedByHost || !requestRoute.Family.NamesFunction() {
		return nameMatch{name: name}
	}
	if f, ok := a.Functions.GetByFullName(name); ok {
		return nameMatch{name: f.Name()}
	}
	namespace, action := a.Functions.NamespaceOf(caller.Addr), requestRoute.Action(r.Method)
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
	if f != nil && action != access.ReportResult && a.isHiddenFromPod(f, r, caller) { // a callback's ID names its call
		f = nil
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

// isHiddenFromPod reports whether f is a workload of the default namespace, and the request is a pod's own from a
// namespace without functions. That may be a new staging namespace, which must not act on production.
func (a *API) isHiddenFromPod(f *replica.Function, r *http.Request, caller *access.Principal) bool {
	return !f.HasWorkers() && f.Namespace() != a.Functions.NamespaceRules().Own &&
		r.Header["X-Forwarded-For"] == nil && a.Functions.IsUnassignedPod(caller.Addr)
}

// resolveName gives the route the full name of its function, so that no later step depends on the caller's namespace.
// It may be repeated. If ok is false, it has written the error response.
func (a *API) resolveName(w http.ResponseWriter, r *http.Request, info *RequestInfo) (ok bool) {
	if !a.Functions.NamespaceRules().AreApart {
		return true
	}
	if !info.Caller.ViaTrustedProxy {
		a.Functions.NoteCaller(info.Caller.Addr)
	}
	match := a.matchName(&info.Route, r, &info.Caller)
	differsIn := func(namespace string) bool {
		f, _ := a.Functions.ResolveShortName(info.SentName(), namespace, replica.Any)
		if f == nil {
			return match.name != replica.NoFunction || len(match.ambiguous) > 0
		}
		return f.Name() != match.name
	}
	var hasWaited bool
	if match.isShort {
		if hasWaited, ok = a.AwaitEnvironment(w, r, info, differsIn); !ok {
			return false
		}
	}
	if hasWaited {
		if r.Context().Err() != nil { // the event loop cannot wait, and passes the request on
			RefuseFunctionTableNotSynced(w)
			return false
		}
		match = a.matchName(&info.Route, r, &info.Caller)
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
// known yet. differsIn reports whether the name means something else to the pods of an environment than to unassigned
// callers. If the sender may still be such a pod afterwards, ok is false, and it has written the error response.
func (a *API) AwaitEnvironment(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, differsIn func(namespace string) bool,
) (hasWaited, ok bool) {
	caller := &info.Caller
	if !a.Functions.AwaitsPods() || info.hasAwaitedEnvironment || caller.ViaTrustedProxy ||
		a.Functions.NamespaceOf(caller.Addr) != "" {
		return false, true
	}
	query := replica.NewPodQuery{Addr: caller.Addr, ConnectedAt: httpserver.ConnOpenedAt(r), DiffersIn: differsIn}
	hasWaited, hasTimedOut := a.addressWaiter.WaitForNewPod(r.Context(), a.Functions, query)
	info.hasAwaitedEnvironment = hasWaited
	info.hasAwaitedAddress = info.hasAwaitedAddress || hasTimedOut
	if r.Header["X-Forwarded-For"] != nil { // nobody sends requests to a pod whose address is still unknown
		return hasWaited, true
	}
	if namespace := a.Functions.FindLatePod(query); namespace != "" {
		a.refuseLatePod(w, info, namespace)
		return hasWaited, false
	}
	return hasWaited, true
}

func (a *API) refuseLatePod(w http.ResponseWriter, info *RequestInfo, namespace string) {
	advice := "Retry in a few seconds."
	if kind, ok := kindOfName(info.Family); ok {
		namespaces := slices.Compact([]string{namespace, a.Functions.NamespaceRules().DefaultNamespace()})
		advice = "Retry in a few seconds, or write the full name, such as " + kind.Forms(info.SentName(), namespaces) + "."
	}
	problem.Write(w, problem.Problem{
		Status:     http.StatusServiceUnavailable,
		Type:       "urn:slimfaas:unknown-caller",
		Title:      "Caller's namespace is not known yet",
		RetryAfter: 5 * time.Second,
		Detail: "Nothing was done: the caller may be a new pod in the namespace " + namespace +
			", whose address Kubernetes has not reported yet. " + advice,
	})
}

// fullNameAdvice returns the advice for a 404 to a short name while namespaces are apart, or "". The text is the same
// for what is private and what does not exist.
func (info *RequestInfo) fullNameAdvice(p problem.Problem) string {
	if p.Type != problem.TypeNotFound || info == nil || info.api == nil || !info.api.Functions.NamespaceRules().AreApart {
		return ""
	}
	kind, ok := kindOfName(info.Family)
	name, namespace := kind.Split(info.SentName())
	if !ok || info.RoutedByHost || name == "" || namespace != "" {
		return ""
	}
	return "To reach another namespace, write the full name: " + kind.Qualify(name, "NAMESPACE") + "."
}

// kindOfName returns the kind of the name in a family's routes. ok is false if they have no name that a namespace can
// qualify.
func kindOfName(family route.Family) (kind environment.Kind, ok bool) {
	switch family {
	case route.PublishEvent, route.PublishStream, route.Stream:
		return environment.Published, true
	case route.Job, route.JobSchedules:
		return environment.Called, true
	}
	return environment.Called, family.NamesFunction()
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
