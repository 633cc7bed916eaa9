package fsm

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Selection is a filter for unfinished calls.
type Selection struct {
	Function string   // empty selects all functions
	States   []State  // empty selects all unfinished states
	AfterSeq uint64   // only calls with a higher Call.Seq
	MaxSeq   uint64   // only calls up to this Call.Seq; 0 means no upper bound
	Among    []uint64 // unless nil, only calls whose Call.Seq is in this result of SelectSeqs

	OnlyRetries bool       // only calls that wait for a retry
	OnlyDelays  bool       // only calls that wait for the delay that their caller asked for
	SameKeyAs   raftcmd.ID // unless zero, only calls with this call's function and ordering key
}

func (s Selection) matches(seq uint64, state State) bool {
	if seq <= s.AfterSeq || (s.MaxSeq != 0 && seq > s.MaxSeq) {
		return false
	}
	if len(s.States) > 0 && !slices.Contains(s.States, state) {
		return false
	}
	_, isAmong := slices.BinarySearch(s.Among, seq)
	return s.Among == nil || isAmong
}

// matchesWait reports whether c passes OnlyRetries and OnlyDelays.
func (s Selection) matchesWait(c *call) bool {
	if c.waitsForRetry() {
		return !s.OnlyDelays
	}
	return !s.OnlyRetries
}

// SelectSeqs returns the sorted sequence numbers of the calls that match s, which must name a function. It ignores
// s.SameKeyAs. The result is never nil.
func (m *Machine) SelectSeqs(s Selection) []uint64 {
	seqs := []uint64{}
	fn := m.functions[s.Function]
	if fn == nil {
		return seqs
	}
	for c := m.unfinishedOutsideBacklog.first; c != nil; c = c.next {
		if c.function == fn && s.matches(c.seq, c.state) && s.matchesWait(c) {
			seqs = append(seqs, c.seq)
		}
	}
	for compact := range m.backlog.all() {
		if compact.functionNumber == fn.number && s.matches(compact.seq, Queued) {
			seqs = append(seqs, compact.seq)
		}
	}
	slices.Sort(seqs)
	return seqs
}

// LastSeq returns the most recently allocated sequence number.
func (m *Machine) LastSeq() uint64 { return m.lastSeq }

// SelectCalls returns the first limit calls that match s, in order of acceptance. It is meant for operator
// queries: it scans every unfinished call, which takes about 100 ms when a million calls are scheduled for
// later.
func (m *Machine) SelectCalls(s Selection, limit int) []Call {
	var fn *function
	if s.Function != "" {
		fn = m.functions[s.Function]
		if fn == nil {
			return nil
		}
	}
	var key uint64
	if s.SameKeyAs != (raftcmd.ID{}) {
		other, _ := m.Call(s.SameKeyAs)
		if other.OrderingKey == 0 || (fn != nil && fn.name != other.Function) {
			return nil
		}
		key = other.OrderingKey
		fn = m.functions[other.Function]
	}
	// The backlog holds, in order of acceptance, the queued calls that have not changed since they were
	// accepted. All other unfinished calls are unordered. A heap keeps the earliest matches among those, with
	// the latest of them on top.
	earliestMatches := priority.New(func(a, b *call) bool { return a.seq > b.seq })
	for c := m.unfinishedOutsideBacklog.first; c != nil; c = c.next {
		if (fn != nil && c.function != fn) || !s.matches(c.seq, c.state) || !s.matchesWait(c) {
			continue
		}
		if key != 0 && c.orderingKey != key {
			continue
		}
		if earliestMatches.Len() < limit {
			earliestMatches.Push(c)
		} else if c.seq < earliestMatches.Top().seq {
			earliestMatches.Pop()
			earliestMatches.Push(c)
		}
	}
	selected := make([]Call, 0, min(2*limit, earliestMatches.Len()+m.backlog.callCount))
	for _, c := range earliestMatches.Items() {
		selected = append(selected, m.toCall(c))
	}
	if remaining := limit; !s.OnlyRetries && (len(s.States) == 0 || slices.Contains(s.States, Queued)) {
		// The backlog stores calls in a compact form, which identifies the function by a number.
		for compact, orderingKey := range m.backlog.all() {
			if remaining == 0 {
				break
			}
			if key != 0 && orderingKey != key {
				continue
			}
			if s.matches(compact.seq, Queued) && (fn == nil || compact.functionNumber == fn.number) {
				selected = append(selected, m.toCall(m.expandCall(*compact, orderingKey)))
				remaining--
			}
		}
	}
	slices.SortFunc(selected, func(a, b Call) int { return cmp.Compare(a.Seq, b.Seq) })
	return selected[:min(limit, len(selected))]
}

// finishedBefore orders calls by the time at which they finished. finishOrder would not do, because it changes when a
// retained response expires.
func finishedBefore(a, b *call) bool {
	return cmp.Or(cmp.Compare(a.finishedAtMs, b.finishedAtMs), cmp.Compare(a.seq, b.seq)) < 0
}

// SelectFinished returns up to limit succeeded and cancelled calls of a function, or of all functions if the name is
// empty. They are the newest that finished before the call afterID, or the newest of all if that is zero. ok is false
// if afterID is not such a call.
func (m *Machine) SelectFinished(functionName string, afterID raftcmd.ID, limit int) (selected []Call, ok bool) {
	cursor := m.callsOutsideBacklog[afterID]
	if afterID != (raftcmd.ID{}) && (cursor == nil || cursor.state.isUnfinished() || cursor.state == Dead) {
		return nil, false
	}
	fn := m.functions[functionName]
	if functionName != "" && fn == nil {
		return nil, true
	}
	newest := priority.New(finishedBefore) // with the oldest of them on top
	consider := func(c *call) {
		switch {
		case functionName != "" && c.function != fn, cursor != nil && !finishedBefore(c, cursor):
		case newest.Len() < limit:
			newest.Push(c)
		case finishedBefore(newest.Top(), c):
			newest.Pop()
			newest.Push(c)
		}
	}
	for c := m.finishedCalls.last; c != nil; c = c.previous {
		// A call joins the list when it finishes, or later if its response was retained. So no call in front of one
		// without a response has finished after it.
		joinedAtOnce := c.extras == nil || c.extras.responseRetentionMs == 0
		if joinedAtOnce && newest.Len() == limit && c.finishedAtMs < newest.Top().finishedAtMs {
			break
		}
		consider(c)
	}
	for _, c := range slices.Backward(m.callsByResponseExpiry.Items()) { // the newer ones tend to be at the end
		consider(c)
	}
	selected = make([]Call, newest.Len())
	for i := range slices.Backward(selected) {
		selected[i] = m.toCall(newest.Pop())
	}
	return selected, true
}

// SelectByIDSuffix returns up to limit calls in any state whose ID ends with suffix, in order of acceptance. It scans
// every call.
func (m *Machine) SelectByIDSuffix(suffix []byte, limit int) (selected []Call) {
	for id, c := range m.callsOutsideBacklog {
		if len(selected) < limit && bytes.HasSuffix(id[:], suffix) {
			selected = append(selected, m.toCall(c))
		}
	}
	for compact, orderingKey := range m.backlog.all() {
		if len(selected) < limit && bytes.HasSuffix(compact.id[:], suffix) {
			selected = append(selected, m.toCall(m.expandCall(*compact, orderingKey)))
		}
	}
	slices.SortFunc(selected, func(a, b Call) int { return cmp.Compare(a.Seq, b.Seq) })
	return selected
}
