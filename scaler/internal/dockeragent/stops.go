package dockeragent

import (
	"maps"
	"time"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"
)

// signalsWithin is how long an engine that ends may take to signal all of its containers.
const signalsWithin = 2 * time.Second

// stops has the last stop of each container of the engine, by id. An engine that ends signals all containers at once,
// and waits for the slowest. So that one tells when the engine began to end, also if it is no function.
type stops map[string]stop

// stop has the engine's times. ended is zero until the engine has said that the signal was that of a stop.
type stop struct{ began, ended time.Time }

// take notes an event.
func (all stops) take(e *events.Message) {
	id, at := e.Actor.ID, time.Unix(0, e.TimeNano)
	s, known := all[id]
	switch {
	case e.Action == events.ActionKill && signalNumber(e.Actor.Attributes["signal"]) != unix.SIGKILL:
		maps.DeleteFunc(all, func(_ string, old stop) bool { return at.Sub(old.began) > stopsWithin })
		all[id] = stop{began: at}
	case e.Action == events.ActionStop && known:
		all[id] = stop{began: s.began, ended: at}
	case e.Action == events.ActionStart:
		delete(all, id)
	}
}

// endBegan says since when an engine that is gone now may have stopped containers by itself.
func (all stops) endBegan(now time.Time) time.Time {
	lately := now.Add(-engineEnds)
	since := lately
	for _, s := range all {
		if began := s.began.Add(-signalsWithin); s.ended.After(lately) && began.Before(since) {
			since = began
		}
	}
	return since
}
