package workload

import "slices"

// Claimants returns the workloads with a ClaimedName, oldest first. They are not in a Snapshot, so that no call is
// accepted under a name that is about to change.
func (s *Set) Claimants() (claimants []*Function) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.byKey {
		if f.ClaimedName != "" {
			claimants = append(claimants, f)
		}
	}
	slices.SortFunc(claimants, func(a, b *Function) int { return a.FirstSeenAt.Compare(b.FirstSeenAt) })
	return claimants
}
