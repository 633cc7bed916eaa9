package backoff

import "time"

// Settled is the former name of ResetAfter.
//
// Deprecated: Use ResetAfter.
const Settled = ResetAfter

// Pause is the former name of Delay.
//
// Deprecated: Use Delay.
func Pause(failures int) time.Duration {
	return Delay(failures)
}

// Crashes is the former name of NextCrashCount.
//
// Deprecated: Use NextCrashCount.
func Crashes(previousCount int, uptime time.Duration) int {
	return NextCrashCount(previousCount, uptime)
}
