package dispatch

import (
	"cmp"
	"iter"

	"github.com/slimfaas/slimfaas/queue/internal/priority"
)

// maxRefusalsInPlace is how often a call may be refused without losing its place. A function that is merely at its
// capacity rarely refuses the same call more often.
const maxRefusalsInPlace = 3

// A due call waits in one of three lanes of its function's queue, so that one that has to wait for a special reason
// does not hold up the others: refusedCalls after a busy response, lostCalls before an isolated attempt, and otherwise
// dueCalls.
type lane = priority.Heap[queuedCall]

func (q *functionQueue) lanes() [3]*lane { return [3]*lane{&q.dueCalls, &q.refusedCalls, &q.lostCalls} }

func acceptedBefore(a, b queuedCall) bool { return a.seq < b.seq }

// refusedBefore is the order of refusedCalls.
func (q *functionQueue) refusedBefore(a, b queuedCall) bool {
	x := q.refusedPositions[a.seq]
	y := q.refusedPositions[b.seq]
	return cmp.Or(cmp.Compare(x.afterSeq, y.afterSeq), cmp.Compare(x.refusalNumber, y.refusalNumber)) < 0
}

// refusedPosition is the place of a call in refusedCalls.
type refusedPosition struct {
	afterSeq      uint64 // the calls in dueCalls up to this sequence number go first
	refusalNumber uint64
}

// pushDue adds a due call to its lane. A refused call keeps its place in the order, unless it has been refused
// too often. It then goes behind all calls that are waiting now.
func (q *functionQueue) pushDue(call queuedCall) {
	q.lastSeq = max(q.lastSeq, call.seq)
	if r, wasRefused := q.refusals[call.seq]; wasRefused {
		position := refusedPosition{afterSeq: call.seq, refusalNumber: r.number}
		switch {
		case r.timesInRow > maxRefusalsInPlace:
			position.afterSeq = q.lastSeq
		case r.number == q.refusalCount && q.refusedCalls.Len() > 0: // it must not go twice in a row
			position.afterSeq = max(call.seq, q.refusedPositions[q.refusedCalls.Top().seq].afterSeq)
		}
		q.refusedPositions[call.seq] = position
		q.refusedCalls.Push(call)
		return
	}
	if isIsolated, _ := q.needsIsolation(call.seq); isIsolated {
		q.lostCalls.Push(call)
		return
	}
	q.dueCalls.Push(call)
}

// peek returns the next call of a lane without removing it.
func (q *functionQueue) peek(l *lane) (queuedCall, bool) {
	for l.Len() > 0 {
		if call := l.Top(); !q.consumeCancelled(call.seq) {
			return call, true
		}
		q.pop(l)
	}
	return queuedCall{}, false
}

func (q *functionQueue) pop(l *lane) queuedCall {
	call := l.Pop()
	if l == &q.refusedCalls {
		delete(q.refusedPositions, call.seq)
	}
	return call
}

// dueCount returns the length of all lanes, which may include cancelled calls.
func (q *functionQueue) dueCount() int {
	return q.dueCalls.Len() + q.refusedCalls.Len() + q.lostCalls.Len()
}

func (q *functionQueue) hasDueCalls() bool {
	for _, l := range q.lanes() {
		if _, ok := q.peek(l); ok {
			return true
		}
	}
	return false
}

// sampleDue yields roughly the next n calls of each lane, which may include cancelled calls.
func (q *functionQueue) sampleDue(n int) iter.Seq[queuedCall] {
	return func(yield func(queuedCall) bool) {
		for _, l := range q.lanes() {
			for _, call := range l.Items()[:min(l.Len(), n)] {
				if !yield(call) {
					return
				}
			}
		}
	}
}

// removeDue removes the cancelled calls from all lanes, and those for which shouldRemove returns true.
func (q *functionQueue) removeDue(shouldRemove func(queuedCall) bool) {
	for _, l := range q.lanes() {
		for _, call := range l.TakeAll() {
			if q.consumeCancelled(call.seq) || shouldRemove(call) {
				delete(q.refusedPositions, call.seq)
			} else {
				l.Push(call)
			}
		}
	}
}
