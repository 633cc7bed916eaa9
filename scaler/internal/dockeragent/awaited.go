package dockeragent

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
)

// Compose starts a service's dependencies, and fails if one of them stops before the service has started. This file
// keeps them awake meanwhile, both past their idle timeout and against a `slimfaas sleep` from just before.

// userStartNeedPeriod is how long a dependency is needed after Compose has started it. That is enough for a scaler to
// see, which then ends an earlier `slimfaas sleep` as it does after a wake request.
const userStartNeedPeriod = 3 * time.Second

// deploymentNeed says why a deployment needs a function to stay awake. The zero value means that none does.
type deploymentNeed struct {
	reason string
	until  time.Time
}

// deploymentNeedFor returns what keeps w awake for a service that has it in its depends_on chain. The caller holds
// d.mu.
func (d *Driver) deploymentNeedFor(now time.Time, w *workload) (need deploymentNeed) {
	if w.planner.DesiredReplicas() == 0 { // a deployment wakes nothing
		return deploymentNeed{}
	}
	for _, s := range d.services {
		if s.project != w.project || s.oneOff != nil || d.dependsOn[s.key()].isEmpty() {
			continue
		}
		if p := &s.progress; s.isUp() && s.isDirectClient && !p.isInCrashLoop && d.isOneShot(s) {
			if until := p.changedAt.Add(maxExecDuration); now.Before(until) && d.isInChainOf(s, w) {
				return deploymentNeed{reason: "a one-shot service that depends on it is running", until: until}
			}
		}
		if need.reason != "" {
			continue
		}
		if until := d.nextStepDeadline(now, s, w); now.Before(until) {
			need = deploymentNeed{reason: "Compose may be about to start a service that depends on it", until: until}
		}
	}
	return need
}

// nextStepDeadline returns until when s suggests that Compose is about to start a service that needs w. It also notes
// if s is abandoned. The caller holds d.mu.
func (d *Driver) nextStepDeadline(now time.Time, s *serviceContainer, w *workload) time.Time {
	p := &s.progress
	afterUserStart := w.startedByUserAt.Add(userStartNeedPeriod)
	afterCompletion := p.changedAt.Add(deployGracePeriod)
	hasJustCompleted := p.hasCompleted && now.Before(afterCompletion) && d.isOneShot(s)
	mayBeHeld := s.isNew() && !p.abandonedAt.After(w.startedByUserAt)
	isRelevant := now.Before(afterUserStart) || hasJustCompleted || mayBeHeld
	switch {
	case !isRelevant || !d.isInChainOf(s, w):
	case now.Before(afterUserStart):
		return afterUserStart
	case hasJustCompleted && d.hasWaitingDependent(s):
		return afterCompletion
	case mayBeHeld:
		if until := d.composeHold(now, s).Until; now.Before(until) && !d.awaitsCrashLoop(s) {
			return until
		}
		p.abandonedAt = now
	}
	return time.Time{}
}

// isUp reports whether s is running, or its restart policy is about to run it again.
func (s *serviceContainer) isUp() bool {
	return s.progress.isRunning || s.state == container.StateRestarting
}

// awaitsCrashLoop reports whether held waits for a one-shot service that keeps failing. Each of its restarts renews
// the hold, which then has no end. The caller holds d.mu.
func (d *Driver) awaitsCrashLoop(held *serviceContainer) bool {
	oneShots := d.dependsOn.awaitedBy(held.key()).oneShots
	for _, s := range d.services {
		if s.project == held.project && s.isUp() && s.progress.isInCrashLoop && slices.Contains(oneShots, s.service) {
			return true
		}
	}
	return false
}

// isOneShot reports whether another service waits for s to complete. The caller holds d.mu.
func (d *Driver) isOneShot(s *serviceContainer) bool {
	graph := d.serviceGraph()
	return graph.services[graph.key(s.project, s.service)].IsOneShot
}

// hasWaitingDependent reports whether a service that waits for oneShot has yet to start after it. The caller holds
// d.mu.
func (d *Driver) hasWaitingDependent(oneShot *serviceContainer) bool {
	for _, s := range d.services {
		hasStarted := s.progress.isRunning || s.progress.startedAt.After(oneShot.progress.startedAt)
		if s.project == oneShot.project && s.oneOff == nil && !hasStarted &&
			slices.Contains(d.dependsOn.awaitedBy(s.key()).oneShots, oneShot.service) {
			return true
		}
	}
	return false
}

// isInChainOf reports whether s depends on w, directly or not. The caller holds d.mu.
func (d *Driver) isInChainOf(s *serviceContainer, w *workload) bool {
	primary := w.primaryContainer()
	return primary != nil && slices.Contains(d.dependsOn.awaitedBy(s.key()).all[1:], primary.labels[composeService])
}
