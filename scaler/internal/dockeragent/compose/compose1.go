package compose

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// Compose 1 replaces one service after another: it stops and renames the old container, starts a new one, and then
// removes the old one without force. That fails if a wake has started the old one after the stop, which causes no event
// if the container was asleep. A dependency that becomes ready releases the wake and Compose at the same moment, so old
// containers are held after each step that may let Compose proceed. Compose 1 does not record depends_on, so any
// service of the project counts.

// compose1ReplaceTimeout is how long a temporary name holds the other containers of its project. A failed `up` leaves
// the name behind.
const compose1ReplaceTimeout = 20 * time.Second

// compose1Steps returns the containers that show a recent deployment by Compose 1, which may go on to replace old.
func (t *Tracker) compose1Steps(now time.Time, old *tracked) (steps []*tracked) {
	if old == nil || !old.IsFromCompose1 {
		return nil
	}
	for _, s := range t.containers {
		if s == old || s.Project != old.Project || !s.IsFromCompose1 {
			continue
		}
		mayBeAwaited := s.AwaitsHealth || (s.Phase == Running && !s.isFunction)
		isRecent := now.Sub(s.changedAt) < plan.RecreateTimeout ||
			(mayBeAwaited && now.Sub(s.changedAt) < maxStepDuration)
		// It has neither failed nor gone to sleep.
		isOnCourse := s.HasNeverRun || s.Phase == Running || (s.Phase == Completed && !s.isFunction)
		isReplacement := s.isBeingDeployed && s.createdAt.After(old.createdAt) && isRecent && isOnCourse
		if isReplacement || (s.HasTemporaryName && now.Sub(s.renamedAt) < plan.RecreateTimeout) {
			steps = append(steps, s)
		}
	}
	return steps
}

// compose1Hold returns how long a stopped container is left to Compose 1. A running migration does not hold
// it, because that may take long, or call it.
func (t *Tracker) compose1Hold(now time.Time, old *tracked) plan.Hold {
	var deadlines []time.Time
	for _, s := range t.compose1Steps(now, old) {
		if s.HasTemporaryName {
			deadlines = append(deadlines, s.renamedAt.Add(compose1ReplaceTimeout))
			continue
		}
		deadlines = append(deadlines,
			s.changedAt.Add(GracePeriod),
			t.stepEndedAt[old.Project].Add(GracePeriod))
	}
	if len(deadlines) == 0 || old.Phase == Running {
		return plan.Hold{}
	}
	return plan.Hold{
		Until:  latest(deadlines...),
		Reason: "it waits for Compose, which is deploying its project and may be about to replace it",
	}
}

// MayBeReplaced reports whether a recent deployment by Compose 1 may go on to replace a container.
func (t *Tracker) MayBeReplaced(now time.Time, id string) bool {
	return len(t.compose1Steps(now, t.containers[id])) > 0
}

// IsCompose1Step reports whether Compose 1 may be waiting for a container that it has deployed.
func (t *Tracker) IsCompose1Step(id string) bool {
	s := t.containers[id]
	return s != nil && s.IsFromCompose1 && s.isBeingDeployed
}
