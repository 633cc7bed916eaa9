package eventloop

import (
	"sync/atomic"
	"time"
)

// utilization measures the fraction of time that a loop spends working. Only busyFraction may be called from
// other goroutines.
type utilization struct {
	periodStart time.Time
	worked      time.Duration
	// avgWait and avgWork are moving averages over recent iterations of the loop.
	avgWait, avgWork time.Duration
	last             atomic.Pointer[period]
}

// period is a completed measurement that lasted at least periodLength.
type period struct {
	end          time.Time
	busyFraction float64
}

const (
	// periodLength is short, so that a burst of calls gets another loop before the burst is over.
	periodLength = 25 * time.Millisecond
	// maxHeldWait is how long a hot loop may hold on to its scheduler P while waiting. It also caps each
	// sample of avgWait.
	maxHeldWait = 5 * time.Millisecond
)

// record adds one iteration's waiting and working time, and reports whether that completed a period.
func (u *utilization) record(waited, worked time.Duration, now time.Time) (periodEnded bool) {
	u.avgWait += (min(waited, maxHeldWait) - u.avgWait) / 16
	u.avgWork += (worked - u.avgWork) / 16
	u.worked += worked
	length := now.Sub(u.periodStart)
	if length < periodLength {
		return false
	}
	u.last.Store(&period{end: now, busyFraction: float64(u.worked) / float64(length)})
	u.periodStart, u.worked = now, 0
	return true
}

// isHot reports whether the loop has recently worked more than a fifth of the time. Only a hot loop may hold
// on to its scheduler P while waiting; see poller.wait.
func (u *utilization) isHot() bool { return u.avgWait < 4*u.avgWork }

// busyFraction returns the result of the last period, or 0 if that is stale because the loop has had no
// events.
func (u *utilization) busyFraction(now time.Time) float64 {
	if last := u.last.Load(); last != nil && now.Sub(last.end) < 2*periodLength {
		return last.busyFraction
	}
	return 0
}
