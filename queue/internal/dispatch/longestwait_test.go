package dispatch

import (
	"maps"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestLongestWaitCountsFromDueTime(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.setFunction("asleep", 10, 10)
	want := func(when string, want map[string]time.Duration) {
		t.Helper()
		if got := fx.assigner.longestWaits(fx.machine, fx.now); !maps.Equal(got, want) {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	want("no calls", map[string]time.Duration{})
	delayed := fx.acceptWith("asleep", raftcmd.AcceptOptions{NotBeforeUnixMs: fx.now.Add(time.Minute).UnixMilli()})
	want("one that is not due yet", map[string]time.Duration{})
	fx.advanceClock(10 * time.Second)
	first := fx.accept("asleep")
	fx.advanceClock(55 * time.Second)
	want("the delayed call is at the head, but due for only five seconds",
		map[string]time.Duration{"asleep": 55 * time.Second})
	fx.commit(raftcmd.Cancel{ID: first})
	want("only the delayed call", map[string]time.Duration{"asleep": 5 * time.Second})
	fx.changeLeader()
	want("under a new leader", map[string]time.Duration{"asleep": 5 * time.Second})
	fx.commit(raftcmd.Expire{ID: delayed})
	want("dead", map[string]time.Duration{})
	fx.advanceClock(time.Hour)
	fx.commit(raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "asleep", ID: delayed}})
	fx.advanceClock(time.Second)
	want("redriven a second ago", map[string]time.Duration{"asleep": time.Second})
}
