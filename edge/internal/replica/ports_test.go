package replica_test

import (
	"testing"
	"testing/synctest"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// leaseSecondaryPort leases a replica for a port other than its first.
func leaseSecondaryPort(t *testing.T, f *replica.Function) *replica.Lease {
	t.Helper()
	leases := leaseUpTo(f, 1)
	if len(leases) == 0 {
		t.Fatal("got no lease for the secondary port, want one")
	}
	if err := leases[0].UsePort(&replica.Port{Number: 2222, ReplicaPort: 22, TCP: true}); err != nil {
		t.Fatalf("UsePort(2222) = %v, want nil", err)
	}
	return leases[0]
}

func TestUnreachableSecondaryPortDoesNotCapDials(t *testing.T) {
	t.Parallel()
	_, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
	lease := leaseSecondaryPort(t, f)
	lease.MarkDialFailed(false)
	lease.TryRedial()
	leases := leaseUpTo(f, 5)
	if len(leases) != 5 {
		t.Fatalf("%d calls to the first port may connect, want all 5", len(leases))
	}
	if f.HasFullAcceptBacklog() {
		t.Fatal("HasFullAcceptBacklog() after a timeout on the secondary port = true, want false")
	}

	leases[0].MarkDialFailed(false) // now the first port has a cap of 1
	lease = leaseSecondaryPort(t, f)
	lease.MarkConnected(false)
	leaseSecondaryPort(t, f).TryRedial()
	if got := len(leaseUpTo(f, 5)); got != 1 {
		t.Errorf("%d calls may connect, want 1: the secondary port has raised the cap or holds its permit", got)
	}
}

func TestFailingSecondaryPortDoesNotMakeReplicaSuspected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
		lease := leaseSecondaryPort(t, f)
		for range 5 {
			lease.MarkDialFailed(true)
			lease.MarkFailed()
		}
		lease.End()
		if got := distributeCalls(t, f, 20); got[lease.Name] != 10 {
			t.Errorf("calls to the first port: %v, want 10 each", got)
		}
	})
}
