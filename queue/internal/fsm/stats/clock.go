package stats

import (
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// RewindClock implements fsm.ClockRewinder. It clamps the stored high-water marks to the new time, so that
// new reports are counted again. Steps that now lie in the future are kept, and become visible when their
// time comes.
func (s *State) RewindClock(e *fsm.Entry, _ int64) {
	if s.IsEmpty() {
		return
	}
	s.dirty = map[recordKey]bool{{table: tableMeta}: true}
	defer s.flushDirty(e)
	now := e.NowUnixMs()
	for r := range numRanges {
		s.meta.KeptFrom[r] = min(s.meta.KeptFrom[r], now)
	}
	if s.meta.Term != nil {
		clampSpan(s.meta.Term, now)
	}
	for _, f := range s.functions {
		if f.GetLevelSince() <= now { // no span ends later than this
			continue
		}
		f.LevelSince, s.dirty[f.recordKey()] = now, true
		for _, span := range f.Watched {
			clampSpan(span, now)
		}
	}
}

func clampSpan(span *wire.StatsSpan, latest int64) {
	span.From, span.To = min(span.From, latest), min(span.To, latest)
}
