package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// wantRunsAfter checks that a delayed call starts running after delay, and not a millisecond earlier.
func (fx *fixture) wantRunsAfter(id raftcmd.ID, delay time.Duration) {
	fx.t.Helper()
	for _, step := range []struct {
		advanceBy time.Duration
		want      fsm.State
	}{{delay - time.Millisecond, fsm.Delayed}, {time.Millisecond, fsm.Running}} {
		fx.now = fx.now.Add(step.advanceBy)
		for _, s := range fx.assigner.sessions {
			// Keep the edge's session from expiring.
			s.lastSeenAt = fx.now
		}
		fx.assigner.recheckWallClock(fx.now)
		fx.proposeUntilIdle()
		if c := fx.getCall(id); c.State != step.want {
			fx.t.Fatalf("the call is %+v, want state %d", c, step.want)
		}
	}
}

// A call is accepted while the leader's wall clock is 30 days ahead, and the clock is then corrected. The
// state machine has its own clock, which only advances unless a RewindClock command sets it back.
func TestDelaysKeepTheirDurationAfterClockCorrection(t *testing.T) {
	t.Parallel()
	for _, rewindsClock := range []bool{true, false} { // false simulates a cluster member too old for RewindClock
		fx := newFixture(t)
		// The function has the replica f-0, and a concurrency limit of 1, both overall and per replica.
		fx.setFunction("f", 1, 1, "f-0")
		correctTime := fx.now
		fx.now = correctTime.Add(30 * 24 * time.Hour)
		id := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{NotBeforeUnixMs: fx.now.Add(time.Hour).UnixMilli()})
		fx.now = correctTime
		if rewindsClock {
			fx.commit(raftcmd.RewindClock{ToUnixMs: correctTime.UnixMilli()})
		}
		fx.changeLeader()
		// The edge can make 10 attempts at a time.
		edge := fx.connectEdge("edge-0", 10)
		fx.wantRunsAfter(id, time.Hour)
		// The edge receives the call and reports HTTP status 500, which the function retries after 10 s.
		fx.respond(edge, fx.sendGrants(edge)[0], 500)
		fx.proposeUntilIdle()
		fx.wantRunsAfter(id, 10*time.Second)
	}
}

// The leader's wall clock is wrongly set back by a day, and the state machine's clock is rewound to match.
// Once the wall clock is corrected, a delayed call must still run at the time that its caller asked for.
func TestClockThatWasBehindRunsNoCallEarly(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1, "f-0")
	correctTime := fx.now
	id := fx.acceptCallWithOptions("f", raftcmd.AcceptOptions{NotBeforeUnixMs: correctTime.Add(time.Hour).UnixMilli()})
	fx.now = correctTime.Add(-24 * time.Hour)
	fx.commit(raftcmd.RewindClock{ToUnixMs: fx.now.UnixMilli()})
	fx.changeLeader()
	fx.now = correctTime
	fx.changeLeader()
	fx.connectEdge("edge-0", 10)
	fx.wantRunsAfter(id, time.Hour)
}
