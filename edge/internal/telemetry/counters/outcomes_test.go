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
	calls, got := o.Snapshot(now), ""
	for _, call := range calls.Last {
		got += map[bool]string{true: "x", false: "."}[call.Failed]
	}
	if got != "................x.x." || calls.Ended != 104 || calls.Failed != 2 {
		t.Errorf("%s, and %d of %d have failed", got, calls.Failed, calls.Ended)
	}
	if later := o.Snapshot(now.Add(time.Minute)); len(later.Last) != 20 || later.Ended != 0 {
		t.Errorf("after a minute: %+v", later)
	}
	if later := o.Snapshot(now.Add(time.Hour)); len(later.Last) != 0 {
		t.Errorf("after an hour: %+v", later)
	}
}

func BenchmarkRecordSuccess(b *testing.B) {
	var o counters.Outcomes
	b.ReportAllocs()
	for b.Loop() {
		o.Record(200)
	}
}
