package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// findWorkerNames returns the worker names that match the name in the request, sorted. A trailing * matches
// any suffix.
func (r request) findWorkerNames(ctx context.Context) ([]statusview.WorkerName, error) {
	// r.function is the {name} in the request's path. An empty one matches all names.
	prefix, isWildcard := strings.CutSuffix(strings.ToLower(cmp.Or(r.function, "*")), "*")
	if strings.Contains(prefix, "*") {
		return nil, badRequest("A wildcard is allowed only at the end of a name, as in reports-*.")
	}
	names := []statusview.WorkerName{}
	err := r.ReadState(ctx, func(m *fsm.Machine) {
		state := fsm.StateOf[*workerfsm.State](m)
		for entry := range state.Functions() {
			name := entry.Record.GetName()
			if state.IsReserved(name) {
				continue
			}
			if name == prefix || (isWildcard && strings.HasPrefix(name, prefix)) {
				names = append(names, statusview.WorkerName{
					Name:             name,
					QuotaOwner:       workerfsm.QuotaOwner(entry.Record),
					ConnectedWorkers: entry.WorkerCount,
					HasStoredCalls:   workerfsm.HasStoredCalls(m, name),
				})
			}
		}
	})
	slices.SortFunc(names, func(a, b statusview.WorkerName) int { return cmp.Compare(a.Name, b.Name) })
	return names, err
}

func (r request) listWorkerNames(ctx context.Context) (any, error) { return r.findWorkerNames(ctx) }

// deleteWorkerNames serves DELETE /workers/{name}. It deletes the matching names that have neither connected
// workers nor stored calls.
func (r request) deleteWorkerNames(ctx context.Context) (any, error) {
	if r.function == "" {
		return nil, badRequest("Specify the names to delete, as in DELETE /workers/reports-*.")
	}
	names, err := r.findWorkerNames(ctx)
	if err != nil {
		return nil, err
	}
	switch {
	case strings.HasSuffix(r.function, "*"):
	case len(names) == 0:
		return nil, newRouteError(wire.Code_CODE_NOT_FOUND, fmt.Sprintf(
			"No worker has registered the name %q. `slimfaas workers list` shows the names.", r.function))
	case names[0].ConnectedWorkers > 0:
		return nil, newRouteError(wire.Code_CODE_CONFLICT, fmt.Sprintf(
			"Workers of %s are connected. Stop them first.", names[0].Name))
	case names[0].HasStoredCalls:
		return nil, newRouteError(wire.Code_CODE_CONFLICT, fmt.Sprintf(
			"Async calls of %s are stored. Cancel them and purge its dead letters first.", names[0].Name))
	}
	var toDelete []string
	for _, name := range names {
		if name.ConnectedWorkers == 0 && !name.HasStoredCalls {
			toDelete = append(toDelete, name.Name)
		}
	}
	return statusview.DeletedWorkerNames{
		Deleted: len(toDelete),
		Kept:    len(names) - len(toDelete),
	}, r.DeleteWorkerNames(ctx, toDelete)
}
