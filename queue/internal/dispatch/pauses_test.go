package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// pauseFor pauses a function for d and then resumes it. Halfway through, it calls duringPause and simulates a
// leader change.
//
// The queue has no command for pauses. Package hold encodes them as overrides of a replica count, under
// reserved function names, so pauseFor commits such overrides.
func (fx *fixture) pauseFor(pausedName string, d time.Duration, duringPause func()) {
	commitOverrides := func(ops ...*wire.Op) {
		for _, op := range ops {
			override := op.GetSetScale()
			fx.commit(raftcmd.SetOverride{
				Function:    override.GetFunction(),
				Replicas:    override.GetReplicas(),
				UntilUnixMs: fx.now.UnixMilli() + int64(override.GetForMs()),
			})
		}
	}
	startMs := fx.now.UnixMilli()
	commitOverrides(hold.PauseOp(pausedName))
	fx.advanceClock(d / 2)
	duringPause()
	fx.changeLeader()
	fx.advanceClock(d / 2)
	commitOverrides(hold.ResumeOps(hold.Pause{Subject: pausedName, Start: startMs})...)
}

// A call that is still queued at its maximum age (ExpireUnixMs) fails permanently, with the state fsm.Dead.
func TestPauseDoesNotCountTowardsMaximumAge(t *testing.T) {
	t.Parallel()
	// A pause may name the function with or without a namespace ("shop").
	for _, pausedName := range []string{"f", "f.shop"} {
		fx := newFixture(t)
		// The arguments 1, 1 are the function's concurrency limits, in total and per replica. No ready
		// replica is listed after them, so calls stay queued.
		fx.setFunction("f", 1, 1)
		fx.setFunction("other", 1, 1)
		accept := func(function string) raftcmd.ID {
			return fx.acceptCallWithOptions(function, raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(10 * time.Second)})
		}
		checkState := func(scenario string, id raftcmd.ID, state fsm.State) {
			t.Helper()
			if got := fx.getCall(id).State; got != state {
				t.Fatalf("%s, %s: the call is %v, want %v", pausedName, scenario, got, state)
			}
		}
		acceptedBeforePause, otherFunctionCall := accept("f"), accept("other")
		var acceptedDuringPause raftcmd.ID
		fx.advanceClock(4 * time.Second)
		fx.pauseFor(pausedName, time.Hour, func() { acceptedDuringPause = accept("f") })
		checkState("another function", otherFunctionCall, fsm.Dead)
		fx.advanceClock(2 * time.Second)
		fx.pauseFor(pausedName, time.Minute, func() {})
		fx.advanceClock(4 * time.Second)
		checkState("after 10 s outside pauses", acceptedBeforePause, fsm.Queued)
		fx.advanceClock(time.Millisecond)
		checkState("after more than 10 s", acceptedBeforePause, fsm.Dead)
		fx.advanceClock(4*time.Second - time.Millisecond)
		checkState("accepted during a pause, after 10 s", acceptedDuringPause, fsm.Queued)
		fx.advanceClock(time.Millisecond)
		checkState("accepted during a pause, after more than 10 s", acceptedDuringPause, fsm.Dead)
	}
}

func TestPauseExtendsMaximumAgeForRetries(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1)
	id := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(time.Minute)})
	fx.pauseFor("f", time.Hour, func() {})
	// The replica f-0 becomes ready, and an edge with capacity for 10 attempts connects.
	fx.setFunction("f", 1, 1, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	// sendGrants returns the attempts that the edge was told to make. The fixture's functions retry status
	// 500.
	fx.respond(edge, fx.sendGrants(edge)[0], 500)
	fx.proposeUntilIdle()
	fx.wantState("after its first attempt, the call", id, fsm.Delayed)
	fx.wantAttempts(id, 1)
}
