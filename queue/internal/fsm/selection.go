package fsm

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/priority"
)

// Selection is a filter for unfinished calls.
type Selection struct {
	Function string  // empty: of every function
	States   []State // empty: all unfinished states
	After    uint64  // only calls with a higher Call.Seq
	UpTo     uint64  // only calls up to this Call.Seq; 0: all
}

func (s Selection) has(seq uint64, state State) bool {
	return seq > s.After && (s.UpTo == 0 || seq <= s.UpTo) && (len(s.States) == 0 || slices.Contains(s.States, state))
}

// LastSeq is the sequence number that was given last.
func (m *Machine) LastSeq() uint64 { return m.seq }

// Select returns the first limit calls of a selection, in order of acceptance. Select is meant for
// operators: it scans every unfinished call, which takes some 100 ms with a million delayed calls.
func (m *Machine) Select(s Selection, limit int) []Call {
	var of *function
	if s.Function != "" {
		of = m.functions[s.Function]
		if of == nil {
			return nil
		}
	}
	// Touched calls are unordered. A heap keeps the earliest matches, with the latest on top.
	first := priority.New(func(a, b *call) bool { return a.seq > b.seq })
	for c := m.unfinished.first; c != nil; c = c.next {
		if of != nil && c.function != of || !s.has(c.seq, c.state) {
			continue
		}
		if first.Len() < limit {
			first.Push(c)
		} else if c.seq < first.Top().seq {
			first.Pop()
			first.Push(c)
		}
	}
	selected := make([]Call, 0, min(2*limit, first.Len()+m.backlog.size))
	for _, c := range first.Items() {
		selected = append(selected, c.export())
	}
	if left := limit; len(s.States) == 0 || slices.Contains(s.States, Queued) {
		for p := range m.backlog.all() {
			if left == 0 {
				break
			}
			if s.has(p.seq, Queued) && (of == nil || p.function == of.number) {
				selected = append(selected, m.awaken(*p).export())
				left--
			}
		}
	}
	slices.SortFunc(selected, func(a, b Call) int { return cmp.Compare(a.Seq, b.Seq) })
	return selected[:min(limit, len(selected))]
}
