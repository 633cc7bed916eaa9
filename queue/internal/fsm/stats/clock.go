package stats

import (
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// RewindClock implements fsm.ClockRewinder. It is called after the state machine's clock was set back, and
// ignores its second argument, the previous time. It clamps stored times that are now in the future to the
// new time, so that the scaler's new reports are counted again. Totals of time buckets that now lie in the
// future are kept, and become visible when their time comes.
func (s *State) RewindClock(e *fsm.Entry, _ int64) {
	if s.IsEmpty() {
		return
	}
	// dirty collects the changed records, which flushDirty stores.
	s.dirty = map[recordKey]bool{{table: tableMeta}: true}
	defer s.flushDirty(e)
	now := e.NowUnixMs()
	for resolution := range numRanges {
		s.meta.KeptFrom[resolution] = min(s.meta.KeptFrom[resolution], now) // the retention cutoff
	}
	if s.meta.Term != nil { // the interval during which the reporting scaler has been the leader
		clampSpan(s.meta.Term, now)
	}
	for _, f := range s.functions {
		if f.GetLevelSince() <= now { // none of the intervals ends after LevelSince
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
