package override_test

import (
	"reflect"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

func TestFollowerIsPendingUntilItHasItsCountBack(t *testing.T) {
	got := override.ProgressOf([]*wire.FunctionRecord{{
		Name:   wire.FollowersRecordPrefix + "shop",
		Reason: "the scale request was refused",
		Followers: []*wire.Follower{
			{Name: "api.shop", State: wire.FollowerReady},
			{Name: "broken.shop", State: wire.FollowerFailing},
			{Name: "db.shop", State: wire.FollowerAsleep, Replicas: 2},
			{Name: "off.shop", State: wire.FollowerStopped},
		},
	}})
	want := override.Progress{
		Pending: []override.Function{{Name: "db.shop", Reason: "the scale request was refused"}},
		Skipped: []override.Function{},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("progress = %+v, want %+v", got, want)
	}
}
