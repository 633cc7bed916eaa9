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
	// The function has concurrency limits of 10 but no replica, so its calls stay queued.
	fx.setFunction("asleep", 10, 10)
	// checkWaits compares want with the assigner's longest waits: by function name, the longest time for
	// which a queued call has been due.
	checkWaits := func(scenario string, want map[string]time.Duration) {
		t.Helper()
		if got := fx.assigner.longestWaits(fx.machine, fx.now); !maps.Equal(got, want) {
			t.Errorf("%s: longest waits = %v, want %v", scenario, got, want)
		}
	}
	checkWaits("no calls", map[string]time.Duration{})
	delayed := fx.acceptCallWithOptions("asleep", raftcmd.AcceptOptions{
		NotBeforeUnixMs: fx.now.Add(time.Minute).UnixMilli(),
	})
	checkWaits("a call that is not due yet", map[string]time.Duration{})
	fx.advanceClock(10 * time.Second)
	immediate := fx.acceptCall("asleep")
	fx.advanceClock(55 * time.Second)
	checkWaits("the delayed call is at the head, but due for only five seconds",
		map[string]time.Duration{"asleep": 55 * time.Second})
	fx.commit(raftcmd.Cancel{ID: immediate})
	checkWaits("only the delayed call", map[string]time.Duration{"asleep": 5 * time.Second})
	fx.changeLeader()
	checkWaits("under a new leader", map[string]time.Duration{"asleep": 5 * time.Second})
	fx.commit(raftcmd.Expire{ID: delayed})
	checkWaits("the call is a dead letter", map[string]time.Duration{})
	fx.advanceClock(time.Hour)
	fx.commit(raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "asleep", ID: delayed}})
	fx.advanceClock(time.Second)
	checkWaits("redriven a second ago", map[string]time.Duration{"asleep": time.Second})
}
