package workload

import "github.com/slimfaas/slimfaas/scaler/internal/orchestrator"

var _ orchestrator.EnvironmentSink = (*Set)(nil)

// EnvironmentsChanged implements orchestrator.EnvironmentSink. The Snapshot stays, because it has no environments.
func (s *Set) EnvironmentsChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, watcher := range s.watchers {
		watcher.Send()
	}
}
