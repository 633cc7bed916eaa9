package plan

import (
	"slices"
	"time"
)

// A container that the user stops is kept stopped: Scale does not start it, because its files may be in the middle of
// a restore. That applies only to stops that this agent has seen. Many NAS systems stop every container when they shut
// down, and start only some of them again.

func (ctr *trackedContainer) isKeptStopped() bool { return !ctr.keptStoppedSince.IsZero() }

// KeptStoppedSince returns when the user stopped the function. It is zero if Scale may start the function.
func (f *Function) KeptStoppedSince() time.Time {
	if f.DesiredReplicas() > 0 {
		return time.Time{}
	}
	return f.originalsStoppedSince()
}

// originalsStoppedSince is KeptStoppedSince without regard to clones. The stop of the last original that ran stands for
// all of them, because the engine sends no event for stopping those that are asleep.
func (f *Function) originalsStoppedSince() (since time.Time) {
	areAllKept, isLastKept := true, false
	for _, ctr := range f.originals() {
		if f.successorOf(ctr) != nil {
			continue
		}
		areAllKept = areAllKept && ctr.isKeptStopped()
		isLastKept = isLastKept || ctr.wasStoppedLast
		since = laterTime(since, ctr.keptStoppedSince)
	}
	if !areAllKept && !isLastKept {
		return time.Time{}
	}
	return since
}

// EndUserStops lets Scale start the containers that the user stopped before an operator's wake at wokenAt. That
// includes stops whose events have yet to arrive.
func (f *Function) EndUserStops(wokenAt time.Time) {
	f.operatorWakeAt = laterTime(f.operatorWakeAt, wokenAt)
	for _, ctr := range f.containers {
		if ctr.isKeptStopped() && !ctr.keptStoppedSince.After(wokenAt) {
			f.release(ctr)
		}
	}
}

// maxComposeStepGap is how long Compose may take from the stop of a dependent to the creation of its new dependency.
const maxComposeStepGap = 10 * time.Second

// EndRecentStops is EndUserStops for stops that have turned out to be Compose's own. An earlier stop is the user's.
func (f *Function) EndRecentStops(now time.Time) {
	if since := f.originalsStoppedSince(); since.IsZero() || now.Sub(since) < maxComposeStepGap {
		f.EndUserStops(now)
	}
}

// keepStopped records that the user stopped or paused a container, which is no longer wanted.
func (f *Function) keepStopped(ctr *trackedContainer, stoppedAt time.Time) {
	if !ctr.IsClone && stoppedAt.After(f.operatorWakeAt) {
		ctr.keptStoppedSince = stoppedAt
		ctr.wasStoppedLast = !f.hasWantedOriginal()
	}
}

// release ends the user's stop of a container, and of the function as a whole. Other stopped originals stay so.
func (f *Function) release(released *trackedContainer) {
	if released.IsClone {
		return
	}
	released.keptStoppedSince = time.Time{}
	for _, ctr := range f.containers {
		ctr.wasStoppedLast = false
	}
}

func (f *Function) hasWantedOriginal() bool {
	return slices.ContainsFunc(f.originals(), func(ctr *trackedContainer) bool { return ctr.shouldRun })
}

// mayEndEarlierStop reports whether a container's exit may be the end of a stop that began before the agent did, such
// as a sleep by its predecessor. Docker begins each stop with a signal, which the agent then has not seen. Podman
// reports no such signal, so there any exit within the grace period counts.
func (f *Function) mayEndEarlierStop(ctr *trackedContainer) bool {
	if ctr.stopSignalAt.After(ctr.StartedAt) {
		return false
	}
	return ctr.StartedAt.Before(ctr.foundRunningAt) &&
		ctr.ExitedAt.Before(ctr.foundRunningAt.Add(ctr.StopTimeout+maxKillDelay))
}

// recentExitTime returns the time of an exit that has just been noticed. It is close to now even if the engine's clock
// differs from the agent's.
func (ctr *trackedContainer) recentExitTime(now time.Time) time.Time {
	if ctr.ExitedAt.After(now) {
		return now
	}
	return laterTime(ctr.ExitedAt, now.Add(-maxPodmanStopEventDelay))
}
