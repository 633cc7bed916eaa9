// Package statusapi serves the functions' status, the overview at /, the dashboard and the health checks.
package statusapi

import (
	"net/http"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

type statusRoutes struct{ api *httpapi.API }

// Register registers /status-function and /status-functions.
func Register(api *httpapi.API) {
	routes := statusRoutes{api}
	api.Handle(route.StatusFunction, routes.serveFunctionStatus)
	api.Handle(route.StatusFunctions, routes.serveFunctionList)
}

// unredactedStatus returns the status of a function with its real replica counts, which not every caller may
// see.
func unredactedStatus(f *replica.Function) statusview.FunctionStatus {
	record := f.Record()
	status := statusview.FunctionStatus{
		PodType:    record.GetKind(),
		Visibility: f.Spec().DefaultVisibility.String(),
		Name:       f.Name(),
	}
	if status.PodType == "" {
		status.PodType = "Deployment"
	}
	status.NumberReady, status.NumberRequested = replica.ListedCounts(record)
	return status
}

// visibleStatus returns the status of a function as the caller may see it. For a private function, an
// external caller sees 1 replica (awake) or 0 instead of the real count. The function cannot be hidden
// completely, because web pages that use planet-saver, the browser library of SlimFaas for .NET, wake every
// listed function and wait until each has a replica.
func visibleStatus(caller *access.Principal, f *replica.Function) statusview.FunctionStatus {
	status := unredactedStatus(f)
	if !caller.MayFor(access.SeeReplicaCount, f) {
		status.NumberReady, status.NumberRequested = min(status.NumberReady, 1), min(status.NumberRequested, 1)
	}
	return status
}

func (s statusRoutes) serveFunctionStatus(w http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo) {
	f, ok := s.api.FindFunction(info.Name)
	switch {
	case ok:
		httpapi.WriteJSON(w, visibleStatus(&info.Caller, f))
	case !s.api.FunctionTable.Synced():
		httpapi.RefuseFunctionTableNotSynced(w)
	default:
		httpapi.Refuse(w, validate.NotFound())
	}
}

func (s statusRoutes) serveFunctionList(w http.ResponseWriter, _ *http.Request, info *httpapi.RequestInfo) {
	// Omit functions that are served by WebSocket workers but have none connected. They cannot be woken, so a
	// web page that waits until every listed function is ready would wait forever.
	functions := slices.DeleteFunc(s.api.Functions.All(), func(f *replica.Function) bool {
		return f.HasWorkers() && len(f.Replicas()) == 0
	})
	list := make([]statusview.FunctionStatus, len(functions)) // an empty list is [], never null
	for i, f := range functions {
		list[i] = visibleStatus(&info.Caller, f)
	}
	httpapi.WriteJSON(w, list)
}
