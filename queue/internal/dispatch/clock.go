package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// dueTime returns when a waiting call is due on this leader's clock, in Unix milliseconds.
//
// If the call was accepted or last attempted in the future, its timestamps come from a clock that was ahead.
// Its whole delay then starts now, so the call is never early, and is not late by the clock's error. The
// stored time is left unchanged, in case this leader's clock is the wrong one.
func dueTime(c fsm.Call, now time.Time) int64 {
	stamped := max(c.EnqueuedUnixMs, c.StartedUnixMs)
	if c.NextAttemptUnixMs < stamped { // already computed from a corrected clock
		return c.NextAttemptUnixMs
	}
	return c.NextAttemptUnixMs - max(0, stamped-now.UnixMilli())
}

// decideFinish returns the Finish command for the result of this attempt. A retry is scheduled on the clock
// that stamped the call, as dueTime expects.
func (att *attempt) decideFinish(p retryPolicy, e attemptResult, now time.Time) raftcmd.Finish {
	f := decideOutcome(now.UnixMilli(), p, e)
	if f.NextAttemptUnixMs != 0 {
		f.NextAttemptUnixMs += max(0, max(att.EnqueuedUnixMs, att.StartedUnixMs)-now.UnixMilli())
	}
	return f
}
