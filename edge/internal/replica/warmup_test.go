package replica_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// leaseAll leases replicas for sync calls until one is refused, at most 50 times, and returns how many it got.
func leaseAll(f *replica.Function) (count int) {
	for ; count < 50; count++ {
		if _, ok := f.TryLeaseReplica(loadreport.Sync, nil); !ok {
			break
		}
	}
	return count
}

func TestWarmupLimitEndsAfterTwoSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, f := newSet(t, newRecord(1, 1))
		var notified atomic.Bool
		s.OnAvailable = func(*replica.Function) { notified.Store(true) }
		s.Apply(newRecord(1, 2, newReplica(1, ready)), defaultSpec())
		notified.Store(false)
		time.Sleep(2*time.Second - time.Millisecond)
		if got := leaseAll(f); got != 10 {
			t.Fatalf("%d calls during the warm-up, want 10", got)
		}
		if !f.IsWarmingUp() {
			t.Fatal("IsWarmingUp() just before 2 s = false, want true")
		}
		synctest.Sleep(time.Millisecond)
		if !notified.Load() {
			t.Error("pending requests were not told that the warm-up has ended")
		}
		if got := leaseAll(f); got != 50 {
			t.Errorf("%d more calls after the warm-up, want 50", got)
		}
		if f.IsWarmingUp() {
			t.Error("IsWarmingUp() after 2 s = true, want false")
		}
	})
}

func TestAsyncCallsDoNotCountTowardsWarmupLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, f := newSet(t, newRecord(1, 1))
		s.Apply(newRecord(1, 2, newReplica(1, ready)), defaultSpec())
		for i := range 15 {
			delivery, ok := f.TryLeaseNamedReplica("fn-fib-1", loadreport.Delivery)
			if !ok {
				t.Fatalf("delivery %d got no lease, want it exempt from the warm-up limit", i)
			}
			if i < 3 {
				delivery.End()
			}
		}
		if got := leaseAll(f); got != 10 {
			t.Errorf("%d sync calls beside 12 async calls, want 10", got)
		}
	})
}
