package supervisor

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/cli"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// wakeTimeout limits how long a failed wake request, which starts a function that has no replicas, is
// retried. The request fails until the edge (the proxy) has learned of the function. That cannot be checked
// beforehand for a private function, one that is hidden from external callers.
const wakeTimeout = 3 * time.Second

// internalURL is the address of the first edge's internal listener, which serves the dashboard and the operator API.
func (s *stack) internalURL() string { return "http://" + s.plan.address(edgeName(0), "internal") }

// operatorClient returns a client for the operator API, with the API key from environ if there is one.
func (s *stack) operatorClient(environ []string) (*cli.Edge, error) {
	_, key := cli.EdgeFromEnv(environ)
	return cli.NewEdge(s.internalURL(), key, nil)
}

// alwaysOnFunctions returns the functions that never scale to zero.
func alwaysOnFunctions(functions []manifest.Function) []manifest.Function {
	return slices.DeleteFunc(slices.Clone(functions), func(f manifest.Function) bool { return f.Spec.ReplicasMin == 0 })
}

// wakeThroughScaler starts those of the functions for which startsThroughScaler is true. It sends a wake request
// to the edge (the proxy) instead of starting them directly, as at every later cold start.
func (s *stack) wakeThroughScaler(ctx context.Context, functions []manifest.Function, environ []string) {
	for _, f := range functions {
		// A function with a DebugURL is served by a process that the user starts.
		if !startsThroughScaler(f) || f.DebugURL != "" {
			continue
		}
		err := s.wakeViaEdge(ctx, f.Name, environ)
		// A function that `slimfaas pause` holds at zero replicas is meant to stay there.
		if err == nil || cli.IsPaused(err) || ctx.Err() != nil {
			continue
		}
		// The function itself still starts: if it has ReplicasMin, the scaler starts it as soon as its
		// dependencies are ready, and otherwise its first request does.
		s.opts.Log.Warn("could not wake a function through the edge; starting only its dependencies",
			"fn", f.Name, "err", err)
		for _, name := range f.Spec.DependsOn {
			if !s.plan.stateDir.isPaused(name) && !s.fleet.IsGroupMember(name) {
				// The fleet, which runs the replicas, is asked directly.
				_, _ = s.fleet.Wake(wire.LocalWake{Function: name}) // the scaler warns about unknown names
			}
		}
	}
}

// wakeViaEdge sends a wake request for a function to the first edge, and retries it for up to wakeTimeout.
// environ may hold the API key.
func (s *stack) wakeViaEdge(ctx context.Context, name string, environ []string) error {
	edge, err := s.operatorClient(environ)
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
