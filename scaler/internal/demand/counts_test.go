package demand_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// An edge serves ten calls a second, of 100 ms each. Some of its reports are late or lost, and it restarts.
func TestCountsSurviveLostReportsAndRestarts(t *testing.T) {
	t.Parallel()
	loads := demand.NewLoads()
	sendReport := func(incarnation string, second int, delay time.Duration, full bool, startSecond int) {
		report := &wire.LoadReport{
			Edge:        "edge-0",
			Incarnation: incarnation,
			Sequence:    uint64(second + 1),
			Full:        full,
			Parts:       1,
		}
		if uptime := uint64(second - startSecond); uptime > 0 {
			report.Functions = []*wire.FunctionLoad{{
				Function: "f", InFlight: 1, ReadAtUs: uptime * 1e6,
				Calls: &wire.WorkCount{Begun: 10 * uptime, BusyUs: uptime * 1e6},
			}}
		}
		loads.Apply(startTime.Add(time.Duration(second)*time.Second+delay), report)
	}
	expectCounts := func(second int, wantStarted uint64) {
		t.Helper()
		got := loads.Counts(startTime.Add(time.Duration(second)*time.Second), "f").SyncCalls
		if want := time.Duration(second) * time.Second; got.Started != wantStarted || got.BusyTime != want {
			t.Errorf("after %d s: %+v, want %d calls and %v", second, got, wantStarted, want)
		}
	}
	sendReport("one", 0, 0, true, 0)
	sendReport("one", 1, 0, false, 0)
	expectCounts(1, 10)
	sendReport("one", 3, 400*time.Millisecond, false, 0) // the report for second 2 was lost
	expectCounts(4, 30)                                  // the open call's time is extrapolated past the last report
	sendReport("one", 5, 0, false, 0)
	expectCounts(5, 50)
	loads.Prune(startTime.Add(20*time.Second), func(demand.Edge) bool { return false }, func(string) bool { return true })
	if got := loads.Counts(startTime.Add(time.Minute), "f").SyncCalls; got.Started != 50 || got.BusyTime != 5*time.Second {
		t.Errorf("the edge is gone, and what it counted was lost: %+v", got)
	}
	sendReport("two", 60, 0, true, 60)
	sendReport("two", 61, 0, false, 60)
	if got := loads.Counts(startTime.Add(61*time.Second), "f").SyncCalls; got.Started != 60 ||
		got.BusyTime != 6*time.Second {
		t.Errorf("a new edge counts from its beginning: %+v", got)
	}
}
