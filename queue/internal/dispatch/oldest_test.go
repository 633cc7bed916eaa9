package dispatch

import (
	"maps"
	"testing"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestHowLongTheOldestCallHasBeenDue(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.function("asleep", 10, 10)
	want := func(when string, want map[string]time.Duration) {
		t.Helper()
		if got := w.assigner.oldest(w.machine, w.now); !maps.Equal(got, want) {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	want("no calls", map[string]time.Duration{})
	delayed := w.acceptWith("asleep", raftcmd.AcceptOptions{NotBeforeUnixMs: w.now.Add(time.Minute).UnixMilli()})
	want("one that is not due yet", map[string]time.Duration{})
	w.pass(10 * time.Second)
	first := w.accept("asleep")
	w.pass(55 * time.Second)
	want("the delayed one is the first, and due for five seconds", map[string]time.Duration{"asleep": 55 * time.Second})
	w.commit(raftcmd.Cancel{ID: first})
	want("it alone", map[string]time.Duration{"asleep": 5 * time.Second})
	w.newLeader()
	want("under a new leader", map[string]time.Duration{"asleep": 5 * time.Second})
	w.commit(raftcmd.Expire{ID: delayed})
	want("dead", map[string]time.Duration{})
	w.pass(time.Hour)
	w.commit(raftcmd.Redrive{DeadCalls: raftcmd.DeadCalls{Function: "asleep", ID: delayed}})
	w.pass(time.Second)
	want("put back a second ago", map[string]time.Duration{"asleep": time.Second})
}
