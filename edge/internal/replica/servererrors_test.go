package replica_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// respond lets a replica answer one sync call with each of the statuses.
func respond(t *testing.T, f *replica.Function, name string, statuses ...int) {
	t.Helper()
	for _, status := range statuses {
		lease, ok := f.TryLeaseNamedReplica(name, loadreport.Sync)
		if !ok {
			t.Fatalf("TryLeaseNamedReplica(%s) = false, want true", name)
		}
		lease.MarkSyncResponse(status)
		lease.End()
	}
}

// shareOfFastReplica returns the share of calls that fn-fib-1 gets if its calls end at once, and all others stay open.
func shareOfFastReplica(t *testing.T, f *replica.Function) float64 {
	t.Helper()
	const calls = 6000
	count := 0
	for i := range calls {
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
		if !ok {
			t.Fatalf("TryLeaseReplica() for call %d = false, want true", i)
		}
		defer lease.End()
		if lease.Name == "fn-fib-1" {
			count++
			lease.End()
		}
	}
	return float64(count) / calls
}

func TestReplicaThatReturnsErrorsGetsOnlyItsTurn(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ ready, draining int }{
		"two replicas":               {2, 0},
		"four replicas":              {4, 0},
		"behind unavailable ones":    {3, 4},
		"too many for a full scan":   {12, 0},
		"many, and most unavailable": {4, 8},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var replicas []*wire.Replica
				for i := range c.ready + c.draining {
					state := ready
					if i >= c.ready {
						state = wire.ReplicaState_REPLICA_STATE_DRAINING
					}
					replicas = append(replicas, newReplica(i+1, state))
				}
				s, f := newSet(t, newRecord(1, 1, replicas...))
				time.Sleep(time.Minute)
				respond(t, f, "fn-fib-1", 500, 503, 502)
				turn := 1 / float64(c.ready)
				if got := shareOfFastReplica(t, f); got < 0.7*turn || got > 1.3*turn {
					t.Errorf("share of the failing replica = %.3f, want about %.3f", got, turn)
				}
				if got := s.TimesReplicasAvoided(); got != 0 {
					t.Errorf("TimesReplicasAvoided() = %d, want 0", got)
				}
			})
		})
	}
}

func TestOnlyThreeServerErrorsInARowCount(t *testing.T) {
	t.Parallel()
	for name, statuses := range map[string][]int{
		"two":                 {500, 500},
		"interrupted":         {500, 500, 200, 500, 500},
		"recovered":           {500, 500, 500, 500, 404},
		"three, not in a row": {500, 500, 200, 500},
		"recovered at once":   {500, 500, 500, 200},
		"errors of callers":   {429, 429, 429},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
				time.Sleep(time.Minute)
				respond(t, f, "fn-fib-1", statuses...)
				if got := shareOfFastReplica(t, f); got < 0.99 {
					t.Errorf("share of the least loaded replica after %v = %.3f, want nearly all", statuses, got)
				}
			})
		})
	}
}

func TestOverloadedReplicaThatReturnsErrorsGetsLessThanItsTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
		time.Sleep(time.Minute)
		for range 20 {
			respond(t, f, "fn-fib-1", http.StatusServiceUnavailable)
			lease, _ := f.TryLeaseNamedReplica("fn-fib-1", loadreport.Sync)
			defer lease.End()
		}
		if got := distributeCalls(t, f, 10)["fn-fib-1"]; got != 0 {
			t.Errorf("the replica with 20 open calls got %d of 10 more, want 0", got)
		}
	})
}
