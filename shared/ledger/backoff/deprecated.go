package backoff

import "time"

// Settled is how long a replica must stay up for its count of consecutive crashes to be reset. It is the
// former name of ResetAfter.
//
// Deprecated: Use ResetAfter.
const Settled = ResetAfter

// Pause returns the wait after the given number of consecutive failures: none after 0, then 1 s, doubling up
// to 30 s. It is the former name of Delay.
//
// Deprecated: Use Delay.
func Pause(failures int) time.Duration {
	return Delay(failures)
}

// Crashes returns the number of consecutive crashes, given the previous number and the uptime of the replica
// that has just crashed. It is the former name of NextCrashCount.
//
// Deprecated: Use NextCrashCount.
func Crashes(previousCount int, uptime time.Duration) int {
	return NextCrashCount(previousCount, uptime)
}
