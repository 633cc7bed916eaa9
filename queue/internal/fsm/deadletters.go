package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// redriveDeadLetters requeues dead letters. Each call keeps its sequence number, and therefore its queue position and
// its payload.
func (a *applier) redriveDeadLetters(cmd raftcmd.Redrive) Result {
	return a.forEachDeadLetter(cmd.DeadLetterSelector, func(c *call) {
		c.function.deadLetters.remove(c)
		a.Machine.deadLetterCount--
		// Delete the last attempt's response, if it was retained for the caller.
		a.dropResponse(c)
		c.attemptCount = 0
		c.maxAttempts = 0
		c.startedAtMs = 0
		c.finishedAtMs = 0
		c.finishOrder = 0
		if c.extras != nil {
			c.extras.expiresAtMs = 0 // otherwise the call would expire again at once
		}
		// The backlog is the compact list of queued calls that have not changed since they were accepted.
		// This call has changed, so it joins the list of all other unfinished calls.
		a.unfinishedOutsideBacklog.pushBack(c)
		c.function.counters.Redriven++
		a.setCallState(c, Queued)
	})
}

// purgeDeadLetters deletes dead letters before their retention ends. The counters do not change.
func (a *applier) purgeDeadLetters(cmd raftcmd.Purge) Result {
	return a.forEachDeadLetter(cmd.DeadLetterSelector, a.dropCall)
}

// forEachDeadLetter calls remove for the dead letter with selector.ID or, if that is zero, for the function's
// dead letters up to selector.MaxFinishOrder, oldest first. It stops with HasMore set once the calls handled
// add up to selector.Limit store operations. remove must take the call out of its function's list of dead
// letters.
func (a *applier) forEachDeadLetter(selector raftcmd.DeadLetterSelector, remove func(*call)) Result {
	f := a.functions[selector.Function]
	if f == nil {
		return Result{}
	}
	if selector.ID != (raftcmd.ID{}) {
		c := a.callsOutsideBacklog[selector.ID]
		if c == nil || c.function != f || c.state != Dead {
			return Result{}
		}
		remove(c)
		return Result{Count: 1}
	}
	var result Result
	var storeOps int64
	// finishOrder numbers the calls in the order in which they finished.
	for c := f.deadLetters.first; c != nil && c.finishOrder <= selector.MaxFinishOrder; c = f.deadLetters.first {
		if selector.Limit > 0 && storeOps >= int64(selector.Limit) {
			result.HasMore = true
			break
		}
		// A call costs one operation on the state store, plus one for each part of an uploaded body.
		storeOps += c.storeOpsToDrop()
		remove(c)
		result.Count++
	}
	return result
}
