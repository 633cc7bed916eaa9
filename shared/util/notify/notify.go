// Package notify has helpers for background loops: a coalescing wakeup signal, a cancelable sleep, and a
// ticker that is aligned to the wall clock.
package notify

import (
	"context"
	"time"
)

// A Signal wakes the goroutine that receives from it. Signals sent before it receives are coalesced into one,
// so the receiver must check all of its state after each wakeup.
type Signal chan struct{}

// NewSignal returns a Signal with no pending wakeup.
func NewSignal() Signal { return make(Signal, 1) }

// Send wakes the receiver without blocking. It is safe for concurrent use.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Sleep sleeps for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
