package httpapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/namespaces"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (r request) listNamespaces(ctx context.Context) (any, error) {
	list, err := r.Namespaces().List(ctx)
	return list, r.explainNamespaceError(err)
}

// eraseNamespace serves DELETE /namespaces/{namespace}.
func (r request) eraseNamespace(ctx context.Context) (any, error) {
	erased, err := r.Namespaces().Remove(ctx, r.function)
	return erased, r.explainNamespaceError(err)
}

func (r request) explainNamespaceError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, namespaces.ErrNotFound):
		return newRouteError(wire.Code_CODE_NOT_FOUND, fmt.Sprintf(
			"Nothing is stored for the namespace %q. `slimfaas namespaces` lists the namespaces.", r.function))
	case errors.Is(err, namespaces.ErrInUse):
		return newRouteError(wire.Code_CODE_CONFLICT, fmt.Sprintf(
			"The namespace %s has a function or a job. Delete its workloads and CronJobs, and stop its workers first.",
			r.function))
	case errors.Is(err, namespaces.ErrUnwatched):
		return newRouteError(wire.Code_CODE_CONFLICT, fmt.Sprintf(
			"SlimFaas does not watch the namespace %s, which may still have functions. "+
				"Add it to SCALER_NAMESPACES, and retry.", r.function))
	case errors.Is(err, namespaces.ErrOwn):
		return newRouteError(wire.Code_CODE_CONFLICT, fmt.Sprintf(
			"SlimFaas runs in the namespace %s, whose data and streams other namespaces may share. "+
				"Delete single items with `slimfaas data`, `streams` and `calls`.", r.function))
	case errors.Is(err, namespaces.ErrNoTable):
		return newRouteError(wire.Code_CODE_UNAVAILABLE,
			"The queue does not know yet which functions exist. Check that a scaler is running, and retry.")
	}
	return r.RPCError(err)
}
