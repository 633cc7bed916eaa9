package eventloop

import (
	"sync/atomic"
	"time"
)

// busy measures the share of its time that a loop works. Any goroutine may call share.
type busy struct {
	since  time.Time // the beginning of this period
	worked time.Duration
	// waits and works are moving averages over the last turns of the loop.
	waits, works time.Duration
	last         atomic.Pointer[period]
}

// period is a time of periodLength or more that has been measured.
type period struct {
	ended time.Time
	share float64
}

const (
	// periodLength is short, so that a burst of calls gets another loop before the burst is over.
	periodLength = 25 * time.Millisecond
	// longWait is a pause in the calls. A hurried loop keeps its processor for so long, and the average counts no more.
	longWait = 5 * time.Millisecond
)

// note a wait and the work after the wait. ended: a period is over.
func (b *busy) note(waited, worked time.Duration, now time.Time) (ended bool) {
	b.waits += (min(waited, longWait) - b.waits) / 16
	b.works += (worked - b.works) / 16
	b.worked += worked
	length := now.Sub(b.since)
	if length < periodLength {
		return false
	}
	b.last.Store(&period{ended: now, share: float64(b.worked) / float64(length)})
	b.since, b.worked = now, 0
	return true
}

// hurried says whether the loop has worked for a fifth of the last moments. Only then may the loop keep its processor
// while it waits: see poller.wait.
func (b *busy) hurried() bool { return b.waits < 4*b.works }

// share of the last period. A loop without events ends no period, and is not busy.
func (b *busy) share(now time.Time) float64 {
	if last := b.last.Load(); last != nil && now.Sub(last.ended) < 2*periodLength {
		return last.share
	}
	return 0
}
