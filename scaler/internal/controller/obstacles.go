package controller

import (
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
)

// maxObstacles bounds the obstacles listed for a function.
const maxObstacles = 3

// obstacles explains why no replica of a function takes calls, beyond each replica's own status.
// The list has refusals to create a replica, and replicas that are reported ready but refuse the
// edges' connections. Each sentence says what to configure. unraised is the orchestrator's refusal
// to start the function, or nil.
func obstacles(f *workload.Function, refusing []string, unraised error) (all []string) {
	if f.Refusal != "" {
		all = append(all, f.Refusal)
	}
	if unraised != nil && f.Wanted == 0 {
		all = append(all, unraised.Error())
	}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase != orchestrator.Ready || !slices.Contains(refusing, r.Name) || len(all) >= maxObstacles {
			continue
		}
		if r.Worker != nil {
			all = append(all, fmt.Sprintf("an edge cannot reach the worker %s at %q: the worker's edge has ended, "+
				"or edges may not connect to each other's EDGE_PEER_ADDRESS", r.Name, r.Worker.Edge))
			continue
		}
		port, by := uint32(f.Spec.Port), "" //nolint:gosec // 0 to 65535
		if port == 0 && len(r.Ports) > 0 {
			port = r.Ports[0]
		}
		if r.PortReason != "" {
			by = " (" + r.PortReason + ")"
		}
		all = append(all, fmt.Sprintf(`%s is called ready, but refuses connections to its port %d%s: `+
			`if its application listens on another port, write that one: %s; `+
			"if it listens on 127.0.0.1 only, let it listen on 0.0.0.0", r.Name, port, by, function.PortLine(int(port))))
	}
	return all
}
