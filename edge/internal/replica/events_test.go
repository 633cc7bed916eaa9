package replica

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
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

// checkOnlyEventsOpen checks that the draining replica reports want open calls, and counts all of them as events.
func (s *slotFixture) checkOnlyEventsOpen(want uint32) {
	s.Helper()
	report := s.function().DrainingReplicas()[0]
	if got := report.GetOpen(); got != want {
		s.Errorf("reported Open = %d, want %d", got, want)
	}
	if got := report.GetEvents(); got != want {
		s.Errorf("reported Events = %d, want %d", got, want)
	}
	if got := report.GetAdmitted(); got != 0 {
		s.Errorf("reported Admitted = %d, want 0", got)
	}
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
		lease, isLeased := s.function().TryLeaseForEvent("f-0", function.ActivityEvent)
		if isLeased {
			lease.End()
		}
		if isTarget != c.want {
			t.Errorf("%v with TakesEvents %t: is a target = %t, want %t", c.state, c.takesEvents, isTarget, c.want)
		}
		if isLeased != c.want {
			t.Errorf("%v with TakesEvents %t: TryLeaseForEvent() = %t, want %t", c.state, c.takesEvents, isLeased, c.want)
		}
	}
}

func TestEventOfDrainIsReportedApartAndIsNoActivity(t *testing.T) {
	t.Parallel()
	s := newSlotFixture(t, 0, 0)
	f := s.function()
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	if _, ok := f.TryLeaseNamedReplica("f-0", loadreport.Delivery); ok {
		t.Error("a replica that takes only events got an async attempt")
	}
	lease, ok := f.TryLeaseForEvent("f-0", function.ActivityEvent)
	if !ok {
		t.Fatal("TryLeaseForEvent() = false, want true")
	}
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, false)
	s.checkOnlyEventsOpen(1)
	if got := f.Load().Counts(); got != (loadreport.Counts{}) {
		t.Errorf("Counts() during the event = %+v, want none", got)
	}
	lease.End()
	lease.End()
	s.checkOnlyEventsOpen(0)
	if _, wasActive := f.Load().IdleFor(); wasActive {
		t.Error("the event restarted the idle timeout, want it not to count as activity")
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
	s.checkOnlyEventsOpen(1)
	lease.End()
	s.checkOnlyEventsOpen(0)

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
	f.TryLeaseNamedReplica("f-0", loadreport.Delivery) // an async attempt
	earlier, _ := f.TryLeaseForEvent("f-0", function.ActivityEvent)
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	expectReport("2 open, 1 earlier, 0 served, taken false")

	serving := proto.CloneOf(f.Record())
	serving.Replicas[0].Serves = true
	s.Apply(serving, &s.spec)
	served, _ := f.TryLeaseForEvent("f-0", function.ActivityEvent)
	expectReport("3 open, 1 earlier, 1 served, taken false")
	earlier.End()
	earlier.End()
	served.End()
	expectReport("1 open, 0 earlier, 0 served, taken true")

	s.applyReplica(wire.ReplicaState_REPLICA_STATE_READY, false)
	s.applyReplica(wire.ReplicaState_REPLICA_STATE_DRAINING, true)
	expectReport("1 open, 0 earlier, 0 served, taken false")
	admitted, _ := f.TryLeaseForEvent("f-0", function.ActivityEvent)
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
	event, _ := f.TryLeaseForEvent("f-0", function.ActivityEvent)
	expectReport("during an event and a call", "open 1, events 1, taken false")
	event.End()
	expectReport("while the call outlasts the event", "open 1, events 1, taken true")
	second.End()
	expectReport("at the end", "open 0, events 0, taken true")
}
