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

// This file implements Options.StrictOrigins, which slimfaas up enables. Several project directories may
// share one edge there. A host name or an origin is allowed for a request only if every function that the
// request can affect allows it, so one project cannot expose the functions of another.

// exception holds the host name and the foreign origin for which annotations admitted a request.
// A field is empty if no exception was made.
type exception struct {
	host, origin string
}

// allowedBy reports whether a function's annotations cover the exception.
func (e exception) allowedBy(f *replica.Function) bool {
	spec := f.Spec()
	if e.host != "" && !slices.Contains(spec.OwnHosts, e.host) {
		return false
	}
	return e.origin == "" || validate.NewCors(spec.CorsAllowOrigin).Allows(e.origin)
}

// allowedByAll reports whether there are functions, and all of them allow the exception.
func (e exception) allowedByAll(functions []*replica.Function) bool {
	for _, f := range functions {
		if !e.allowedBy(f) {
			return false
		}
	}
	return len(functions) > 0
}

// checkHost refuses a request with an unknown host name, and reports whether the request may go on.
func (a *API) checkHost(w http.ResponseWriter, r *http.Request, in *Request) bool {
	name := function.HostName(r.Host)
	if validate.IsLocalHost(name) {
		return true
	}
	a.awaitTable(r)
	rt := a.peekRoute(r, in)
	switch {
	case rt.ByHostName:
		return true
	case a.allowsHost(rt, name):
		in.exception.host = name
		return true
	case !a.Synced():
		refuseNotSynced(w)
	default:
		Refuse(w, validate.HostNotAllowed(name))
	}
	return false
}

// isReservedForEdge reports whether the named function leaves a host name to the edge (SlimFaas/OwnHosts),
// although its SlimFaas/Host covers the name.
func (a *API) isReservedForEdge(name, host string) bool {
	f, ok := a.Functions.Get(name)
	return ok && slices.Contains(f.Spec().OwnHosts, function.HostName(host))
}

// strictCors returns the CORS policy for a request with an Origin header.
func (a *API) strictCors(r *http.Request, in *Request, rt route.Route) validate.Cors {
	origin := r.Header.Get("Origin")
	policy := commonCors(a.functionsInScope(rt, exception{origin: origin}))
	if policy.Allows(origin) && !isSameOrigin(r) {
		in.exception.origin = origin
	}
	return policy
}

// corsOf returns the CORS policy for a function's routes.
func (a *API) corsOf(f *replica.Function) validate.Cors {
	if !a.StrictOrigins {
		return a.Cors
	}
	return commonCors(a.governingFunctions(f))
}

// commonCors returns the policy that allows the origins which all the functions allow.
func commonCors(functions []*replica.Function) validate.Cors {
	if len(functions) == 0 {
		return validate.Cors{}
	}
	policy := validate.NewCors(functions[0].Spec().CorsAllowOrigin)
	for _, f := range functions[1:] {
		policy = policy.Intersect(validate.NewCors(f.Spec().CorsAllowOrigin))
	}
	return policy
}

// allowsHost reports whether a route may be used under a host name that is not known otherwise.
func (a *API) allowsHost(rt route.Route, name string) bool {
	e := exception{host: name}
	return e.allowedByAll(a.functionsInScope(rt, e))
}

// functionsInScope returns the functions that all have to allow an exception on a route.
func (a *API) functionsInScope(rt route.Route, e exception) []*replica.Function {
	switch rt.Family {
	case route.Unknown, route.Health, route.Ready, route.AsyncCall, route.AsyncResult:
		// Any one function is enough, because these routes reveal nothing. The function of an async call is
		// known only after the queue has responded, so checkCallAccess checks again.
		return slices.DeleteFunc(a.declaredFunctions(), func(f *replica.Function) bool { return !e.allowedBy(f) })
	case route.PublishEvent:
		if subscribers := a.subscribersOf(rt.Name); len(subscribers) > 0 {
			return a.governingFunctions(subscribers...)
		}
	}
	if f, ok := a.Find(rt.Name); ok && rt.Family.NamesFunction() {
		return a.governingFunctions(f)
	}
	return a.declaredFunctions()
}

// allowsCallOf reports whether the request's exception, if any, covers the calls of the named function.
func (a *API) allowsCallOf(name string, in *Request) bool {
	if in.exception == (exception{}) {
		return true
	}
	f, ok := a.Find(name)
	return ok && in.exception.allowedByAll(a.governingFunctions(f))
}

// governingFunctions returns the functions whose annotations control access to the given ones. Workers have
// no annotations and belong to no project, so all declared functions govern them.
func (a *API) governingFunctions(functions ...*replica.Function) []*replica.Function {
	if slices.ContainsFunc(functions, (*replica.Function).HasWorkers) {
		return a.declaredFunctions()
	}
	return functions
}

// declaredFunctions returns all functions except those of workers.
func (a *API) declaredFunctions() []*replica.Function {
	return slices.DeleteFunc(a.Functions.All(), (*replica.Function).HasWorkers)
}

func (a *API) subscribersOf(event string) []*replica.Function {
	return slices.DeleteFunc(a.Functions.All(), func(f *replica.Function) bool {
		_, subscribed := f.Spec().Subscription(event)
		return !subscribed
	})
}

// refuseUnknownApplication responds with 404 and a hint to a request that looks for an application
// under a NAME.localhost that no function has. It reports whether it has responded. The edge's
// routes other than / keep working under such a name.
func (a *API) refuseUnknownApplication(w http.ResponseWriter, r *http.Request, in *Request, rt route.Route) bool {
	if in.OnInternalListener || rt.Family != route.Home && rt.Family != route.Unknown {
		return false
	}
	name := function.HostName(r.Host)
	if !strings.HasSuffix(name, ".localhost") || a.allowsHost(route.Route{}, name) {
		return false
	}
	if !a.Synced() {
		refuseNotSynced(w)
		return true
	}
	refused := validate.NotFound()
	refused.Detail = "No running application has the host name " + name + ". " + a.hostHint(name)
	Refuse(w, refused)
	return true
}

// hostHint says how to make an unknown host name work.
func (a *API) hostHint(name string) string {
	for _, parent, ok := strings.Cut(name, "."); ok; _, parent, ok = strings.Cut(parent, ".") {
		if owner, owned := a.Functions.ByHost(parent); owned {
			return "To send subdomains to " + owner + `, give it the annotation SlimFaas/Host: "*.` + parent + `".`
		}
	}
	return "Run `slimfaas up` in the application's folder, or give the name to a function with the annotation " +
		"SlimFaas/Host. " +
		"`slimfaas ls` lists the running functions."
}
