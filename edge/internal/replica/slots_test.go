package replica

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// slotFixture is a Set with the function "f" and its one replica "f-0". It counts the calls of OnSlotsChanged.
type slotFixture struct {
	*testing.T
	*Set
	reportRequests atomic.Int32
	spec           function.Specification
	seq            uint64
}

func newSlotFixture(t *testing.T, perFunction, perReplica int) *slotFixture {
	fx := &slotFixture{T: t, Set: NewSet(loadreport.NewTracker())}
	fx.OnSlotsChanged = func() { fx.reportRequests.Add(1) }
	fx.spec = function.Specification{NumberParallelRequestSync: perFunction, NumberParallelRequestPerPodSync: perReplica}
	fx.setReplicaState(wire.ReplicaState_REPLICA_STATE_READY)
	return fx
}

func (s *slotFixture) setReplicaState(state wire.ReplicaState) {
	s.seq++
	s.Apply(&wire.FunctionRecord{
		Name:    "f",
		Version: &wire.Version{Epoch: 1, Seq: s.seq},
		Replicas: []*wire.Replica{
			{Name: "f-0", Instance: "life", Host: "127.0.0.1", Ports: []uint32{80}, State: state},
		},
	}, &s.spec)
}

func (s *slotFixture) function() *Function {
	f, _ := s.Get("f")
	return f
}

// grantSlots simulates the queue granting concurrency slots for a function, or for one of its replicas.
func (s *slotFixture) grantSlots(function, replica string, granted uint32) {
	grant := &wire.SlotShare{Function: function, Replica: replica, Granted: granted}
	if replica != "" {
		grant.Instance = "life"
	}
	s.ApplySlotAssignment(&wire.SlotOrder{Version: 1, Shares: []*wire.SlotShare{grant}})
}

// formatReport formats TakeSlotReport as each function's name followed by replica=held/wanted for each pool. The
// function-wide pool has an empty replica name.
func (s *slotFixture) formatReport(isFullReport bool) string {
	var text []string
	for _, f := range s.TakeSlotReport(isFullReport) {
		text = append(text, f.GetFunction())
		for _, p := range f.GetPools() {
			text = append(text, fmt.Sprintf("%s=%d/%d", p.GetReplica(), p.GetHeld(), p.GetWanted()))
		}
	}
	return strings.Join(text, " ")
}

func (s *slotFixture) checkReport(isFullReport bool, want string) {
	s.Helper()
	if got := s.formatReport(isFullReport); got != want {
		s.Fatalf("report %q, want %q", got, want)
	}
}

func TestSyncCallNeedsFunctionAndReplicaSlots(t *testing.T) {
	t.Parallel()
	fx := newSlotFixture(t, 3, 2)
	f := fx.function()
	tryLease := func(want bool) *Lease {
		t.Helper()
		lease, ok := f.TryLeaseReplica(loadreport.Sync, nil)
		if ok != want {
			t.Fatalf("a call may begin: %v, want %v", ok, want)
		}
		return lease
	}
	tryLease(false)
	endPending := f.Load().BeginPending()
	f.RequestSlots()
	fx.checkReport(false, "f =0/1 f-0=0/1")
	fx.grantSlots("f", "", 3)
	tryLease(false)
	fx.grantSlots("f", "f-0", 1)
	endPending()
	first := tryLease(true)
	tryLease(false)
	fx.checkReport(false, "f =3/1 f-0=1/1")
	fx.checkReport(false, "")
	fx.checkReport(true, "f =3/1 f-0=1/1")
	if delivery, ok := f.TryLeaseNamedReplica("f-0", loadreport.Delivery); !ok {
		t.Error("a delivery got no lease, want it to need no sync call's slot")
	} else {
		delivery.End()
	}
	first.End()
	tryLease(true).End()

	spec := fx.spec
	fx.spec.NumberParallelRequestSync = 0
	fx.spec.NumberParallelRequestPerPodSync = 0
	fx.setReplicaState(wire.ReplicaState_REPLICA_STATE_READY)
	for range 5 {
		tryLease(true)
	}
	fx.checkReport(true, "f")
	fx.checkReport(true, "")
	fx.spec = spec
	fx.setReplicaState(wire.ReplicaState_REPLICA_STATE_READY)
	tryLease(false) // the earlier grants were returned
}

func TestRevokedSlotIsReturnedWhenCallEnds(t *testing.T) {
	t.Parallel()
	fx := newSlotFixture(t, 0, 5)
	fx.grantSlots("f", "f-0", 2)
	lease, ok := fx.function().TryLeaseReplica(loadreport.Sync, nil)
	if !ok {
		t.Fatal("TryLeaseReplica() with two granted slots = false, want true")
	}
	fx.checkReport(false, "f f-0=2/1")
	fx.grantSlots("f", "f-0", 0)
	fx.checkReport(false, "f f-0=1/1")
	if _, ok := fx.function().TryLeaseReplica(loadreport.Sync, nil); ok {
		t.Fatal("TryLeaseReplica() after the slots were withdrawn = true, want false")
	}
	before := fx.reportRequests.Load()
	lease.End()
	if fx.reportRequests.Load() == before {
		t.Fatal("no report was requested when the call freed its withdrawn slot, want one")
	}
	fx.checkReport(false, "f")
	lease.End() // a second End has no effect
	fx.checkReport(true, "")
}

func TestSlotsOfDrainingReplicaAreReturned(t *testing.T) {
	t.Parallel()
	fx := newSlotFixture(t, 0, 5)
	fx.grantSlots("f", "f-0", 4)
	lease, _ := fx.function().TryLeaseReplica(loadreport.Sync, nil)
	fx.checkReport(false, "f f-0=4/1")
	fx.setReplicaState(wire.ReplicaState_REPLICA_STATE_DRAINING)
	fx.checkReport(false, "f f-0=1/1")
	lease.End()
	fx.checkReport(false, "f")
}

func TestSlotsOfUnknownFunctionOrReplicaAreReturned(t *testing.T) {
	t.Parallel()
	fx := newSlotFixture(t, 0, 5)
	fx.grantSlots("f", "f-9", 4)
	fx.grantSlots("another", "", 4)
	fx.checkReport(true, "")
	fx.grantSlots("f", "f-0", 4)
	fx.checkReport(false, "f f-0=4/0")
	fx.Apply(&wire.FunctionRecord{Name: "f", Version: &wire.Version{Epoch: 1, Seq: 99}, Deleted: true}, nil)
	fx.checkReport(true, "f")
}

// After lowering the grant, reservedCount must include every call that acquired a slot. Each round races the
// two with a slightly different delay.
func TestAcquireRacingWithRevokeIsCountedAsHeld(t *testing.T) {
	t.Parallel()
	const rounds = 20_000 // a few thousand rounds expose a missing check under the race detector
	var pool slotPool
	var startedRounds, finishedRounds atomic.Int64
	var acquired atomic.Bool
	var acquirer sync.WaitGroup
	acquirer.Go(func() {
		for round := range int64(rounds) {
			for startedRounds.Load() <= round {
				runtime.Gosched()
			}
			ok, _ := pool.acquire()
			acquired.Store(ok)
			finishedRounds.Store(round + 1)
		}
	})
	defer acquirer.Wait()
	defer startedRounds.Store(rounds)
	for round := range int64(rounds) {
		pool.used.Store(0)
		pool.granted.Store(1)
		startedRounds.Store(round + 1)
		for range round % 100 {
			pool.hasCapacity()
		}
		pool.granted.Store(0)
		reserved := pool.reservedCount()
		for finishedRounds.Load() <= round {
			runtime.Gosched()
		}
		if acquired.Load() && reserved == 0 {
			t.Fatalf("round %d: reservedCount() = 0 while a call runs, want its slot counted", round)
		}
	}
}

// Between picking a replica and leasing it, the edge may already have reported to the scaler that the
// draining replica has no open calls, so no call may begin on it.
func TestLeaseFailsIfReplicaDrainsAfterBeingPicked(t *testing.T) {
	t.Parallel()
	fx := newSlotFixture(t, 0, 0)
	f := fx.function()
	pickedReplica := f.pickReplica(loadreport.Sync, nil)
	fx.setReplicaState(wire.ReplicaState_REPLICA_STATE_DRAINING)
	if _, ok := f.leaseIfWithinLimits(pickedReplica, loadreport.Sync, leaseBalanced); ok {
		t.Error("leaseIfWithinLimits() of a replica that began to drain after it was picked = true, want false")
	}
	if open := f.DrainingReplicas()[0].GetOpen(); open != 0 {
		t.Errorf("open calls on the draining replica = %d, want 0", open)
	}
}
