package statusapi_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOnlyOperatorsSeeFollowers(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	statusapi.RegisterHome(fx.API, &statusapi.Home{})
	record := &wire.FunctionRecord{
		Name:    wire.FollowersRecordPrefix + "shop",
		Version: &wire.Version{Epoch: 1, Seq: 1},
		Reason:  "a Job runs",
		Followers: []*wire.Follower{
			{Name: "db.shop", Kind: "StatefulSet", State: wire.FollowerReady, Ready: 1, Replicas: 2},
			{Name: "api.shop", Kind: "Deployment", State: wire.FollowerFailing, Replicas: 1, Cause: "Crashed"},
		},
	}
	fx.Functions.Apply(record, &function.Specification{})
	listed := func() []statusview.Follower {
		var overview statusview.Overview
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/")
		if err := json.Unmarshal(w.Body.Bytes(), &overview); err != nil {
			t.Fatal(err)
		}
		return overview.Followers
	}
	want := []statusview.Follower{
		{Name: "db.shop", Kind: "StatefulSet", State: "Ready", Ready: 1, Replicas: 2, Reason: "a Job runs"},
		{Name: "api.shop", Kind: "Deployment", State: "Failing", Replicas: 1, Reason: "a pod cannot run (Crashed)"},
	}
	if got := listed(); !slices.Equal(got, want) {
		t.Errorf("followers = %+v, want %+v", got, want)
	}
	w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/")
	if strings.Contains(w.Body.String(), "shop") {
		t.Errorf("an external caller gets %s, want no follower", w.Body)
	}
	fx.Functions.Apply(&wire.FunctionRecord{Name: record.GetName(), Deleted: true}, nil)
	if got := listed(); len(got) > 0 {
		t.Errorf("followers after the deletion = %+v, want none", got)
	}
}
