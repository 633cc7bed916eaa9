package fsm

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// After the state machine's clock is set back, delayed calls keep their due times and idempotency keys stay
// valid. But a function's last activity is lowered to the new time: only later activity is recorded, so a
// time in the future would hide all new activity.
func TestRewindClockKeepsDeadlinesAndLowersLastActivity(t *testing.T) {
	t.Parallel()
	const correctMs, aheadMs = int64(1e12), int64(2e12)
	m := New()
	apply := func(nowMs int64, c raftcmd.Command) Result {
		results, _, _ := m.Apply(m.AppliedIndex()+1, raftcmd.Batch{NowUnixMs: nowMs, Commands: []raftcmd.Command{c}})
		return results[0]
	}
	delayedAccept := func(id byte, nowMs int64, key string) raftcmd.Accept {
		return raftcmd.Accept{
			ID:       raftcmd.ID{id},
			Function: "f",
			AcceptOptions: raftcmd.AcceptOptions{
				NotBeforeUnixMs:  nowMs + 1000,
				Key:              key,
				KeyExpiresUnixMs: nowMs + 1000,
			},
		}
	}
	recordActivity := func(atMs int64) raftcmd.Command {
		return raftcmd.RecordActivity{Activities: []raftcmd.Activity{{Function: "f", AtUnixMs: atMs}}}
	}
	apply(aheadMs, delayedAccept(1, aheadMs, "before"))
	apply(aheadMs, recordActivity(aheadMs))

	apply(correctMs, raftcmd.RewindClock{ToUnixMs: correctMs})
	// A rewind to a later time must be ignored.
	apply(correctMs, raftcmd.RewindClock{ToUnixMs: aheadMs})
	if m.NowUnixMs() != correctMs {
		t.Fatalf("the clock is at %d, want %d", m.NowUnixMs(), correctMs)
	}
	apply(correctMs, delayedAccept(2, correctMs, "after"))
	for id, wantDueMs := range map[byte]int64{1: aheadMs + 1000, 2: correctMs + 1000} {
		c, _ := m.Call(raftcmd.ID{id})
		if c.State != Delayed {
			t.Errorf("state of call %d = %v, want %v", id, c.State, Delayed)
		}
		if c.NextAttemptUnixMs != wantDueMs {
			t.Errorf("call %d waits until %d, want %d", id, c.NextAttemptUnixMs, wantDueMs)
		}
	}
	for _, key := range []string{"before", "after"} {
		if r := apply(correctMs, delayedAccept(3, correctMs, key)); !r.IsDuplicate {
			t.Errorf("result of reusing the key %q = %+v, want a duplicate", key, r)
		}
	}
	apply(correctMs+5, recordActivity(correctMs+5))
	activities := m.LastActivities()
	if len(activities) != 1 {
		t.Fatalf("LastActivities() = %+v, want one", activities)
	}
	if got, want := activities[0].AtUnixMs, correctMs+5; got != want {
		t.Errorf("the last activity is at %d, want %d", got, want)
	}
}
