package job

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// minCorrectionMs is how far in the future a schedule's last due time must be for the schedule to restart at
// the corrected time. After a smaller clock correction the schedule just waits, so that no due time runs
// twice. cron(8) uses the same threshold.
const minCorrectionMs = 3 * 60 * 60 * 1000

// RewindClock implements fsm.ClockRewinder. It resumes the schedules that were created or fired while the
// clock was ahead. Each gets a new position, so that the scaler reads it again.
func (s *State) RewindClock(e *fsm.Entry, fromUnixMs int64) {
	now, oldPosition := e.NowUnixMs(), s.lastSchedulePosition
	for _, schedule := range s.schedules {
		if !isStampedAhead(schedule, now, fromUnixMs) {
			continue
		}
		e.Delete(scheduleKey(schedule))
		s.lastSchedulePosition++
		schedule.Place, schedule.LastUnixMs = s.lastSchedulePosition, now
		schedule.DoneUnixMs, schedule.SucceededUnixMs = min(schedule.GetDoneUnixMs(),
			now), min(schedule.GetSucceededUnixMs(), now)
		s.saveSchedule(e, schedule)
	}
	if s.lastSchedulePosition == oldPosition {
		return
	}
	slices.SortFunc(s.schedules, func(a, b *wire.JobSchedule) int { return cmp.Compare(a.GetPlace(), b.GetPlace()) })
	e.Put([]byte{recordLastPosition}, binary.BigEndian.AppendUint64(nil, s.lastSchedulePosition))
	e.Notify(Changed{})
}

// isStampedAhead reports whether a schedule's last due time is in the future only because the clock was
// ahead, at from, before it was set back to now.
func isStampedAhead(schedule *wire.JobSchedule, now, from int64) bool {
	last := schedule.GetLastUnixMs()
	if len(schedule.GetLastRun()) > 0 {
		return last-now >= minCorrectionMs
	}
	// Before the first run, last is either the creation time or a Since time chosen by the caller, which must
	// be preserved. The record does not say which, so a time that the clock never reached, or a whole second,
	// is assumed to be a Since time.
	return now < last && last <= from && last%1000 != 0
}
