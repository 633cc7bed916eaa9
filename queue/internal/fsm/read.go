package fsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// AppliedIndex returns the index of the last applied entry.
func (m *Machine) AppliedIndex() uint64 { return m.appliedIndex }

// NowUnixMs returns the machine's clock in Unix milliseconds. The clock advances to the timestamps of applied
// log entries, so it is the same on every node.
func (m *Machine) NowUnixMs() int64 { return m.nowMs }

// InstallationID returns the ID that all nodes of this cluster share, and that distinguishes it from other
// clusters. It is empty until the first leader sets it.
func (m *Machine) InstallationID() string { return m.installationID }

// Call returns the call with the given ID, if it is unfinished, or has finished and is still retained.
func (m *Machine) Call(id raftcmd.ID) (Call, bool) {
	if c, ok := m.callsOutsideBacklog[id]; ok {
		return m.toCall(c), true
	}
	position, ok := m.backlog.find(id)
	if !ok {
		return Call{}, false
	}
	// The backlog stores calls that have not changed since they were accepted, in a compact form. expandCall
	// restores the full internal form, and toCall converts that to the exported one.
	return m.toCall(m.expandCall(*m.backlog.callAt(position), m.backlog.orderingKeyAt(position))), true
}

// UnfinishedCalls yields the calls that are Queued, Running, AwaitingCallback or Delayed, in order of
// acceptance.
func (m *Machine) UnfinishedCalls() iter.Seq[Call] {
	// Merge the two places where unfinished calls are kept: the backlog, which holds the queued calls that
	// have not changed since they were accepted, in order, and an unordered list of all the others.
	return func(yield func(Call) bool) {
		outsideBacklog := make([]*call, 0, m.unfinishedOutsideBacklog.length)
		for c := m.unfinishedOutsideBacklog.first; c != nil; c = c.next {
			outsideBacklog = append(outsideBacklog, c)
		}
		slices.SortFunc(outsideBacklog, func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
		for compact, orderingKey := range m.backlog.all() {
			for len(outsideBacklog) > 0 && outsideBacklog[0].seq < compact.seq {
				if !yield(m.toCall(outsideBacklog[0])) {
					return
				}
				outsideBacklog = outsideBacklog[1:]
			}
			if !yield(m.toCall(m.expandCall(*compact, orderingKey))) {
				return
			}
		}
		for _, c := range outsideBacklog {
			if !yield(m.toCall(c)) {
				return
			}
		}
	}
}

// ExcessDeadLetters returns the function that has the most dead letters (permanently failed calls), and how
// many of them to delete next. If that function exceeds maxPerFunction, excess is the amount over that limit.
// Otherwise it is the amount by which all functions together exceed maxTotal, capped so that the function is
// trimmed only down to the next largest one (but by at least 1). A limit of 0 means no limit. The name is
// empty if neither limit is exceeded.
func (m *Machine) ExcessDeadLetters(maxPerFunction, maxTotal uint64) (function string, excess uint64) {
	var highestCount, secondHighestCount uint64
	for name, f := range m.functions {
		n := uint64(f.deadLetters.length)
		switch {
		case n > highestCount || (n == highestCount && name < function):
			function, highestCount, secondHighestCount = name, n, highestCount
		case n > secondHighestCount:
			secondHighestCount = n
		}
	}
	switch {
	case maxPerFunction > 0 && highestCount > maxPerFunction:
		return function, highestCount - maxPerFunction
	case maxTotal > 0 && uint64(m.deadLetterCount) > maxTotal:
		return function, max(1, min(uint64(m.deadLetterCount)-maxTotal, highestCount-secondHighestCount))
	default:
		return "", 0
	}
}

// DeadLetterCountOf returns the number of a function's dead letters.
func (m *Machine) DeadLetterCountOf(function string) int {
	if f := m.functions[function]; f != nil {
		return f.deadLetters.length
	}
	return 0
}

// DeadLettersOf returns a function's dead letters, newest first, starting after the call afterID. A zero ID
// starts with the newest. ok is false if afterID is not a dead letter of the function.
func (m *Machine) DeadLettersOf(function string, afterID raftcmd.ID) (calls iter.Seq[Call], ok bool) {
	var start *call
	f := m.functions[function]
	switch {
	case afterID != (raftcmd.ID{}):
		c := m.callsOutsideBacklog[afterID]
		if c == nil || c.state != Dead || c.function != f {
			return nil, false
		}
		start = c.previous
	case f != nil:
		start = f.deadLetters.last
	}
	return func(yield func(Call) bool) {
		for c := start; c != nil && yield(m.toCall(c)); c = c.previous {
		}
	}, true
}

// IsDuplicate reports whether cmd would enqueue nothing because its ID or its idempotency key is already in
// use.
func (m *Machine) IsDuplicate(cmd raftcmd.Accept) bool {
	if m.hasCall(cmd.ID) {
		return true
	}
	if cmd.Key == "" {
		return false
	}
	// lookupKey returns a result (duplicate or conflict) only if the key is in use.
	result, _ := m.lookupKey(cmd)
	return result != nil
}

// IdempotencyKeyCount returns the number of stored idempotency keys of calls.
func (m *Machine) IdempotencyKeyCount() int { return len(m.idempotencyKeys) - m.kindKeys.Total }

// CallCounts returns the numbers of unfinished calls, finished calls and dead letters.
func (m *Machine) CallCounts() (unfinished, finished, dead int) {
	// A finished call whose response is still retained is in callsByResponseExpiry instead of finishedCalls.
	return m.unfinishedOutsideBacklog.length + m.backlog.callCount, m.finishedCalls.length + m.callsByResponseExpiry.Len(),
		m.deadLetterCount
}

// HasGarbage reports whether cmd would remove anything. The leader uses it to avoid proposing a command that
// has no effect.
func (m *Machine) HasGarbage(cmd raftcmd.CollectGarbage) bool {
	if m.hasExpiredResponse() || m.hasFinishedCallToDrop(cmd) || m.functionWithDeadLetterToDrop(cmd) != nil ||
		m.hasExpiredKey() {
		return true
	}
	for _, s := range m.sessions {
		if s.expiredBeforeCutoff(cmd) {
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

// Locks returns the locks that sessions hold, sorted by name.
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

// LastActivities returns the last activity of each function that was ever active, sorted by name.
func (m *Machine) LastActivities() []raftcmd.Activity {
	all := make([]raftcmd.Activity, 0, len(m.lastActivityMs))
	for _, name := range sortedKeys(m.lastActivityMs) {
		all = append(all, raftcmd.Activity{Function: name, AtUnixMs: m.lastActivityMs[name]})
	}
	return all
}

// Overrides returns the replica counts that operators have set, sorted by function. Expired overrides are
// included until they are garbage-collected.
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
			all = append(all, FunctionCounters{Function: name, Counters: f.counters, DeadLetters: f.deadLetters.length})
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

// LastAttemptUnixMs returns a time after which no attempt of the function has started, or 0 if none ever has. It is not
// stored, so it is exact only for an attempt since Load, and may differ between nodes.
func (m *Machine) LastAttemptUnixMs(name string) int64 {
	if f, ok := m.functions[name]; ok {
		return f.lastGrantAtMs
	}
	return 0
}

// StoresAnythingOf reports whether a function has an idempotency key or a call in any state. That includes dead
// letters, and finished calls whose status or result can still be read.
func (m *Machine) StoresAnythingOf(name string) bool {
	f := m.functions[name]
	return f != nil && (f.storedCalls > 0 || f.usage.Keys > 0)
}
