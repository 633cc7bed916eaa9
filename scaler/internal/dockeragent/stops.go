package dockeragent

import (
	"maps"
	"time"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
)

// maxShutdownSignalDelay is how long a container engine that is shutting down may take to signal all its
// containers.
const maxShutdownSignalDelay = 2 * time.Second

// stopHistory holds the last stop of every container on the engine, by ID. It is used to tell stops by the
// user from stops by the engine's own shutdown. An engine that shuts down signals all containers at once, and
// exits when the slowest has stopped. The time at which that container was signaled, even if it is not a
// function, thus shows when the shutdown began.
type stopHistory map[string]stopSpan

// stopSpan holds the start and end of a stop, by the engine's clock. stoppedAt is zero until a stop event
// follows the signal.
type stopSpan struct{ signaledAt, stoppedAt time.Time }

// recordEvent updates the history from a kill, stop or start event.
func (h stopHistory) recordEvent(e *events.Message) {
	id, at := e.Actor.ID, time.Unix(0, e.TimeNano)
	span, wasSignaled := h[id]
	switch {
	case e.Action == events.ActionKill && engine.SignalNumber(e.Actor.Attributes["signal"]) != unix.SIGKILL:
		maps.DeleteFunc(h, func(_ string, old stopSpan) bool { return at.Sub(old.signaledAt) > engine.MaxStopRequestTimeout })
		h[id] = stopSpan{signaledAt: at}
	case e.Action == events.ActionStop && wasSignaled:
		h[id] = stopSpan{signaledAt: span.signaledAt, stoppedAt: at}
	case e.Action == events.ActionStart:
		delete(h, id)
	}
}

// estimateShutdownStart estimates when the engine, which became unreachable at now, began to shut down. Stops since
// then may have been the engine's own.
func (h stopHistory) estimateShutdownStart(now time.Time) time.Time {
	windowStart := now.Add(-engine.ShutdownWindow)
	earliestStart := windowStart
	for _, span := range h {
		if candidate := span.signaledAt.Add(-maxShutdownSignalDelay); span.stoppedAt.After(windowStart) &&
			candidate.Before(earliestStart) {
			earliestStart = candidate
		}
	}
	return earliestStart
}
