package workload

import "slices"

// PendingClaims returns the workloads with a ClaimedName, oldest first. They are not in a Snapshot, so that no call is
// accepted under a name that is about to change.
func (s *Set) PendingClaims() (pending []*Function) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.byKey {
		if f.ClaimedName != "" {
			pending = append(pending, f)
		}
	}
	slices.SortFunc(pending, func(a, b *Function) int { return a.FirstSeenAt.Compare(b.FirstSeenAt) })
	return pending
}
