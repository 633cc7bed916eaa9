package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// leaseUpTo takes as many leases as are available, up to n.
func leaseUpTo(f *replica.Function, n int) (leases []*replica.Lease) {
	for range n {
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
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
	if len(initialLeases) != 100 {
		t.Fatalf("leases before any timeout = %d, want 100", len(initialLeases))
	}
	if f.HasFullAcceptBacklog() {
		t.Fatal("HasFullAcceptBacklog() before any timeout = true, want false")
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
	if redialCount != 1 {
		t.Fatalf("%d calls may redial, want 1", redialCount)
	}
	if !f.HasFullAcceptBacklog() {
		t.Fatal("HasFullAcceptBacklog() after the timeouts = false, want true")
	}
	if got := len(leaseUpTo(f, 1)); got != 0 {
		t.Fatalf("new leases during the redial = %d, want 0", got)
	}
	if got := f.ReplicasWithRecentDialTimeouts(); len(got) != 1 {
		t.Fatalf("ReplicasWithRecentDialTimeouts() = %q, want one", got)
	}
	if delivery, ok := f.TryLeaseNamedReplica("fn-fib-1", loadreport.Delivery); !ok {
		t.Error("a delivery got no lease, want it exempt from the dial cap")
	} else {
		delivery.End()
	}
	initialLeases[50].MarkConnected(true) // a delayed connection does not raise the cap
	if notifications == 0 {
		t.Error("pending requests were not notified")
	}
	cappedLeases := leaseUpTo(f, 5)
	if len(cappedLeases) != 1 {
		t.Fatalf("%d calls may connect after a delayed connection, want 1", len(cappedLeases))
	}
	if !cappedLeases[0].IsDialLimited() {
		t.Fatal("IsDialLimited() after a delayed connection = false, want true")
	}
	cappedLeases[0].MarkConnected(false)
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
		t.Error("HasFullAcceptBacklog() after the fast dials = true, want the cap lifted")
	}
}

func TestBusyReplicaIsPreferredToRefusingOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
		busyLease, _ := f.TryLeaseNamedReplica("fn-fib-1", loadreport.Sync)
		refusingLease, _ := f.TryLeaseNamedReplica("fn-fib-2", loadreport.Sync)
		busyLease.MarkDialFailed(false)
		leases := leaseUpTo(f, 1)
		if len(leases) != 1 {
			t.Fatalf("leases while fn-fib-1 is busy = %d, want 1", len(leases))
		}
		if leases[0].Name != "fn-fib-2" {
			t.Fatalf("the call went to %s, want fn-fib-2", leases[0].Name)
		}
		if !busyLease.TryRedial() {
			t.Fatal("TryRedial() of the busy replica = false, want true")
		}
		refusingLease.MarkDialFailed(true)
		if leases := leaseUpTo(f, 1); len(leases) != 0 {
			t.Errorf("a call went to %s, want no lease while one replica is busy and the other refuses", leases[0].Name)
		}
		time.Sleep(2 * time.Second)
		leases = leaseUpTo(f, 5)
		if len(leases) != 1 {
			t.Fatalf("leases after 2 s = %d, want one trial call", len(leases))
		}
		if leases[0].Name != "fn-fib-2" {
			t.Errorf("the trial call went to %s, want fn-fib-2", leases[0].Name)
		}
	})
}
