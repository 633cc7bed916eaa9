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
