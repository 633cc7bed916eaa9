package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// ClockRewinder is implemented by the state of a kind that stores the time at which something last happened, such as
// when a schedule last fired. If a leader's clock was ahead, such times lie in the future, and would block the kind
// until real time caught up with them.
type ClockRewinder interface {
	// RewindClock is called after the machine's clock was set back from fromUnixMs to e.NowUnixMs(). It must not
	// move a deadline or shorten a retention, because the new time may be the wrong one.
	RewindClock(e *Entry, fromUnixMs int64)
}

// rewindClock sets the machine's clock back, and clamps to it the stored times of past events: when each
// function was last active, and when sessions ended. Deadlines of calls, retained responses, idempotency keys
// and replica overrides keep their values, so nothing expires early if the clock jumps forward again. If the
// clock is not ahead of the target, the command changes nothing and counts as a duplicate.
func (a *applier) rewindClock(c raftcmd.RewindClock) Result {
	oldNowMs := a.nowMs
	if c.ToUnixMs >= oldNowMs {
		return Result{IsDuplicate: true}
	}
	a.Machine.nowMs = c.ToUnixMs
	for _, name := range sortedKeys(a.lastActivityMs) {
		if a.lastActivityMs[name] > a.nowMs {
			a.lastActivityMs[name] = a.nowMs
			a.putRecord(BucketActivity, []byte(name), encodeTime(a.nowMs))
		}
	}
	for _, id := range sortedKeys(a.sessions) {
		if s := a.sessions[id]; s.EndedUnixMs > a.nowMs {
			s.EndedUnixMs = a.nowMs
			a.putRecord(BucketSession, numberKey(id), encodeSession(s))
		}
	}
	for kindNumber, kind := range a.kinds {
		if rewinder, ok := kind.state.(ClockRewinder); ok {
			rewinder.RewindClock(&Entry{applier: a, kindNumber: uint8(kindNumber)}, oldNowMs)
		}
	}
	return Result{}
}
