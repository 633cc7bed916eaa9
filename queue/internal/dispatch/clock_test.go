package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// wantRunsAfter checks that a waiting call is granted after wait, and not a millisecond earlier.
func (w *fixture) wantRunsAfter(id raftcmd.ID, wait time.Duration) {
	w.t.Helper()
	for _, step := range []struct {
		by   time.Duration
		want fsm.State
	}{{wait - time.Millisecond, fsm.Waiting}, {time.Millisecond, fsm.Running}} {
		w.now = w.now.Add(step.by)
		for _, s := range w.assigner.sessions {
			s.lastSeen = w.now
		}
		w.assigner.recheckWallClock(w.now)
		w.proposeUntilIdle()
		if c := w.getCall(id); c.State != step.want {
			w.t.Fatalf("the call is %+v, want state %d", c, step.want)
		}
	}
}

func TestDelaysKeepTheirDurationAfterClockCorrection(t *testing.T) {
	t.Parallel()
	for _, rewind := range []bool{true, false} { // false simulates a cluster member too old for RewindClock
		w := newFixture(t)
		w.setFunction("f", 1, 1, "f-0")
		correctTime := w.now
		w.now = correctTime.Add(30 * 24 * time.Hour)
		id := w.acceptWith("f", raftcmd.AcceptOptions{NotBeforeUnixMs: w.now.Add(time.Hour).UnixMilli()})
		w.now = correctTime
		if rewind {
			w.commit(raftcmd.RewindClock{ToUnixMs: correctTime.UnixMilli()})
		}
		w.changeLeader()
		e := w.connectEdge("edge-0", 10)
		w.wantRunsAfter(id, time.Hour)
		w.respond(e, w.sendGrants(e)[0], 500)
		w.proposeUntilIdle()
		w.wantRunsAfter(id, 10*time.Second)
	}
}

func TestClockThatWasBehindRunsNoCallEarly(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("f", 1, 1, "f-0")
	correctTime := w.now
	id := w.acceptWith("f", raftcmd.AcceptOptions{NotBeforeUnixMs: correctTime.Add(time.Hour).UnixMilli()})
	w.now = correctTime.Add(-24 * time.Hour)
	w.commit(raftcmd.RewindClock{ToUnixMs: w.now.UnixMilli()})
	w.changeLeader()
	w.now = correctTime
	w.changeLeader()
	w.connectEdge("edge-0", 10)
	w.wantRunsAfter(id, time.Hour)
}
