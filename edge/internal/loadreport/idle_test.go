package loadreport

import (
	"fmt"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type noReplicas struct{}

func (noReplicas) Epoch() uint64                                    { return 1 }
func (noReplicas) ReplicaReport(string) ReplicaReport               { return ReplicaReport{} }
func (noReplicas) HasDrainingOrRefusing(string) bool                { return false }
func (noReplicas) RecentCalls(string, time.Time) health.RecentCalls { return health.RecentCalls{} }

// Not parallel: allocations are counted.
func TestReporterSkipsIdleFunctions(t *testing.T) {
	tracker := NewTracker()
	for i := range 10_000 {
		tracker.Function(fmt.Sprint("f-", i))
	}
	var reports []*wire.LoadReport
	r := &Reporter{
		Tracker:            tracker,
		Functions:          noReplicas{},
		Publish:            func(m *wire.LoadReport) error { reports = append(reports, m); return nil },
		lastReported:       map[string]*wire.FunctionLoad{},
		reportedActivityAt: map[string]int64{},
		repeatsLeft:        map[string]int{},
	}
	r.reportAll()
	activeFunction := tracker.Function("f-77")
	call, _ := activeFunction.BeginCall(&Replica{}, Sync)
	reports = nil
	if allocations := testing.AllocsPerRun(1, func() { r.reportChanges(true) }); allocations > 50 {
		t.Errorf("a report of one function allocates %.0f times", allocations)
	}
	if len(reports) != 1 || len(reports[0].GetFunctions()) != 1 || reports[0].GetFunctions()[0].GetFunction() != "f-77" {
		t.Fatalf("reports = %v, want one that lists only f-77", reports)
	}
	call.End()
	for range 2 + changeRepeatCount {
		r.reportChanges(false)
	}
	reports = nil
	if allocations := testing.AllocsPerRun(3, func() { r.reportChanges(false) }); allocations > 50 || len(reports) > 0 {
		t.Errorf("a second in which nothing changed: %.0f allocations, %v", allocations, reports)
	}
}
