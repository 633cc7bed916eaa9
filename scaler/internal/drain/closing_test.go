package drain_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edgesReport records that edge-0 has requests and connections on a victim, and that edge-1 has nothing.
func (s *script) edgesReport(v drain.Victim, requests, connections int) *script {
	s.edgeReports("edge-1", v, 0).edgeReports("edge-0", v, requests+connections)
	report := s.reports["edge-0/"+v.Name]
	report.Connections = connections
	s.reports["edge-0/"+v.Name] = report
	return s
}

// expectClosure checks what the edges must close, and when the next step is due. Zero means that none is.
func (s *script) expectClosure(v drain.Victim, want wire.Closure, nextStepIn time.Duration) *script {
	s.t.Helper()
	var wantAt time.Time
	if nextStepIn > 0 {
		wantAt = s.now.Add(nextStepIn)
	}
	if got := s.orders(v).Closure; got != want {
		s.t.Fatalf("Closure of %s = %v, want %v", v.Name, got, want)
	}
	if !s.drain.NextStepAt.Equal(wantAt) {
		s.t.Fatalf("NextStepAt = %v, want %v", s.drain.NextStepAt, wantAt)
	}
	return s
}

// timedOutScript returns a drain whose timeout has just passed with a request and a connection open.
func timedOutScript(t *testing.T) *script {
	t.Helper()
	v := victim(0)
	return newScript(t, 1).setTarget(0).step(drain.Publish, "", v).edgesReport(v, 1, 1).
		advanceClock(29*time.Second).step(drain.Wait, "2 open", v).expectClosure(v, drain.CloseNone, time.Second).
		advanceClock(time.Second).rereadEdgeList()
}

func TestConnectionsCloseBeforeTimedOutVictimStops(t *testing.T) {
	t.Parallel()
	v := victim(0)
	timedOutScript(t).step(drain.Wait, "the edges to close", v).expectClosure(v, drain.CloseAll, 2*time.Second).
		edgesReport(v, 1, 0).step(drain.Stop, "", v).expectClosure(v, drain.CloseAll, 0)
}

func TestStuckEdgeDelaysStopOnlyBriefly(t *testing.T) {
	t.Parallel()
	v := victim(0)
	timedOutScript(t).step(drain.Wait, "the edges to close", v).
		advanceClock(time.Second).step(drain.Wait, "the edges to close", v).expectClosure(v, drain.CloseAll, time.Second).
		advanceClock(time.Second).step(drain.Stop, "", v)
}

func TestConnectionsStayOpenWhileVictimCannotStop(t *testing.T) {
	t.Parallel()
	v := victim(0)
	s := timedOutScript(t)
	s.in.NeedsIdleCheck = true
	s.step(drain.Wait, "idle check", v).expectClosure(v, drain.CloseNone, 0)
	s.in.Replicas[0].IdlePassedAt = s.now
	s.in.ScaleDownBlocker = "an edge has vanished"
	s.step(drain.Wait, "vanished", v).expectClosure(v, drain.CloseNone, 0)
	s.in.ScaleDownBlocker = ""
	s.step(drain.Wait, "the edges to close", v).expectClosure(v, drain.CloseAll, 2*time.Second)
}

func TestAutoscalingClosesUpgradesAndStillAwaitsRequests(t *testing.T) {
	t.Parallel()
	v := victim(1)
	s := newScript(t, 2)
	s.in.Limits = drain.LimitsFor(drain.Autoscale, drain.Timeouts{Idle: time.Second, Manual: time.Minute})
	s.in.Replicas[0].OpenCalls = 5
	s.in.Replicas[1].OpenCalls = 2
	s.setTarget(1).step(drain.Publish, "", v).edgesReport(v, 1, 1).
		advanceClock(59*time.Second).step(drain.Wait, "2 open", v).expectClosure(v, drain.CloseNone, time.Second).
		advanceClock(time.Second).step(drain.Wait, "2 open", v).expectClosure(v, drain.CloseUpgraded, 0).
		edgesReport(v, 1, 0).advanceClock(10*time.Hour).step(drain.Wait, "1 open", v).
		edgesReport(v, 0, 0).rereadEdgeList().step(drain.Stop, "", v)
}
