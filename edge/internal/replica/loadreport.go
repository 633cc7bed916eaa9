package replica

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
)

// ReplicaReport implements loadreport.Functions.
func (s *Set) ReplicaReport(name string) loadreport.ReplicaReport {
	f, ok := s.Get(name)
	if !ok {
		return loadreport.ReplicaReport{}
	}
	report := loadreport.ReplicaReport{
		Draining:    f.DrainingReplicas(),
		Busy:        f.BusyReplicas(),
		Refusing:    f.RefusingReplicas(),
		BacklogFull: f.ReplicasWithRecentDialTimeouts(),
		Unreachable: f.UnreachableReplicas(),
	}
	report.EndedCalls, report.FailedCalls = f.Calls.Totals()
	return report
}

// HasDrainingOrRefusing implements loadreport.Functions.
func (s *Set) HasDrainingOrRefusing(name string) bool {
	f, ok := s.Get(name)
	return ok && (len(f.DrainingReplicas()) > 0 || len(f.RefusingReplicas()) > 0)
}

// RecentCalls implements loadreport.Functions.
func (s *Set) RecentCalls(name string, now time.Time) health.RecentCalls {
	f, ok := s.Get(name)
	if !ok {
		return health.RecentCalls{}
	}
	return f.Outcomes.Snapshot(now)
}
