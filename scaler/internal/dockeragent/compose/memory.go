package compose

import (
	"maps"
	"slices"
	"time"
)

// maxRecords limits each kind of record that outlasts its project. The oldest are forgotten first.
const maxRecords = 4096

// Memory holds what the containers do not show, for the agent's state file. Its times are by the engine's clock.
type Memory struct {
	// DependsOn holds the entries of depends_on, in the format of Compose's label.
	DependsOn map[Key]string `json:"dependsOn,omitempty"`
	// FailedOneShots is when a service failed whose container is gone, unless it has completed afterwards.
	FailedOneShots map[Key]time.Time    `json:"failedOneShots,omitempty"`
	CompletedRuns  map[Key]CompletedRun `json:"completedRuns,omitempty"`
	StartSteps     map[Key]StartSteps   `json:"startSteps,omitempty"`
	CreationSeenAt map[Key]time.Time    `json:"creationSeenAt,omitempty"`
}

// CompletedRun is the last successful `docker compose run` of a service whose own container has not started since.
type CompletedRun struct {
	At       time.Time `json:"at"`
	TaskHash string    `json:"taskHash,omitempty"`
}

// StartSteps says when Compose last prepared a service's first start in a way that the agent cannot.
type StartSteps struct {
	HookAt     time.Time `json:"hookAt,omitzero"`
	CopiedAt   time.Time `json:"copiedAt,omitzero"`
	CopiedInto []string  `json:"copiedInto,omitempty"` // the IDs of the containers that have their files
}

func (s StartSteps) lastSeenAt() time.Time { return latest(s.HookAt, s.CopiedAt) }

// IsEmpty reports whether there is nothing to save.
func (m Memory) IsEmpty() bool {
	return len(m.DependsOn)+len(m.FailedOneShots)+len(m.CompletedRuns)+len(m.StartSteps)+len(m.CreationSeenAt) == 0
}

// Memory returns a copy of what the next Tracker needs.
func (t *Tracker) Memory() Memory {
	m := Memory{
		DependsOn:      map[Key]string{},
		FailedOneShots: maps.Clone(t.failedAt),
		CompletedRuns:  maps.Clone(t.completedRuns),
		StartSteps:     maps.Clone(t.startSteps),
		CreationSeenAt: maps.Clone(t.creationSeenAt),
	}
	for key, record := range t.dependsOn {
		m.DependsOn[key] = record.Combined()
	}
	return m
}

// Prune forgets what can no longer matter. The Tracker must know all containers.
func (t *Tracker) Prune(now time.Time) {
	exists := map[Key]bool{}
	for _, s := range t.containers {
		exists[s.Key] = true
	}
	maps.DeleteFunc(t.dependsOn, func(key Key, _ DependsOn) bool { return !exists[key] })
	maps.DeleteFunc(t.stepEndedAt, func(_ string, at time.Time) bool { return now.Sub(at) > maxStepDuration })
	maps.DeleteFunc(t.failedAt, func(key Key, at time.Time) bool { return !t.wasAwaitedAt(key, at) })
	maps.DeleteFunc(t.failedCommands, func(key Key, _ string) bool { return t.failedAt[key].IsZero() })
	dropOldest(t.completedRuns, func(run CompletedRun) time.Time { return run.At })
	dropOldest(t.startSteps, StartSteps.lastSeenAt)
	dropOldest(t.creationSeenAt, func(at time.Time) time.Time { return at })
}

// wasAwaitedAt reports whether a container that has never run was already waiting for a one-shot service at that time.
func (t *Tracker) wasAwaitedAt(oneShot Key, at time.Time) bool {
	for _, s := range t.containers {
		isOlder := s.Project == oneShot.Project && s.HasNeverRun && at.After(s.createdAt)
		if isOlder && slices.Contains(t.chainOf(s.Key).oneShots, oneShot.Service) {
			return true
		}
	}
	return false
}

func dropOldest[V any](records map[Key]V, timeOf func(V) time.Time) {
	if len(records) <= maxRecords {
		return
	}
	newestFirst := func(a, b Key) int { return timeOf(records[b]).Compare(timeOf(records[a])) }
	for _, key := range slices.SortedFunc(maps.Keys(records), newestFirst)[maxRecords:] {
		delete(records, key)
	}
}

// remember updates the records after a container has changed.
func (t *Tracker) remember(s *tracked) {
	switch {
	case s.Kind == Hook && s.Phase != Failed: // Compose keeps a failed one, even if the service no longer has a hook
		t.rememberHook(s.Key, s.createdAt)
	case s.Kind == OneOff && s.Phase == Completed:
		t.rememberRun(&s.Container, s.exitedAt)
	case s.Kind == Service:
		t.forgetOmittedSteps(s)
		if s.startedAt.After(t.completedRuns[s.Key].At) {
			delete(t.completedRuns, s.Key)
		}
		if s.Phase == Completed && s.startedAt.After(t.failedAt[s.Key]) {
			delete(t.failedAt, s.Key)
		}
	}
}

func (t *Tracker) rememberRemoval(now time.Time, s *tracked) {
	if s.Kind != Service {
		return
	}
	if failedAt := s.failedAt(now); !failedAt.IsZero() && !t.isSettledByRun(s) {
		t.failedAt[s.Key] = failedAt
		t.failedCommands[s.Key] = s.commandHash
	}
	if len(t.containersOf(s.Key, Service)) == 0 { // `down` may have removed the data too
		delete(t.completedRuns, s.Key)
	}
}

// rememberRun records a successful `docker compose run`. After a failure, it counts only with the service's own
// command, because another one is more likely a shell in which someone has looked for the cause.
func (t *Tracker) rememberRun(run *Container, at time.Time) {
	for _, s := range t.containersOf(run.Key, Service) {
		if s.startedAt.After(at) || (s.Phase == Failed && s.commandHash != run.commandHash) {
			return
		}
	}
	if at.After(t.completedRuns[run.Key].At) {
		t.completedRuns[run.Key] = CompletedRun{At: at, TaskHash: run.taskHash}
	}
	if command, ok := t.failedCommands[run.Key]; ok && command == run.commandHash && at.After(t.failedAt[run.Key]) {
		delete(t.failedAt, run.Key)
	}
}

func (t *Tracker) rememberHook(service Key, at time.Time) {
	steps := t.startSteps[service]
	steps.HookAt = latest(steps.HookAt, at)
	t.startSteps[service] = steps
}

func (t *Tracker) rememberCopy(service Key, id string, at time.Time) {
	steps := t.startSteps[service]
	others := slices.DeleteFunc(slices.Clone(steps.CopiedInto), func(other string) bool {
		return other == id || t.firstStarts[other] == nil
	})
	steps.CopiedAt = at
	steps.CopiedInto = append(others, id)
	t.startSteps[service] = steps
}
