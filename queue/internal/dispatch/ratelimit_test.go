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
			t.Errorf("%s: %d attempts in a second, want %d to %d", limit, got, want*99/100, want)
		}
	}
}

func TestWaitingForRateIsNeitherDemandNorStall(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "1/1h", 10)
	for range 2 {
		if got := fx.completeAfter(5*time.Hour, edge); got != 1 {
			t.Fatalf("%d attempts after a long pause, want 1", got)
		}
	}
	fx.advanceClock(59*time.Minute, edge)
	fx.changeLeader()
	d := fx.demand()
	if d.GetQueued() != 0 {
		t.Errorf("Queued = %d, want 0", d.GetQueued())
	}
	if d.GetRateLimited() != 8 {
		t.Errorf("RateLimited = %d, want 8", d.GetRateLimited())
	}
	if d.GetNextTryInMs() != 60_000 {
		t.Errorf("NextTryInMs = %d, want 60000", d.GetNextTryInMs())
	}
	if d.GetStall() != nil {
		t.Errorf("Stall = %v, want none", d.GetStall())
	}
	if wait := fx.assigner.longestWaits(fx.machine, fx.now)["f"]; wait != 0 {
		t.Errorf("longest wait = %s, want 0", wait)
	}
}

func TestReplicasThatCannotKeepUpWithRateAreDemand(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "50/1s", 1000)
	for range 30 {
		fx.advanceClock(20*time.Millisecond, edge)
	}
	d := fx.demand()
	if d.GetRunning() != 20 {
		t.Errorf("Running = %d, want 20", d.GetRunning())
	}
	if d.GetQueued() != 50 {
		t.Errorf("Queued = %d, want 50", d.GetQueued())
	}
}

func TestUnsentAttemptDoesNotCountAgainstRate(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "1/1h", 2)
	fx.proposeUntilIdle()
	fx.report(edge, fx.sendGrants(edge)[0], connectionRefused())
	if got := fx.completeAfter(time.Second, edge); got != 1 {
		t.Errorf("%d attempts a second after the refused connection, want 1", got)
	}
}

func TestCallsWaitWhileRateIsInvalid(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "fast", 0)
	if fx.acceptWithDirectGrantAndFault("f", edge, noFault) != nil {
		t.Fatal("the call got a direct grant although the rate is invalid")
	}
	if got := fx.completeAfter(time.Hour, edge); got != 0 {
		t.Fatalf("%d attempts while the rate is invalid, want 0", got)
	}
	d := fx.demand()
	if d.GetQueued() != 0 {
		t.Errorf("Queued while the rate is invalid = %d, want 0", d.GetQueued())
	}
	if d.GetHasNextTry() {
		t.Error("HasNextTry while the rate is invalid = true, want false")
	}
	fx.setRateLimit("")
	if got := fx.completeAfter(0, edge); got != 1 {
		t.Errorf("%d attempts after the rate was removed, want 1", got)
	}
}
