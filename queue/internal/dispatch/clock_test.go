package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// wantRunsAfter checks that a waiting call is granted after wait, and not a millisecond earlier.
func (w *world) wantRunsAfter(id raftcmd.ID, wait time.Duration) {
	w.t.Helper()
	for _, step := range []struct {
		by   time.Duration
		want fsm.State
	}{{wait - time.Millisecond, fsm.Waiting}, {time.Millisecond, fsm.Running}} {
		w.now = w.now.Add(step.by)
		for _, s := range w.assigner.sessions {
			s.seen = w.now
		}
		w.assigner.recheck(w.now)
		w.propose()
		if c := w.state(id); c.State != step.want {
			w.t.Fatalf("the call is %+v, want state %d", c, step.want)
		}
	}
}

func TestDelaysAndRetriesStampedAheadWaitTheirOwnTime(t *testing.T) {
	t.Parallel()
	for _, rewind := range []bool{true, false} { // false: an older member prevents it
		w := newWorld(t)
		w.function("f", 1, 1, "f-0")
		right := w.now
		w.now = right.Add(30 * 24 * time.Hour)
		id := w.acceptWith("f", raftcmd.AcceptOptions{NotBeforeUnixMs: w.now.Add(time.Hour).UnixMilli()})
		w.now = right
		if rewind {
			w.commit(raftcmd.RewindClock{ToUnixMs: right.UnixMilli()})
		}
		w.newLeader()
		e := w.edge("edge-0", 10)
		w.wantRunsAfter(id, time.Hour)
		w.answer(e, w.sent(e)[0], 500)
		w.propose()
		w.wantRunsAfter(id, 10*time.Second)
	}
}

func TestAClockThatWasBehindRunsNoCallEarly(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.function("f", 1, 1, "f-0")
	right := w.now
	id := w.acceptWith("f", raftcmd.AcceptOptions{NotBeforeUnixMs: right.Add(time.Hour).UnixMilli()})
	w.now = right.Add(-24 * time.Hour)
	w.commit(raftcmd.RewindClock{ToUnixMs: w.now.UnixMilli()})
	w.newLeader()
	w.now = right
	w.newLeader()
	w.edge("edge-0", 10)
	w.wantRunsAfter(id, time.Hour)
}
