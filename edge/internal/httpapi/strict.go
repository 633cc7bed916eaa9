package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
)

// This file implements Options.StrictOrigins, which the local development command "slimfaas up" enables. In
// this mode the edge refuses unknown host names and cross-origin requests, unless functions allow them with
// the annotations SlimFaas/OwnHosts and SlimFaas/CorsAllowOrigin. Several projects may share the edge, so a
// host name or an origin is accepted only if every function that the request can affect allows it. One
// project thus cannot expose the functions of another.

// strictOriginsExemption holds a request's host name and origin if strict mode would refuse them, and only
// annotations allow them. A field is empty if the request needs no exemption for it.
type strictOriginsExemption struct {
	host, origin string
}

// allowedBy reports whether a function's annotations allow the host name and the origin.
func (e strictOriginsExemption) allowedBy(f *replica.Function) bool {
	spec := f.Spec()
	if e.host != "" && !slices.Contains(spec.OwnHosts, e.host) {
		return false
	}
	return e.origin == "" || validate.NewCors(spec.CorsAllowOrigin).Allows(e.origin)
}

// allowedByAll reports whether functions is not empty, and all of them allow the exemption.
func (e strictOriginsExemption) allowedByAll(functions []*replica.Function) bool {
	for _, f := range functions {
		if !e.allowedBy(f) {
			return false
		}
	}
	return len(functions) > 0
}

// checkHostAllowed refuses a request with an unknown host name, and reports whether the request may go on.
func (a *API) checkHostAllowed(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	name := function.NormalizeHost(r.Host)
	if validate.IsRebindingSafeHost(name) {
		return true
	}
	a.awaitFunctionTable(r)
	requestRoute := a.peekRoute(r, info)
	switch {
	case requestRoute.RoutedByHost && (info.portConn == nil || a.portAllowsHost(info.portConn, r.Host)):
		return true
	case a.allowsHost(requestRoute, name):
		info.strictOriginsExemption.host = name
		return true
	case !a.FunctionTable.Synced():
		RefuseFunctionTableNotSynced(w)
	default:
		Refuse(w, validate.HostNotAllowed(name))
	}
	return false
}

// isListedInOwnHosts reports whether the named function lists a host name in SlimFaas/OwnHosts. Requests for
// such a name go to the edge's own routes, even if the function's SlimFaas/Host matches the name.
func (a *API) isListedInOwnHosts(name, host string) bool {
	f, ok := a.Functions.Get(name)
	return ok && slices.Contains(f.Spec().OwnHosts, function.NormalizeHost(host))
}

// applyStrictCors returns the CORS policy for a request with an Origin header. If that allows a foreign origin, it
// records the exemption in info.
func (a *API) applyStrictCors(r *http.Request, info *RequestInfo, requestRoute route.Route) validate.Cors {
	origin := r.Header.Get("Origin")
	policy := intersectCors(a.functionsThatMustAllow(requestRoute, strictOriginsExemption{origin: origin}))
	if policy.Allows(origin) && !isSameOrigin(r) {
		info.strictOriginsExemption.origin = origin
	}
	return policy
}

// intersectCors returns the policy that allows the origins which all the functions allow.
func intersectCors(functions []*replica.Function) validate.Cors {
	if len(functions) == 0 {
		return validate.Cors{}
	}
	policy := validate.NewCors(functions[0].Spec().CorsAllowOrigin)
	for _, f := range functions[1:] {
		policy = policy.Intersect(validate.NewCors(f.Spec().CorsAllowOrigin))
	}
	return policy
}

// allowsHost reports whether annotations allow a route to be used under a host name that is neither local nor
// claimed by a function.
func (a *API) allowsHost(requestRoute route.Route, name string) bool {
	e := strictOriginsExemption{host: name}
	return e.allowedByAll(a.functionsThatMustAllow(requestRoute, e))
}

// functionsThatMustAllow returns the functions that all have to allow an exemption on a route.
func (a *API) functionsThatMustAllow(requestRoute route.Route, e strictOriginsExemption) []*replica.Function {
	switch requestRoute.Family {
	case route.Unknown, route.Health, route.Ready, route.AsyncCall, route.AsyncResult:
		// These routes reveal nothing about a function by themselves, so it is enough that any one function
		// allows the exemption. The function that an async call belongs to is known only after the queue has
		// responded, so checkCallAccess checks that function later.
		return slices.DeleteFunc(a.annotatedFunctions(), func(f *replica.Function) bool { return !e.allowedBy(f) })
	case route.PublishEvent:
		if subscribers := a.subscribersOf(requestRoute.Name); len(subscribers) > 0 {
			return a.functionsControllingAccess(subscribers...)
		}
	}
	if f, ok := a.FindFunction(requestRoute.Name); ok && requestRoute.Family.NamesFunction() {
		return a.functionsControllingAccess(f)
	}
	return a.annotatedFunctions()
}

// ExemptionCoversFunction reports whether the request needs no exemption from strict mode, or the annotations
// that control access to the named function allow its exemption.
func (a *API) ExemptionCoversFunction(name string, info *RequestInfo) bool {
	if info.strictOriginsExemption == (strictOriginsExemption{}) {
		return true
	}
	f, ok := a.FindFunction(name)
	return ok && info.strictOriginsExemption.allowedByAll(a.functionsControllingAccess(f))
}

// functionsControllingAccess returns the functions whose annotations control access to the given ones. These
// are normally the given functions themselves. A function that is served by WebSocket workers has no
// annotations and belongs to no project, so access to it needs the consent of all annotated functions.
func (a *API) functionsControllingAccess(functions ...*replica.Function) []*replica.Function {
	if slices.ContainsFunc(functions, (*replica.Function).HasWorkers) {
		return a.annotatedFunctions()
	}
	return functions
}

// annotatedFunctions returns the functions that are declared by annotations, which excludes those that
// WebSocket workers register.
func (a *API) annotatedFunctions() []*replica.Function {
	return slices.DeleteFunc(a.Functions.All(), (*replica.Function).HasWorkers)
}

func (a *API) subscribersOf(event string) []*replica.Function {
	return slices.DeleteFunc(a.Functions.All(), func(f *replica.Function) bool {
		_, subscribed := f.Spec().Subscription(event)
		return !subscribed
	})
}

// refuseUnknownLocalhostName responds with 404 and a hint to a request for NAME.localhost if no function has
// that host name. It reports whether it has responded. The edge's routes other than / keep working under such
// a name.
func (a *API) refuseUnknownLocalhostName(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, requestRoute route.Route,
) bool {
	if info.OnInternalPort || (requestRoute.Family != route.Home && requestRoute.Family != route.Unknown) {
		return false
	}
	name := function.NormalizeHost(r.Host)
	// The zero Route is an unknown route, on which it is enough that any one function allows the name.
	if !strings.HasSuffix(name, ".localhost") || a.allowsHost(route.Route{}, name) {
		return false
	}
	if !a.FunctionTable.Synced() {
		RefuseFunctionTableNotSynced(w)
		return true
	}
	refusal := validate.NotFound()
	refusal.Detail = "No running application has the host name " + name + ". " + a.unknownHostHint(name)
	Refuse(w, refusal)
	return true
}

// unknownHostHint returns advice for the user on how to make an unknown host name work.
func (a *API) unknownHostHint(name string) string {
	for _, parentDomain, ok := strings.Cut(name, "."); ok; _, parentDomain, ok = strings.Cut(parentDomain, ".") {
		if owner, isClaimed := a.Functions.FunctionNameForHost(parentDomain, "/"); isClaimed && owner != replica.NoFunction {
			return "To send subdomains to " + owner + `, give it the annotation SlimFaas/Host: "*.` + parentDomain + `".`
		}
	}
	return "Run `slimfaas up` in the application's directory, or give the name to a function with the annotation " +
		"SlimFaas/Host. " +
		"`slimfaas ls` lists the running functions."
}
