package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (fx *fixture) setRateLimit(limit function.RateLimit) {
	fx.functions["f"].Spec.Configuration.DefaultAsync.RateLimit = limit
	fx.assigner.setFunction(fx.functions["f"], true, fx.now)
}

func newRateFixture(t *testing.T, limit function.RateLimit, calls int) (*fixture, *session) {
	fx := newFixture(t)
	fx.setFunction("f", 100, 20, "f-0")
	fx.setRateLimit(limit)
	for range calls {
		fx.acceptCall("f")
	}
	return fx, fx.connectEdge("edge-0", 100)
}

// completeAfter advances the clock, lets the attempts that then start succeed, and returns their number.
func (fx *fixture) completeAfter(d time.Duration, edge *session) int {
	fx.advanceClock(d, edge)
	grants := fx.sendGrants(edge)
	for _, att := range grants {
		fx.respond(edge, att, 200)
	}
	fx.proposeUntilIdle()
	return len(grants)
}

func (fx *fixture) demand() *wire.FunctionDemand { return fx.assigner.demandSnapshot(fx.now)[0] }

func TestRateIsReachedWithLateTimers(t *testing.T) {
	t.Parallel()
	for limit, want := range map[function.RateLimit]int{"50/s": 50, "2000/s": 2000} {
		fx, edge := newRateFixture(t, limit, 2*want)
		got := 0
		for range 333 {
			got += fx.completeAfter(3*time.Millisecond, edge)
		}
		if got > want || got < want*99/100 {
			t.Errorf("%s: %d attempts in a second", limit, got)
		}
	}
}

func TestWaitingForRateIsNeitherDemandNorStall(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "1/1h", 10)
	for range 2 {
		if got := fx.completeAfter(5*time.Hour, edge); got != 1 {
			t.Fatalf("%d attempts after a long pause", got)
		}
	}
	fx.advanceClock(59*time.Minute, edge)
	fx.changeLeader()
	d := fx.demand()
	if d.GetQueued() != 0 || d.GetRateLimited() != 8 || d.GetNextTryInMs() != 60_000 || d.GetStall() != nil ||
		fx.assigner.longestWaits(fx.machine, fx.now)["f"] != 0 {
		t.Errorf("demand: %v", d)
	}
}

func TestReplicasThatCannotKeepUpWithRateAreDemand(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "50/1s", 1000)
	for range 30 {
		fx.advanceClock(20*time.Millisecond, edge)
	}
	if d := fx.demand(); d.GetRunning() != 20 || d.GetQueued() != 50 {
		t.Errorf("demand: %v", d)
	}
}

func TestUnsentAttemptDoesNotCountAgainstRate(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "1/1h", 2)
	fx.proposeUntilIdle()
	fx.report(edge, fx.sendGrants(edge)[0], connectionRefused())
	if got := fx.completeAfter(time.Second, edge); got != 1 {
		t.Errorf("%d attempts", got)
	}
}

func TestCallsWaitWhileRateIsInvalid(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "fast", 0)
	if fx.acceptWithDirectGrantAndFault("f", edge, noFault) != nil || fx.completeAfter(time.Hour, edge) != 0 {
		t.Fatal("the call has started")
	}
	if d := fx.demand(); d.GetQueued() != 0 || d.GetHasNextTry() {
		t.Errorf("demand: %v", d)
	}
	fx.setRateLimit("")
	if fx.completeAfter(0, edge) != 1 {
		t.Error("the call still waits")
	}
}
