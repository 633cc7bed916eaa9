package replica_test

import (
	"net/netip"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func addReadyFunction(set *replica.Set, name string) *replica.Function {
	set.Apply(&wire.FunctionRecord{
		Name: name,
		Replicas: []*wire.Replica{
			{Name: "r", Host: "127.0.0.1", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_READY},
		},
	}, &function.Specification{})
	f, _ := set.Get(name)
	return f
}

func beginRequest(t *testing.T, f *replica.Function) *replica.Lease {
	t.Helper()
	lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
	if !ok {
		t.Fatalf("%s refuses a request, want it served", f.Name())
	}
	return lease
}

func TestStopWaitsOnlyForEarlierRequests(t *testing.T) {
	t.Parallel()
	set := replica.NewSet(loadreport.NewTracker())
	f := addReadyFunction(set, "shop")
	closedCount := 0
	openWebSocket := func() {
		beginRequest(t, f).TrackConnection(replica.WebSocket, netip.Addr{}, 0, func() { closedCount++ })
	}
	earlier := beginRequest(t, f)
	openWebSocket()
	end := set.BeginStop(&wire.LocalStop{Functions: []string{"shop"}})
	beginRequest(t, f)
	beginRequest(t, f).End()
	openWebSocket()
	if !f.HasCallsFromBeforeStop() {
		t.Error("HasCallsFromBeforeStop() = false while an earlier request is open")
	}
	earlier.End()
	if f.HasCallsFromBeforeStop() {
		t.Error("HasCallsFromBeforeStop() = true with only a later request and WebSockets")
	}
	if f.CloseStandingConnections(); closedCount != 2 {
		t.Errorf("%d connections were closed, want 2", closedCount)
	}
	if _, ok := f.TryLeaseNamedReplica("r", loadreport.Delivery); ok {
		t.Error("a delivery began during the stop")
	}
	end()
	if _, ok := f.TryLeaseNamedReplica("r", loadreport.Delivery); !ok {
		t.Error("a delivery was refused after the stop had ended")
	}
}

func TestRefusingFunctionTakesNestedCallsOfOpenRequests(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		origin string
		busy   []string // the functions with an open request
		want   bool
	}{
		{"shop", []string{"shop"}, true},
		{"shop", nil, false},
		{"sibling", []string{"sibling"}, true},
		{"sibling", []string{"shop"}, false},
		{"neighbor", []string{"shop", "neighbor"}, true},
		{"neighbor", []string{"neighbor"}, false},
		{"no function", []string{"shop"}, false},
	} {
		set := replica.NewSet(loadreport.NewTracker())
		shop := addReadyFunction(set, "shop")
		addReadyFunction(set, "sibling")
		addReadyFunction(set, "neighbor")
		for _, name := range c.busy {
			f, _ := set.Get(name)
			beginRequest(t, f)
		}
		set.BeginStop(&wire.LocalStop{Functions: []string{"shop", "sibling"}})
		set.BeginStop(&wire.LocalStop{Functions: []string{"shop"}, RefusesCalls: true})
		if _, ok := shop.TryLeaseReplica(loadreport.Sync, nil); ok {
			t.Errorf("with %q busy, an ordinary request was served", c.busy)
		}
		origin, _ := set.Get(c.origin)
		if _, got := shop.TryLeaseNested(origin); got != c.want {
			t.Errorf("with %q busy, TryLeaseNested(%s) = %t, want %t", c.busy, c.origin, got, c.want)
		}
	}
}

func TestStoppingStackRefusesCallsToWorkersThatHaveLeft(t *testing.T) {
	t.Parallel()
	set := replica.NewSet(loadreport.NewTracker())
	set.BeginStop(&wire.LocalStop{IsWholeStack: true})
	for kind, want := range map[string]bool{wire.KindWorker: true, "Deployment": false} {
		set.Apply(&wire.FunctionRecord{Name: kind, Kind: kind}, &function.Specification{})
		if f, _ := set.Get(kind); f.RefusesCalls() != want {
			t.Errorf("RefusesCalls() of a %s without replicas = %t, want %t", kind, !want, want)
		}
	}
}
