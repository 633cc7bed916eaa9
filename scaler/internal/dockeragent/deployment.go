package dockeragent

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// toComposeEvent converts a container's event. known is nil if the container has not been inspected.
func toComposeEvent(e *events.Message, known *serviceContainer) compose.Event {
	signal := signalNumber(e.Actor.Attributes["signal"])
	return compose.Event{
		ID:           e.Actor.ID,
		Action:       string(e.Action),
		At:           time.Unix(0, e.TimeNano),
		Attributes:   e.Actor.Attributes,
		IsStopSignal: signal == unix.SIGKILL || (known != nil && signal == known.stopSignal),
	}
}

// holdFor returns why a container may not be started now, or the zero Hold. The caller holds d.mu.
func (d *Driver) holdFor(now time.Time, info *containerInfo) plan.Hold {
	if info.hasProcess() {
		return plan.Hold{}
	}
	return plan.LongestHold(now, d.inventory.renames.holdFor(info), d.deployments.Decide(now, info.state.ID).Hold)
}

// updateHolds passes the holds of w's containers to its planner, and returns when their texts change. A hold that
// outlasts the deployment becomes a warning. The caller holds d.mu.
func (d *Driver) updateHolds(now time.Time, w *workload) (changesAt []time.Time) {
	w.holdWarning = ""
	primary := w.primaryContainer()
	for id, info := range w.containers {
		hold := d.holdFor(now, info)
		w.planner.SetHold(id, hold)
		switch {
		case !hold.IsIndefinite:
		case now.Before(hold.Until):
			changesAt = append(changesAt, hold.Until)
		case info == primary:
			w.holdWarning = hold.Reason
		}
	}
	return changesAt
}

// reconcileDeployment reconciles the functions that a change of a service's container may affect: those whose
// containers may be left to Compose, and those that a deployment may need. The caller holds d.mu.
func (d *Driver) reconcileDeployment(changed compose.Key) {
	dependencies := d.deployments.Dependencies(changed)
	for id, s := range d.inventory.services {
		w := d.inventory.workloadByContainer[id]
		if s.Project != changed.Project || w == nil {
			continue
		}
		var isAffected bool
		if w.planner.DesiredReplicas() == 0 { // only its warning can change
			isAffected = s.HasNeverRun && slices.Contains(append(d.deployments.Dependencies(s.Key), s.Service), changed.Service)
		} else {
			mayBeHeld := s.HasNeverRun || (s.IsFromCompose1 && s.Phase != compose.Running)
			isAffected = mayBeHeld || w.deploymentNeed.Reason != "" || slices.Contains(dependencies, s.Service)
		}
		if isAffected {
			d.reconcile(w)
		}
	}
}
