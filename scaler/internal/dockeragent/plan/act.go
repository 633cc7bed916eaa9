package plan

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
)

const (
	// patience is what a container that stops has left for ending by itself once it is wanted again.
	patience = 500 * time.Millisecond
	// worthKilling: with less of its grace left a container is not killed; the engine does it in a moment.
	worthKilling = time.Second
)

// Act says what to ask of the engine now, and when to ask again at the latest (zero: no time is known). Each action counts as under way
// until Done.
func (f *Function) Act(now time.Time) (actions []Action, next time.Time) {
	f.replaceStale()
	for _, m := range f.originals() {
		if heir := f.heir(m); heir != nil && m.want { // compose removes it, and would fail if it ran
			m.want, heir.want = false, true
		}
	}
	for _, m := range f.sorted(func(m *member) bool { return f.heir(m) == nil }) {
		kind, at, any := f.step(m)
		switch {
		case !any:
		case now.Before(at):
			next = sooner(next, at)
		default:
			if kind == Kill {
				m.hurried = true
			} else {
				m.busy, m.action, m.since = true, kind, now
			}
			actions = append(actions, Action{Kind: kind, ID: m.ID, Number: m.Number})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(f.slots)) {
		s := f.slots[n]
		switch {
		case s.busy:
		case now.Before(s.next):
			next = sooner(next, s.next)
		default:
			s.busy = true
			actions = append(actions, Action{Kind: Clone, Number: n})
		}
	}
	return actions, next
}

func sooner(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// replaceStale gives up clones that were made from settings the function does not have any more, and those of a function that is gone.
func (f *Function) replaceStale() {
	if f.Orphaned() {
		clear(f.slots)
	}
	for _, m := range f.sorted(func(m *member) bool { return m.Clone && m.want }) {
		if f.Orphaned() {
			m.want = false
		} else if m.Hash != f.Hash {
			m.want = false
			if f.Unclonable == "" {
				f.slots[f.free()] = &slot{}
			}
		}
	}
}

// step is the next action for a container and the time it is due; any is false when there is nothing to do.
func (f *Function) step(m *member) (kind Kind, at time.Time, any bool) {
	if m.busy {
		// The engine ignores a start while it stops the container. Nothing is in flight on it, so it may be killed to come back soon.
		at := m.wanted.Add(patience)
		ends := m.since.Add(m.Grace)
		return Kill, at, m.action == Stop && m.want && !m.hurried && ends.Sub(at) > worthKilling
	}
	switch {
	case m.Status == Removing:
		return 0, at, false
	case m.want && m.Status == Paused:
		return Unpause, m.next, true
	case m.want && !m.up():
		return Start, later(m.next, m.place), true
	case m.want:
		return 0, at, false
	case m.Clone && !m.up():
		return Remove, m.next, true
	case m.Status == Running && f.Pauses && !m.Clone && !m.ends:
		return Pause, m.next, true
	case m.up():
		return Stop, m.next, true
	}
	return 0, at, false
}

// Done takes the end of an action, after the container was observed once more. failure says why it failed; empty: it succeeded.
func (f *Function) Done(now time.Time, a Action, failure string) {
	if a.Kind == Clone {
		f.cloned(now, a, failure)
		return
	}
	m := f.members[a.ID]
	if m == nil || a.Kind == Kill {
		return
	}
	m.busy, m.hurried = false, false
	if failure == "" {
		m.failed, m.failure = 0, ""
		return
	}
	m.failed++
	m.failure, m.next = failure, now.Add(backoff.Pause(m.failed))
}

func (f *Function) cloned(now time.Time, a Action, failure string) {
	s := f.slots[a.Number]
	if s == nil {
		return // it is there, or nobody wants it any more
	}
	s.busy = false
	if failure != "" {
		s.failed++
		s.failure, s.next = failure, now.Add(backoff.Pause(s.failed))
	}
}
