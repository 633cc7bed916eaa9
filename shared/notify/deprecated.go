package notify

import (
	"context"
	"time"
)

// Due is the former name of AlignedDeadline.
//
// Deprecated: Use AlignedDeadline.
func Due(d time.Duration) time.Time {
	return AlignedDeadline(d)
}

// New is the former name of NewSignal.
//
// Deprecated: Use NewSignal.
func New() Signal {
	return NewSignal()
}

// Pause is the former name of Sleep.
//
// Deprecated: Use Sleep.
func Pause(ctx context.Context, d time.Duration) bool {
	return Sleep(ctx, d)
}

// Next is the former name of NextAligned.
//
// Deprecated: Use NextAligned.
func Next(t time.Time, interval time.Duration) time.Time {
	return NextAligned(t, interval)
}
