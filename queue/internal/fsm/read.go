package fsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Applied returns the index of the last applied entry.
func (m *Machine) Applied() uint64 { return m.applied }

// Now returns the machine's clock in Unix milliseconds, which is the latest timestamp of an applied batch.
func (m *Machine) Now() int64 { return m.nowMs }

// Installation returns the ID of this installation. It is empty until the first leader sets it.
func (m *Machine) Installation() string { return m.installation }

// Call returns the call with the given ID, if it is unfinished or still in the history.
func (m *Machine) Call(id raftcmd.ID) (Call, bool) {
	if c, ok := m.calls[id]; ok {
		return c.toCall(), true
	}
	position, ok := m.backlog.find(id)
	if !ok {
		return Call{}, false
	}
	return m.expandCall(*m.backlog.callAt(position)).toCall(), true
}

// Unfinished yields the calls that are Queued, Running, Awaiting or Waiting, in order of acceptance.
func (m *Machine) Unfinished() iter.Seq[Call] {
	return func(yield func(Call) bool) {
		expanded := make([]*call, 0, m.unfinished.size)
		for c := m.unfinished.first; c != nil; c = c.next {
			expanded = append(expanded, c)
		}
		slices.SortFunc(expanded, func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
		for p := range m.backlog.all() {
			for len(expanded) > 0 && expanded[0].seq < p.seq {
				if !yield(expanded[0].toCall()) {
					return
				}
				expanded = expanded[1:]
			}
			if !yield(m.expandCall(*p).toCall()) {
				return
			}
		}
		for _, c := range expanded {
			if !yield(c.toCall()) {
				return
			}
		}
	}
}

// ExcessDeadLetters returns the function that should drop dead letters next, and how many. It picks the
// function that has the most. If that function exceeds perFunction, excess is the difference. Otherwise, if
// all functions together exceed total, excess is at most the function's lead over the runner-up, but at least
// 1.
//
// A limit of 0 means no limit. The name is empty if neither limit is exceeded.
func (m *Machine) ExcessDeadLetters(perFunction, total uint64) (function string, excess uint64) {
	var highest, second uint64 // the two highest counts
	for name, f := range m.functions {
		n := uint64(f.deadLetters.size)
		switch {
		case n > highest || n == highest && name < function:
			function, highest, second = name, n, highest
		case n > second:
			second = n
		}
	}
	switch {
	case perFunction > 0 && highest > perFunction:
		return function, highest - perFunction
	case total > 0 && uint64(m.deadLetterCount) > total:
		return function, max(1, min(uint64(m.deadLetterCount)-total, highest-second))
	default:
		return "", 0
	}
}

// DeadLettersOf returns a function's dead letters, newest first, starting after the call whose ID is after. A
// zero ID starts with the newest. ok is false if after is not a dead letter of the function.
func (m *Machine) DeadLettersOf(function string, after raftcmd.ID) (calls iter.Seq[Call], ok bool) {
	var from *call
	f := m.functions[function]
	switch {
	case after != (raftcmd.ID{}):
		c := m.calls[after]
		if c == nil || c.state != Dead || c.function != f {
			return nil, false
		}
		from = c.previous
	case f != nil:
		from = f.deadLetters.last
	}
	return func(yield func(Call) bool) {
		for c := from; c != nil && yield(c.toCall()); c = c.previous {
		}
	}, true
}

// IsDuplicate reports whether c would enqueue nothing because its ID or its idempotency key is already in
// use.
func (m *Machine) IsDuplicate(c raftcmd.Accept) bool {
	if m.hasCall(c.ID) {
		return true
	}
	if c.Key == "" {
		return false
	}
	result, _ := m.lookupKey(c)
	return result != nil
}

// KeyCount returns the number of stored idempotency keys.
func (m *Machine) KeyCount() int { return len(m.keys) }

// CallCounts returns the numbers of unfinished calls, finished calls and dead letters.
func (m *Machine) CallCounts() (unfinished, finished, dead int) {
	return m.unfinished.size + m.backlog.size, m.finished.size + m.withResponse.Len(), m.deadLetterCount
}

// HasGarbage reports whether c would remove anything. The leader uses it to avoid proposing a Forget that has
// no effect.
func (m *Machine) HasGarbage(c raftcmd.Forget) bool {
	if m.hasExpiredResponse() || m.hasExpiredHistory(c) || m.functionWithExpiredDeadLetter(c) != nil || m.hasExpiredKey() {
		return true
	}
	for _, s := range m.sessions {
		if s.isGarbage(c) {
			return true
		}
	}
	for _, o := range m.overrides {
		if o.UntilUnixMs <= m.nowMs {
			return true
		}
	}
	return false
}

// Sessions returns the live and expired sessions, sorted by ID.
func (m *Machine) Sessions() []Session {
	all := make([]Session, 0, len(m.sessions))
	for _, id := range sortedKeys(m.sessions) {
		all = append(all, *m.sessions[id])
	}
	return all
}

// Session returns the live or expired session with the given ID.
func (m *Machine) Session(id uint64) (Session, bool) {
	s, ok := m.sessions[id]
	if !ok {
		return Session{}, false
	}
	return *s, true
}

// SessionNamed returns the live or expired session with the given name. There is at most one.
func (m *Machine) SessionNamed(name string) (Session, bool) {
	return m.Session(m.sessionsByName[name])
}

// Locks returns the held locks, sorted by name.
func (m *Machine) Locks() []Lock {
	all := make([]Lock, 0, len(m.locks))
	for _, name := range sortedKeys(m.locks) {
		all = append(all, m.locks[name])
	}
	return all
}

// Lock returns the named lock, if it is held.
func (m *Machine) Lock(name string) (Lock, bool) {
	l, ok := m.locks[name]
	return l, ok
}

// Activities returns the last activity of each function that was ever active, sorted by name.
func (m *Machine) Activities() []raftcmd.Activity {
	all := make([]raftcmd.Activity, 0, len(m.lastActivityMs))
	for _, name := range sortedKeys(m.lastActivityMs) {
		all = append(all, raftcmd.Activity{Function: name, AtUnixMs: m.lastActivityMs[name]})
	}
	return all
}

// Overrides returns the overrides, sorted by function. Expired overrides are included until dropped
// by a Forget.
func (m *Machine) Overrides() []Override {
	all := make([]Override, 0, len(m.overrides))
	for _, name := range sortedKeys(m.overrides) {
		all = append(all, m.overrides[name])
	}
	return all
}

// FunctionCounters are the counters of a named function.
type FunctionCounters struct {
	Function string
	Counters
	DeadLetters int // number of dead letters currently stored
}

// Counters returns the counters of every function that ever had a call, sorted by name.
func (m *Machine) Counters() []FunctionCounters {
	all := make([]FunctionCounters, 0, len(m.functions))
	for _, name := range sortedKeys(m.functions) {
		if f := m.functions[name]; f.counters != (Counters{}) {
			all = append(all, FunctionCounters{Function: name, Counters: f.counters, DeadLetters: f.deadLetters.size})
		}
	}
	return all
}

// CountersOf returns a function's counters; zero if the function never had a call.
func (m *Machine) CountersOf(name string) Counters {
	if f, ok := m.functions[name]; ok {
		return f.counters
	}
	return Counters{}
}
