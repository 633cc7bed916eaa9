package replica

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (s *slotFixture) applyReplica(state wire.ReplicaState, takesEvents bool) {
	s.Apply(&wire.FunctionRecord{
		Name: "f",
		Replicas: []*wire.Replica{{
			Name:          "f-0",
			Instance:      "life",
			Host:          "127.0.0.1",
			Ports:         []uint32{80},
			State:         state,
			TakesEvents:   takesEvents,
			AwaitsRestart: true,
		}},
	}, &s.spec)
}

func TestDrainingReplicaGetsEventsOnlyIfTheScalerSaysSo(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 1) // no slot is granted, and events need none
	for _, c := range []struct {
		state             wire.ReplicaState
		takesEvents, want bool
	}{
		{wire.ReplicaState_REPLICA_STATE_READY, false, true},
		{wire.ReplicaState_REPLICA_STATE_DRAINING, true, true},
		{wire.ReplicaState_REPLICA_STATE_DRAINING, false, false},
		{wire.ReplicaState_REPLICA_STATE_STARTING, true, false},
		{wire.ReplicaState_REPLICA_STATE_GONE, true, false},
	} {
		s.applyReplica(c.state, c.takesEvents)
		isTarget := len(s.function().EventTargets()) == 1
		lease, isLeased := s.function().TryLeaseForEvent("f-0")
		if isLeased {
			lease.End()
		}
		if isTarget != c.want || isLeased != c.want {
			t.Errorf("%v with TakesEvents %v: is a target = %v, is leased = %v, want %v",
				c.state, c.takesEvents, isTarget, isLeased, c.want)
		}
	}
}

func TestEventOfDrainIsReportedApartAndIsNoActivity(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 0)
	f := s.function()
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	checkReport := func(want uint32) {
		t.Helper()
		if r := f.DrainingReplicas()[0]; r.GetOpen() != want || r.GetEvents() != want || r.GetAdmitted() != 0 {
			t.Errorf("DrainingReplicas() = %v, want %d open, all of them events", r, want)
		}
	}
	if _, ok := f.TryLeaseNamedReplica("f-0", load.Delivery); ok {
		t.Error("a replica that takes only events got an async attempt")
	}
	lease, ok := f.TryLeaseForEvent("f-0")
	if !ok {
		t.Fatal("TryLeaseForEvent() = false, want true")
	}
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, false)
	checkReport(1)
	if got := f.Load().Counts(); got != (load.Counts{}) {
		t.Errorf("Counts() during the event = %+v, want none", got)
	}
	lease.End()
	lease.End()
	checkReport(0)
	if _, wasActive := f.Load().IdleFor(); wasActive {
		t.Error("the event restarted the idle timeout")
	}
}

func TestEventHandlerMayCallItsFunctionDuringARestart(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 0)
	s.spec.SubscribeEvents = []function.Subscription{{Name: "news"}}
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	f := s.function()
	if _, ok := f.TryLeaseReleased(nil); ok {
		t.Error("TryLeaseReleased() = true, want other calls to stay held")
	}
	lease, ok := f.TryLeaseNested(f)
	if !ok {
		t.Fatal("TryLeaseNested(itself) = false, want true")
	}
	if r := f.DrainingReplicas()[0]; r.GetOpen() != 1 || r.GetEvents() != 1 || r.GetAdmitted() != 0 {
		t.Errorf("DrainingReplicas() = %v, want 1 open, counted as an event", r)
	}
	lease.End()
	if r := f.DrainingReplicas()[0]; r.GetOpen() != 0 || r.GetEvents() != 0 {
		t.Errorf("DrainingReplicas() after the call = %v, want nothing open", r)
	}

	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, false)
	if _, ok := f.TryLeaseNested(f); ok {
		t.Error("TryLeaseNested(itself) after the end of events = true, want it to wait for the scaler")
	}
	if !f.TakesNested() {
		t.Error("TakesNested() = false, want true, so that a call which waits now can pass as nested later")
	}
}

func TestDrainReportTellsEarlierAndServedEventsFromRequests(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 0)
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_READY, false)
	f := s.function()
	expectReport := func(want string) {
		t.Helper()
		r := f.DrainingReplicas()[0]
		got := fmt.Sprintf("%d open, %d earlier, %d served, taken %t", r.GetOpen(), r.GetEarlierEvents(),
			r.GetServedEvents(), r.GetHasTakenEvent())
		if got != want {
			t.Errorf("report = %s, want %s", got, want)
		}
	}
	f.TryLeaseNamedReplica("f-0", load.Delivery) // an async attempt
	earlier, _ := f.TryLeaseForEvent("f-0")
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	expectReport("2 open, 1 earlier, 0 served, taken false")

	serving := proto.CloneOf(f.Record())
	serving.Replicas[0].Serves = true
	s.Apply(serving, &s.spec)
	served, _ := f.TryLeaseForEvent("f-0")
	expectReport("3 open, 1 earlier, 1 served, taken false")
	earlier.End()
	earlier.End()
	served.End()
	expectReport("1 open, 0 earlier, 0 served, taken true")

	s.applyReplica(wire.ReplicaState_REPLICA_STATE_READY, false)
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	expectReport("1 open, 0 earlier, 0 served, taken false")
	admitted, _ := f.TryLeaseForEvent("f-0")
	admitted.End()
	expectReport("1 open, 0 earlier, 0 served, taken true")
}

func TestCallsOfASubscriberToItselfLookLikeNoStreamOfEvents(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 0)
	s.spec.SubscribeEvents = []function.Subscription{{Name: "news"}}
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	f := s.function()
	expectReport := func(when, want string) {
		t.Helper()
		r := f.DrainingReplicas()[0]
		got := fmt.Sprintf("open %d, events %d, taken %t", r.GetOpen(), r.GetEvents(), r.GetHasTakenEvent())
		if got != want {
			t.Errorf("report %s = %s, want %s", when, got, want)
		}
	}
	first, _ := f.TryLeaseNested(f)
	second, _ := f.TryLeaseNested(f)
	expectReport("during two calls", "open 1, events 1, taken false")
	first.End()
	expectReport("after the first call", "open 1, events 1, taken false")
	event, _ := f.TryLeaseForEvent("f-0")
	expectReport("during an event and a call", "open 1, events 1, taken false")
	event.End()
	expectReport("while the call outlasts the event", "open 1, events 1, taken true")
	second.End()
	expectReport("at the end", "open 0, events 0, taken true")
}
