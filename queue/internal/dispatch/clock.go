package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// dueTime returns when a waiting call is due on this leader's clock, in UTC milliseconds.
//
// A call that was accepted or last attempted in the future was stamped by a clock that was ahead. Its whole wait then
// starts now, so the call is never early, and is not late by the clock's error. The stored time stays as it is, in
// case this leader's clock is the wrong one.
func dueTime(c fsm.Call, now time.Time) int64 {
	stamped := max(c.EnqueuedUnixMs, c.StartedUnixMs)
	if c.NextAttemptUnixMs < stamped { // computed from a clock that was right already
		return c.NextAttemptUnixMs
	}
	return c.NextAttemptUnixMs - max(0, stamped-now.UnixMilli())
}

// outcome decides how an attempt ends. A retry is scheduled on the clock that stamped the call, as dueTime expects.
func (r *attempt) outcome(p policy, e ending, now time.Time) raftcmd.Finish {
	f := decide(now.UnixMilli(), p, e)
	if f.NextAttemptUnixMs != 0 {
		f.NextAttemptUnixMs += max(0, max(r.EnqueuedUnixMs, r.StartedUnixMs)-now.UnixMilli())
	}
	return f
}
