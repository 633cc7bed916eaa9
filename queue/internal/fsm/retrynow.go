package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// An operator can give a call that waits for a retry an extra attempt. The call becomes due at once, and remembers when
// its regular attempt is due. If the extra attempt fails, it is not counted, and the call waits for that time again.

// WaitsForRetry reports whether the call is delayed after an attempt, as opposed to by its caller.
func (c Call) WaitsForRetry() bool { return c.State == Delayed && c.StartedUnixMs != 0 }

func (c *call) waitsForRetry() bool { return c.state == Delayed && c.startedAtMs != 0 }

// hasExtraAttempt reports whether the call's current or next attempt is an extra one.
func (c *call) hasExtraAttempt() bool { return c.extras != nil && c.extras.regularAttemptAtMs != 0 }

func (a *applier) retryNow(cmd raftcmd.RetryNow) (result Result) {
	for _, id := range cmd.IDs {
		c := a.callsOutsideBacklog[id]
		if c == nil || !c.waitsForRetry() {
			continue
		}
		if c.nextAttemptAtMs > a.nowMs {
			a.addExtraAttempt(c)
		}
		// A call that is already due may still wait for a busy replica's pause, which the leader ends.
		a.changes = append(a.changes, Change{Topic: TopicRetry, Call: a.toCall(c)})
		result.Count++
	}
	return result
}

func (a *applier) addExtraAttempt(c *call) {
	if c.extras == nil {
		c.extras = &callExtras{}
	}
	if !c.hasExtraAttempt() {
		c.extras.regularAttemptAtMs = c.nextAttemptAtMs
		// Timestamps in the future come from a clock that was ahead, and so does the due time that follows them.
		if lastEventMs := max(c.enqueuedAtMs, c.startedAtMs); lastEventMs <= c.nextAttemptAtMs {
			c.extras.regularAttemptAtMs -= max(0, lastEventMs-a.nowMs)
		}
	}
	c.nextAttemptAtMs = a.nowMs
	a.markDirty(c)
}

// endExtraAttempt follows an extra attempt after which the call waits again. A busy response does not use it up.
func (c *call) endExtraAttempt(cmd raftcmd.Finish) {
	if cmd.Outcome == raftcmd.OutcomeRetry || cmd.NextAttemptUnixMs >= c.extras.regularAttemptAtMs {
		c.extras.regularAttemptAtMs = 0
	}
}

// RecordHasExtraAttempt reports whether a value of BucketCall has an extra attempt, which older releases cannot read.
func RecordHasExtraAttempt(record []byte) bool {
	return len(record) > callStateOffset && record[callStateOffset]&recordHasExtraAttempt != 0
}
