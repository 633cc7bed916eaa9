package compose

import (
	"cmp"
	"slices"
	"time"
)

// obstacle says why it would be wrong to start a container that has never run. The zero value means that none is known.
type obstacle struct {
	reason        string
	isFailure     bool
	isInCrashLoop bool // its restarts would keep the dependencies awake for good
}

// findObstacle applies the two rules: the container's migration has not run, or its service needs Compose.
func (t *Tracker) findObstacle(now time.Time, held *tracked) obstacle {
	chain := t.chainOf(held.Key)
	var found []obstacle
	for _, service := range chain.oneShots {
		found = append(found, t.unfinishedMigration(now, held, Key{held.Project, service}, Service))
	}
	for _, service := range chain.all {
		found = append(found, t.unfinishedMigration(now, held, Key{held.Project, service}, Hook))
	}
	if i := slices.IndexFunc(found, func(o obstacle) bool { return o.isFailure }); i >= 0 {
		return found[i]
	}
	if i := slices.IndexFunc(found, func(o obstacle) bool { return o.isInCrashLoop }); i >= 0 {
		return found[i]
	}
	return cmp.Or(append(found, t.missingStartStep(held))...)
}

// unfinishedMigration checks a one-shot service, or with the kind Hook, a service's pre_start hooks.
func (t *Tracker) unfinishedMigration(now time.Time, held *tracked, service Key, kind Kind) obstacle {
	subject := "the service " + service.Service
	if kind == Hook {
		subject = "the pre_start hook of " + service.Service
	}
	var isAtWork, hasNotRun bool
	hasFailed := kind == Service && t.failedAt[service].After(held.createdAt)
	for _, s := range t.containersOf(service, kind) {
		switch {
		case s.isAtWork() && s.isInCrashLoop:
			return obstacle{
				reason:        subject + " keeps restarting",
				isFailure:     s.Phase == Retrying, // a running attempt may succeed
				isInCrashLoop: true,
			}
		case s.isAtWork():
			isAtWork = true
		case t.isSettledByRun(s):
		case s.failedAt(now).After(held.createdAt):
			hasFailed = true
		case s.HasNeverRun && kind == Service && !s.isJob && !s.isUpdatersCopy:
			hasNotRun = true
		}
	}
	switch {
	case hasFailed && !isAtWork:
		return obstacle{reason: subject + " has failed", isFailure: true}
	case held.isUpdatersCopy: // no Compose will follow
	case isAtWork:
		return obstacle{reason: subject + " has not finished"}
	case hasNotRun && slices.Contains(t.currentChainOf(held.Key).oneShots, service.Service):
		return obstacle{reason: subject + " has not run"}
	}
	return obstacle{}
}

// isSettledByRun reports whether `docker compose run` has done the work of a service's container. A run from before
// its creation counts if it had the same image, command and environment.
func (t *Tracker) isSettledByRun(s *tracked) bool {
	run, ok := t.completedRuns[s.Key]
	if !ok || s.Kind != Service {
		return false
	}
	return run.At.After(latest(s.createdAt, s.exitedAt)) || (s.Phase == Created && run.TaskHash == s.taskHash)
}

func (t *Tracker) missingStartStep(held *tracked) obstacle {
	switch steps := t.startSteps[held.Key]; {
	case !steps.CopiedAt.IsZero() && !slices.Contains(steps.CopiedInto, held.id):
		return obstacle{reason: "only Compose can copy its inline configs and secrets"}
	case !steps.HookAt.IsZero() && !held.isUpdatersCopy:
		return obstacle{reason: "only Compose can run its pre_start hook"}
	}
	return obstacle{}
}
