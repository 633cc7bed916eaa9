package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
)

func TestReplicaIsUnreachableUntilItAcceptsAConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
		lease, _ := f.Choose(load.Sync, nil)
		defer lease.End()
		check := func(when string, unreachable, full int) {
			t.Helper()
			if len(f.UnreachableReplicas()) != unreachable || len(f.FullReplicas()) != full {
				t.Errorf("%s: unreachable %q, full %q", when, f.UnreachableReplicas(), f.FullReplicas())
			}
		}
		lease.MarkDialFailed(false)
		check("after one timeout", 0, 0)
		time.Sleep(time.Second)
		lease.MarkDialFailed(false)
		check("after timeouts for a second", 1, 0)
		time.Sleep(2 * time.Minute)
		check("long after the last attempt", 0, 0)
		lease.MarkDialFailed(false)
		check("after another attempt", 1, 0)
		lease.MarkReached()
		check("after a connection", 0, 1)
	})
}
