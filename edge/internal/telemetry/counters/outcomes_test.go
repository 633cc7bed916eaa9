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
	for _, call := range calls.Last {
		pattern += map[bool]string{true: "x", false: "."}[call.Failed]
	}
	if pattern != "................x.x." || calls.Ended != 104 || calls.Failed != 2 {
		t.Errorf("%s, and %d of %d have failed", pattern, calls.Failed, calls.Ended)
	}
	if snapshot := o.Snapshot(now.Add(time.Minute)); len(snapshot.Last) != 20 || snapshot.Ended != 0 {
		t.Errorf("after a minute: %+v", snapshot)
	}
	if snapshot := o.Snapshot(now.Add(time.Hour)); len(snapshot.Last) != 0 {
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
