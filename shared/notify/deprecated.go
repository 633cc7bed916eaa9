package notify

import (
	"context"
	"time"
)

// Due returns the last whole second that is at most d from now, so that timers expire together. If d is less
// than a second, it returns the next multiple of d. It is the former name of AlignedDeadline.
//
// Deprecated: Use AlignedDeadline.
func Due(d time.Duration) time.Time {
	return AlignedDeadline(d)
}

// New returns a Signal, with which one goroutine wakes another. No wakeup is pending at first. It is the
// former name of NewSignal.
//
// Deprecated: Use NewSignal.
func New() Signal {
	return NewSignal()
}

// Pause sleeps for d, and returns false if ctx is done first. It is the former name of Sleep.
//
// Deprecated: Use Sleep.
func Pause(ctx context.Context, d time.Duration) bool {
	return Sleep(ctx, d)
}

// Next returns the first time after t at which the wall clock is a multiple of interval. It is the former
// name of NextAligned.
//
// Deprecated: Use NextAligned.
func Next(t time.Time, interval time.Duration) time.Time {
	return NextAligned(t, interval)
}
