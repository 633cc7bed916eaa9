package dockeragent

import (
	"maps"
	"time"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"
)

// shutdownSignalSpread is how long an engine that is shutting down may take to signal all its containers.
const shutdownSignalSpread = 2 * time.Second

// stopHistory holds the last stop of every container on the engine, by ID. An engine that shuts down signals
// all containers at once and waits for the slowest. That container, even if it is not a function, thus shows
// when the shutdown began.
type stopHistory map[string]stopSpan

// stopSpan is the duration of a stop, in engine time. ended is zero until a stop event follows the signal.
type stopSpan struct{ began, ended time.Time }

// recordEvent updates the history from a kill, stop or start event.
func (h stopHistory) recordEvent(e *events.Message) {
	id, at := e.Actor.ID, time.Unix(0, e.TimeNano)
	s, known := h[id]
	switch {
	case e.Action == events.ActionKill && signalNumber(e.Actor.Attributes["signal"]) != unix.SIGKILL:
		maps.DeleteFunc(h, func(_ string, old stopSpan) bool { return at.Sub(old.began) > maxStopTimeout })
		h[id] = stopSpan{began: at}
	case e.Action == events.ActionStop && known:
		h[id] = stopSpan{began: s.began, ended: at}
	case e.Action == events.ActionStart:
		delete(h, id)
	}
}

// shutdownStart estimates when the engine, which became unreachable at now, began to shut down. Stops since
// then may have been the engine's own.
func (h stopHistory) shutdownStart(now time.Time) time.Time {
	recent := now.Add(-engineShutdownWindow)
	since := recent
	for _, s := range h {
		if began := s.began.Add(-shutdownSignalSpread); s.ended.After(recent) && began.Before(since) {
			since = began
		}
	}
	return since
}
