package replica

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// slotFixture is a Set with the function "f" and its one replica "f-0". It counts the calls of SlotsChanged.
type slotFixture struct {
	*testing.T
	*Set
	reportRequests atomic.Int32
	spec           function.Specification
	seq            uint64
}

func newSlotFixture(t *testing.T, perFunction, perReplica int) *slotFixture {
	l := &slotFixture{T: t, Set: NewSet(load.NewTracker())}
	l.SlotsChanged = func() { l.reportRequests.Add(1) }
	l.spec = function.Specification{NumberParallelRequestSync: perFunction, NumberParallelRequestPerPodSync: perReplica}
	l.setReplicaState(wire.ReplicaState_REPLICA_STATE_READY)
	return l
}

func (s *slotFixture) setReplicaState(state wire.ReplicaState) {
	s.seq++
	s.Apply(&wire.FunctionRecord{Name: "f", Version: &wire.Version{Epoch: 1, Seq: s.seq}, Replicas: []*wire.Replica{
		{Name: "f-0", Instance: "life", Host: "127.0.0.1", Ports: []uint32{80}, State: state},
	}}, &s.spec)
}

func (s *slotFixture) function() *Function {
	f, _ := s.Get("f")
	return f
}

func (s *slotFixture) grantSlots(function, replica string, granted uint32) {
	share := &wire.SlotShare{Function: function, Replica: replica, Given: granted}
	if replica != "" {
		share.Instance = "life"
	}
	s.ApplySlotOrder(&wire.SlotOrder{Version: 1, Shares: []*wire.SlotShare{share}})
}

// formatReport formats SlotReport as each function's name followed by replica=held/wanted for each pool. The
// function-wide pool has an empty replica name.
func (s *slotFixture) formatReport(full bool) string {
	var text []string
	for _, f := range s.SlotReport(full) {
		text = append(text, f.GetFunction())
		for _, p := range f.GetPools() {
			text = append(text, fmt.Sprintf("%s=%d/%d", p.GetReplica(), p.GetHeld(), p.GetWanted()))
		}
	}
	return strings.Join(text, " ")
}

func (s *slotFixture) wantReport(full bool, want string) {
	s.Helper()
	if got := s.formatReport(full); got != want {
		s.Fatalf("report %q, want %q", got, want)
	}
}

func TestSyncCallNeedsFunctionAndReplicaSlots(t *testing.T) {
	t.Parallel()
	l := newSlotFixture(t, 3, 2)
	f := l.function()
	choose := func(want bool) *Lease {
		t.Helper()
		lease, ok := f.Choose(load.Sync, nil)
		if ok != want {
			t.Fatalf("a call may begin: %v, want %v", ok, want)
		}
		return lease
	}
	choose(false)
	endPending := f.Load().BeginPending()
	f.RequestSlots()
	l.wantReport(false, "f =0/1 f-0=0/1")
	l.grantSlots("f", "", 3)
	choose(false)
	l.grantSlots("f", "f-0", 1)
	endPending()
	first := choose(true)
	choose(false)
	l.wantReport(false, "f =3/1 f-0=1/1")
	l.wantReport(false, "")
	l.wantReport(true, "f =3/1 f-0=1/1")
	if delivery, ok := f.Reserve("f-0", load.Delivery); !ok {
		t.Error("a delivery was made to wait for a sync call's slot")
	} else {
		delivery.End()
	}
	first.End()
	choose(true).End()

	spec := l.spec
	l.spec.NumberParallelRequestSync, l.spec.NumberParallelRequestPerPodSync = 0, 0
	l.setReplicaState(wire.ReplicaState_REPLICA_STATE_READY)
	for range 5 {
		choose(true)
	}
	l.wantReport(true, "f")
	l.wantReport(true, "")
	l.spec = spec
	l.setReplicaState(wire.ReplicaState_REPLICA_STATE_READY)
	choose(false) // the earlier grants were returned
}

func TestRevokedSlotIsReturnedWhenCallEnds(t *testing.T) {
	t.Parallel()
	l := newSlotFixture(t, 0, 5)
	l.grantSlots("f", "f-0", 2)
	lease, ok := l.function().Choose(load.Sync, nil)
	if !ok {
		t.Fatal("no slot")
	}
	l.wantReport(false, "f f-0=2/1")
	l.grantSlots("f", "f-0", 0)
	l.wantReport(false, "f f-0=1/1")
	if _, ok := l.function().Choose(load.Sync, nil); ok {
		t.Fatal("another call began")
	}
	before := l.reportRequests.Load()
	lease.End()
	if l.reportRequests.Load() == before {
		t.Fatal("no report was requested")
	}
	l.wantReport(false, "f")
	lease.End() // a second End has no effect
	l.wantReport(true, "")
}

func TestSlotsOfDrainingReplicaAreReturned(t *testing.T) {
	t.Parallel()
	l := newSlotFixture(t, 0, 5)
	l.grantSlots("f", "f-0", 4)
	lease, _ := l.function().Choose(load.Sync, nil)
	l.wantReport(false, "f f-0=4/1")
	l.setReplicaState(wire.ReplicaState_REPLICA_STATE_DRAINING)
	l.wantReport(false, "f f-0=1/1")
	lease.End()
	l.wantReport(false, "f")
}

func TestSlotsOfUnknownFunctionOrReplicaAreReturned(t *testing.T) {
	t.Parallel()
	l := newSlotFixture(t, 0, 5)
	l.grantSlots("f", "f-9", 4)
	l.grantSlots("another", "", 4)
	l.wantReport(true, "")
	l.grantSlots("f", "f-0", 4)
	l.wantReport(false, "f f-0=4/0")
	l.Apply(&wire.FunctionRecord{Name: "f", Version: &wire.Version{Epoch: 1, Seq: 99}, Deleted: true}, nil)
	l.wantReport(true, "f")
}

// After lowering the grant, held must include every call that acquired a slot. Each round races the two with
// a slightly different delay.
func TestAcquireRacingWithRevokeIsCountedAsHeld(t *testing.T) {
	t.Parallel()
	const rounds = 20_000 // a few thousand rounds expose a missing check under the race detector
	var g slotPool
	var begun, ended atomic.Int64 // rounds
	var acquired atomic.Bool
	var calls sync.WaitGroup
	calls.Go(func() {
		for round := range int64(rounds) {
			for begun.Load() <= round {
				runtime.Gosched()
			}
			ok, _ := g.acquire()
			acquired.Store(ok)
			ended.Store(round + 1)
		}
	})
	defer calls.Wait()
	defer begun.Store(rounds)
	for round := range int64(rounds) {
		g.used.Store(0)
		g.granted.Store(1)
		begun.Store(round + 1)
		for range round % 100 {
			g.hasCapacity()
		}
		g.granted.Store(0)
		held := g.held()
		for ended.Load() <= round {
			runtime.Gosched()
		}
		if acquired.Load() && held == 0 {
			t.Fatalf("round %d: a call runs, and nothing is held", round)
		}
	}
}

// By then, a drain report may already have shown zero open calls.
func TestLeaseFailsIfReplicaDrainsAfterBeingPicked(t *testing.T) {
	t.Parallel()
	l := newSlotFixture(t, 0, 0)
	f := l.function()
	chosen := f.pickReplica(nil)
	l.setReplicaState(wire.ReplicaState_REPLICA_STATE_DRAINING)
	if _, ok := f.tryLease(chosen, load.Sync, true); ok {
		t.Error("the call has begun")
	}
	if open := f.Draining()[0].GetOpen(); open != 0 {
		t.Errorf("%d calls are open", open)
	}
}
