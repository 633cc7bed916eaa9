package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// leaseUpTo takes as many leases as are available, up to n.
func leaseUpTo(f *replica.Function, n int) (leases []*replica.Lease) {
	for range n {
		lease, ok := f.TryLeaseReplica(load.Sync, nil)
		if !ok {
			break
		}
		leases = append(leases, lease)
	}
	return leases
}

func TestDialCapStartsAtOneAndDoubles(t *testing.T) {
	t.Parallel()
	s, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
	notifications := 0
	s.OnAvailable = func(*replica.Function) { notifications++ }
	initialLeases := leaseUpTo(f, 100)
	if len(initialLeases) != 100 || f.HasFullAcceptBacklog() {
		t.Fatalf("%d leases before any timeout, full: %v", len(initialLeases), f.HasFullAcceptBacklog())
	}
	initialLeases[0].MarkReached()
	for _, lease := range initialLeases[50:] { // these dials time out
		lease.MarkDialFailed(false)
	}
	redialCount := 0
	for _, lease := range initialLeases[50:] {
		if lease.TryRedial() {
			redialCount++
		} else {
			lease.End()
		}
	}
	if redialCount != 1 || !f.HasFullAcceptBacklog() || len(leaseUpTo(f, 1)) != 0 ||
		len(f.ReplicasWithRecentDialTimeouts()) != 1 {
		t.Fatalf("%d calls may redial, full: %v", redialCount, f.HasFullAcceptBacklog())
	}
	if delivery, ok := f.TryLeaseNamedReplica("fn-fib-1", load.Delivery); !ok {
		t.Error("the dial cap was applied to a delivery")
	} else {
		delivery.End()
	}
	initialLeases[50].MarkConnected(true) // a delayed connection does not raise the cap
	if notifications == 0 {
		t.Error("pending requests were not notified")
	}
	if leases := leaseUpTo(f, 5); len(leases) != 1 || !leases[0].IsDialLimited() {
		t.Fatalf("%d calls may connect after one that had to wait", len(leases))
	} else {
		leases[0].MarkConnected(false)
	}
	for _, want := range []int{2, 4, 8, 16, 100} { // each fast dial doubles the cap
		leases := leaseUpTo(f, 100)
		if len(leases) != want {
			t.Errorf("%d calls may connect, want %d", len(leases), want)
		}
		leases[0].MarkConnected(false)
		for _, lease := range leases[1:] {
			lease.End()
		}
	}
	if f.HasFullAcceptBacklog() {
		t.Error("the cap was never lifted")
	}
}

func TestBusyReplicaIsPreferredToRefusingOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
		busyLease, _ := f.TryLeaseNamedReplica("fn-fib-1", load.Sync)
		refusingLease, _ := f.TryLeaseNamedReplica("fn-fib-2", load.Sync)
		busyLease.MarkDialFailed(false)
		if leases := leaseUpTo(f, 1); len(leases) != 1 || leases[0].Name != "fn-fib-2" {
			t.Fatalf("%v, want the other one", leases)
		}
		if !busyLease.TryRedial() {
			t.Fatal("the call may not redial the busy replica")
		}
		refusingLease.MarkDialFailed(true)
		if leases := leaseUpTo(f, 1); len(leases) != 0 {
			t.Errorf("%s was chosen although it refuses connections", leases[0].Name)
		}
		time.Sleep(2 * time.Second)
		if leases := leaseUpTo(f, 5); len(leases) != 1 || leases[0].Name != "fn-fib-2" {
			t.Errorf("%d calls, want one trial call", len(leases))
		}
	})
}
