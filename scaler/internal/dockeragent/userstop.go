package dockeragent

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// errKeptStopped refuses a scaler that has not learned of the stop yet.
var errKeptStopped = fmt.Errorf("%w: it was stopped manually; start it with docker start", agentapi.ErrInvalid)

func (w *workload) isKeptStopped() bool { return !w.planner.KeptStoppedSince().IsZero() }

// endStopsByCompose lets wakes start the functions that Compose has stopped in order to create c, and reports whether
// there are any. Compose does not start them again after `up --no-start`, or if it gives up waiting for c. The caller
// holds d.mu.
func (d *Driver) endStopsByCompose(now time.Time, c compose.Container) bool {
	dependents := d.deployments.StoppedFor(c)
	for _, key := range dependents {
		if w := d.inventory.workloads[workloadKey{key.Project, key.Service}]; w != nil {
			w.planner.EndRecentStops(now)
		}
	}
	return len(dependents) > 0
}
