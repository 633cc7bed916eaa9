package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/function"
)

// checkHostServesOwnRoutes reports whether the edge serves its own routes under the host name of a request that is
// routed to no function. If not, it has responded. A front proxy may apply another login to each host name, or none.
func (a *API) checkHostServesOwnRoutes(
	w http.ResponseWriter, r *http.Request, identity *callerIdentity, info *RequestInfo,
) bool {
	if info.OnInternalPort || (identity.isEdgeHost && !identity.mayBePublicHost) {
		return true
	}
	name := function.NormalizeHost(r.Host)
	if identity.isEdgeHost && slices.Contains(a.AccessRules.EdgeHostNames, name) {
		return true
	}
	if a.StrictOrigins && a.allowsHost(route.Route{}, name) { // SlimFaas/OwnHosts replaces EDGE_OWN_HOSTS
		return true
	}
	isReleased := a.ReservedHosts != nil && a.ReservedHosts.IsLoaded() && !a.ReservedHosts.Covers(name)
	if !isReleased && a.refuseIfHostIsVacant(w, r) {
		return false
	}
	refusal := validate.NotFound()
	switch {
	case a.RejectUnknownHosts:
		refusal.Detail = "No function has this host name. Add it to a function's SlimFaas/Host, or to EDGE_OWN_HOSTS if " +
			"it names SlimFaas itself (EDGE_REJECT_UNKNOWN_HOSTS is set)."
	case a.ReservedHosts == nil:
		return true
	case identity.isEdgeHost && a.isFunctionHost(name): // a function's wildcard may cover the cluster's domain
		return true
	case !identity.isEdgeHost && !a.awaitReservedHosts(r.Context()):
		if isMonitoringRoute(route.Parse(r.RequestURI).Family) {
			return true
		}
		RefuseFunctionTableNotSynced(w)
		return false
	case a.ReservedHosts.Covers(name):
		refusal.Detail = "The function with this host name has been removed, or is ignored because another has its " +
			"name. Deploy it again, or release the host with `slimfaas hosts release`."
	default:
		return true
	}
	if a.FunctionTable.Synced() {
		Refuse(w, refusal)
	} else {
		RefuseFunctionTableNotSynced(w)
	}
	return false
}

// refuseIfHostIsVacant responds with 503 if the request is for a function whose containers may come back, as after a
// backup. It reports whether it did.
func (a *API) refuseIfHostIsVacant(w http.ResponseWriter, r *http.Request) bool {
	isVacant := a.Functions.IsVacantHost(r.Host, route.PathOf(r.RequestURI))
	if isVacant {
		problem.Write(w, VacantHostProblem())
	}
	return isVacant
}

// VacantHostProblem is the response for a host name that waits for the return of its owner.
func VacantHostProblem() problem.Problem {
	return problem.Problem{
		Status: http.StatusServiceUnavailable,
		Type:   problem.TypeNoReplica,
		Title:  "Function is down",
		Detail: "The containers of the function with this host name have been removed. The name is kept for 24 hours, " +
			"unless a running container claims it.",
	}
}

func (a *API) isFunctionHost(host string) bool {
	_, ok := a.Functions.FunctionNameForHost(host, "/")
	return ok
}

// mayBePublicHost reports whether host passes for the name of a Kubernetes Service although anybody can have it, like
// a.svc.example.com.
func mayBePublicHost(host string) bool {
	name := function.NormalizeHost(host)
	return strings.Contains(name, ".svc.") && !strings.HasSuffix(name, ".local")
}

// awaitReservedHosts reports whether the reserved hosts are known. They arrive at about the same time as the function
// table, so it waits if only the table has.
func (a *API) awaitReservedHosts(ctx context.Context) bool {
	if a.ReservedHosts.IsLoaded() {
		return true
	}
	defer a.functionTableWaiters.Add(-1)
	if a.functionTableWaiters.Add(1) > maxFunctionTableWaiters || !a.FunctionTable.Synced() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, functionTableWaitTimeout)
	defer cancel()
	select {
	case <-a.ReservedHosts.Loaded():
		return true
	case <-ctx.Done():
		return false
	}
}

// checkPreflightHost is checkHostServesOwnRoutes for a CORS preflight, which is handled before it is routed.
func (a *API) checkPreflightHost(w http.ResponseWriter, r *http.Request, info *RequestInfo) bool {
	a.awaitFunctionTable(r)
	identity := a.identifyCaller(r, info)
	return a.functionForHost(r, identity, info) != "" || a.checkHostServesOwnRoutes(w, r, identity, info)
}
