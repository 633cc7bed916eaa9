package dockeragent

import (
	"iter"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// deployments knows which containers must be left to Compose, or to another tool that is replacing them. Driver.mu
// guards it.
type deployments struct {
	*compose.Tracker
	inventory *inventory
}

func newDeployments(inv *inventory) *deployments {
	return &deployments{
		Tracker:   compose.NewTracker(compose.Memory{}),
		inventory: inv,
	}
}

// restore takes over what the previous agent has saved. No container has been observed yet.
func (dp *deployments) restore(saved compose.Memory) { dp.Tracker = compose.NewTracker(saved) }

// toComposeEvent converts a container's event. known is nil if the container has not been inspected.
func toComposeEvent(e *events.Message, known *serviceContainer) compose.Event {
	signal := engine.SignalNumber(e.Actor.Attributes["signal"])
	return compose.Event{
		ID:           e.Actor.ID,
		Action:       string(e.Action),
		At:           time.Unix(0, e.TimeNano),
		Attributes:   e.Actor.Attributes,
		IsStopSignal: signal == unix.SIGKILL || (known != nil && signal == known.stopSignal),
	}
}

// holdFor returns why a container may not be started now, or the zero Hold. The caller holds Driver.mu.
func (dp *deployments) holdFor(now time.Time, info *containerInfo) plan.Hold {
	if info.hasProcess() {
		return plan.Hold{}
	}
	return plan.LongestHold(now, dp.inventory.renames.holdFor(info), dp.Decide(now, info.state.ID).Hold)
}

// updateHolds passes the holds of w's containers to its planner, and returns when their texts change. A hold that
// outlasts the deployment becomes a warning. The caller holds Driver.mu.
func (dp *deployments) updateHolds(now time.Time, w *workload) (changesAt []time.Time) {
	w.holdWarning = ""
	primary := w.primaryContainer()
	for id, info := range w.containers {
		hold := dp.holdFor(now, info)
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

// affectedBy yields the functions that a change of a service's container may affect: those whose
// containers may be left to Compose, and those that a deployment may need. The caller holds Driver.mu.
func (dp *deployments) affectedBy(changed compose.Key) iter.Seq[*workload] {
	return func(yield func(*workload) bool) {
		dependencies := dp.Dependencies(changed)
		isDeploying := dp.IsDeploying(time.Now(), changed.Project)
		for id, s := range dp.inventory.services {
			w := dp.inventory.workloadByContainer[id]
			if s.Project != changed.Project || w == nil {
				continue
			}
			var isAffected bool
			if w.planner.DesiredReplicas() == 0 { // only its warning can change
				isAffected = s.HasNeverRun && slices.Contains(append(dp.Dependencies(s.Key), s.Service), changed.Service)
			} else {
				mayBeHeld := s.HasNeverRun || (s.IsFromCompose1 && s.Phase != compose.Running)
				mayBeNeeded := isDeploying || w.deploymentNeed.Reason != "" || slices.Contains(dependencies, s.Service)
				isAffected = mayBeHeld || mayBeNeeded
			}
			if isAffected && !yield(w) {
				return
			}
		}
	}
}

// endStopsByCompose lets wakes start the functions that Compose has stopped in order to create c, and reports whether
// there are any. Compose does not start them again after `up --no-start`, or if it gives up waiting for c. The caller
// holds Driver.mu.
func (dp *deployments) endStopsByCompose(now time.Time, c compose.Container) bool {
	dependents := dp.StoppedFor(c)
	for _, key := range dependents {
		if w := dp.inventory.workloads[workloadKey{key.Project, key.Service}]; w != nil {
			w.planner.EndRecentStops(now)
		}
	}
	return len(dependents) > 0
}

// containersToConfirm returns the containers on which a start of service rests, given a listing of its project.
func (dp *deployments) containersToConfirm(service compose.Key, list []container.Summary) (ids []string) {
	listedNames := map[string][]string{} // by ID
	for i := range list {
		listedNames[list[i].ID] = list[i].Names
		if dp.inventory.services[list[i].ID] == nil && isServiceContainer(list[i].Labels) {
			ids = append(ids, list[i].ID)
		}
	}
	chain := append(dp.Dependencies(service), service.Service)
	for id, s := range dp.inventory.services {
		isCompose1Step := dp.IsCompose1Step(id)
		mayMatter := isCompose1Step || slices.Contains(chain, s.Service) || !slices.Contains(listedNames[id], "/"+s.name)
		if s.Project == service.Project && mayMatter && dp.inventory.inspectProblems[id] == "" {
			ids = append(ids, id)
		}
	}
	return ids
}
