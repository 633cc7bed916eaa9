package compose

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

const (
	// GracePeriod is how long a tool may take from one visible step of a deployment to the next.
	GracePeriod = 10 * time.Second
	// maxStepDuration is how long one step counts as a sign that Compose is at work.
	maxStepDuration = time.Hour
)

// waitForNextStep returns until when Compose may be about to start a container that has never run.
func (t *Tracker) waitForNextStep(held *tracked) (hold plan.Hold) {
	extend := func(stepEndsAt time.Time, reason string) {
		if until := stepEndsAt.Add(GracePeriod); until.After(hold.Until) {
			hold = plan.Hold{Until: until, Reason: "it has never run, and waits for Compose, which " + reason}
		}
	}
	const mayStartIt = "may be about to start it"
	extend(latest(held.seenAt, t.stepEndedAt[held.Project]), mayStartIt)
	if first := t.firstStarts[held.id]; first != nil {
		extend(first.copiedAt, mayStartIt)
	}
	chain := t.chainOf(held.Key)
	var checked []*tracked
	for _, s := range t.containers {
		if s.Project != held.Project || s.Kind == OneOff {
			continue
		}
		if s.HasTemporaryName {
			extend(s.renamedAt.Add(s.stopTimeout+plan.RecreateTimeout), "is replacing the container of "+s.Service)
		}
		if !s.killedAt.IsZero() {
			extend(s.killedAt, "may be stopping "+s.Service)
		}
		isOneShot := slices.Contains(chain.oneShots, s.Service)
		isAwaitedHook := s.Kind == Hook && slices.Contains(chain.all, s.Service)
		switch {
		case isAwaitedHook && s.isAtWork():
			extend(s.changedAt.Add(maxStepDuration), "runs the pre_start hook of "+s.Service)
		case isOneShot && s.isAtWork():
			extend(s.changedAt.Add(maxStepDuration), "waits for "+s.Service+" to complete")
		case isAwaitedHook, isOneShot && s.Phase == Completed:
			extend(s.changedAt, mayStartIt)
		case s.Phase == Running && !s.isInCrashLoop && slices.Contains(chain.healthy, s.Service):
			checked = append(checked, s)
		}
	}
	slices.SortFunc(checked, func(a, b *tracked) int { return a.wake.at.Compare(b.wake.at) })
	for _, s := range checked {
		switch {
		case s.wake.at.After(hold.Until), s.wake.isFirst && s.wake.at.After(held.seenAt):
			// The agent started it when there was no deployment, so Compose does not wait for it.
		case s.AwaitsHealth:
			extend(s.changedAt.Add(maxStepDuration), "waits for "+s.Service+" to become healthy")
		default:
			extend(s.changedAt, mayStartIt)
		}
	}
	return hold
}
