package fsm

import raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// ClockRewinder is implemented by a KindState that stores high-water marks of time, which would block it until real
// time has caught up with a clock that was ahead.
type ClockRewinder interface {
	// RewindClock is called after the machine's clock was set back from fromUnixMs to e.NowUnixMs(). It must not
	// move a deadline or shorten a retention, because the new time may be the wrong one.
	RewindClock(e *Entry, fromUnixMs int64)
}

// rewindClock sets the machine's clock back, together with the high-water marks that follow it. Deadlines of calls,
// results, idempotency keys and overrides keep their values, so nothing ends early if the clock jumps forward again.
func (a *application) rewindClock(c raftcmd.RewindClock) Result {
	from := a.now
	if c.ToUnixMs >= from {
		return Result{Repeated: true}
	}
	a.Machine.now = c.ToUnixMs
	for _, name := range sortedKeys(a.activity) {
		if a.activity[name] > a.now {
			a.activity[name] = a.now
			a.put(BucketActivity, []byte(name), encodeTime(a.now))
		}
	}
	for _, id := range sortedKeys(a.sessions) {
		if s := a.sessions[id]; s.EndedUnixMs > a.now {
			s.EndedUnixMs = a.now
			a.put(BucketSession, numberKey(id), encodeSession(s))
		}
	}
	for number, k := range a.kinds {
		if rewinder, ok := k.state.(ClockRewinder); ok {
			rewinder.RewindClock(&Entry{application: a, kind: uint8(number)}, from)
		}
	}
	return Result{}
}
