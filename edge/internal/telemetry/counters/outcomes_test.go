package counters_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

func TestOutcomesKeepOrderAndExpire(t *testing.T) {
	t.Parallel()
	var o counters.Outcomes
	for range 100 {
		o.Record(200)
	}
	for _, status := range []int{503, 404, 0, 101} {
		o.Record(status)
	}
	now := time.Now()
	// In pattern, "x" is a failed call and "." a successful one.
	calls, pattern := o.Snapshot(now), ""
	for _, call := range calls.Latest {
		pattern += map[bool]string{true: "x", false: "."}[call.Failed]
	}
	if pattern != "................x.x." || calls.FinishedInWindow != 104 || calls.FailedInWindow != 2 {
		t.Errorf("%s, and %d of %d have failed", pattern, calls.FailedInWindow, calls.FinishedInWindow)
	}
	if snapshot := o.Snapshot(now.Add(time.Minute)); len(snapshot.Latest) != 20 || snapshot.FinishedInWindow != 0 {
		t.Errorf("after a minute: %+v", snapshot)
	}
	if snapshot := o.Snapshot(now.Add(time.Hour)); len(snapshot.Latest) != 0 {
		t.Errorf("after an hour: %+v", snapshot)
	}
}

func BenchmarkRecordSuccess(b *testing.B) {
	var o counters.Outcomes
	b.ReportAllocs()
	for b.Loop() {
		o.Record(200)
	}
}
