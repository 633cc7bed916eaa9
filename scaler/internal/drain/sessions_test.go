package drain_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
)

// sessionScript returns a published drain of one of two replicas that have sessions.
func sessionScript(t *testing.T, reason drain.Reason, timeouts drain.Timeouts) *script {
	t.Helper()
	s := newScript(t, 2).setTarget(1)
	s.in.HasSessions = true
	s.in.Limits = drain.LimitsFor(reason, timeouts)
	return s.step(drain.Publish, "", victim(1))
}

// edgeAdmits records that edge-1 has only admitted requests on the victim.
func (s *script) edgeAdmits(v drain.Victim, requests int) *script {
	report := s.edgeReports("edge-1", v, requests).reports["edge-1/"+v.Name]
	report.Admitted = requests
	s.reports["edge-1/"+v.Name] = report
	return s
}

func (s *script) expectSessions(v drain.Victim, want bool) *script {
	s.t.Helper()
	if got := s.orders(v).KeepsSessions; got != want {
		s.t.Fatalf("the victim keeps its sessions: %v, want %v", got, want)
	}
	return s
}

func TestSessionsStayWhileAnyEdgeHasEarlierWork(t *testing.T) {
	t.Parallel()
	v := victim(1)
	for _, reason := range []drain.Reason{drain.RollingRestart, drain.Override, drain.Autoscale} {
		sessionScript(t, reason, drain.Timeouts{Manual: time.Minute}).expectSessions(v, true).
			edgeAdmits(v, 0).step(drain.Wait, "edge-0 to stop routing", v).expectSessions(v, true).
			edgesReport(v, 0, 1).edgeAdmits(v, 2).step(drain.Wait, "1 open", v).expectSessions(v, true).
			edgesReport(v, 0, 0).rereadEdgeList().step(drain.Publish, "", v).expectSessions(v, false).
			// An edge may have admitted a request after its last report, so those zeros do not count.
			step(drain.Wait, "edge-0 to stop routing", v).
			edgesReport(v, 0, 0).edgeAdmits(v, 1).step(drain.Wait, "1 open", v).expectSessions(v, false).
			edgeAdmits(v, 0).step(drain.Stop, "", v)
	}
}

func TestAdmittedRequestsDoNotDelayClosingOfSilentConnections(t *testing.T) {
	t.Parallel()
	v := victim(1)
	sessionScript(t, drain.RollingRestart, drain.Timeouts{Manual: time.Minute}).
		edgesReport(v, 0, 1).edgeAdmits(v, 1).step(drain.Wait, "open", v).expectClosure(v, drain.CloseSilent, 55*time.Second)
}

func TestAdmittedRequestsGetTheWholeDefaultTimeout(t *testing.T) {
	t.Parallel()
	v := victim(1)
	for _, c := range []struct {
		isExplicit bool
		left       time.Duration
	}{{false, time.Minute}, {true, 5 * time.Second}} {
		sessionScript(t, drain.RollingRestart, drain.Timeouts{Manual: time.Minute, ManualIsExplicit: c.isExplicit}).
			edgesReport(v, 1, 0).advanceClock(55*time.Second-1).step(drain.Wait, "1 open", v).expectSessions(v, true).
			advanceClock(1).step(drain.Publish, "", v).expectSessions(v, false).
			edgesReport(v, 0, 0).edgeAdmits(v, 1).advanceClock(c.left-1).step(drain.Wait, "1 open", v).
			advanceClock(1).rereadEdgeList().step(drain.Stop, "", v)
	}
}

func TestSessionsEndAtOnceIfForcedOrNoReplicaRemains(t *testing.T) {
	t.Parallel()
	sessionScript(t, drain.RollingRestart, drain.Timeouts{Operator: new(time.Duration)}).expectSessions(victim(1), false)
	sessionScript(t, drain.Override, drain.Timeouts{}).setTarget(0).step(drain.Publish, "", victim(0), victim(1)).
		expectSessions(victim(0), false).expectSessions(victim(1), false)
}

func TestSessionsStayWhileACallbackIsDue(t *testing.T) {
	t.Parallel()
	v := victim(1)
	s := sessionScript(t, drain.RollingRestart, drain.Timeouts{Manual: time.Minute})
	s.in.Replicas[1].AwaitsCallbacks = true
	s.edgesReport(v, 0, 0).step(drain.Wait, "the callbacks", v).expectSessions(v, true)
}
