package demand_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Numbers on the bus are unsigned integers, so the worst input is a huge one. It must count as work rather
// than wrap around, and times must stay in range.
func TestHugeValuesDoNotOverflow(t *testing.T) {
	t.Parallel()
	loads := demand.NewLoads()
	const edgeCount = 5
	for i := range edgeCount {
		loads.Apply(startTime, &wire.LoadReport{
			Edge:        fmt.Sprintf("edge-%d", i),
			Incarnation: "one",
			Sequence:    math.MaxUint64,
			Full:        true,
			Functions: []*wire.FunctionLoad{
				{
					Function: "f", InFlight: math.MaxUint32, Streams: math.MaxUint32, Parked: math.MaxUint32,
					Deliveries: math.MaxUint32,
				},
				{Function: "old", HasBeenActive: true, AgeMs: math.MaxUint64},
			},
		})
	}
	byFunction := loads.ByFunction()
	f := byFunction["f"]
	if !f.HasOpenCalls() {
		t.Errorf("load of f = %+v, want open calls", f)
	}
	if f.InFlight != edgeCount*math.MaxUint32 {
		t.Errorf("InFlight of f = %d, want %d times MaxUint32", f.InFlight, edgeCount)
	}
	if !f.LastActiveAt.Equal(startTime) {
		t.Errorf("LastActiveAt of f = %v, want %v", f.LastActiveAt, startTime)
	}
	old := byFunction["old"]
	if old.HasOpenCalls() {
		t.Errorf("load of old = %+v, want no open calls", old)
	}
	if old.LastActiveAt.After(startTime) || old.LastActiveAt.Before(startTime.AddDate(-2, 0, 0)) {
		t.Errorf("LastActiveAt of old = %v, want within two years before %v", old.LastActiveAt, startTime)
	}

	queue := demand.NewQueueDemand()
	queue.Apply(startTime,
		&wire.DemandReport{
			Term:     math.MaxUint64,
			Sequence: 1,
			Full:     true,
			Functions: []*wire.FunctionDemand{
				{
					Function: "f", Queued: 1e18, Running: math.MaxUint64, Awaiting: math.MaxUint64, Waiting: math.MaxUint64,
					HasNextTry: true, NextTryInMs: math.MaxUint64,
				},
			},
		})
	backlog := queue.ByFunction()["f"]
	if backlog.Queued != 1e18 {
		t.Errorf("Queued of f = %v, want 1e18", backlog.Queued)
	}
	if backlog.NextAttemptAt.Before(startTime) || backlog.NextAttemptAt.After(startTime.AddDate(2, 0, 0)) {
		t.Errorf("NextAttemptAt of f = %v, want within two years after %v", backlog.NextAttemptAt, startTime)
	}

	// An empty report from one edge must not clear the load of the others.
	loads.Apply(startTime.Add(time.Second), &wire.LoadReport{Edge: "edge-0", Incarnation: "two", Sequence: 1, Full: true})
	if got := loads.ByFunction()["f"]; !got.HasOpenCalls() {
		t.Errorf("load of f after one edge's empty report = %+v, want open calls", got)
	}
}
