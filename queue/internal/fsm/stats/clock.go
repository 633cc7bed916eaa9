package stats

import (
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// RewindClock implements fsm.ClockRewinder, so that reports count again. Steps that now lie in the future are kept,
// and become visible when their time comes.
func (s *State) RewindClock(e *fsm.Entry, _ int64) {
	if s.Empty() {
		return
	}
	s.changed = map[record]bool{{table: ofBooks}: true}
	defer s.write(e)
	now := e.NowUnixMs()
	for r := range ranges {
		s.books.KeptFrom[r] = min(s.books.KeptFrom[r], now)
	}
	if s.books.Term != nil {
		clampSpan(s.books.Term, now)
	}
	for _, f := range s.functions {
		if f.GetLevelSince() <= now { // no span ends later than this
			continue
		}
		f.LevelSince, s.changed[f.record()] = now, true
		for _, span := range f.Watched {
			clampSpan(span, now)
		}
	}
}

func clampSpan(span *wire.StatsSpan, latest int64) {
	span.From, span.To = min(span.From, latest), min(span.To, latest)
}
