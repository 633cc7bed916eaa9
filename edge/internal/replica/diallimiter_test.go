package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// leaseUpTo takes as many leases as are available, up to n.
func leaseUpTo(f *replica.Function, n int) (all []*replica.Lease) {
	for range n {
		lease, ok := f.Choose(load.Sync, nil)
		if !ok {
			break
		}
		all = append(all, lease)
	}
	return all
}

func TestDialCapStartsAtOneAndDoubles(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
	notifications := 0
	s.OnAvailable = func(*replica.Function) { notifications++ }
	initial := leaseUpTo(f, 100)
	if len(initial) != 100 || f.HasFullBacklog() {
		t.Fatalf("%d leases before any timeout, full: %v", len(initial), f.HasFullBacklog())
	}
	initial[0].MarkReached()
	for _, lease := range initial[50:] { // these dials time out
		lease.MarkDialFailed(false)
	}
	redialing := 0
	for _, lease := range initial[50:] {
		if lease.TryRedial() {
			redialing++
		} else {
			lease.End()
		}
	}
	if redialing != 1 || !f.HasFullBacklog() || len(leaseUpTo(f, 1)) != 0 || len(f.FullReplicas()) != 1 {
		t.Fatalf("%d calls may redial, full: %v", redialing, f.HasFullBacklog())
	}
	if delivery, ok := f.Reserve("fn-fib-1", load.Delivery); !ok {
		t.Error("the dial cap was applied to a delivery")
	} else {
		delivery.End()
	}
	initial[50].MarkConnected(true) // a delayed connection does not raise the cap
	if notifications == 0 {
		t.Error("pending requests were not notified")
	}
	if next := leaseUpTo(f, 5); len(next) != 1 || !next[0].IsDialLimited() {
		t.Fatalf("%d calls may connect after one that had to wait", len(next))
	} else {
		next[0].MarkConnected(false)
	}
	for _, want := range []int{2, 4, 8, 16, 100} { // each fast dial doubles the cap
		next := leaseUpTo(f, 100)
		if len(next) != want {
			t.Errorf("%d calls may connect, want %d", len(next), want)
		}
		next[0].MarkConnected(false)
		for _, lease := range next[1:] {
			lease.End()
		}
	}
	if f.HasFullBacklog() {
		t.Error("the cap was never lifted")
	}
}

func TestBusyReplicaIsPreferredToRefusingOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
		busy, _ := f.Reserve("fn-fib-1", load.Sync)
		dead, _ := f.Reserve("fn-fib-2", load.Sync)
		busy.MarkDialFailed(false)
		if next := leaseUpTo(f, 1); len(next) != 1 || next[0].Name != "fn-fib-2" {
			t.Fatalf("%v, want the other one", next)
		}
		if !busy.TryRedial() {
			t.Fatal("the call may not redial the busy replica")
		}
		dead.MarkDialFailed(true)
		if next := leaseUpTo(f, 1); len(next) != 0 {
			t.Errorf("%s was chosen although it refuses connections", next[0].Name)
		}
		time.Sleep(2 * time.Second)
		if next := leaseUpTo(f, 5); len(next) != 1 || next[0].Name != "fn-fib-2" {
			t.Errorf("%d calls, want one trial call", len(next))
		}
	})
}
