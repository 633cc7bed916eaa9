package fsm

import (
	"cmp"
	"iter"
	"slices"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Applied is the index of the last entry.
func (m *Machine) Applied() uint64 { return m.applied }

// Now is the machine's clock, UTC milliseconds: the highest a proposer had.
func (m *Machine) Now() int64 { return m.now }

// Installation is the id of this installation; empty until set by the first leader.
func (m *Machine) Installation() string { return m.installation }

// Call finds a call that lives or is remembered.
func (m *Machine) Call(id raftcmd.ID) (Call, bool) {
	if c, ok := m.calls[id]; ok {
		return c.export(), true
	}
	position, ok := m.backlog.find(id)
	if !ok {
		return Call{}, false
	}
	return m.awaken(*m.backlog.at(position)).export(), true
}

// Unfinished gives the calls that are Queued, Running, Awaiting or Waiting, in order of acceptance.
func (m *Machine) Unfinished() iter.Seq[Call] {
	return func(yield func(Call) bool) {
		touched := make([]*call, 0, m.unfinished.size)
		for c := m.unfinished.first; c != nil; c = c.next {
			touched = append(touched, c)
		}
		slices.SortFunc(touched, func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
		for p := range m.backlog.all() {
			for len(touched) > 0 && touched[0].seq < p.seq {
				if !yield(touched[0].export()) {
					return
				}
				touched = touched[1:]
			}
			if !yield(m.awaken(*p).export()) {
				return
			}
		}
		for _, c := range touched {
			if !yield(c.export()) {
				return
			}
		}
	}
}

// DeadOver names a function that must give up dead calls, and how many. over is the excess over
// perFunction or, if the total exceeds all, the function's lead over the others. A limit of 0 means
// no limit. The name is empty if no function has too many.
func (m *Machine) DeadOver(perFunction, all uint64) (function string, over uint64) {
	var most, second uint64 // the two highest counts
	for name, f := range m.functions {
		n := uint64(f.dead.size)
		switch {
		case n > most || n == most && name < function:
			function, most, second = name, n, most
		case n > second:
			second = n
		}
	}
	switch {
	case perFunction > 0 && most > perFunction:
		return function, most - perFunction
	case all > 0 && uint64(m.dead) > all:
		return function, max(1, min(uint64(m.dead)-all, most-second))
	default:
		return "", 0
	}
}

// DeadOf returns a function's dead calls, newest first, starting behind the call with the id after.
// A zero id starts with the newest call. ok is false if after is not a dead call of the function.
func (m *Machine) DeadOf(function string, after raftcmd.ID) (calls iter.Seq[Call], ok bool) {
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
		from = f.dead.last
	}
	return func(yield func(Call) bool) {
		for c := from; c != nil && yield(c.export()); c = c.previous {
		}
	}, true
}

// Known says whether this accept would enqueue nothing: its id or its key is known.
func (m *Machine) Known(c raftcmd.Accept) bool {
	if m.known(c.ID) {
		return true
	}
	if c.Key == "" {
		return false
	}
	known, _ := m.keyed(c)
	return known != nil
}

// Keys is how many idempotency keys are remembered.
func (m *Machine) Keys() int { return len(m.keys) }

// Sizes counts the unfinished, finished and dead calls.
func (m *Machine) Sizes() (unfinished, finished, dead int) {
	return m.unfinished.size + m.backlog.size, m.finished.size + m.kept.Len(), m.dead
}

// Forgettable says whether this Forget would do anything. The leader checks before proposing a
// Forget.
func (m *Machine) Forgettable(c raftcmd.Forget) bool {
	if m.keepsTooLong() || m.overdue(c) || m.overdueDead(c) != nil || m.keyIsOld() {
		return true
	}
	for _, s := range m.sessions {
		if s.forgettable(c) {
			return true
		}
	}
	for _, o := range m.overrides {
		if o.UntilUnixMs <= m.now {
			return true
		}
	}
	return false
}

// Sessions returns the live and vanished sessions, sorted by id.
func (m *Machine) Sessions() []Session {
	all := make([]Session, 0, len(m.sessions))
	for _, id := range sortedKeys(m.sessions) {
		all = append(all, *m.sessions[id])
	}
	return all
}

// Session finds a session by id, live or vanished.
func (m *Machine) Session(id uint64) (Session, bool) {
	s, ok := m.sessions[id]
	if !ok {
		return Session{}, false
	}
	return *s, true
}

// SessionNamed finds the one session of a name, live or vanished.
func (m *Machine) SessionNamed(name string) (Session, bool) {
	return m.Session(m.names[name])
}

// Locks returns the held locks, sorted by name.
func (m *Machine) Locks() []Lock {
	all := make([]Lock, 0, len(m.locks))
	for _, name := range sortedKeys(m.locks) {
		all = append(all, m.locks[name])
	}
	return all
}

// Lock finds a held lock.
func (m *Machine) Lock(name string) (Lock, bool) {
	l, ok := m.locks[name]
	return l, ok
}

// Activities returns the last activity of each function that was ever active, sorted by name.
func (m *Machine) Activities() []raftcmd.Activity {
	all := make([]raftcmd.Activity, 0, len(m.activity))
	for _, name := range sortedKeys(m.activity) {
		all = append(all, raftcmd.Activity{Function: name, AtUnixMs: m.activity[name]})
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
	DeadLetters int // dead calls that are kept
}

// Counters returns the counters of every function that ever had a call, sorted by name.
func (m *Machine) Counters() []FunctionCounters {
	all := make([]FunctionCounters, 0, len(m.functions))
	for _, name := range sortedKeys(m.functions) {
		if f := m.functions[name]; f.counters != (Counters{}) {
			all = append(all, FunctionCounters{Function: name, Counters: f.counters, DeadLetters: f.dead.size})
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

func (l *list) all() iter.Seq[Call] {
	return func(yield func(Call) bool) {
		for c := l.first; c != nil; c = c.next {
			if !yield(c.export()) {
				return
			}
		}
	}
}
