package workload

import (
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

var _ orchestrator.DeletedWorkloadSink = (*Set)(nil)

// DeletedWorkloadChanged implements orchestrator.DeletedWorkloadSink.
func (s *Set) DeletedWorkloadChanged(workload orchestrator.Workload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(workload.Replicas) == 0 {
		delete(s.deleted, workload.Key)
	} else {
		spec, _ := function.Parse(workload.Name, workload.Annotations) // its problems were reported while it existed
		s.deleted[workload.Key] = &Function{Workload: workload, Spec: &spec}
	}
	s.invalidateSnapshot()
}
