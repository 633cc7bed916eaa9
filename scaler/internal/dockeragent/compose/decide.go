package compose

import (
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// MaxTaskDuration is how long one command or one-shot service keeps a function awake. It may be a forgotten shell.
const MaxTaskDuration = 6 * time.Hour

// Decision says whether a container may start, and what it keeps awake.
type Decision struct {
	// Hold is zero if the agent may start and clone the container.
	Hold plan.Hold
	// Need applies to the running services of its depends_on chain or its project; see NeedFor.
	Need Need
}

// Need says why and until when a deployment needs a service to stay awake. The zero value means that none does.
type Need struct {
	Reason string
	Until  time.Time
}

const reasonMayStart = "Compose may be about to start a service of its project"

// Decide returns the decision for a container. It is zero for one that Compose did not create.
func (t *Tracker) Decide(now time.Time, id string) (d Decision) {
	s := t.containers[id]
	switch {
	case s == nil, s.Kind == OneOff:
		return Decision{}
	case s.Kind == Hook && s.isAtWork():
		d.Need = Need{Reason: "a pre_start hook that depends on it is running", Until: s.changedAt.Add(MaxTaskDuration)}
	case s.Kind == Hook:
	case s.HasNeverRun:
		d = t.decideFirstStart(now, s)
	case s.isAtWork() && s.IsDirectClient && !s.isInCrashLoop && t.IsOneShot(s.Key):
		d.Need = Need{Reason: "a one-shot service that depends on it is running", Until: s.changedAt.Add(MaxTaskDuration)}
	case s.Phase == Completed && now.Sub(s.changedAt) < GracePeriod && t.hasWaitingDependent(s):
		d.Need = Need{Reason: reasonMayStart, Until: s.changedAt.Add(GracePeriod)}
	}
	d.Hold = plan.LongestHold(now, d.Hold, t.compose1Hold(now, s))
	if !now.Before(d.Need.Until) {
		d.Need = Need{}
	}
	return d
}

func (t *Tracker) decideFirstStart(now time.Time, held *tracked) (d Decision) {
	found := t.findObstacle(now, held)
	advice := fmt.Sprintf("run in the project %s: docker compose up -d %s", held.Project, held.Service)
	if found.isFailure {
		return Decision{Hold: plan.Hold{
			IsIndefinite: true,
			HasFailed:    true,
			Reason:       "it stays stopped because " + found.reason + "; correct that, and " + advice,
		}}
	}
	d.Hold = t.waitForNextStep(held)
	if !held.isAbandoned && !found.isInCrashLoop {
		d.Need = Need{Reason: reasonMayStart, Until: d.Hold.Until}
	}
	if found.reason == "" {
		return d
	}
	d.Hold.IsIndefinite = true
	if now.Before(d.Hold.Until) {
		d.Hold.Reason += "; if Compose has ended, " + advice
	} else {
		d.Hold.IsStalled = true
		d.Hold.Reason = "it has never run, and stays stopped because " + found.reason + "; " + advice
	}
	return d
}

// hasWaitingDependent reports whether a service that waits for oneShot has yet to start after it.
func (t *Tracker) hasWaitingDependent(oneShot *tracked) bool {
	for _, s := range t.containers {
		hasStarted := s.Phase == Running || s.startedAt.After(oneShot.startedAt)
		if s.Project == oneShot.Project && s.Kind == Service && !hasStarted &&
			slices.Contains(t.chainOf(s.Key).oneShots, oneShot.Service) {
			return true
		}
	}
	return false
}

// NeedFor returns the longest Need of the containers that have a service in their depends_on chain. While Compose may
// be about to start a container, it needs the whole project: since 5.7, it plans no start for a service that was
// running when it began, and fails if that has exited by the time it waits for it.
func (t *Tracker) NeedFor(now time.Time, service Key) (longest Need) {
	for id, s := range t.containers {
		if s.Project != service.Project {
			continue
		}
		need := t.Decide(now, id).Need
		if !need.Until.After(longest.Until) {
			continue
		}
		if need.Reason == reasonMayStart || slices.Contains(t.Dependencies(s.Key), service.Service) {
			longest = need
		}
	}
	return longest
}

// IsDeploying reports whether every running service of a project is needed.
func (t *Tracker) IsDeploying(now time.Time, project string) bool {
	return t.NeedFor(now, Key{Project: project}).Reason != ""
}
