package replica_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// distributeCalls opens n concurrent leases and returns how many each replica got.
func distributeCalls(t *testing.T, f *replica.Function, n int) map[string]int {
	t.Helper()
	got := map[string]int{}
	for range n {
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
		if !ok {
			t.Fatalf("TryLeaseReplica() = false after the calls %v, want %d leases", got, n)
		}
		got[lease.Name]++
		defer lease.End()
	}
	return got
}

// In a slow start, a replica that joins others gets a share of calls that grows over a few seconds.
func TestNewReplicaGetsSlowStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
		if got := distributeCalls(t, f, 20); got["fn-fib-1"] != 10 { // both joined at the same time
			t.Errorf("distribution of 20 calls = %v, want 10 for fn-fib-1", got)
		}
		time.Sleep(time.Minute)
		s.Apply(newRecord(1, 2, newReplica(1, ready), newReplica(2, ready), newReplica(3, ready)), defaultSpec())
		for _, want := range []struct {
			delay           time.Duration
			newReplicaCalls int
		}{{0, 1}, {2500 * time.Millisecond, 5}, {2500 * time.Millisecond, 7}} {
			time.Sleep(want.delay)
			if got := distributeCalls(t, f, 21); got["fn-fib-3"] < want.newReplicaCalls-1 ||
				got["fn-fib-3"] > want.newReplicaCalls+1 {
				t.Errorf("distribution of 21 calls %v later = %v, want about %d for fn-fib-3",
					want.delay, got, want.newReplicaCalls)
			}
		}
		// A function table update must not restart the slow start.
		s.Apply(newRecord(1, 3, newReplica(1, ready), newReplica(2, ready), newReplica(3, ready)), defaultSpec())
		if got := distributeCalls(t, f, 21); got["fn-fib-3"] != 7 {
			t.Errorf("distribution of 21 calls after another record = %v, want 7 for fn-fib-3", got)
		}
	})
}

func TestFailingReplicaIsAvoidedAndRetriedWithBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, f := newSet(t, newRecord(1, 1, newReplica(1, ready), newReplica(2, ready)))
		time.Sleep(time.Minute)
		failCall := func() {
			t.Helper()
			lease, ok := f.TryLeaseNamedReplica("fn-fib-1", loadreport.Sync)
			if !ok {
				t.Fatal("TryLeaseNamedReplica(fn-fib-1) = false, want true")
			}
			lease.MarkFailed()
			lease.End()
		}
		failCall()
		failCall()
		if got := distributeCalls(t, f, 10)["fn-fib-1"]; got != 5 {
			t.Errorf("after two failed calls the replica got %d of 10, want 5", got)
		}
		failCall()
		if got := distributeCalls(t, f, 10)["fn-fib-1"]; got != 0 {
			t.Errorf("after three failed calls the replica got %d of 10, want 0", got)
		}
		if got := s.TimesReplicasAvoided(); got != 1 {
			t.Errorf("TimesReplicasAvoided() = %d, want 1", got)
		}
		// Single trial calls follow at growing intervals.
		for i, pause := range []time.Duration{
			time.Second, 2 * time.Second, 4 * time.Second, 8 * time.Second, 16 * time.Second, 30 * time.Second, 30 * time.Second,
		} {
			time.Sleep(pause - time.Millisecond)
			if got := distributeCalls(t, f, 10)["fn-fib-1"]; got != 0 {
				t.Errorf("trial %d: calls before the suspicion expired = %d, want 0", i, got)
			}
			time.Sleep(2 * time.Millisecond)
			if got := distributeCalls(t, f, 10)["fn-fib-1"]; got != 1 {
				t.Errorf("trial %d: calls after the suspicion expired = %d, want 1", i, got)
			}
		}
		time.Sleep(31 * time.Second)
		for range 2 { // one of these is the trial
			lease, _ := f.TryLeaseReplica(loadreport.Sync, nil)
			lease.MarkResponded()
			lease.End()
		}
		if got := distributeCalls(t, f, 10)["fn-fib-1"]; got != 5 {
			t.Errorf("after a response the replica got %d of 10 calls, want 5", got)
		}
	})
}

// A replica is suspected, and normally avoided, after failed calls or dials.
func TestOnlyReplicaIsUsedEvenIfSuspected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
		for i := range 100 {
			lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
			if !ok {
				t.Fatalf("TryLeaseReplica() after %d failures = false, want the only replica", i)
			}
			if i%2 == 0 {
				lease.MarkFailed()
			} else {
				lease.MarkDialFailed(true)
			}
			lease.End()
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
			if got := distributeCalls(t, f, 5); got["fn-fib-1"] != 5 {
				t.Fatalf("distribution of 5 calls after %d failures = %v, want all for fn-fib-1", i+1, got)
			}
		}
	})
}

// Only edges can see that nothing listens on the port of a replica that is marked ready.
func TestRefusingReplicaIsReportedAfterOneSecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := newSet(t, newRecord(1, 1, newReplica(1, ready)))
		lease, _ := f.TryLeaseReplica(loadreport.Sync, nil)
		defer lease.End()
		for range 10 {
			lease.MarkDialFailed(true)
			if got := f.RefusingReplicas(); len(got) != 0 {
				t.Fatalf("RefusingReplicas() within the first second = %v, want none", got)
			}
			time.Sleep(100 * time.Millisecond)
		}
		lease.MarkDialFailed(true)
		if got := f.RefusingReplicas(); !slices.Equal(got, []string{"fn-fib-1"}) {
			t.Fatalf("RefusingReplicas() after a second = %v, want [fn-fib-1]", got)
		}
		lease.MarkResponded()
		if got := f.RefusingReplicas(); len(got) != 0 {
			t.Fatalf("RefusingReplicas() after a response = %v, want none", got)
		}
	})
}
