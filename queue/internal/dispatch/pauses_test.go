package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// pauseFor pauses a function for d and then resumes it. Halfway through, it calls meanwhile and simulates a
// leader change.
func (fx *fixture) pauseFor(subject string, d time.Duration, meanwhile func()) {
	store := func(ops ...*wire.Op) {
		for _, op := range ops {
			set := op.GetSetScale()
			fx.commit(raftcmd.SetOverride{
				Function: set.GetFunction(), Replicas: set.GetReplicas(), UntilUnixMs: fx.now.UnixMilli() + int64(set.GetForMs()),
			})
		}
	}
	start := fx.now.UnixMilli()
	store(hold.PauseOp(subject))
	fx.advanceClock(d / 2)
	meanwhile()
	fx.changeLeader()
	fx.advanceClock(d / 2)
	store(hold.ResumeOps(hold.Pause{Subject: subject, Start: start})...)
}

func TestPauseDoesNotCountTowardsMaximumAge(t *testing.T) {
	t.Parallel()
	for _, subject := range []string{"f", "f.shop"} {
		fx := newFixture(t)
		fx.setFunction("f", 1, 1)
		fx.setFunction("other", 1, 1)
		accept := func(function string) raftcmd.ID {
			return fx.acceptWith(function, raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(10 * time.Second)})
		}
		want := func(when string, id raftcmd.ID, state fsm.State) {
			t.Helper()
			if got := fx.getCall(id).State; got != state {
				t.Fatalf("%s, %s: the call is %v, want %v", subject, when, got, state)
			}
		}
		before, other := accept("f"), accept("other")
		var during raftcmd.ID
		fx.advanceClock(4 * time.Second)
		fx.pauseFor(subject, time.Hour, func() { during = accept("f") })
		want("another function", other, fsm.Dead)
		fx.advanceClock(2 * time.Second)
		fx.pauseFor(subject, time.Minute, func() {})
		fx.advanceClock(4 * time.Second)
		want("after 10 s outside pauses", before, fsm.Queued)
		fx.advanceClock(time.Millisecond)
		want("after more than 10 s", before, fsm.Dead)
		fx.advanceClock(4*time.Second - time.Millisecond)
		want("accepted during a pause, after 10 s", during, fsm.Queued)
		fx.advanceClock(time.Millisecond)
		want("accepted during a pause, after more than 10 s", during, fsm.Dead)
	}
}

func TestCallIsRetriedWithinItsExtendedAge(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("f", 1, 1)
	id := fx.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: fx.unixMsAfter(time.Minute)})
	fx.pauseFor("f", time.Hour, func() {})
	fx.setFunction("f", 1, 1, "f-0")
	edge := fx.connectEdge("edge-0", 10)
	fx.proposeUntilIdle()
	fx.respond(edge, fx.sendGrants(edge)[0], 500)
	fx.proposeUntilIdle()
	if c := fx.getCall(id); c.State != fsm.Waiting || c.Attempts != 1 {
		t.Fatalf("after its first attempt: %+v", c)
	}
}
