package dispatch

import (
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func noResponse(reason string) *wire.TryResult {
	return &wire.TryResult{Outcome: wire.TryOutcome_TRY_OUTCOME_NO_ANSWER, Error: reason}
}

func connectionRefused() *wire.TryResult {
	result := noResponse("connection refused")
	result.Unsent = true
	return result
}

func (fx *fixture) report(s *session, att *attempt, result *wire.TryResult) {
	result.Id = att.ID[:]
	result.Fence = att.Fence
	fx.assigner.handleResult(s, result, fx.now)
}

// newSingleReplica returns a fixture with the function f, an edge, and queued calls.
func newSingleReplica(t *testing.T, limit, calls int) (fx *fixture, edge *session, ids []raftcmd.ID) {
	t.Helper()
	fx = newFixture(t)
	fx.setFunction("f", limit, limit, "f-0")
	for range calls {
		ids = append(ids, fx.acceptCall("f"))
	}
	return fx, fx.connectEdge("edge-0", 100), ids
}

// awaitGrants advances the clock to the next grants, which must come within the timeout.
func (fx *fixture) awaitGrants(edge *session, timeout time.Duration) []*attempt {
	fx.t.Helper()
	for deadline := fx.now.Add(timeout); !fx.now.After(deadline); fx.now = fx.assigner.nextTickTime() {
		fx.advanceClock(0, edge)
		if grants := fx.sendGrants(edge); len(grants) > 0 {
			return grants
		}
	}
	fx.t.Fatalf("no grant within %s", timeout)
	return nil
}

// acceptCalls accepts count calls of f, and returns the attempts that start at once.
func (fx *fixture) acceptCalls(edge *session, count int) []*attempt {
	for range count {
		fx.acceptCall("f")
	}
	fx.advanceClock(0, edge)
	return fx.sendGrants(edge)
}

func TestOneRefusedCallSlowsNoOthers(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 10, 1)
	fx.respondBusy(edge, fx.awaitGrants(edge, 0)[0], 429, time.Minute)
	if got := len(fx.acceptCalls(edge, 20)); got != 10 {
		t.Errorf("%d calls run at once, want 10", got)
	}
}

func TestThrottleEndsOnceNoCallHasWaitedForTenSeconds(t *testing.T) {
	t.Parallel()
	for idle, want := range map[time.Duration]int{9 * time.Second: 1, 10 * time.Second: 10} {
		fx, edge, _ := newSingleReplica(t, 10, 0)
		fx.throttleReplica(edge, 429, time.Minute)
		fx.advanceClock(idle, edge)
		if got := len(fx.acceptCalls(edge, 20)); got != want {
			t.Errorf("after %s, %d calls start at once, want %d", idle, got, want)
		}
	}
}

func TestThrottleLastsWhileCallsWaitAndRisesEachSecond(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 10, 100)
	for _, att := range fx.awaitGrants(edge, 0)[1:] { // the replica takes one call, which runs for long
		fx.respondBusy(edge, att, 429, 10*time.Minute)
	}
	for second := range 24 {
		fx.advanceClock(time.Second, edge)
		grants := fx.sendGrants(edge)
		if len(grants) != 1 {
			t.Fatalf("%d calls start in second %d, want 1", len(grants), second)
		}
		if second < 15 { // after that, the replica has room for all
			fx.respondBusy(edge, grants[0], 429, 10*time.Minute)
		}
	}
	if got := fx.assigner.queues["f"].usedSlots; got != 10 {
		t.Errorf("%d calls run at once, want 10", got)
	}
}

func TestFullReplicaMakesFewCallsWaitForItsRetryAfter(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 10, 0)
	var running *attempt
	refusals := 0
	for range 39 { // each call takes 2 s, and more of them arrive
		for second := range 2 {
			for _, att := range slices.Backward(fx.acceptCalls(edge, 1)) { // a probe may overtake the call before it
				if running == nil {
					running = att
					continue
				}
				refusals++
				fx.respondBusy(edge, att, 503, time.Minute)
			}
			fx.advanceClock(time.Second, edge)
			if second == 1 {
				fx.respond(edge, running, 200)
				running = nil
				fx.proposeUntilIdle()
			}
		}
	}
	if refusals > 4 {
		t.Errorf("%d calls wait for Retry-After, want at most 4", refusals)
	}
}

func TestAnotherCallFollowsRefusalBesideLongCall(t *testing.T) {
	t.Parallel()
	fx, edge, ids := newSingleReplica(t, 2, 3)
	fx.respondBusy(edge, fx.awaitGrants(edge, 0)[1], 429, time.Second)
	if att := fx.awaitGrants(edge, 10*time.Second)[0]; att.ID != ids[2] {
		t.Errorf("got call %s, want the untried one", att.ID)
	}
}

func TestRepeatedRefusalsDoNotSlowOtherCalls(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 4, 5)
	refuseAgain := func() {
		for range 21 {
			for _, att := range fx.awaitGrants(edge, time.Hour) {
				fx.respondBusy(edge, att, 429, time.Minute)
			}
		}
	}
	refuseAgain()
	for range 4 * responsesPerProbe {
		id := fx.acceptCall("f")
		for fx.getCall(id).State != fsm.Succeeded {
			for _, att := range fx.awaitGrants(edge, 0) {
				if att.ID == id {
					fx.respond(edge, att, 200)
				} else {
					fx.respondBusy(edge, att, 429, time.Minute)
				}
			}
			fx.proposeUntilIdle()
		}
	}
	refuseAgain()
	for range 4 {
		fx.acceptCall("f")
	}
	if grants := fx.awaitGrants(edge, 0); len(grants) != 4 {
		t.Errorf("%d calls run at once, want 4", len(grants))
	}
}

func TestUnsentAttemptsCountOnlyIfFunctionNeverListens(t *testing.T) {
	t.Parallel()
	for hasListened, want := range map[bool]fsm.State{true: fsm.Queued, false: fsm.Dead} {
		fx, edge, _ := newSingleReplica(t, 1, 0)
		if hasListened {
			fx.acceptCall("f")
			fx.respond(edge, fx.awaitGrants(edge, 0)[0], 200)
		}
		id := fx.acceptCall("f")
		for start := fx.now; fx.now.Sub(start) < time.Minute && fx.getCall(id).State != fsm.Dead; {
			fx.report(edge, fx.awaitGrants(edge, time.Minute)[0], connectionRefused())
			fx.proposeUntilIdle()
		}
		if c := fx.getCall(id); c.State != want {
			t.Errorf("hasListened=%t: the call is %s, want %s: %+v", hasListened, stateName(c.State), stateName(want), c)
		}
	}
}

func TestCallsThatAwaitedCallbacksOfCrashedProcessAreRetriedApart(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 5, 3)
	fx.setRetryDelays(0)
	startProcess := func(instance string) {
		f := fx.functions["f"]
		f.Instances = map[string]string{"f-0": instance}
		fx.assigner.setFunction(f, true, fx.now)
	}
	startProcess("first")
	for _, att := range fx.awaitGrants(edge, 0) {
		fx.respond(edge, att, 202)
	}
	fx.proposeUntilIdle()
	startProcess("second")
	if grants := fx.awaitGrants(edge, time.Hour); len(grants) != 1 {
		t.Errorf("%d calls are retried at once, want 1", len(grants))
	}
}

func TestStallNamesItsCause(t *testing.T) {
	t.Parallel()
	const answered = wire.TryOutcome_TRY_OUTCOME_ANSWERED
	for cause, result := range map[string]*wire.TryResult{
		wire.StallBusy:        {Outcome: answered, Status: 429, RetryAfterMs: 600_000},
		wire.StallFailing:     {Outcome: answered, Status: 500},
		wire.StallNoCallback:  {Outcome: answered, Status: 202},
		wire.StallNoResponse:  noResponse("no response in time"),
		wire.StallUnreachable: connectionRefused(),
		"":                    {Outcome: answered, Status: 200},
	} {
		fx, edge, _ := newSingleReplica(t, 1, 20)
		for range 8 {
			fx.assigner.takeDemand(true, fx.now)
			for _, att := range fx.sendGrants(edge) {
				fx.report(edge, att, result)
			}
			fx.advanceClock(time.Second, edge)
		}
		got := fx.assigner.demandSnapshot(fx.now)[0].GetStall()
		if cause == "" && got.GetDurationMs() > 0 {
			t.Errorf("stall of a moving queue = %v, want none", got)
		}
		if cause != "" && got.GetCause() != cause {
			t.Errorf("cause of the stall = %q, want %q", got.GetCause(), cause)
		}
		if cause != "" && got.GetDurationMs() != 8000 {
			t.Errorf("%s: the stall has lasted %d ms, want 8000", cause, got.GetDurationMs())
		}
	}
}

func TestReplicaThatRefusesEverythingGetsOneUntriedCallPerSecond(t *testing.T) {
	t.Parallel()
	fx, edge, ids := newSingleReplica(t, 1, 50)
	for i, id := range ids {
		previousAt := fx.now
		att := fx.awaitGrants(edge, time.Second)[0]
		if att.ID != id {
			t.Fatalf("attempt %d is for call %s, want the oldest untried call, %s", i, att.ID, id)
		}
		if gap := fx.now.Sub(previousAt); i >= 8 && gap != time.Second { // the first intervals are shorter
			t.Fatalf("attempt %d came %s after the previous one, want 1s", i, gap)
		}
		fx.respondBusy(edge, att, 429, time.Minute)
	}
}
