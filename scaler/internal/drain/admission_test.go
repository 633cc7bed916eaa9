package drain_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
)

var defaultTimeouts = drain.Timeouts{Idle: 30 * time.Second, Manual: 300 * time.Second}

// servingScript returns a restart that has just begun to serve, because one request is open.
func servingScript(t *testing.T, timeouts drain.Timeouts) *script {
	t.Helper()
	v := victim(0)
	s := nestedScript(t, drain.Restart, timeouts)
	s.in.Replicas[0].IsReady = true
	return s.edgesReport(v, 1, 0).step(drain.Wait, "1 open", v).expectClosure(v, drain.CloseNone, 3*time.Second).
		expectServes(false).advanceClock(3*time.Second).step(drain.Wait, "1 open", v).expectServes(true)
}

// lastHoldScript returns a restart whose first request has just reached its limit.
func lastHoldScript(t *testing.T) *script {
	t.Helper()
	v := victim(0)
	return servingScript(t, defaultTimeouts).advanceClock(297*time.Second-1).step(drain.Wait, "1 open", v).
		expectServes(true).advanceClock(1).step(drain.Publish, "", v).expectServes(false).expectNested(fromAll).
		rereadEdgeList().step(drain.Wait, "to stop routing", v)
}

func (s *script) expectServes(want bool) *script {
	s.t.Helper()
	if got := s.orders(victim(0)).Serves; got != want {
		s.t.Fatalf("the victim serves: %t, want %t", got, want)
	}
	return s
}

// edgeServes records that edge-0 has the earlier requests, and edge-1 what the report says.
func (s *script) edgeServes(earlier int, report drain.Report) *script {
	key := "edge-1/" + victim(0).Name
	report.Version = s.edgesReport(victim(0), earlier, 0).reports[key].Version
	report.HasReported = true
	report.Connections = report.ServedConnections + report.Expired
	report.OpenCalls = report.Served + report.Connections
	s.reports[key] = report
	return s
}

func TestRestartServesOnceUntilEarlierRequestsEnd(t *testing.T) {
	t.Parallel()
	v := victim(0)
	busy := drain.Report{Served: 5}
	servingScript(t, defaultTimeouts).edgeServes(1, busy).step(drain.Wait, "1 open", v).expectServes(true).
		edgeServes(0, busy).step(drain.Publish, "", v).expectServes(false).
		edgeServes(0, busy).advanceClock(time.Minute).step(drain.Wait, "5 open", v).expectServes(false).expectNested(fromAll).
		edgesReport(v, 0, 0).step(drain.Publish, "", v).edgesReport(v, 0, 0).rereadEdgeList().step(drain.Stop, "", v)
}

func TestFirstHoldEndsBeforeAShortCallTimeout(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := nestedScript(t, drain.Restart, defaultTimeouts)
	s.in.Replicas[0].IsReady = true
	s.in.CallTimeout = 2 * time.Second
	s.edgesReport(v, 1, 0).step(drain.Wait, "1 open", v).expectClosure(v, drain.CloseNone, time.Second).
		advanceClock(time.Second-1).step(drain.Wait, "1 open", v).expectServes(false).
		advanceClock(1).step(drain.Wait, "1 open", v).expectServes(true)
}

func TestServedRequestGetsItsWholeLimitAndFailsNobody(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := lastHoldScript(t).edgeServes(1, drain.Report{Served: 1})
	for elapsed := range 300 {
		s.step(drain.Wait, "at edge-1", v).expectNested(fromAll).advanceClock(time.Second)
		if got := s.orders(v).ReleasesHeldCalls; got != (elapsed >= 90) {
			t.Fatalf("ReleasesHeldCalls after %d s = %t, want %t", elapsed, got, !got)
		}
	}
	s.step(drain.Publish, "", v).edgeServes(1, drain.Report{Served: 1}).rereadEdgeList().step(drain.Stop, "", v)
}

func TestServedConnectionGetsItsWholeLimit(t *testing.T) {
	t.Parallel()
	v := victim(0)
	open := drain.Report{ServedConnections: 1}
	lastHoldScript(t).edgeServes(1, open).step(drain.Publish, "", v).
		edgeServes(1, open).step(drain.Wait, "1 standing", v).expectClosure(v, drain.CloseSilent, 30*time.Second).
		advanceClock(30*time.Second).rereadEdgeList().step(drain.Wait, "the edges to close", v)
}

func TestExpiredStreamIsClosedAndReported(t *testing.T) {
	t.Parallel()
	v := victim(0)
	open := drain.Report{Expired: 1}
	s := lastHoldScript(t).edgeServes(1, open).step(drain.Publish, "", v).
		edgeServes(1, open).step(drain.Wait, "the edges to close", v)
	if len(s.drain.Cuts) != 1 {
		t.Fatalf("Cuts = %+v, want exactly one", s.drain.Cuts)
	}
	if got := s.drain.Cuts[0].Describe(drain.Restart); !strings.Contains(got, "HttpTimeout") {
		t.Errorf("description of the cut = %q, want it to name HttpTimeout", got)
	}
}

func TestRestartStopsServingHalfACallTimeoutBeforeAnExplicitLimit(t *testing.T) {
	t.Parallel()
	v := victim(0)
	open := drain.Report{Served: 1}
	for _, timeouts := range []drain.Timeouts{
		{Operator: new(100 * time.Second)},
		{Idle: 30 * time.Second, Manual: 100 * time.Second, ManualIsExplicit: true},
		{Idle: 100 * time.Second, IdleIsExplicit: true, Manual: 300 * time.Second},
	} {
		servingScript(t, timeouts).advanceClock(37*time.Second-1).step(drain.Wait, "1 open", v).expectServes(true).
			advanceClock(1).step(drain.Publish, "", v).expectServes(false).
			edgeServes(1, open).advanceClock(time.Minute-1).step(drain.Wait, "1 open", v).
			advanceClock(1).step(drain.Publish, "", v).
			edgeServes(1, open).rereadEdgeList().step(drain.Stop, "", v)
	}
}

func TestRestartWithAShortTimeoutNeverServes(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := nestedScript(t, drain.Restart, drain.Timeouts{Operator: new(30 * time.Second)})
	s.in.Replicas[0].IsReady = true
	for range 30 {
		s.edgesReport(v, 1, 0).step(drain.Wait, "1 open", v).expectServes(false).advanceClock(time.Second)
	}
}

// switchScript returns a group switch in which one request has been open for just under half of the call timeout.
func switchScript(t *testing.T) *script {
	t.Helper()
	v := victim(0)
	s := nestedScript(t, drain.GroupSwitch, defaultTimeouts)
	s.in.Replicas[0].IsReady = true
	return s.edgesReport(v, 1, 0).advanceClock(time.Minute-1).step(drain.Wait, "1 open", v).expectServes(false)
}

func TestHolderServesWhileAnEarlierRequestOutlastsHalfTheCallTimeout(t *testing.T) {
	t.Parallel()
	v := victim(0)
	busy := drain.Report{Served: 5}
	switchScript(t).expectClosure(v, drain.CloseNone, 1).advanceClock(1).step(drain.Wait, "1 open", v).expectServes(true).
		edgeServes(1, busy).advanceClock(time.Minute).step(drain.Wait, "1 open", v).expectServes(true).
		edgeServes(0, busy).step(drain.Publish, "", v).expectServes(false).
		edgeServes(0, busy).step(drain.Wait, "5 open", v).expectServes(false).
		edgesReport(v, 0, 0).step(drain.Publish, "", v).edgesReport(v, 0, 0).rereadEdgeList().step(drain.Stop, "", v)
}

func TestHolderDoesNotServeForACallThatItsDrainHasAdmitted(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := switchScript(t)
	report := s.reports["edge-0/"+v.Name]
	report.Admitted = report.OpenCalls
	s.reports["edge-0/"+v.Name] = report
	s.advanceClock(time.Minute).step(drain.Wait, "1 open", v).expectServes(false)
}

func TestServingEndsForAPauseOrForce(t *testing.T) {
	t.Parallel()
	for _, limits := range []drain.Limits{
		drain.LimitsFor(drain.Pause, defaultTimeouts),
		drain.LimitsFor(drain.Restart, drain.Timeouts{Operator: new(time.Duration)}),
	} {
		s := servingScript(t, defaultTimeouts)
		s.in.Limits = limits
		s.step(drain.Publish, "", victim(0)).expectServes(false).step(drain.Wait, "to stop routing", victim(0))
	}
}

func TestAllReadyReplicasServeWhileOneHasARequest(t *testing.T) {
	t.Parallel()
	s := newScript(t, 2)
	s.in.Limits = drain.LimitsFor(drain.Restart, defaultTimeouts)
	s.in.StopAllAtOnce = true
	s.in.Replicas[0].IsReady = true
	s.step(drain.Publish, "", victim(0), victim(1)).edgesReport(victim(0), 0, 0).edgesReport(victim(1), 1, 0).
		advanceClock(3*time.Second).step(drain.Wait, "1 open on fn-hello-1", victim(0), victim(1)).expectServes(true)
	if s.orders(victim(1)).Serves {
		t.Error("Serves of the unready replica = true, want false")
	}
}
