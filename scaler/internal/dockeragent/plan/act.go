package plan

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/ledger/backoff"
)

const (
	// killDelay is how long a stopping container may take to exit after it is wanted again. It is then
	// killed, so that it can restart sooner.
	killDelay = 500 * time.Millisecond
	// minGraceToKill is the remaining grace period below which that kill is left to the engine.
	minGraceToKill = time.Second
)

// Act returns the actions to send to the engine now, and the latest time at which to call Act again, or zero
// if there is none. Each action counts as in progress until it is passed to Done.
func (f *Function) Act(now time.Time) (actions []Action, next time.Time) {
	f.replaceStaleClones()
	for _, ctr := range f.originals() {
		// Compose is about to remove this container, which fails if it is running.
		if successor := f.successorOf(ctr); successor != nil && ctr.wanted {
			ctr.wanted, successor.wanted = false, true
		}
	}
	for _, ctr := range f.sortedContainers(func(ctr *trackedContainer) bool { return f.successorOf(ctr) == nil }) {
		kind, at, ok := f.nextAction(ctr)
		switch {
		case !ok:
		case now.Before(at):
			next = earlierDeadline(next, at)
		default:
			if kind == Kill {
				ctr.killSent = true
			} else {
				ctr.busy, ctr.action, ctr.actionStarted = true, kind, now
			}
			actions = append(actions, Action{Kind: kind, ID: ctr.ID, Number: ctr.Number})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(f.pendingClones)) {
		pending := f.pendingClones[n]
		switch {
		case pending.busy:
		case now.Before(pending.notBefore):
			next = earlierDeadline(next, pending.notBefore)
		default:
			pending.busy = true
			actions = append(actions, Action{Kind: Clone, Number: n})
		}
	}
	return actions, next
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

// replaceStaleClones schedules the replacement of clones with outdated settings, and the removal of orphaned
// clones.
func (f *Function) replaceStaleClones() {
	if f.Orphaned() {
		clear(f.pendingClones)
	}
	for _, ctr := range f.sortedContainers(func(ctr *trackedContainer) bool { return ctr.Clone && ctr.wanted }) {
		if f.Orphaned() {
			ctr.wanted = false
		} else if ctr.Hash != f.Hash {
			ctr.wanted = false
			if f.UnclonableReason == "" {
				f.pendingClones[f.nextFreeNumber()] = &pendingClone{}
			}
		}
	}
}

// nextAction returns the next action for a container and its earliest time. ok is false if there is nothing
// to do.
func (f *Function) nextAction(ctr *trackedContainer) (kind Kind, at time.Time, ok bool) {
	if ctr.busy {
		// The engine ignores a start while it is stopping the container. No calls are in flight on it, so it
		// may be killed to restart sooner.
		at := ctr.wantedAt.Add(killDelay)
		graceEnd := ctr.actionStarted.Add(ctr.Grace)
		return Kill, at, ctr.action == Stop && ctr.wanted && !ctr.killSent && graceEnd.Sub(at) > minGraceToKill
	}
	switch {
	case ctr.Status == Removing:
		return 0, at, false
	case ctr.wanted && ctr.Status == Paused:
		return Unpause, ctr.notBefore, true
	case ctr.wanted && !ctr.isUp():
		return Start, laterTime(ctr.notBefore, ctr.replacingUntil), true
	case ctr.wanted:
		return 0, at, false
	case ctr.Clone && !ctr.isUp():
		return Remove, ctr.notBefore, true
	case ctr.Status == Running && f.Pauses && !ctr.Clone && !ctr.forceStop:
		return Pause, ctr.notBefore, true
	case ctr.isUp():
		return Stop, ctr.notBefore, true
	}
	return 0, at, false
}

// Done records the completion of an action. Call it after observing the container again. failure is the error
// text, or empty on success.
func (f *Function) Done(now time.Time, a Action, failure string) {
	if a.Kind == Clone {
		f.finishClone(now, a, failure)
		return
	}
	ctr := f.containers[a.ID]
	if ctr == nil || a.Kind == Kill {
		return
	}
	ctr.busy, ctr.killSent = false, false
	if failure == "" {
		ctr.failures, ctr.failure = 0, ""
		return
	}
	ctr.failures++
	ctr.failure, ctr.notBefore = failure, now.Add(backoff.Delay(ctr.failures))
}

// finishClone records the outcome of a Clone action, and schedules a retry if it failed.
func (f *Function) finishClone(now time.Time, a Action, failure string) {
	pending := f.pendingClones[a.Number]
	if pending == nil {
		return // the clone has been observed, or is no longer wanted
	}
	pending.busy = false
	if failure != "" {
		pending.failures++
		pending.failure, pending.notBefore = failure, now.Add(backoff.Delay(pending.failures))
	}
}
