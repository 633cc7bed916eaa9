package plan

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/crashloop"
)

// classifyExit determines why a container exited, and whether and when to restart it. exitEventMissed means
// that no event reported the exit because the engine was unreachable; a server is then restarted even if its
// exit code was 0.
func (f *Function) classifyExit(now time.Time, ctr *trackedContainer, exitEventMissed bool) {
	switch {
	case ctr.hasExitedOnStopSignal(): // even if the agent has begun to put it to sleep since
		f.markStoppedByUser(now, ctr)
	case ctr.actionInProgress && ctr.action != Start && ctr.action != Unpause, !ctr.shouldRun:
		ctr.stopCause = CauseStoppedByAgent
		ctr.countKill()
		if ctr.delayRemoval {
			ctr.nextActionAt = now.Add(delayAfterUserStop)
		}
	case ctr.WasStopRequested && !ctr.hasCrashedAfterSignal():
		ctr.signaledAt = laterTime(ctr.signaledAt, ctr.ExitedAt) // it may be part of the host's shutdown
		f.markStoppedByUser(now, ctr)
	case ctr.signaledAt.After(ctr.StartedAt), ctr.unknownSignalAt.After(ctr.StartedAt) &&
		ctr.ExitedAt.Sub(ctr.unknownSignalAt) < ctr.StopTimeout:
		f.markStoppedByUser(now, ctr)
	case ctr.ExitCode == 0 && !ctr.AlwaysRestarts && !(exitEventMissed && ctr.WasReady):
		ctr.shouldRun = false
		ctr.stopCause = CauseCompleted
		if !ctr.WasReady { // or a waiting call would start it in a tight loop
			ctr.crashCount = crashloop.NextCrashCount(ctr.crashCount, ctr.ExitedAt.Sub(ctr.StartedAt))
			ctr.nextActionAt = now.Add(crashloop.Delay(ctr.crashCount - 1))
		}
	default:
		ctr.failedStarts++
		ctr.crashCount = crashloop.NextCrashCount(ctr.crashCount, ctr.ExitedAt.Sub(ctr.StartedAt))
		eventDelay := maxStopEventDelay
		if f.EngineIsPodman {
			eventDelay = maxPodmanStopEventDelay
		}
		// After a first crash, wait only for a stop event that would show that the user stopped the
		// container.
		ctr.stopCause, ctr.nextActionAt = CauseCrash, now.Add(max(eventDelay, crashloop.Delay(ctr.crashCount-1)))
	}
}

// hasExitedOnStopSignal reports whether someone else sent the container a stop signal, and it exited within its grace
// period or was killed at the end of it.
func (ctr *trackedContainer) hasExitedOnStopSignal() bool {
	return ctr.stopSignalAt.After(ctr.StartedAt) && ctr.ExitedAt.Sub(ctr.stopSignalAt) < ctr.StopTimeout+maxKillDelay
}

// countKill updates killedStops after an exit that the agent has asked for.
func (ctr *trackedContainer) countKill() {
	const killed = 128 + 9 // SIGKILL
	if ctr.isStopping() && ctr.ExitCode == killed && !ctr.OOMKilled && ctr.StopTimeout > 0 {
		ctr.killedStops++
	} else {
		ctr.killedStops = 0
	}
}

// RegularlyKilled returns the name of an original that had to be killed at its last two stops, or "".
func (f *Function) RegularlyKilled() string {
	for _, ctr := range f.originals() {
		if ctr.killedStops > 1 {
			return ctr.Name
		}
	}
	return ""
}

// hasCrashedAfterSignal reports whether the container has failed long after a signal that it survived. Podman
// attributes every exit after a signal to a request, so only the exit code tells a crash from a stop.
func (ctr *trackedContainer) hasCrashedAfterSignal() bool {
	const terminated = 128 + 15 // SIGTERM
	hasSurvived := ctr.unknownSignalAt.After(ctr.StartedAt) &&
		ctr.ExitedAt.Sub(ctr.unknownSignalAt) > max(ctr.StopTimeout, maxPodmanStopEventDelay)
	return hasSurvived && ctr.ExitCode != 0 && ctr.ExitCode != terminated
}

// RecordTerminationSignal records that a container got a termination signal other than SIGKILL at the given engine
// time. It ignores signals that result from the agent's own stop.
func (f *Function) RecordTerminationSignal(id string, at time.Time) {
	if ctr := f.containers[id]; ctr != nil && !ctr.isStopping() {
		ctr.signaledAt = at
		ctr.stopSignalAt = at
	}
}

// RecordKill is RecordTerminationSignal for SIGKILL.
func (f *Function) RecordKill(id string, at time.Time) {
	if ctr := f.containers[id]; ctr != nil && !ctr.isStopping() {
		ctr.signaledAt = at
	}
}

// RecordUnknownSignal records a signal whose number the engine (Podman) does not report. It counts as a
// termination signal if the container exits within its grace period.
func (f *Function) RecordUnknownSignal(id string, at time.Time) {
	if ctr := f.containers[id]; ctr != nil {
		ctr.unknownSignalAt = at
	}
}

// RecordCleanupEvent records Podman's cleanup event. Podman sends one after each exit, and before version 4.6 a second
// one for a requested stop. The second stands in for the stop event, which Podman sends only if the stop finishes
// before the first cleanup begins.
func (f *Function) RecordCleanupEvent(now time.Time, id string, at time.Time) {
	ctr := f.containers[id]
	switch {
	case ctr == nil:
	case ctr.sawCleanupEvent:
		f.RecordStopEvent(now, id, at)
	default:
		ctr.sawCleanupEvent = true
	}
}

// RecordStopEvent records the engine's stop event. It follows the exit, and is the only event if the container was
// between two restarts. The agent's own stops also cause it, and are ignored.
func (f *Function) RecordStopEvent(now time.Time, id string, at time.Time) {
	ctr := f.containers[id]
	if ctr == nil || ctr.isStopping() || ctr.stopCause == CauseStoppedByAgent || at.Before(ctr.StartedAt) {
		return
	}
	if ctr.stopCause == CausePresumedCompleted && ctr.shouldRun { // it was found stopped, so the wake came later
		return
	}
	ctr.signaledAt = at
	// These causes were only guesses, which the stop event corrects.
	if ctr.stopCause == CauseCrash || ctr.stopCause == CauseCompleted || ctr.stopCause == CausePresumedCompleted {
		f.markStoppedByUser(now, ctr)
	}
}

// markStoppedByUser keeps a container stopped that the user has stopped. If it was the last wanted original,
// the clones are stopped too, because Compose does not show them to the user, unless they can serve during its
// replacement.
func (f *Function) markStoppedByUser(now time.Time, ctr *trackedContainer) {
	ctr.shouldRun, ctr.stopCause, ctr.nextActionAt = false, CauseStoppedByUser, now.Add(delayAfterUserStop)
	if !f.mayEndEarlierStop(ctr) {
		f.keepStopped(ctr, ctr.recentExitTime(now))
	}
	if ctr.IsClone || f.hasWantedOriginal() {
		return
	}
	isReplaced, keepsClones := f.isReplacedByCompose(ctr), false
	for _, c := range f.containers {
		switch {
		case !c.IsClone || (!c.shouldRun && !c.isOldClone):
		case isReplaced && c.mayOverlap:
			keepsClones = true
		default:
			c.shouldRun = false
			c.isOldClone = false
			c.stopCause = CauseStoppedByAgent
			c.delayRemoval = true
		}
	}
	if !keepsClones {
		clear(f.pendingClones)
	}
}

// RecordDieEvent records a container's die event at the given engine time.
func (f *Function) RecordDieEvent(id string, at time.Time) {
	if ctr := f.containers[id]; ctr != nil {
		ctr.diedAt = at
		ctr.sawCleanupEvent = false
	}
}

// RecordDisconnect records that the connection to the engine was lost. An engine that shuts down first stops
// every container, which looks like a user's stop, so containers stopped after shutdownStartedAt become
// wanted again.
func (f *Function) RecordDisconnect(shutdownStartedAt time.Time) {
	for _, ctr := range f.containers {
		if !ctr.shouldRun && ctr.stopCause == CauseStoppedByUser && ctr.signaledAt.After(shutdownStartedAt) {
			ctr.shouldRun = true
			ctr.stopCause = CauseCrash
			f.release(ctr)
		}
	}
}

// RecordReconnect records that the engine is reachable again, so that failed actions are retried immediately.
func (f *Function) RecordReconnect() {
	for _, ctr := range f.containers {
		ctr.failureCount = 0
		ctr.lastError = ""
		ctr.nextActionAt = time.Time{}
	}
	for _, pending := range f.pendingClones {
		pending.failureCount = 0
		pending.lastError = ""
		pending.nextActionAt = time.Time{}
	}
}
