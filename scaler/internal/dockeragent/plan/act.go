package plan

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/crashloop"
)

// BeginActions returns the actions to send to the engine now, and the latest time at which to call BeginActions
// again, or zero if there is none. Each action counts as in progress until it is passed to
// RecordActionResult.
func (f *Function) BeginActions(now time.Time) (actions []Action, nextCallAt time.Time) {
	f.cancelForbiddenClones()
	f.replaceStaleClones()
	for _, ctr := range f.originals() {
		// A tool is recreating this container and is about to remove it, which would fail if it were
		// running. Run its replacement instead.
		if successor := f.successorOf(ctr); successor != nil && ctr.shouldRun {
			ctr.shouldRun = false
			successor.shouldRun = !successor.isKeptStopped()
			ctr.forceStop = true // a wake may have started it just after Compose stopped it
		}
	}
	isManaged := func(ctr *trackedContainer) bool { return f.successorOf(ctr) == nil || ctr.isUp() }
	for _, ctr := range f.sortedContainers(isManaged) {
		kind, dueAt, ok := f.nextAction(ctr)
		switch {
		case !ok:
		case now.Before(dueAt):
			nextCallAt = earlierDeadline(nextCallAt, dueAt)
		default:
			ctr.actionInProgress = true
			ctr.action = kind
			ctr.actionStartedAt = now
			actions = append(actions, Action{Kind: kind, ID: ctr.ID, Number: ctr.ReplicaNumber})
		}
	}
	for _, number := range slices.Sorted(maps.Keys(f.pendingClones)) {
		pending := f.pendingClones[number]
		hold := f.cloneHold()
		switch dueAt := laterTime(pending.nextActionAt, hold.Until); {
		case pending.actionInProgress, hold.IsIndefinite:
		case now.Before(dueAt):
			nextCallAt = earlierDeadline(nextCallAt, dueAt)
		default:
			pending.actionInProgress = true
			f.creations[number]++
			actions = append(actions, Action{Kind: CreateClone, Number: number})
		}
	}
	return actions, nextCallAt
}

// earlierDeadline returns the earlier of a and b. A zero a means no deadline.
func earlierDeadline(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// cancelForbiddenClones cancels the pending clones of a function that cannot have any. That may become known only
// after it was scaled: its container is inspected late, or is recreated with a volume.
func (f *Function) cancelForbiddenClones() {
	if f.UnclonableReason != "" && len(f.pendingClones) > 0 {
		clear(f.pendingClones)
		f.isScaleCapped = true
	}
}

// nextAction returns the next action for a container and its earliest time. ok is false if there is nothing
// to do.
func (f *Function) nextAction(ctr *trackedContainer) (kind ActionKind, dueAt time.Time, ok bool) {
	switch {
	case ctr.actionInProgress: // a stop gets its whole grace period, even if the container is wanted again
		return 0, dueAt, false
	case ctr.Status == Removing, ctr.IsClone && f.creations[ctr.ReplicaNumber] > 0:
		return 0, dueAt, false
	case ctr.shouldRun && ctr.Status == Paused:
		return Unpause, ctr.nextActionAt, true
	case ctr.shouldRun && !ctr.isUp():
		return Start, laterTime(ctr.nextActionAt, f.leftToDeployerUntil(ctr)), !ctr.hold.IsIndefinite
	case ctr.shouldRun, ctr.servesAsOldClone():
		return 0, dueAt, false
	case ctr.IsClone && !ctr.isUp():
		return Remove, ctr.nextActionAt, true
	case ctr.Status == Running && f.PausesToSleep && !ctr.IsClone && !ctr.forceStop:
		return Pause, ctr.nextActionAt, true
	case ctr.isUp(), ctr.mustStopFrozen():
		return Stop, ctr.nextActionAt, true
	}
	return 0, dueAt, false
}

// leftToDeployerUntil returns until when another tool may be deploying a container. Compose 1 connects the new one to
// its networks after creating it, and removes the old one last.
func (f *Function) leftToDeployerUntil(ctr *trackedContainer) time.Time {
	until := laterTime(ctr.awaitComposeUntil, ctr.hold.Until)
	for _, old := range f.containers {
		if ctr.Status == Created && f.successorOf(old) == ctr {
			until = laterTime(until, old.awaitComposeUntil)
		}
	}
	return until
}

// RecordActionResult records the completion of an action. Call it after passing the container's new state to
// Observe. errorText is empty on success.
func (f *Function) RecordActionResult(now time.Time, a Action, errorText string) {
	if a.Kind == CreateClone {
		f.recordCloneResult(now, a, errorText)
		return
	}
	ctr := f.containers[a.ID]
	if ctr == nil {
		return
	}
	ctr.actionInProgress = false
	ctr.wokeBeforeRename = ctr.wokeBeforeRename && ctr.isUp()
	if errorText == "" {
		ctr.failureCount = 0
		ctr.lastError = ""
		return
	}
	ctr.failureCount++
	ctr.lastError, ctr.nextActionAt = errorText, now.Add(crashloop.Delay(ctr.failureCount))
}

// recordCloneResult records the outcome of a CreateClone action, and schedules a retry if it failed.
func (f *Function) recordCloneResult(now time.Time, a Action, errorText string) {
	f.creations[a.Number]--
	pending := f.pendingClones[a.Number]
	if pending == nil {
		return // Observe has already seen the clone, or it is no longer wanted
	}
	pending.actionInProgress = false
	if errorText != "" {
		pending.failureCount++
		pending.lastError, pending.nextActionAt = errorText, now.Add(crashloop.Delay(pending.failureCount))
	}
}
