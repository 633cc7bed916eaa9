package httpapi

import (
	"log/slog"
	"sync/atomic"
	"time"
)

// ThrottledLog logs at most one warning a second, with the number of suppressed ones. It is for errors that
// may occur thousands of times a second.
type ThrottledLog struct {
	lastLoggedAt    atomic.Int64 // unix nanoseconds
	suppressedCount atomic.Int64
}

// Warn logs err, unless a warning was logged less than a second ago.
func (l *ThrottledLog) Warn(log *slog.Logger, text string, err error) {
	now, last := time.Now().UnixNano(), l.lastLoggedAt.Load()
	if now-last < int64(time.Second) || !l.lastLoggedAt.CompareAndSwap(last, now) {
		l.suppressedCount.Add(1)
		return
	}
	log.Warn(text, "err", err, "more", l.suppressedCount.Swap(0)) //nolint:sloglint // the callers' texts are constants
}
