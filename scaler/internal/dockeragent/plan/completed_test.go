package plan

import (
	"testing"
	"time"
)

func TestOnlyAServerStartsAgainAfterItHasExited(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		function Function
		cause    StopCause
		want     int
	}{
		"server":                      {Function{HasPort: true}, CauseCompleted, 1},
		"no port":                     {Function{}, CauseCompleted, 0},
		"migration":                   {Function{HasPort: true, IsOneShot: true}, CauseCompleted, 0},
		"migration that ended unseen": {Function{HasPort: true, IsOneShot: true}, CauseUnknown, 0},
		"migration that was stopped":  {Function{IsOneShot: true}, CauseStoppedByUser, 1},
	} {
		exited := Container{ID: "a", Status: Exited, StartedAt: startTime.Add(-time.Hour), ExitedAt: startTime}
		c.function.Observe(startTime, exited, c.cause, true)
		c.function.Scale(startTime, 1, nil)
		if got := c.function.DesiredReplicas(); got != c.want {
			t.Errorf("%s: a wake starts %d containers, want %d", name, got, c.want)
		}
	}
}

// A starting agent gets the engine's events of up to a second before its first sync.
func TestStopEventFromBeforeSyncDoesNotCancelWake(t *testing.T) {
	t.Parallel()
	sim := newSimulation(t)
	sim.function.HasPort = true
	stoppedAt := sim.now
	sim.containers["a"] = &Container{
		ID:        "a",
		Name:      "a",
		Status:    Exited,
		StartedAt: stoppedAt.Add(-time.Second),
		ExitedAt:  stoppedAt,
	}
	sim.observe("a")
	sim.advance(500 * time.Millisecond).scale(1)
	sim.function.RecordStopEvent(sim.now, "a", stoppedAt)
	sim.advance(time.Minute).expectReplicasAndActions(1, "start a")
}
