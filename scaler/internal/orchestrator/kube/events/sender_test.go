package events

import (
	"testing"
	"time"
)

func TestEventLimiterAllowsBurstAndThenOnePerInterval(t *testing.T) {
	t.Parallel()
	limiter, start, allowedCount := eventLimiter{}, time.Unix(1000, 0), 0
	for elapsed := time.Duration(0); elapsed <= 10*eventInterval; elapsed += time.Second {
		if limiter.allow(eventKey{"a", "Sleep"}, start.Add(elapsed)) {
			allowedCount++
		}
	}
	if allowedCount != eventBurst+10 {
		t.Errorf("%d events allowed, want %d", allowedCount, eventBurst+10)
	}
	if !limiter.allow(eventKey{"a", "FailedStart"}, start) || !limiter.allow(eventKey{"b", "Sleep"}, start) {
		t.Error("another reason or workload was limited")
	}
	limiter.prune(start.Add(time.Hour))
	if len(limiter) != 0 {
		t.Errorf("%d buckets are kept", len(limiter))
	}
}
