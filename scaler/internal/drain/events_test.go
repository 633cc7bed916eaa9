package drain_test

import (
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// subscriberScript returns a script for a subscriber whose replicas are ready.
func subscriberScript(t *testing.T, replicas int, reason drain.Reason, timeouts drain.Timeouts) *script {
	t.Helper()
	s := newScript(t, replicas)
	s.in.DeliversEvents = reason.DeliversEvents()
	s.in.Limits = drain.LimitsFor(reason, timeouts)
	for i := range s.in.Replicas {
		s.in.Replicas[i].IsReady = true
	}
	return s
}

// publishOrders publishes a record with changed orders, as the controller does after any step.
func (s *script) publishOrders() *script { s.publishedSeq++; return s }

// edgesDeliver records that edge-0 has only events of the drain and connections on a victim, and edge-1 nothing.
func (s *script) edgesDeliver(v drain.Victim, events, connections int) *script {
	report := s.edgesReport(v, 0, connections).reports["edge-0/"+v.Name]
	report.Events = events
	s.reports["edge-0/"+v.Name] = report
	return s
}

func (s *script) expectEvents(v drain.Victim, want bool) *script {
	s.t.Helper()
	if got := s.orders(v).TakesEvents; got != want {
		s.t.Fatalf("TakesEvents of %s = %v, want %v", v.Name, got, want)
	}
	return s
}

func TestOnlyReadySubscribersGetEventsDuringScaleInRestartAndSleep(t *testing.T) {
	t.Parallel()
	v := victim(0)
	for reason, want := range map[drain.Reason]bool{
		drain.Sleep:          true,
		drain.Restart:        true,
		drain.RollingRestart: true,
		drain.Override:       true,
		drain.Autoscale:      true,
		drain.Pause:          false,
		drain.GroupSwitch:    false,
		drain.Watch:          false,
		drain.Removal:        false,
	} {
		s := subscriberScript(t, 1, reason, defaultTimeouts)
		s.in.Limits = drain.Limits{}
		s.step(drain.Publish, "", v).expectEvents(v, want)
		s.in.Replicas[0].IsReady = false
		s.step(drain.Wait, "", v).expectEvents(v, false)
		s.in.Replicas[0].IsReady = true
		s.step(drain.Wait, "", v).expectEvents(v, want)
		s.in.DeliversEvents = false
		s.step(drain.Wait, "", v).expectEvents(v, false)
	}
}

func TestEventsEndAfterConnectionsHaveClosedAtTheLimit(t *testing.T) {
	t.Parallel()
	v := victim(1)
	subscriberScript(t, 2, drain.Override, defaultTimeouts).setTarget(1).step(drain.Publish, "", v).
		edgesDeliver(v, 1, 3).advanceClock(300*time.Second-1).step(drain.Wait, "3 open", v).expectEvents(v, true).
		advanceClock(1).rereadEdgeList().step(drain.Wait, "the edges to close", v).expectEvents(v, true).
		publishOrders().edgesDeliver(v, 0, 0).step(drain.Wait, "edge-0 to stop sending events", v).expectEvents(v, false).
		// An edge may have begun a delivery after its last report, so those zeros do not count.
		publishOrders().step(drain.Wait, "edge-0 to stop sending events", v).
		edgesDeliver(v, 2, 0).advanceClock(time.Minute).step(drain.Wait, "2 events in progress on fn-hello-1", v).
		edgesDeliver(v, 0, 0).step(drain.RereadEdgeList, "", v).
		rereadEdgeList().step(drain.Stop, "", v).expectEvents(v, false)
}

func TestEventsDoNotRenewTheIdleCheck(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := subscriberScript(t, 1, drain.Sleep, defaultTimeouts)
	s.in.NeedsIdleCheck = true
	s.step(drain.Publish, "", v).edgesDeliver(v, 1, 0).step(drain.Wait, "idle check", v)
	checkedAt := s.now
	s.advanceClock(time.Hour).edgesDeliver(v, 2, 0).step(drain.Wait, "idle check", v).expectEvents(v, true)
	s.in.Replicas[0].IdlePassedAt = checkedAt
	s.rereadEdgeList().step(drain.Wait, "to stop sending events", v).publishOrders().
		advanceClock(time.Second).edgesDeliver(v, 1, 0).step(drain.Wait, "1 event in progress", v).
		advanceClock(time.Second).edgesDeliver(v, 0, 0).rereadEdgeList().step(drain.Stop, "", v)
}

func TestEventsGoOnWhileAnythingElseDelaysTheStop(t *testing.T) {
	t.Parallel()
	idle, busy := victim(0), victim(1)
	for name, delayStop := range map[string]func(*script){
		"another replica that stops with it": func(s *script) { s.in.StopAllAtOnce = true },
		"a higher ordinal":                   func(s *script) { s.in.StopsByOrdinal = true },
		"a suspended scale-down":             func(s *script) { s.in.ScaleDownBlocker = "an edge has vanished" },
		"a callback":                         func(s *script) { s.in.AwaitsCallbacks = true },
	} {
		t.Run(name, func(t *testing.T) {
			s := subscriberScript(t, 2, drain.Override, defaultTimeouts).step(drain.Publish, "", idle, busy)
			delayStop(s)
			s.edgesReport(idle, 0, 0).edgesReport(busy, 1, 0).rereadEdgeList().step(drain.Wait, "", idle, busy).
				expectEvents(idle, true).expectEvents(busy, true)
		})
	}
}

func TestLastEventDoesNotDelayOtherVictims(t *testing.T) {
	t.Parallel()
	slow, quick := victim(1), victim(2)
	subscriberScript(t, 3, drain.Autoscale, defaultTimeouts).setTarget(1).step(drain.Publish, "", slow, quick).
		edgesDeliver(slow, 1, 0).edgesDeliver(quick, 1, 0).rereadEdgeList().step(drain.Wait, "", slow, quick).
		publishOrders().edgesDeliver(slow, 1, 0).edgesDeliver(quick, 0, 0).
		step(drain.Stop, "1 event in progress", slow, quick).expectStopped(2, quick)
}

func TestLastEventsGetAMomentBeyondALimitOfTheUser(t *testing.T) {
	t.Parallel()
	v := victim(1)
	s := subscriberScript(t, 2, drain.RollingRestart, drain.Timeouts{Operator: new(time.Duration)}).setTarget(1).
		step(drain.Publish, "", v).edgesDeliver(v, 1, 0).rereadEdgeList().step(drain.Wait, "to stop sending events", v).
		publishOrders().edgesDeliver(v, 1, 0).advanceClock(2*time.Second-1).step(drain.Wait, "1 event", v).
		advanceClock(1).rereadEdgeList().step(drain.Stop, "", v)
	want := []drain.Cut{{Victim: v, Kind: drain.CutRequests, Count: 1, Limit: s.in.Limits.Requests}}
	if !slices.Equal(s.drain.Cuts, want) {
		t.Errorf("Cuts = %v, want %v", s.drain.Cuts, want)
	}
}

func TestStuckEdgeDelaysTheEndOfEventsOnlyBriefly(t *testing.T) {
	t.Parallel()
	v := victim(0)
	subscriberScript(t, 1, drain.Sleep, defaultTimeouts).step(drain.Publish, "", v).
		advanceClock(30*time.Second).rereadEdgeList().step(drain.Wait, "to stop sending events", v).publishOrders().
		advanceClock(2*time.Second).rereadEdgeList().step(drain.Stop, "", v)
}

func TestLastEventsMayMakeNestedCalls(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := subscriberScript(t, 1, drain.Restart, defaultTimeouts).step(drain.Publish, "", v).
		edgesDeliver(v, 1, 0).step(drain.Publish, "", v). // nested calls are withdrawn
		edgesDeliver(v, 1, 0).rereadEdgeList().step(drain.Wait, "to stop sending events", v).
		publishOrders().edgesDeliver(v, 1, 0).step(drain.Wait, "the last requests", v)
	want := drain.Orders{NestedCalls: wire.NestedCalls_NESTED_CALLS_FROM_ALL, ReleasesHeldCalls: true}
	if got := s.orders(v); got != want {
		t.Errorf("orders during the last event = %+v, want %+v", got, want)
	}
	s.advanceClock(10*time.Second).edgeAdmits(v, 1).step(drain.Wait, "1 open", v)
	if s.orders(v).Serves {
		t.Error("a nested call put the replica back in service, although it has missed events")
	}
	s.edgesDeliver(v, 0, 0).step(drain.Publish, "", v).edgesDeliver(v, 0, 0).rereadEdgeList().step(drain.Stop, "", v)
}

func TestVictimThatHasMissedEventsIsNotSpared(t *testing.T) {
	t.Parallel()
	v := victim(1)
	s := subscriberScript(t, 2, drain.Override, defaultTimeouts).setTarget(1).step(drain.Publish, "", v).
		edgesDeliver(v, 1, 0).advanceClock(300*time.Second).rereadEdgeList().step(drain.Wait, "to stop sending events", v)
	s.in.Replicas[1].OpenCalls = 1 // a request beyond its limit, while the other replica is idle
	s.publishOrders().edgesDeliver(v, 1, 0).step(drain.Wait, "1 event", v)
}

// edgesHave records that edge-0 has the given work on a victim, and edge-1 nothing.
func (s *script) edgesHave(v drain.Victim, work drain.Report) *script {
	work.Version = s.edgesReport(v, 0, 0).reports["edge-0/"+v.Name].Version
	work.HasReported = true
	s.reports["edge-0/"+v.Name] = work
	return s
}

func TestOnlyARestartEndsEventsWhileEarlierOnesAreInProgress(t *testing.T) {
	t.Parallel()
	v := victim(1)
	hung := drain.Report{OpenCalls: 3, EarlierEvents: 3}
	for _, reason := range []drain.Reason{drain.Sleep, drain.Override, drain.Autoscale} {
		subscriberScript(t, 2, reason, defaultTimeouts).setTarget(1).step(drain.Publish, "", v).
			edgesHave(v, hung).rereadEdgeList().step(drain.Wait, "3 open", v).expectEvents(v, true)
	}
	subscriberScript(t, 2, drain.RollingRestart, defaultTimeouts).setTarget(1).step(drain.Publish, "", v).
		edgesHave(v, hung).rereadEdgeList().step(drain.Wait, "to stop sending events", v).expectEvents(v, false).
		publishOrders().edgesHave(v, hung).advanceClock(300*time.Second-1).step(drain.Wait, "3 events in progress", v).
		edgesDeliver(v, 0, 0).rereadEdgeList().step(drain.Stop, "", v)
}

func TestOnlyReplicaServesDuringALongDeliveryUntilOthersPileUp(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := subscriberScript(t, 1, drain.Restart, defaultTimeouts)
	s.in.CallTimeout = 2 * time.Minute
	s.step(drain.Publish, "", v).edgesHave(v, drain.Report{OpenCalls: 1, EarlierEvents: 1, HasTakenEvent: true}).
		advanceClock(3*time.Second).step(drain.Wait, "1 open", v)
	if !s.orders(v).Serves {
		t.Error("Serves = false, want true")
	}
	hung := drain.Report{OpenCalls: 3, EarlierEvents: 1, Served: 2, ServedEvents: 2}
	s.edgesHave(v, hung).step(drain.Publish, "", v).edgesHave(v, hung).step(drain.Publish, "", v).
		edgesHave(v, hung).rereadEdgeList().step(drain.Wait, "to stop sending events", v).expectEvents(v, false)
}

func TestRestartClosesRelaysOnceNothingElseIsOpen(t *testing.T) {
	t.Parallel()
	v := victim(1)
	withTimeout := drain.Timeouts{Operator: new(time.Minute)}
	for name, c := range map[string]struct {
		reason                          drain.Reason
		timeouts                        drain.Timeouts
		requests, earlierEvents, events int
		hasTakenEvent                   bool
		want                            wire.Closure
	}{
		"a relay":            {drain.RollingRestart, defaultTimeouts, 0, 0, 0, true, drain.CloseRelays},
		"a hung relay":       {drain.RollingRestart, defaultTimeouts, 0, 1, 2, false, drain.CloseRelays},
		"a request":          {drain.RollingRestart, defaultTimeouts, 1, 0, 0, true, drain.CloseNone},
		"no event":           {drain.RollingRestart, defaultTimeouts, 0, 0, 0, false, drain.CloseSilent},
		"one long event":     {drain.RollingRestart, defaultTimeouts, 0, 1, 1, true, drain.CloseNone},
		"the first event":    {drain.RollingRestart, defaultTimeouts, 0, 0, 1, false, drain.CloseSilent},
		"--timeout":          {drain.RollingRestart, withTimeout, 0, 0, 0, true, drain.CloseSilent},
		"--timeout and hung": {drain.RollingRestart, withTimeout, 0, 1, 2, false, drain.CloseNone},
		"a scale-in":         {drain.Override, defaultTimeouts, 0, 0, 0, true, drain.CloseNone},
		"sleep":              {drain.Sleep, defaultTimeouts, 0, 0, 0, true, drain.CloseNone},
	} {
		s := subscriberScript(t, 2, c.reason, c.timeouts).setTarget(1).step(drain.Publish, "", v)
		s.edgesHave(v, drain.Report{
			OpenCalls:     1 + c.requests + c.earlierEvents,
			Connections:   1,
			EarlierEvents: c.earlierEvents,
			Events:        c.events,
			HasTakenEvent: c.hasTakenEvent,
		}).step(drain.Wait, "open", v).expectEvents(v, true)
		if got := s.orders(v).Closure; got != c.want {
			t.Errorf("%s: Closure = %v, want %v", name, got, c.want)
		}
	}
}
