// Package backoff computes exponential delays between attempts.
package backoff

import "time"

// Delay returns how long to wait after a number of consecutive failures: first after one failure or none, and twice as
// long after each further one, up to limit.
func Delay(failures int, first, limit time.Duration) time.Duration {
	doublings := max(failures, 1) - 1
	if first > limit>>doublings {
		return limit
	}
	return first << doublings
}
