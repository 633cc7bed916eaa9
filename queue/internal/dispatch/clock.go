package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// dueTimeMs returns when a delayed call is due on this leader's clock, in Unix milliseconds.
//
// If the call was accepted or last attempted in the future, its timestamps come from a clock that was ahead.
// Its whole delay then starts now, so the call is never early, and is not late by the clock's error. The
// stored time is left unchanged, in case this leader's clock is the wrong one.
func dueTimeMs(c fsm.Call, now time.Time) int64 {
	lastEventMs := max(c.EnqueuedUnixMs, c.StartedUnixMs)
	// A due time normally follows the call's last event. If it precedes it, the clock was set back between
	// the two, so the due time comes from the corrected clock and needs no adjustment.
	if c.NextAttemptUnixMs < lastEventMs {
		return c.NextAttemptUnixMs
	}
	return c.NextAttemptUnixMs - max(0, lastEventMs-now.UnixMilli())
}

// decideFinish returns the Finish command for the result of this attempt. If the call's timestamps are in the
// future because an earlier leader's clock was ahead, the retry time is moved forward by the same amount,
// since dueTimeMs will subtract that amount.
func (att *attempt) decideFinish(policy retryPolicy, result attemptResult, now time.Time) raftcmd.Finish {
	finish := decideOutcome(now.UnixMilli(), policy, result)
	if finish.NextAttemptUnixMs != 0 {
		finish.NextAttemptUnixMs += max(0, max(att.EnqueuedUnixMs, att.StartedUnixMs)-now.UnixMilli())
	}
	return finish
}
