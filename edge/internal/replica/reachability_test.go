package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
)

func TestReplicaIsUnreachableUntilItAcceptsAConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
		lease, _ := f.TryLeaseReplica(loadreport.Sync, nil)
		defer lease.End()
		checkCounts := func(stage string, wantUnreachable, wantBacklogFull int) {
			t.Helper()
			if got := f.UnreachableReplicas(); len(got) != wantUnreachable {
				t.Errorf("%s: UnreachableReplicas() = %q, want %d of them", stage, got, wantUnreachable)
			}
			if got := f.ReplicasWithRecentDialTimeouts(); len(got) != wantBacklogFull {
				t.Errorf("%s: ReplicasWithRecentDialTimeouts() = %q, want %d of them", stage, got, wantBacklogFull)
			}
		}
		lease.MarkDialFailed(false)
		checkCounts("after one timeout", 0, 0)
		time.Sleep(time.Second)
		lease.MarkDialFailed(false)
		checkCounts("after timeouts for a second", 1, 0)
		time.Sleep(2 * time.Minute)
		checkCounts("long after the last attempt", 0, 0)
		lease.MarkDialFailed(false)
		checkCounts("after another attempt", 1, 0)
		lease.MarkReached()
		checkCounts("after a connection", 0, 1)
	})
}
