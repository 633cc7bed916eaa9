package workload

import (
	"maps"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

var _ orchestrator.OwnerSink = (*Set)(nil)

// RestoreOwners implements orchestrator.OwnerSink. The owners apply from the next Reset on, because a Snapshot forgets
// those that it does not contain.
func (s *Set) RestoreOwners(owners orchestrator.Owners) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storedOwners = owners
}

// mergeOwners returns the owners that this scaler knows, and the stored ones for everything else.
func mergeOwners[K comparable](stored, known map[K]string) map[K]string {
	merged := make(map[K]string, len(stored))
	maps.Copy(merged, stored)
	maps.Copy(merged, known)
	return merged
}
