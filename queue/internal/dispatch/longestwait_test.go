package dispatch

import (
	"maps"
	"testing"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestLongestWaitCountsFromDueTime(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.setFunction("asleep", 10, 10)
	want := func(when string, want map[string]time.Duration) {
		t.Helper()
		if got := w.assigner.longestWaits(w.machine, w.now); !maps.Equal(got, want) {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	want("no calls", map[string]time.Duration{})
	delayed := w.acceptWith("asleep", raftcmd.AcceptOptions{NotBeforeUnixMs: w.now.Add(time.Minute).UnixMilli()})
	want("one that is not due yet", map[string]time.Duration{})
	w.advanceClock(10 * time.Second)
	first := w.accept("asleep")
	w.advanceClock(55 * time.Second)
	want("the delayed call is at the head, but due for only five seconds", map[string]time.Duration{"asleep": 55 * time.Second})
	w.commit(raftcmd.Cancel{ID: first})
	want("only the delayed call", map[string]time.Duration{"asleep": 5 * time.Second})
	w.changeLeader()
	want("under a new leader", map[string]time.Duration{"asleep": 5 * time.Second})
	w.commit(raftcmd.Expire{ID: delayed})
	want("dead", map[string]time.Duration{})
	w.advanceClock(time.Hour)
	w.commit(raftcmd.Redrive{DeadCalls: raftcmd.DeadCalls{Function: "asleep", ID: delayed}})
	w.advanceClock(time.Second)
	want("redriven a second ago", map[string]time.Duration{"asleep": time.Second})
}
