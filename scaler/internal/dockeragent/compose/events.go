package compose

import (
	"errors"
	"slices"
	"time"
)

// Event is an event of a container.
type Event struct {
	ID, Action string
	At         time.Time         // by the engine's clock
	Attributes map[string]string // they include the container's labels
	// IsStopSignal means that a kill event has the container's stop signal or SIGKILL, as opposed to, say, a reload.
	IsStopSignal bool
}

// firstStart follows a service's container from its creation to its start. Events arrive in order, whereas an
// inspection may be ahead of them or behind.
type firstStart struct {
	isWatched  bool      // no event has been missed since its creation
	copiedAt   time.Time // when files were last copied into it, by the agent's clock
	hasStarted bool
}

// RecordEvent records what no inspection shows. The caller then inspects the container, and calls Observe or Remove.
func (t *Tracker) RecordEvent(now time.Time, e Event) {
	switch kind := kindOf(e.Attributes); {
	case kind == Service:
		t.recordServiceEvent(now, e)
	case kind == Hook && e.Action == "create": // it may be gone before it is inspected
		t.rememberHook(KeyOf(e.Attributes), e.At)
	case kind == OneOff && e.Action == "die" && e.Attributes["exitCode"] == "0": // likewise, with --rm
		run := Container{Key: KeyOf(e.Attributes)}
		if s := t.containers[e.ID]; s != nil {
			run = s.Container
		}
		t.rememberRun(&run, e.At)
	}
}

// RecordDisconnect notes that events may be lost from now on.
func (t *Tracker) RecordDisconnect() { clear(t.firstStarts) }

func (t *Tracker) recordServiceEvent(now time.Time, e Event) {
	s := t.containers[e.ID]
	switch e.Action {
	case "create":
		t.trackFirstStart(e.ID).isWatched = true
		t.creationSeenAt[KeyOf(e.Attributes)] = e.At
	case "extract-to-dir":
		if first := t.firstStarts[e.ID]; first != nil && !first.hasStarted {
			first.copiedAt = now
			t.rememberCopy(KeyOf(e.Attributes), e.ID, e.At)
		}
	case "start":
		t.trackFirstStart(e.ID).hasStarted = true
	case "kill":
		if s != nil && e.IsStopSignal && !s.isStoppedByAgent && e.At.After(s.startedAt) {
			t.markAbandoned(now, s.Project)
			t.stepEndedAt[s.Project] = now // in case that it has no time to stop
			s.killedAt = now.Add(s.stopTimeout)
		}
	}
	if s != nil {
		t.forgetOmittedSteps(s)
	}
}

func (t *Tracker) trackFirstStart(id string) *firstStart {
	if t.firstStarts[id] == nil {
		t.firstStarts[id] = &firstStart{}
	}
	return t.firstStarts[id]
}

// endStop notes that a container has exited.
func (t *Tracker) endStop(now time.Time, s *tracked) {
	if now.Before(s.killedAt.Add(GracePeriod)) {
		t.stepEndedAt[s.Project] = now
	}
	s.killedAt = time.Time{}
}

// forgetOmittedSteps ends the record of each step without which s has gone from its creation to its start.
func (t *Tracker) forgetOmittedSteps(s *tracked) {
	first := t.firstStarts[s.id]
	if first == nil || !first.isWatched || !first.hasStarted || s.isUpdatersCopy {
		return
	}
	first.isWatched = false
	steps := t.startSteps[s.Key]
	if steps.CopiedAt.Before(s.createdAt) {
		steps = StartSteps{HookAt: steps.HookAt}
	}
	// Compose runs no hook for a replica that it adds to a running one.
	ranEarlier := func(other *tracked) bool { return !other.HasNeverRun && other.startedAt.Before(s.createdAt) }
	if steps.HookAt.Before(s.createdAt) && !slices.ContainsFunc(t.containersOf(s.Key, Service), ranEarlier) {
		steps.HookAt = time.Time{}
	}
	t.startSteps[s.Key] = steps
	if steps.lastSeenAt().IsZero() {
		delete(t.startSteps, s.Key)
	}
}

// IsStoppedByAgent reports whether the agent has asked for the stop of a container in its current run.
func (t *Tracker) IsStoppedByAgent(id string) bool {
	s := t.containers[id]
	return s != nil && s.isStoppedByAgent
}

// CheckNoInlineFiles returns an error unless Compose is known to have copied no configs or secrets into a container of
// the service. Only events show such a copy.
func (t *Tracker) CheckNoInlineFiles(service Key, createdAt time.Time) error {
	switch {
	case !t.startSteps[service].CopiedAt.IsZero():
		return errors.New("only Compose can copy its inline configs and secrets")
	case service.Project != "" && createdAt.After(t.creationSeenAt[service]):
		return errors.New("SlimFaas did not see its deployment, so it may have had inline configs or secrets")
	}
	return nil
}
