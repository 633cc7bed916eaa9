package notify

import (
	"sync"
	"time"
)

// NextAligned returns the first time after t at which the wall clock is a multiple of interval. The result keeps t's
// monotonic reading, so a later change of the wall clock does not move it.
//
// Waking a process costs far more than most periodic work. Loops that wait for such aligned times share one
// wakeup, and their messages reach the other programs while those are awake.
func NextAligned(t time.Time, interval time.Duration) time.Time {
	return t.Add(interval - t.Sub(t.Truncate(interval)))
}

// AlignedDeadline returns the last whole second that is at most d from now. If d is less than a second, it
// returns the next multiple of d. See NextAligned for why alignment helps.
func AlignedDeadline(d time.Duration) time.Time {
	alignment := min(d, time.Second)
	return NextAligned(time.Now().Add(d-alignment), alignment)
}

// Ticker is like time.Ticker, but its first tick comes at AlignedDeadline, which is up to a second early.
type Ticker struct {
	C <-chan time.Time

	mu    sync.Mutex  // guards timer
	timer *time.Timer // nil after Stop
}

// NewTicker starts a Ticker, which runs until Stop.
func NewTicker(interval time.Duration) *Ticker {
	ticks := make(chan time.Time, 1)
	t, firstTickAt := &Ticker{C: ticks}, AlignedDeadline(interval)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(time.Until(firstTickAt), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer == nil {
			return
		}
		t.timer.Reset(interval - time.Since(firstTickAt)%interval)
		select {
		case ticks <- time.Now():
		default:
		}
	})
	return t
}

// Stop turns the ticker off.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}
