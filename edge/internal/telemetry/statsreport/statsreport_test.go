package statsreport

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/util/histogram"
)

func TestEachSampleHasOnlyNewCalls(t *testing.T) {
	var calls counters.Function
	delta, totals := callsSince(nil, &calls)
	if delta != nil || totals != nil {
		t.Fatalf("before any call: %v, %+v", delta, totals)
	}
	for _, durations := range [][]time.Duration{{time.Second, time.Second}, {time.Second, time.Minute}, {}, {time.Hour}} {
		var got, want histogram.Histogram
		var wantSeconds float32
		for _, d := range durations {
			calls.Record(counters.Sync, counters.ServerError, d)
			want[histogram.BucketOf(d)]++
			wantSeconds += float32(d.Seconds())
		}
		delta, totals = callsSince(totals, &calls)
		n := uint32(len(durations))
		if (delta == nil) != (n == 0) || delta.GetCalls() != n || delta.GetErrors() != n ||
			delta.GetSeconds() != wantSeconds || !got.Merge(delta.GetDurations()) || got != want {
			t.Errorf("after calls of %v: %v", durations, delta)
		}
	}
}
