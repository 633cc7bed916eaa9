package fsm

import (
	"math"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// collectGarbage applies a Forget command. The result has More set if the command's limit left work undone.
func (a *applier) collectGarbage(c raftcmd.Forget) Result {
	budget := int64(c.Limit)
	if c.Limit == 0 {
		budget = math.MaxInt64
	}
	for ; budget > 0 && a.hasExpiredResponse(); budget-- {
		a.expireResponse()
	}
	for ; budget > 0 && a.hasExpiredHistory(c); budget-- {
		if a.finished.first != nil {
			a.dropCall(a.finished.first)
		} else {
			a.dropCall(a.withResponse.Top())
		}
	}
	for budget > 0 {
		f := a.functionWithExpiredDeadLetter(c)
		if f == nil {
			break
		}
		budget -= f.deadLetters.first.dropCost()
		a.dropCall(f.deadLetters.first)
	}
	for ; budget > 0 && a.hasExpiredKey(); budget-- {
		a.dropOldestKey()
	}
	a.dropExpiredSessions(c)
	a.expireOverrides()
	return Result{
		More: a.hasExpiredResponse() || a.hasExpiredHistory(c) || a.functionWithExpiredDeadLetter(c) != nil ||
			a.hasExpiredKey(),
	}
}

// hasExpiredHistory reports whether c requires a finished call to be dropped, because of its age or because
// there are too many. The oldest finished call is dropped first. If only calls with retained responses
// remain, the one whose response expires first is dropped.
func (m *Machine) hasExpiredHistory(c raftcmd.Forget) bool {
	if c.KeepCount > 0 && uint64(m.finished.size+m.withResponse.Len()) > c.KeepCount {
		return true
	}
	return m.finished.first != nil && m.finished.first.finishedMs < c.BeforeUnixMs
}

// functionWithExpiredDeadLetter returns the function that has the oldest dead letter that c requires to be
// dropped, or nil if there is none.
func (m *Machine) functionWithExpiredDeadLetter(c raftcmd.Forget) *function {
	var oldest *function
	// Only leaders of older releases set DeadKeepCount. It drops the oldest dead letters regardless of their
	// function.
	tooMany := c.DeadKeepCount > 0 && uint64(m.deadLetterCount) > c.DeadKeepCount
	// Finish orders are unique, so the map's iteration order does not affect the result.
	for _, f := range m.functions {
		if first := f.deadLetters.first; first != nil && (tooMany || first.finishedMs < c.DeadBeforeUnixMs) &&
			(oldest == nil || first.finishOrder < oldest.deadLetters.first.finishOrder) {
			oldest = f
		}
	}
	return oldest
}

func (m *Machine) hasExpiredResponse() bool {
	return m.withResponse.Len() > 0 && m.withResponse.Top().extras.retainedUntilMs <= m.nowMs
}

// expireResponse removes the retained response that expires first, and moves its call to the list of finished
// calls.
func (a *applier) expireResponse() {
	c := a.withResponse.Pop()
	a.dropResponse(c)
	a.Machine.lastFinishOrder++
	c.finishOrder = a.lastFinishOrder
	a.Machine.addToHistory(c, c.state)
	a.markDirty(c)
}

// dropCall deletes a finished call. c must be a dead letter, the first call in finished, or the top of
// withResponse.
func (a *applier) dropCall(c *call) {
	switch {
	case c.state == Dead:
		c.function.deadLetters.remove(c)
		a.Machine.deadLetterCount--
		a.removePayload(c)
	case c.extras != nil && c.extras.retainedUntilMs != 0:
		a.withResponse.Pop()
	default:
		a.finished.remove(c)
	}
	a.dropResponse(c)
	delete(a.calls, c.id)
	a.updateCallHash(c, nil, nil)
	c.dropped = true
	a.deleteRecord(BucketCall, numberKey(c.seq))
}

// responseExpiresBefore orders calls by the expiry of their retained responses.
func responseExpiresBefore(a, b *call) bool {
	if a.extras.retainedUntilMs != b.extras.retainedUntilMs {
		return a.extras.retainedUntilMs < b.extras.retainedUntilMs
	}
	return a.seq < b.seq
}
