package fsm

import (
	"math"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// collectGarbage deletes expired responses, finished (succeeded or cancelled) calls, dead letters, idempotency keys,
// sessions and overrides (replica counts set by operators). cmd.Limit bounds the work, in approximate store operations,
// and 0 means no limit. The result has HasMore set if the limit left work undone.
func (a *applier) collectGarbage(cmd raftcmd.CollectGarbage) Result {
	remainingWork := int64(cmd.Limit)
	if cmd.Limit == 0 {
		remainingWork = math.MaxInt64
	}
	// If the caller asked for it, the function's response is retained for a limited time after the call has
	// finished. During that time the call is in the heap callsByResponseExpiry instead of finishedCalls, the
	// list of finished calls from oldest to newest.
	for ; remainingWork > 0 && a.hasExpiredResponse(); remainingWork-- {
		a.expireResponse()
	}
	for ; remainingWork > 0 && a.hasFinishedCallToDrop(cmd); remainingWork-- {
		if a.finishedCalls.first != nil {
			a.dropCall(a.finishedCalls.first)
		} else {
			a.dropCall(a.callsByResponseExpiry.Top())
		}
	}
	for remainingWork > 0 {
		f := a.functionWithDeadLetterToDrop(cmd)
		if f == nil {
			break
		}
		remainingWork -= f.deadLetters.first.storeOpsToDrop()
		a.dropCall(f.deadLetters.first)
	}
	for ; remainingWork > 0 && a.hasExpiredKey(); remainingWork-- {
		a.dropEarliestExpiringKey()
	}
	a.dropExpiredSessions(cmd)
	a.expireOverrides()
	return Result{
		HasMore: a.hasExpiredResponse() || a.hasFinishedCallToDrop(cmd) || a.functionWithDeadLetterToDrop(cmd) != nil ||
			a.hasExpiredKey(),
	}
}

// hasFinishedCallToDrop reports whether cmd requires a finished call to be dropped, because of its age or
// because there are too many. The oldest finished call is dropped first. If only calls with retained
// responses remain, the one whose response expires first is dropped.
func (m *Machine) hasFinishedCallToDrop(cmd raftcmd.CollectGarbage) bool {
	if cmd.MaxFinishedCalls > 0 && uint64(m.finishedCalls.length+m.callsByResponseExpiry.Len()) > cmd.MaxFinishedCalls {
		return true
	}
	return m.finishedCalls.first != nil && m.finishedCalls.first.finishedAtMs < cmd.FinishedBeforeUnixMs
}

// functionWithDeadLetterToDrop returns the function that has the oldest of the dead letters that cmd
// requires to be dropped, or nil if there is none.
func (m *Machine) functionWithDeadLetterToDrop(cmd raftcmd.CollectGarbage) *function {
	var oldestOwner *function
	// Only log entries of older releases set MaxDeadLetters, a limit that drops the oldest dead letters regardless of
	// their function.
	exceedsTotalLimit := cmd.MaxDeadLetters > 0 && uint64(m.deadLetterCount) > cmd.MaxDeadLetters
	// finishOrder numbers the calls in the order in which they finished. It is unique, so the map's iteration
	// order does not affect the result.
	for _, f := range m.functions {
		if first := f.deadLetters.first; first != nil && (exceedsTotalLimit || first.finishedAtMs < cmd.DeadBeforeUnixMs) &&
			(oldestOwner == nil || first.finishOrder < oldestOwner.deadLetters.first.finishOrder) {
			oldestOwner = f
		}
	}
	return oldestOwner
}

func (m *Machine) hasExpiredResponse() bool {
	return m.callsByResponseExpiry.Len() > 0 && m.callsByResponseExpiry.Top().extras.responseExpiresAtMs <= m.nowMs
}

// expireResponse removes the retained response that expires first, and moves its call to the list of finished
// calls.
func (a *applier) expireResponse() {
	c := a.callsByResponseExpiry.Pop()
	a.dropResponse(c)
	a.Machine.lastFinishOrder++
	c.finishOrder = a.lastFinishOrder
	a.Machine.addFinishedCall(c, c.state)
	a.markDirty(c)
}

// dropCall deletes a finished call. c must be a dead letter, the first call in finishedCalls, or the top of
// callsByResponseExpiry.
func (a *applier) dropCall(c *call) {
	switch {
	case c.state == Dead:
		c.function.deadLetters.remove(c)
		a.Machine.deadLetterCount--
		if c.isOwned() {
			owner, entry := a.ownerOf(c.extras.origin)
			owner.DeadLetterDropped(entry, c.id)
		} else {
			a.removePayload(c)
		}
	case c.extras != nil && c.extras.responseExpiresAtMs != 0:
		a.callsByResponseExpiry.Pop()
	default:
		a.finishedCalls.remove(c)
	}
	a.dropResponse(c)
	a.forgetCall(c)
}

// forgetCall deletes the record of a finished call that is in no list.
func (a *applier) forgetCall(c *call) {
	// The backlog holds only queued calls, so every finished call is in this map.
	delete(a.callsOutsideBacklog, c.id)
	// With a nil key and record, this removes the call from the state hash.
	a.updateCallHash(c, nil, nil)
	c.isDropped = true
	c.function.storedCalls--
	a.dropAttributes(c)
	a.deleteRecord(BucketCall, numberKey(c.seq))
}

// responseExpiresBefore orders calls by the expiry of their retained responses.
func responseExpiresBefore(a, b *call) bool {
	if a.extras.responseExpiresAtMs != b.extras.responseExpiresAtMs {
		return a.extras.responseExpiresAtMs < b.extras.responseExpiresAtMs
	}
	return a.seq < b.seq
}
