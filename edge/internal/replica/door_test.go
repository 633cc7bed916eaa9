package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// choose takes n calls at most, and says how many there were.
func choose(f *replica.Function, n int) (all []*replica.Lease) {
	for range n {
		lease, ok := f.Choose(load.Sync, nil)
		if !ok {
			break
		}
		all = append(all, lease)
	}
	return all
}

func TestCallsSqueezeIntoABusyReplicaOneAfterAnother(t *testing.T) {
	t.Parallel()
	s, f := bundle(t, record(1, 1, one(1, ready)))
	woken := 0
	s.Woken = func(*replica.Function) { woken++ }
	before := choose(f, 100)
	if len(before) != 100 || f.Full() {
		t.Fatalf("%d calls before anything is known, full: %v", len(before), f.Full())
	}
	before[0].MarkReached()
	for _, lease := range before[50:] { // these find the queue full
		lease.Unreachable(false)
	}
	stays := 0
	for _, lease := range before[50:] {
		if lease.Stay() {
			stays++
		} else {
			lease.End()
		}
	}
	if stays != 1 || !f.Full() || len(choose(f, 1)) != 0 || len(f.FullReplicas()) != 1 {
		t.Fatalf("%d calls stay, full: %v", stays, f.Full())
	}
	if delivery, ok := f.Reserve("fn-fib-1", load.Delivery); !ok {
		t.Error("deliveries are the queue's to limit")
	} else {
		delivery.End()
	}
	before[50].Connected(true) // after a wait: the queue is full again
	if woken == 0 {
		t.Error("those who wait are not told")
	}
	if next := choose(f, 5); len(next) != 1 || !next[0].Squeezes() {
		t.Fatalf("%d calls may connect after one that had to wait", len(next))
	} else {
		next[0].Connected(false)
	}
	for _, want := range []int{2, 4, 8, 16, 100} { // each taken at once
		next := choose(f, 100)
		if len(next) != want {
			t.Errorf("%d calls may connect, want %d", len(next), want)
		}
		next[0].Connected(false)
		for _, lease := range next[1:] {
			lease.End()
		}
	}
	if f.Full() {
		t.Error("it is full for ever")
	}
}

func TestABusyReplicaIsBetterThanOneThatRefuses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, f := bundle(t, record(1, 1, one(1, ready), one(2, ready)))
		busy, _ := f.Reserve("fn-fib-1", load.Sync)
		dead, _ := f.Reserve("fn-fib-2", load.Sync)
		busy.Unreachable(false)
		if next := choose(f, 1); len(next) != 1 || next[0].Name != "fn-fib-2" {
			t.Fatalf("%v, want the other one", next)
		}
		if !busy.Stay() {
			t.Fatal("nobody waits for the busy one")
		}
		dead.Unreachable(true)
		if next := choose(f, 1); len(next) != 0 {
			t.Errorf("%s is called, which refuses", next[0].Name)
		}
		time.Sleep(2 * time.Second)
		if next := choose(f, 5); len(next) != 1 || next[0].Name != "fn-fib-2" {
			t.Errorf("%d calls, want one to see whether it is back", len(next))
		}
	})
}
