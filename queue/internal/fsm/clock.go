package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// ClockRewinder is implemented by a KindState that stores high-water marks of time. After a leader's clock
// was ahead, such marks would block the kind until real time caught up with them.
type ClockRewinder interface {
	// RewindClock is called after the machine's clock was set back from fromUnixMs to e.NowUnixMs(). It must not
	// move a deadline or shorten a retention, because the new time may be the wrong one.
	RewindClock(e *Entry, fromUnixMs int64)
}

// rewindClock sets the machine's clock back, together with the high-water marks that follow it. Deadlines of calls,
// results, idempotency keys and overrides keep their values, so nothing ends early if the clock jumps forward again.
func (a *applier) rewindClock(c raftcmd.RewindClock) Result {
	from := a.nowMs
	if c.ToUnixMs >= from {
		return Result{Repeated: true}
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
	for number, k := range a.kinds {
		if rewinder, ok := k.state.(ClockRewinder); ok {
			rewinder.RewindClock(&Entry{applier: a, kind: uint8(number)}, from)
		}
	}
	return Result{}
}
