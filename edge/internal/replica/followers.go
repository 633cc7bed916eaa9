package replica

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (s *Set) applyFollowers(rec *wire.FunctionRecord) {
	if rec.GetDeleted() {
		s.followers.Delete(rec.GetName())
	} else {
		s.followers.Store(rec.GetName(), rec)
	}
}

// FollowerRecords returns the records that list followers, sorted by namespace. Only operators may see them.
func (s *Set) FollowerRecords() (records []*wire.FunctionRecord) {
	for _, rec := range s.followers.Range {
		records = append(records, rec.(*wire.FunctionRecord))
	}
	slices.SortFunc(records, func(a, b *wire.FunctionRecord) int { return strings.Compare(a.GetName(), b.GetName()) })
	return records
}

// Followers returns the followers of FollowerRecords, as the HTTP API shows them.
func (s *Set) Followers() (followers []statusview.Follower) {
	for _, rec := range s.FollowerRecords() {
		for _, f := range rec.GetFollowers() {
			reason := rec.GetReason()
			switch f.GetState() {
			case wire.FollowerStopped:
				reason = "its owner has it at 0 replicas"
			case wire.FollowerFailing:
				reason = "a pod cannot run (" + f.GetCause() + ")"
			}
			followers = append(followers, statusview.Follower{
				Name:     f.GetName(),
				Kind:     f.GetKind(),
				State:    f.GetState(),
				Ready:    int(f.GetReady()),
				Replicas: int(f.GetReplicas()),
				Reason:   reason,
			})
		}
	}
	return followers
}

// AwaitsStartingFollowers reports whether the function's calls wait, and no follower of its namespace is failing or
// still asleep. The scaler limits that wait.
func (f *Function) AwaitsStartingFollowers() bool {
	rec, ok := f.set.followers.Load(wire.FollowersRecordPrefix + f.Record().GetNamespace())
	if !ok || len(f.PendingDependencies()) == 0 {
		return false
	}
	return !slices.ContainsFunc(rec.(*wire.FunctionRecord).GetFollowers(), func(follower *wire.Follower) bool {
		return follower.GetState() == wire.FollowerFailing || follower.GetState() == wire.FollowerAsleep
	})
}
