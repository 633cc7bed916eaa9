package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// pauseFor pauses a function for d and then resumes it. Halfway through, it calls meanwhile and simulates a
// leader change.
func (w *fixture) pauseFor(subject string, d time.Duration, meanwhile func()) {
	store := func(ops ...*wire.Op) {
		for _, op := range ops {
			set := op.GetSetScale()
			w.commit(raftcmd.SetOverride{Function: set.GetFunction(), Replicas: set.GetReplicas(), UntilUnixMs: w.now.UnixMilli() + int64(set.GetForMs())})
		}
	}
	start := w.now.UnixMilli()
	store(hold.PauseOp(subject))
	w.advanceClock(d / 2)
	meanwhile()
	w.changeLeader()
	w.advanceClock(d / 2)
	store(hold.ResumeOps(hold.Pause{Subject: subject, Start: start})...)
}

func TestPauseDoesNotCountTowardsMaximumAge(t *testing.T) {
	t.Parallel()
	for _, subject := range []string{"f", "f.shop"} {
		w := newFixture(t)
		w.setFunction("f", 1, 1)
		w.setFunction("other", 1, 1)
		accept := func(function string) raftcmd.ID {
			return w.acceptWith(function, raftcmd.AcceptOptions{ExpireUnixMs: w.unixMsAfter(10 * time.Second)})
		}
		want := func(when string, id raftcmd.ID, state fsm.State) {
			t.Helper()
			if got := w.getCall(id).State; got != state {
				t.Fatalf("%s, %s: the call is %v, want %v", subject, when, got, state)
			}
		}
		before, other := accept("f"), accept("other")
		var during raftcmd.ID
		w.advanceClock(4 * time.Second)
		w.pauseFor(subject, time.Hour, func() { during = accept("f") })
		want("another function", other, fsm.Dead)
		w.advanceClock(2 * time.Second)
		w.pauseFor(subject, time.Minute, func() {})
		w.advanceClock(4 * time.Second)
		want("after 10 s outside pauses", before, fsm.Queued)
		w.advanceClock(time.Millisecond)
		want("after more than 10 s", before, fsm.Dead)
		w.advanceClock(4*time.Second - time.Millisecond)
		want("accepted during a pause, after 10 s", during, fsm.Queued)
		w.advanceClock(time.Millisecond)
		want("accepted during a pause, after more than 10 s", during, fsm.Dead)
	}
}

func TestCallIsRetriedWithinItsExtendedAge(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1)
	id := w.acceptWith("f", raftcmd.AcceptOptions{ExpireUnixMs: w.unixMsAfter(time.Minute)})
	w.pauseFor("f", time.Hour, func() {})
	w.setFunction("f", 1, 1, "f-0")
	edge := w.connectEdge("edge-0", 10)
	w.proposeUntilIdle()
	w.respond(edge, w.sendGrants(edge)[0], 500)
	w.proposeUntilIdle()
	if c := w.getCall(id); c.State != fsm.Waiting || c.Attempts != 1 {
		t.Fatalf("after its first attempt: %+v", c)
	}
}
