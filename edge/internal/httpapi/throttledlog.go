package httpapi

import (
	"log/slog"

	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// ThrottledLog logs at most one warning a second, with the number of suppressed ones. It is for errors that
// may occur thousands of times a second.
type ThrottledLog struct {
	limiter telemetry.LogLimiter
}

// Warn logs err. If a warning was logged less than a second ago, it does so when that second ends, unless a newer
// warning has come by then.
func (l *ThrottledLog) Warn(log *slog.Logger, text string, err error) {
	l.limiter.Write("", func(suppressedCount int) {
		log.Warn(text, "err", err, "more", suppressedCount) //nolint:sloglint // the callers' texts are constants
	})
}
