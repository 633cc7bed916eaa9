package compose

import (
	"maps"
	"slices"
	"time"
)

// Tracker follows the containers of all Compose projects on one engine. It is not safe for concurrent use.
type Tracker struct {
	containers  map[string]*tracked    // by ID
	firstStarts map[string]*firstStart // by ID
	dependsOn   dependsOnRecords
	// stepEndedAt is when a step last ended that the containers no longer show, by project.
	stepEndedAt map[string]time.Time
	// failedCommands has the commandHash for each entry of failedAt that this Tracker has made.
	failedCommands map[Key]string
	// These outlast their containers; see Memory.
	failedAt       map[Key]time.Time
	completedRuns  map[Key]CompletedRun
	startSteps     map[Key]StartSteps
	creationSeenAt map[Key]time.Time // the time of each service's last create event
}

// tracked is a container with its history. These times are by the agent's clock.
type tracked struct {
	Container
	seenAt    time.Time // when it appeared
	renamedAt time.Time // when it got its name
	changedAt time.Time // when it last started, exited or got its first health result
	// killedAt is when the engine will kill it, while someone else is stopping it.
	killedAt time.Time

	pendingWake, wake agentStart // the agent's start that is in progress, and the one that began this run
	isStoppedByAgent  bool       // in this run

	// isBeingDeployed means that it appeared beside an older container of its service, and only its deployer has
	// started it.
	isBeingDeployed bool
	// isAbandoned means that its wait for the next step has ended. It keeps nothing awake until someone else starts a
	// container of its depends_on chain.
	isAbandoned bool
}

// agentStart describes a start by the agent. It is zero for any other.
type agentStart struct {
	at      time.Time
	isFirst bool // the container had never run
}

// NewTracker returns a Tracker that knows no container, and remembers what an earlier one has saved.
func NewTracker(saved Memory) *Tracker {
	t := &Tracker{
		containers:     map[string]*tracked{},
		firstStarts:    map[string]*firstStart{},
		dependsOn:      dependsOnRecords{},
		stepEndedAt:    map[string]time.Time{},
		failedAt:       map[Key]time.Time{},
		failedCommands: map[Key]string{},
		completedRuns:  map[Key]CompletedRun{},
		startSteps:     map[Key]StartSteps{},
		creationSeenAt: map[Key]time.Time{},
	}
	for key, label := range saved.DependsOn {
		t.dependsOn[key] = DependsOn{Remembered: label}
	}
	maps.Copy(t.failedAt, saved.FailedOneShots)
	maps.Copy(t.completedRuns, saved.CompletedRuns)
	maps.Copy(t.startSteps, saved.StartSteps)
	maps.Copy(t.creationSeenAt, saved.CreationSeenAt)
	return t
}

// Discover records a container that a starting agent finds. The engine's timestamps say when it last changed.
func (t *Tracker) Discover(now time.Time, c Container) {
	if c.Kind == Foreign {
		return
	}
	age := now.Sub(latest(c.createdAt, c.startedAt, c.exitedAt))
	t.update(now.Add(-max(age, 0)), c)
}

// Observe records a container's current state.
func (t *Tracker) Observe(now time.Time, c Container) {
	if c.Kind == Foreign {
		return
	}
	t.markAbandoned(now, c.Project)
	isReplacing := t.containers[c.id] == nil && c.Kind == Service && len(t.containersOf(c.Key, Service)) > 0
	t.update(now, c)
	if isReplacing {
		t.containers[c.id].isBeingDeployed = true
	}
}

func (t *Tracker) update(at time.Time, c Container) {
	s := t.containers[c.id]
	if s == nil {
		s = &tracked{
			seenAt:    at,
			renamedAt: at,
			changedAt: at,
		}
		t.containers[c.id] = s
	}
	before := s.Container
	s.Container = c
	if c.HasTemporaryName != before.HasTemporaryName {
		s.renamedAt = at
	}
	if before.HasTemporaryName && !c.HasTemporaryName {
		t.stepEndedAt[c.Project] = at
	}
	hasRestarted := !c.startedAt.Equal(before.startedAt)
	if hasRestarted || c.isAtWork() != before.isAtWork() || c.AwaitsHealth != before.AwaitsHealth {
		s.changedAt = at
	}
	if hasRestarted || c.Phase != Running {
		t.endStop(at, s)
	}
	if hasRestarted {
		s.wake = s.pendingWake
		s.isStoppedByAgent = false
		s.isBeingDeployed = s.isBeingDeployed && before.startedAt.IsZero() && s.wake.at.IsZero()
		t.resumeDependents(s)
	}
	if c.Kind == Service && c.HasNeverRun {
		t.trackFirstStart(c.id)
	}
	if c != before {
		t.remember(s)
	}
}

// Remove records that a container is gone.
func (t *Tracker) Remove(now time.Time, id string) {
	if s := t.containers[id]; s != nil {
		t.markAbandoned(now, s.Project)
		delete(t.containers, id)
		t.endStop(now, s)
		if s.HasTemporaryName || s.Kind == Hook {
			t.stepEndedAt[s.Project] = now
		}
		t.rememberRemoval(now, s)
	}
	delete(t.firstStarts, id)
}

// BeginAgentStart notes that the agent is starting a container.
func (t *Tracker) BeginAgentStart(now time.Time, id string) {
	if s := t.containers[id]; s != nil {
		s.pendingWake = agentStart{at: now, isFirst: s.HasNeverRun}
	}
}

// EndAgentStart notes that the agent's request has ended, and that its result has been observed.
func (t *Tracker) EndAgentStart(id string) {
	if s := t.containers[id]; s != nil {
		s.pendingWake = agentStart{}
	}
}

// CancelAgentStart notes that the agent has sent no request after all, so a start in the meantime was not its own.
func (t *Tracker) CancelAgentStart(id string) {
	if s := t.containers[id]; s != nil && s.wake == s.pendingWake {
		s.wake = agentStart{}
	}
	t.EndAgentStart(id)
}

// IsAgentStarting reports whether a start by the agent is in progress.
func (t *Tracker) IsAgentStarting(id string) bool {
	s := t.containers[id]
	return s != nil && !s.pendingWake.at.IsZero()
}

// RecordAgentStop notes that the agent is stopping a container, which is no step of a deployment.
func (t *Tracker) RecordAgentStop(id string) {
	if s := t.containers[id]; s != nil {
		s.isStoppedByAgent = true
	}
}

// markAbandoned must precede each change of a project, which may renew waits that had already ended.
func (t *Tracker) markAbandoned(now time.Time, project string) {
	for _, s := range t.containers {
		if s.Project == project && s.HasNeverRun && !s.isAbandoned && !t.dependsOn[s.Key].IsEmpty() {
			s.isAbandoned = !now.Before(t.waitForNextStep(s).Until)
		}
	}
}

// resumeDependents notes that Compose may be deploying the dependents of a container that has just started.
func (t *Tracker) resumeDependents(started *tracked) {
	if started.Kind == OneOff || started.isInCrashLoop || !started.wake.at.IsZero() {
		return
	}
	for _, s := range t.containers {
		if s.isAbandoned && s.Project == started.Project && slices.Contains(t.chainOf(s.Key).all, started.Service) {
			s.isAbandoned = false
		}
	}
}

func (t *Tracker) containersOf(service Key, kind Kind) (found []*tracked) {
	for _, s := range t.containers {
		if s.Key == service && s.Kind == kind {
			found = append(found, s)
		}
	}
	return found
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
