package httpapi

import (
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// FindFunction looks up a function by its exact name, then as name.namespace or an alias, and then as a short name in
// SlimFaas's own namespace. Functions that are served by WebSocket workers are matched case-insensitively. The name in
// a request's route has already been resolved for its caller.
func (a *API) FindFunction(name string) (*replica.Function, bool) {
	if f, ok := a.Functions.Get(name); ok {
		return f, true
	}
	if f, ok := a.Functions.Get(strings.ToLower(name)); ok && f.HasWorkers() {
		return f, true
	}
	if shortName, namespace, ok := strings.CutLast(name, "."); ok {
		f, ok := a.Functions.Get(shortName)
		if ok && f.Record().GetNamespace() == namespace {
			return f, true
		}
	}
	if f, ok := a.Functions.GetByAlias(name); ok {
		return f, true
	}
	return a.Functions.GetInOwnNamespace(name)
}

// findWorkers returns the function of workers that a short name means to a caller in a namespace, or nil.
func (a *API) findWorkers(name, namespace string) *replica.Function {
	if f, _ := a.Functions.ResolveShortName(name, namespace, replica.Any); f != nil && f.HasWorkers() {
		return f
	}
	return nil
}

// CanonicalFunctionName returns the name under which the function table lists a function, or name itself if
// this edge does not know the function.
func (a *API) CanonicalFunctionName(name string) string {
	if f, ok := a.FindFunction(name); ok {
		return f.Name()
	}
	if f := a.findWorkers(name, ""); f != nil {
		return f.Name()
	}
	return name
}

// KnowsAllFunctions reports whether a function that the edge does not find is certain not to exist.
func (a *API) KnowsAllFunctions() bool {
	if !a.FunctionTable.Synced() {
		return false
	}
	_, mayLackWorkers := a.FunctionTable.Get(wire.WorkersUnknownRecord)
	return !mayLackWorkers
}

// FindFunctionOrRefuse returns the function that the request names. If there is none, it writes the error response.
func (a *API) FindFunctionOrRefuse(
	w http.ResponseWriter, r *http.Request, info *RequestInfo,
) (f *replica.Function, ok bool) {
	f, ok = a.FindFunction(info.Name)
	if !ok && a.awaitWorkers(r) {
		f, ok = a.FindFunction(info.Name)
	}
	switch {
	case ok:
	case !a.KnowsAllFunctions():
		RefuseFunctionTableNotSynced(w)
	default:
		Refuse(w, validate.NotFound())
	}
	return f, ok
}

// IsPaused reports whether the named function, or one of its dependencies, is paused.
func (a *API) IsPaused(name string) bool {
	f, ok := a.FindFunction(name)
	return ok && f.PausedBy() != ""
}
