package dockeragent

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// Whoever is deploying a container starts it: Compose first runs the migrations and copies the inline configs. The
// engine does not say whether Compose is still at work, so this file infers that from the project's containers.
const (
	// deployGracePeriod is how long a tool may take from one visible step of a deployment to the next.
	deployGracePeriod = 10 * time.Second
	// maxDeployStepDuration limits the wait for a one-shot service or a health check, which may itself be waiting for
	// a response from the container that is held.
	maxDeployStepDuration = time.Hour
	// crashLoopRestarts is the number of restarts after which a container no longer counts as becoming healthy.
	crashLoopRestarts = 3
)

// deployProgress is what the container of a Compose service reveals about a deployment.
type deployProgress struct {
	deployState
	seenAt    time.Time // when it appeared
	renamedAt time.Time // when it got its name
	changedAt time.Time // when it last started, exited or ceased to be starting
	// isBeingDeployed means that it appeared beside an older container of its service, and only its deployer has
	// started it.
	isBeingDeployed bool
	// abandonedAt is when a wait for Compose to start it for the first time ended. From then on, it keeps awake only
	// the dependencies that a user starts later.
	abandonedAt time.Time

	pendingWake, wake agentStart // the agent's start that is in progress, and the one that began this run
}

// deployState is the part of deployProgress that one inspection shows.
type deployState struct {
	startedAt        time.Time
	isRunning        bool
	hasCompleted     bool // it exited with code 0
	isStarting       bool // the engine awaits the first result of its health check
	isInCrashLoop    bool
	isHook           bool // it runs a pre_start hook of its service
	hasTemporaryName bool
	cannotStart      bool
	crashedAt        time.Time // zero unless its last run failed
	stopTimeout      time.Duration
}

// agentStart describes a start by the agent. It is zero for any other.
type agentStart struct {
	at      time.Time
	isFirst bool // the container had never run
}

func deployStateOf(info *containerInfo) deployState {
	state := info.inspected.State
	isRunning := info.hasProcess()
	hasFailed := !isRunning && state.ExitCode != 0
	var crashedAt time.Time
	if hasFailed {
		crashedAt = info.state.ExitedAt
	}
	return deployState{
		startedAt:        info.state.StartedAt,
		isRunning:        isRunning,
		hasCompleted:     info.state.Status == plan.Exited && state.ExitCode == 0,
		isStarting:       isRunning && state.Health != nil && state.Health.Status == container.Starting,
		isInCrashLoop:    info.inspected.RestartCount >= crashLoopRestarts,
		isHook:           info.labels[composeOneOff] == "" && info.state.AutoRemove,
		hasTemporaryName: info.state.IsBeingRecreated,
		cannotStart:      hasFailed && state.Error != "",
		crashedAt:        crashedAt,
		stopTimeout:      info.state.StopTimeout,
	}
}

// updated returns the progress after an inspection. isLive means that the agent has been following the engine's events.
// Otherwise, the engine's timestamps say when things happened.
func (p deployProgress) updated(now time.Time, info *containerInfo, isLive bool) deployProgress {
	before := p.deployState
	p.deployState = deployStateOf(info)
	isNew := p.seenAt.IsZero()
	at := now
	if isNew && !isLive {
		lastEventAt := slices.MaxFunc([]time.Time{info.createdAt, p.startedAt, info.state.ExitedAt}, time.Time.Compare)
		at = now.Add(-max(now.Sub(lastEventAt), 0))
	}
	if isNew {
		p.seenAt = at
	}
	if isNew || p.hasTemporaryName != before.hasTemporaryName {
		p.renamedAt = at
	}
	hasRestarted := !p.startedAt.Equal(before.startedAt)
	if isNew || hasRestarted || p.isRunning != before.isRunning || p.isStarting != before.isStarting {
		p.changedAt = at
	}
	if hasRestarted {
		p.wake = p.pendingWake
		p.isBeingDeployed = p.isBeingDeployed && before.startedAt.IsZero() && p.wake.at.IsZero()
	}
	return p
}

// failedAt returns when the container's last run or start failed, or zero. The engine does not say when it refused a
// start, which may have been a moment ago.
func (s *deployState) failedAt(now time.Time) time.Time {
	if s.cannotStart {
		return now
	}
	return s.crashedAt
}

// deployHistory holds what the current containers no longer show.
type deployHistory struct {
	// stepEndedAt is when a temporary name or the container of a hook last disappeared, by project.
	stepEndedAt map[string]time.Time
	// failedAt is when a service failed whose container has since been removed, unless it has completed afterwards.
	failedAt map[workloadKey]time.Time
}

// record notes a change of a service's container. before is zero if the container is new, and after if it is gone.
func (h *deployHistory) record(now time.Time, before, after *serviceContainer) {
	isGone := after.service == ""
	lostTemporaryName := before.progress.hasTemporaryName && !after.progress.hasTemporaryName
	if lostTemporaryName || (isGone && before.progress.isHook) {
		maps.DeleteFunc(h.stepEndedAt, func(_ string, at time.Time) bool { return now.Sub(at) > deployGracePeriod })
		h.stepEndedAt[before.project] = now
	}
	switch {
	case before.oneOff != nil || after.oneOff != nil:
	case isGone && !before.progress.failedAt(now).IsZero():
		h.failedAt[before.key()] = before.progress.failedAt(now)
	case after.progress.hasCompleted && after.progress.startedAt.After(h.failedAt[after.key()]):
		delete(h.failedAt, after.key())
	}
}

// awaitedServices lists what Compose waits for before it starts a service.
type awaitedServices struct {
	all      []string // the service itself, and its whole depends_on chain
	oneShots []string
	healthy  []string
}

func (r dependsOnRecords) awaitedBy(from workloadKey) awaitedServices {
	awaited := awaitedServices{all: []string{from.name}}
	for i := 0; i < len(awaited.all); i++ {
		for _, entry := range r[workloadKey{from.project, awaited.all[i]}].entries() {
			if entry.isOneShot {
				awaited.oneShots = append(awaited.oneShots, entry.service)
			} else if entry.need == needsReady {
				awaited.healthy = append(awaited.healthy, entry.service)
			}
			if !slices.Contains(awaited.all, entry.service) {
				awaited.all = append(awaited.all, entry.service)
			}
		}
	}
	return awaited
}

// holdFor returns why a container may not be started now, or the zero Hold. The caller holds d.mu.
func (d *Driver) holdFor(now time.Time, info *containerInfo) plan.Hold {
	if info.hasProcess() {
		return plan.Hold{}
	}
	hold := d.renames.holdFor(info)
	s := d.services[info.state.ID]
	if compose1Hold := d.compose1Hold(now, s); compose1Hold.Until.After(hold.Until) {
		hold = compose1Hold
	}
	if s != nil && s.isNew() {
		if composeHold := d.composeHold(now, s); composeHold.HasFailed || composeHold.Until.After(hold.Until) {
			hold = composeHold
		}
	}
	if !hold.HasFailed && !now.Before(hold.Until) {
		return plan.Hold{}
	}
	return hold
}

// isNew reports whether the container has never run.
func (s *serviceContainer) isNew() bool {
	return s.progress.startedAt.IsZero() && s.state == container.StateCreated
}

// composeHold returns how long a container that has never run is left to Compose. The caller holds d.mu.
func (d *Driver) composeHold(now time.Time, held *serviceContainer) (hold plan.Hold) {
	awaited := d.dependsOn.awaitedBy(held.key())
	if failed := d.failedOneShots(now, held, awaited); len(failed) > 0 {
		return plan.Hold{
			HasFailed: true,
			Reason: fmt.Sprintf("it stays stopped because the service %s has failed; correct that, and "+
				"run in the project %s: docker compose up -d", failed[0], held.project),
		}
	}
	extend := func(stepEndsAt time.Time, reason string) {
		if until := stepEndsAt.Add(deployGracePeriod); until.After(hold.Until) {
			hold = plan.Hold{Until: until, Reason: "it has never run, and waits for Compose, which " + reason}
		}
	}
	const mayStartIt = "may be about to start it"
	extend(held.progress.seenAt, mayStartIt)
	extend(d.deployHistory.stepEndedAt[held.project], mayStartIt)
	var checked []*serviceContainer
	for _, s := range d.services {
		if s.project != held.project || s.oneOff != nil {
			continue
		}
		p := &s.progress
		if p.hasTemporaryName {
			extend(p.renamedAt.Add(p.stopTimeout+plan.RecreateTimeout), "is replacing the container of "+s.service)
		}
		switch isOneShot := slices.Contains(awaited.oneShots, s.service); {
		case p.isHook && p.isRunning && slices.Contains(awaited.all, s.service):
			extend(p.changedAt.Add(maxDeployStepDuration), "runs the pre_start hook of "+s.service)
		case isOneShot && p.isRunning:
			extend(p.changedAt.Add(maxDeployStepDuration), "waits for "+s.service+" to complete")
		case isOneShot && p.hasCompleted:
			extend(p.changedAt, mayStartIt)
		case p.isRunning && !p.isInCrashLoop && slices.Contains(awaited.healthy, s.service):
			checked = append(checked, s)
		}
	}
	slices.SortFunc(checked, func(a, b *serviceContainer) int { return a.progress.wake.at.Compare(b.progress.wake.at) })
	for _, s := range checked {
		p := &s.progress
		switch {
		case p.wake.at.After(hold.Until), p.wake.isFirst && p.wake.at.After(held.progress.seenAt):
			// The agent started it when there was no deployment, so Compose does not wait for it.
		case p.isStarting:
			extend(p.changedAt.Add(maxDeployStepDuration), "waits for "+s.service+" to become healthy")
		default:
			extend(p.changedAt, mayStartIt)
		}
	}
	return hold
}

// failedOneShots returns the awaited one-shot services that have failed since held was created, and are not running
// again. The caller holds d.mu.
func (d *Driver) failedOneShots(now time.Time, held *serviceContainer, awaited awaitedServices) (failed []string) {
	for _, service := range awaited.oneShots {
		key := workloadKey{held.project, service}
		hasFailed := d.deployHistory.failedAt[key].After(held.createdAt)
		isRunning := false
		for _, s := range d.services {
			if s.key() == key && s.oneOff == nil {
				hasFailed = hasFailed || s.progress.failedAt(now).After(held.createdAt)
				isRunning = isRunning || s.progress.isRunning
			}
		}
		if hasFailed && !isRunning {
			failed = append(failed, service)
		}
	}
	slices.Sort(failed)
	return failed
}

// failedDeploymentWarnings says why a sleeping function would not wake. That of a woken one is in the condition of its
// replica. The caller holds d.mu.
func (d *Driver) failedDeploymentWarnings(w *workload) []string {
	if primary := w.primaryContainer(); primary != nil && w.planner.DesiredReplicas() == 0 {
		if hold := d.holdFor(time.Now(), primary); hold.HasFailed {
			return []string{hold.Reason}
		}
	}
	return nil
}

// reconcileDeployment reconciles the woken functions that a change of a service's container may affect: those whose
// containers may be left to Compose, and those that a deployment may need. The caller holds d.mu.
func (d *Driver) reconcileDeployment(changed *serviceContainer) {
	chain := d.dependsOn.awaitedBy(changed.key()).all[1:]
	for id, s := range d.services {
		w := d.workloadByContainer[id]
		if s.project != changed.project || w == nil || w.planner.DesiredReplicas() == 0 {
			continue
		}
		mayBeHeld := s.isNew() || (s.isFromCompose1 && !s.progress.isRunning)
		mayBeNeeded := w.deploymentNeed.reason != "" || slices.Contains(chain, s.service)
		if mayBeHeld || mayBeNeeded {
			d.reconcile(w)
		}
	}
}

// recordPendingWake notes that the agent is starting a container, or with a zero time, that it has finished doing so.
// The caller holds d.mu.
func (d *Driver) recordPendingWake(id string, at time.Time) {
	if s := d.services[id]; s != nil {
		s.progress.pendingWake = agentStart{at: at, isFirst: s.isNew() && !at.IsZero()}
	}
}

// failuresToSave returns the failures of removed containers by "project/service", and forgets those that keep no
// container stopped. The caller holds d.mu.
func (d *Driver) failuresToSave() map[string]time.Time {
	saved := map[string]time.Time{}
	for key, failedAt := range d.deployHistory.failedAt {
		isNeeded := !d.hasSynced
		for _, s := range d.services {
			isOlder := s.project == key.project && s.isNew() && failedAt.After(s.createdAt)
			isNeeded = isNeeded || (isOlder && slices.Contains(d.dependsOn.awaitedBy(s.key()).oneShots, key.name))
		}
		if isNeeded {
			saved[key.String()] = failedAt
		} else {
			delete(d.deployHistory.failedAt, key)
		}
	}
	return saved
}
