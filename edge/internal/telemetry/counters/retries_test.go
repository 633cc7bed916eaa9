package counters

import (
	"testing"
	"time"
)

func TestRetryShowsProgressButIsNotACall(t *testing.T) {
	t.Parallel()
	var o Outcomes
	o.RecordRetry(500, time.Second)
	o.RecordRetry(200, time.Minute)
	got := o.Snapshot(time.Now())
	if len(got.Latest) > 0 || got.FinishedInWindow > 0 || got.LastAttemptAt.IsZero() ||
		got.PeakAttemptDuration != time.Minute {
		t.Errorf("got %+v, want progress and no call", got)
	}
}
