package job

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// minCorrectionMs is how far a schedule's last due time must lie in the future before the schedule starts over at the
// new time. After a smaller step back it waits, so that no due time runs twice. cron(8) draws the same line.
const minCorrectionMs = 3 * 60 * 60 * 1000

// RewindClock implements fsm.ClockRewinder. It resumes the schedules that were created or fired while the clock was
// ahead. Each gets a new place, so that the scaler reads it again.
func (s *State) RewindClock(e *fsm.Entry, fromUnixMs int64) {
	now, placed := e.NowUnixMs(), s.placed
	for _, one := range s.schedules {
		if !isStampedAhead(one, now, fromUnixMs) {
			continue
		}
		e.Delete(scheduleKey(one))
		s.placed++
		one.Place, one.LastUnixMs = s.placed, now
		one.DoneUnixMs, one.SucceededUnixMs = min(one.GetDoneUnixMs(), now), min(one.GetSucceededUnixMs(), now)
		s.keepSchedule(e, one)
	}
	if s.placed == placed {
		return
	}
	slices.SortFunc(s.schedules, func(a, b *wire.JobSchedule) int { return cmp.Compare(a.GetPlace(), b.GetPlace()) })
	e.Put([]byte{recordPlaced}, binary.BigEndian.AppendUint64(nil, s.placed))
	e.Changed(Changed{})
}

// isStampedAhead reports whether a schedule waits only because the clock had reached from instead of now.
func isStampedAhead(one *wire.JobSchedule, now, from int64) bool {
	last := one.GetLastUnixMs()
	if len(one.GetLastRun()) > 0 {
		return last-now >= minCorrectionMs
	}
	// Before the first run, last is either the time of creation or the caller's Since, which must stay. The record does
	// not say which. A time that the clock never reached, or a whole second, is taken for a Since.
	return now < last && last <= from && last%1000 != 0
}
