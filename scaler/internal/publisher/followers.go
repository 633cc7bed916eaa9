package publisher

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// SetFollowers updates the record that lists a namespace's followers, and returns it if it has changed. isStopping
// means that requests to scale them to zero are in flight.
func (p *Publisher) SetFollowers(
	now time.Time, namespace string, followers []*follow.Follower, reason string, isStopping bool,
) *wire.FunctionRecord {
	name := wire.FollowersRecordPrefix + namespace
	if len(followers) == 0 {
		return p.Delete(now, name)
	}
	record := &wire.FunctionRecord{
		Name:          name,
		Specification: function.Encode(function.Default()),
		Reason:        reason,
	}
	for _, f := range followers {
		record.Followers = append(record.Followers, &wire.Follower{
			Name:     f.Name,
			Kind:     f.Kind,
			State:    followerState(f, isStopping),
			Ready:    int32(f.ReadyReplicas),
			Replicas: int32(max(f.Replicas, f.WakeReplicas)),
			Cause:    string(f.Failure),
		})
	}
	record, changed := p.Set(record)
	if !changed {
		return nil
	}
	return record
}

func followerState(f *follow.Follower, isStopping bool) string {
	switch {
	case f.IsAsleep, f.Replicas > 0 && isStopping:
		return wire.FollowerAsleep
	case f.Replicas == 0:
		return wire.FollowerStopped
	case f.ReadyReplicas > 0:
		return wire.FollowerReady
	case f.Failure != "":
		return wire.FollowerFailing
	}
	return wire.FollowerStarting
}
