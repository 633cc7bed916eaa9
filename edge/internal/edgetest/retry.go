package edgetest

import (
	"context"
	"testing"
	"time"
)

// RetryAfterStall runs a scenario in which a short timeout must not expire. An error fails the test, unless a busy
// machine stalled the process for a quarter of that timeout. The scenario then gets up to two more attempts with longer
// timeouts, from which it must derive its pauses.
func RetryAfterStall(t testing.TB, shortest time.Duration, scenario func(timeout time.Duration) error) {
	t.Helper()
	for _, timeout := range []time.Duration{shortest, shortest + time.Second, shortest + 4*time.Second} {
		ctx, cancel := context.WithCancel(t.Context())
		stalls := make(chan time.Duration, 1)
		startedAt := time.Now()
		go func() { stalls <- longestStall(ctx, startedAt) }()
		err := scenario(timeout)
		cancel()
		stall := <-stalls
		if err == nil {
			return
		}
		t.Logf("with a timeout of %v and a stall of %v: %v", timeout, stall, err)
		if stall < timeout/4 {
			break
		}
	}
	t.Fail()
}

// longestStall returns the longest time for which it could not run, from startedAt until ctx ends.
func longestStall(ctx context.Context, startedAt time.Time) (longest time.Duration) {
	const interval = 5 * time.Millisecond
	for lastRunAt := startedAt; ; <-time.After(interval) {
		isDone := ctx.Err() != nil
		now := time.Now()
		longest = max(longest, now.Sub(lastRunAt)-interval)
		lastRunAt = now
		if isDone {
			return longest
		}
	}
}
