package fsm

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestRewindClockKeepsDeadlinesAndResetsHighWaterMarks(t *testing.T) {
	t.Parallel()
	const correct, ahead = int64(1e12), int64(2e12)
	m := New()
	apply := func(now int64, c raftcmd.Command) Result {
		results, _, _ := m.Apply(m.Applied()+1, raftcmd.Batch{NowUnixMs: now, Commands: []raftcmd.Command{c}})
		return results[0]
	}
	delayed := func(id byte, now int64, key string) raftcmd.Accept {
		return raftcmd.Accept{ID: raftcmd.ID{id}, Function: "f", AcceptOptions: raftcmd.AcceptOptions{
			NotBeforeUnixMs: now + 1000, Key: key, KeyUntilUnixMs: now + 1000,
		}}
	}
	active := func(at int64) raftcmd.Command {
		return raftcmd.RecordActivity{Activities: []raftcmd.Activity{{Function: "f", AtUnixMs: at}}}
	}
	apply(ahead, delayed(1, ahead, "before"))
	apply(ahead, active(ahead))

	apply(correct, raftcmd.RewindClock{ToUnixMs: correct})
	apply(correct, raftcmd.RewindClock{ToUnixMs: ahead})
	if m.Now() != correct {
		t.Fatalf("the clock is at %d, want %d", m.Now(), correct)
	}
	apply(correct, delayed(2, correct, "after"))
	for id, want := range map[byte]int64{1: ahead + 1000, 2: correct + 1000} {
		if c, _ := m.Call(raftcmd.ID{id}); c.State != Waiting || c.NextAttemptUnixMs != want {
			t.Errorf("call %d is %+v, want it to wait until %d", id, c, want)
		}
	}
	for _, key := range []string{"before", "after"} {
		if r := apply(correct, delayed(3, correct, key)); !r.Repeated {
			t.Errorf("the key %q is forgotten: %+v", key, r)
		}
	}
	apply(correct+5, active(correct+5))
	if got := m.Activities(); len(got) != 1 || got[0].AtUnixMs != correct+5 {
		t.Errorf("activities %+v, want one at %d", got, correct+5)
	}
}
