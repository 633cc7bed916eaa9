package plan

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
)

const (
	// killDelay is how long a stopping container may take to exit after it is wanted again. It is then
	// killed, so that it can restart sooner.
	killDelay = 500 * time.Millisecond
	// minGraceToKill is the remaining grace period below which that kill is left to the engine.
	minGraceToKill = time.Second
)

// Act returns the actions to send to the engine now, and the latest time at which to call Act again, or zero
// if there is none. Each action counts as in progress until it is passed to Done.
func (f *Function) Act(now time.Time) (actions []Action, next time.Time) {
	f.replaceStaleClones()
	for _, m := range f.originals() {
		if successor := f.successorOf(m); successor != nil && m.wanted { // Compose is about to remove m, which fails if m runs
			m.wanted, successor.wanted = false, true
		}
	}
	for _, m := range f.sortedContainers(func(m *trackedContainer) bool { return f.successorOf(m) == nil }) {
		kind, at, ok := f.nextAction(m)
		switch {
		case !ok:
		case now.Before(at):
			next = earlierDeadline(next, at)
		default:
			if kind == Kill {
				m.killSent = true
			} else {
				m.busy, m.action, m.actionStarted = true, kind, now
			}
			actions = append(actions, Action{Kind: kind, ID: m.ID, Number: m.Number})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(f.pendingClones)) {
		s := f.pendingClones[n]
		switch {
		case s.busy:
		case now.Before(s.notBefore):
			next = earlierDeadline(next, s.notBefore)
		default:
			s.busy = true
			actions = append(actions, Action{Kind: Clone, Number: n})
		}
	}
	return actions, next
}

// earlierDeadline returns the earlier of a and b. A zero a means no deadline.
func earlierDeadline(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// replaceStaleClones schedules the replacement of clones with outdated settings, and the removal of orphaned
// clones.
func (f *Function) replaceStaleClones() {
	if f.Orphaned() {
		clear(f.pendingClones)
	}
	for _, m := range f.sortedContainers(func(m *trackedContainer) bool { return m.Clone && m.wanted }) {
		if f.Orphaned() {
			m.wanted = false
		} else if m.Hash != f.Hash {
			m.wanted = false
			if f.UnclonableReason == "" {
				f.pendingClones[f.nextFreeNumber()] = &pendingClone{}
			}
		}
	}
}

// nextAction returns the next action for a container and its earliest time. ok is false if there is nothing
// to do.
func (f *Function) nextAction(m *trackedContainer) (kind Kind, at time.Time, ok bool) {
	if m.busy {
		// The engine ignores a start while it is stopping the container. No calls are in flight on it, so it
		// may be killed to restart sooner.
		at := m.wantedAt.Add(killDelay)
		graceEnd := m.actionStarted.Add(m.Grace)
		return Kill, at, m.action == Stop && m.wanted && !m.killSent && graceEnd.Sub(at) > minGraceToKill
	}
	switch {
	case m.Status == Removing:
		return 0, at, false
	case m.wanted && m.Status == Paused:
		return Unpause, m.notBefore, true
	case m.wanted && !m.isUp():
		return Start, laterTime(m.notBefore, m.replacingUntil), true
	case m.wanted:
		return 0, at, false
	case m.Clone && !m.isUp():
		return Remove, m.notBefore, true
	case m.Status == Running && f.Pauses && !m.Clone && !m.forceStop:
		return Pause, m.notBefore, true
	case m.isUp():
		return Stop, m.notBefore, true
	}
	return 0, at, false
}

// Done records the completion of an action. Call it after observing the container again. failure is the error
// text, or empty on success.
func (f *Function) Done(now time.Time, a Action, failure string) {
	if a.Kind == Clone {
		f.finishClone(now, a, failure)
		return
	}
	m := f.containers[a.ID]
	if m == nil || a.Kind == Kill {
		return
	}
	m.busy, m.killSent = false, false
	if failure == "" {
		m.failures, m.failure = 0, ""
		return
	}
	m.failures++
	m.failure, m.notBefore = failure, now.Add(backoff.Pause(m.failures))
}

func (f *Function) finishClone(now time.Time, a Action, failure string) {
	s := f.pendingClones[a.Number]
	if s == nil {
		return // the clone has been observed, or is no longer wanted
	}
	s.busy = false
	if failure != "" {
		s.failures++
		s.failure, s.notBefore = failure, now.Add(backoff.Pause(s.failures))
	}
}
