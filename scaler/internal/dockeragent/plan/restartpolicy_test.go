package plan

import (
	"testing"
	"time"
)

func TestCrashesAreCountedUnderRestartPolicy(t *testing.T) {
	t.Parallel()
	for becomesReady, want := range map[bool]int{false: 4, true: 1} {
		var f Function
		now := time.Unix(1000, 0)
		c := Container{ID: "a", AlwaysRestarts: true, ExitCode: 1, WasReady: becomesReady}
		for range 4 {
			c.Status = Running
			c.StartedAt = now
			f.Observe(now, c, CauseUnknown, false)
			now = now.Add(time.Second)
			c.Status = Restarting
			c.ExitedAt = now
			f.Observe(now, c, CauseUnknown, false)
			f.Observe(now, c, CauseUnknown, true) // the same exit
		}
		if got := f.containers["a"].waitingCondition().CrashCount; got != want {
			t.Errorf("ready between the exits: %v; got %d crashes, want %d", becomesReady, got, want)
		}
	}
}
