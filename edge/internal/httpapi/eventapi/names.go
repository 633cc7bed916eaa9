package eventapi

import (
	"net/http"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/environment"
)

func isIn(namespace string) func(*replica.Function) bool {
	return func(f *replica.Function) bool { return f.Namespace() == namespace }
}

// splitName returns the event and the namespace that a request names. The namespace is empty for a short name.
//
// An event's name may itself contain "@". A subscription with that exact name takes precedence, unless it would divert
// the events of the named namespace to a third one.
func splitName(functions *replica.Set, name, caller string) (event, namespace string) {
	event, namespace = environment.Published.Split(name)
	if namespace == "" {
		return name, ""
	}
	exact := functions.Subscribers(name)
	switch {
	case len(exact) == 0:
	case !functions.NamespaceRules().AreApart, slices.ContainsFunc(exact, isIn(namespace)),
		slices.ContainsFunc(exact, isIn(caller)), !slices.ContainsFunc(functions.Subscribers(event), isIn(namespace)):
		return name, ""
	}
	return event, namespace
}

// resolveShortName returns the namespace that the request's event means to its caller.
func resolveShortName(functions *replica.Set, info *httpapi.RequestInfo) (namespace string, ambiguous []string) {
	if caller := functions.NamespaceOf(info.Caller.Addr); caller != "" {
		return caller, nil
	}
	var candidates []string
	for _, f := range functions.Subscribers(info.Name) {
		subscription := access.Resource{Function: f, Event: info.Name, Path: info.Subpath}
		// A private path is no reason to send the event to another environment.
		if decision := access.Decide(&info.Caller, access.ReachSubscriber, subscription); decision != access.Deny {
			candidates = append(candidates, f.Namespace())
		}
	}
	return functions.NamespaceRules().Resolve(environment.Published, "", candidates)
}

// addressEvent decides which namespace gets the request's event, and leaves its short name in info. If ok is false, it
// has written the error response.
func addressEvent(api *httpapi.API, w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) (ok bool) {
	functions := api.Functions
	var target access.Target
	info.Name, target.Namespace = splitName(functions, info.Name, functions.NamespaceOf(info.Caller.Addr))
	isResolved := target.Namespace != "" || !functions.NamespaceRules().AreApart
	if !isResolved {
		_, ok := api.AwaitEnvironment(w, r, info, func(namespace string) bool {
			unassigned, ambiguous := resolveShortName(functions, info)
			if len(ambiguous) > 0 || (unassigned != "" && unassigned != functions.NamespaceRules().Shared()) {
				return namespace != unassigned
			}
			return slices.ContainsFunc(functions.Subscribers(info.Name), isIn(namespace))
		})
		if !ok {
			return false
		}
	}
	if info.Caller.MayGainPermissions() && dependsOnPublisher(functions, info) {
		api.AwaitAddress(r, info)
	}
	if isResolved {
		return target.Namespace == "" || api.AddressTo(w, r, info, target)
	}
	var ambiguous []string
	target.Namespace, ambiguous = resolveShortName(functions, info)
	target.Shared = functions.NamespaceRules().Shared()
	switch {
	case len(ambiguous) > 0:
		httpapi.RefuseAmbiguous(w, environment.Published.ExplainAmbiguous("event", info.Name, ambiguous))
	case target.Namespace == "":
		httpapi.Refuse(w, validate.NotFound())
	default:
		return api.AddressTo(w, r, info, target)
	}
	return false
}
