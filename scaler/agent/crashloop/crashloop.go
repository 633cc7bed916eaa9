// Package crashloop computes how long to wait before restarting a replica that has crashed or failed to start,
// like Kubernetes' CrashLoopBackOff. It has no side effects.
package crashloop

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/util/backoff"
)

const (
	// ResetAfter is how long a replica must stay up for its count of consecutive crashes to be reset.
	ResetAfter = 10 * time.Second
	// maxDelay caps the delay, as in SlimFaas for .NET.
	maxDelay = 30 * time.Second
)

// Delay returns the wait after the given number of consecutive failures: none after 0, then 1 s, doubling up
// to 30 s.
func Delay(failures int) time.Duration {
	if failures <= 0 {
		return 0
	}
	return backoff.Delay(failures, time.Second, maxDelay)
}

// NextCrashCount returns the number of consecutive crashes, given the previous number and the uptime of the replica
// that has just crashed.
func NextCrashCount(previousCount int, uptime time.Duration) int {
	if uptime > ResetAfter {
		return 1
	}
	return previousCount + 1
}
