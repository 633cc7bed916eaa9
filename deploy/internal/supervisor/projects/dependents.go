package projects

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/replicas"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// wakeTimeout limits how long a failed wake request, which starts a function that has no replicas, is retried. The
// request fails until the edge has learned of the function. That cannot be checked beforehand for a private function,
// one that is hidden from external callers.
const wakeTimeout = 3 * time.Second

// Waker starts functions through the scaler. A stack without clients needs it too.
type Waker struct {
	Edges    *components.Edges
	Fleet    *replicas.Fleet
	StateDir stackdir.Dir
	Log      *slog.Logger
}

// AlwaysOnFunctions returns the functions that never scale to zero.
func AlwaysOnFunctions(functions []manifest.Function) []manifest.Function {
	return slices.DeleteFunc(slices.Clone(functions), func(f manifest.Function) bool { return f.Spec.ReplicasMin == 0 })
}

// Wake starts those of the functions for which startsThroughScaler is true. It sends a wake request to the edge instead
// of starting them directly, as at every later cold start.
func (w *Waker) Wake(ctx context.Context, functions []manifest.Function, environ []string) {
	for _, f := range functions {
		// A function with a DebugURL is served by a process that the user starts.
		if !startsThroughScaler(f) || f.DebugURL != "" {
			continue
		}
		err := w.wakeViaEdge(ctx, f.Name, environ)
		// A function that `slimfaas pause` holds at zero replicas is meant to stay there.
		if err == nil || cli.IsPaused(err) || ctx.Err() != nil {
			continue
		}
		// The function itself still starts: if it has ReplicasMin, the scaler starts it as soon as its
		// dependencies are ready, and otherwise its first request does.
		w.Log.Warn("could not wake a function through the edge; starting only its dependencies",
			"fn", f.Name, "err", err)
		for _, name := range f.Spec.DependsOn {
			if !w.StateDir.IsPaused(name) && !w.Fleet.IsGroupMember(name) {
				// The fleet, which runs the replicas, is asked directly.
				_, _ = w.Fleet.Wake(wire.LocalWake{Function: name}) // the scaler warns about unknown names
			}
		}
	}
}

// wakeViaEdge sends a wake request for a function to the first edge, and retries it for up to wakeTimeout.
// environ may hold the API key.
func (w *Waker) wakeViaEdge(ctx context.Context, name string, environ []string) error {
	edge, err := w.Edges.OperatorClient(environ)
	if err != nil {
		return err
	}
	defer edge.Close()
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	for {
		err := edge.DoJSON(ctx, http.MethodPost, "/wake-function/"+name, nil, nil)
		if err == nil || cli.IsPaused(err) || !notify.Sleep(ctx, pollInterval) {
			return err
		}
	}
}
