package job

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// RestartThresholdMs decides what happens to a job's cron schedule when the clock is set back. If the
// time at which the schedule was last due is now at least this far in the future, the schedule restarts from
// the corrected time. Otherwise it waits for the clock to catch up, so that it does not fire twice for the
// same time. cron(8) uses the same threshold.
const RestartThresholdMs = 3 * 60 * 60 * 1000

// RewindClock implements fsm.ClockRewinder. It is called when log entry e has set the state machine's clock
// back from fromUnixMs to e.NowUnixMs(). Schedules that were created or fired while the clock was ahead would
// stall until it caught up, so RewindClock restarts them from the corrected time.
//
// Each restarted schedule moves to the end of the list, so that the scaler, which fires the schedules, reads it again.
func (s *State) RewindClock(e *fsm.Entry, fromUnixMs int64) {
	nowMs, oldPosition := e.NowUnixMs(), s.lastSchedulePosition
	for _, schedule := range s.schedules {
		if !wasSetByFastClock(schedule, nowMs, fromUnixMs) {
			continue
		}
		e.Delete(scheduleKey(schedule))
		s.lastSchedulePosition++
		schedule.Position = s.lastSchedulePosition
		schedule.LastUnixMs = nowMs
		// Clamp the last due time whose run succeeded (DoneUnixMs), and the time of that success.
		schedule.DoneUnixMs, schedule.SucceededUnixMs = min(schedule.GetDoneUnixMs(),
			nowMs), min(schedule.GetSucceededUnixMs(), nowMs)
		s.saveSchedule(e, schedule)
	}
	if s.lastSchedulePosition == oldPosition {
		return
	}
	slices.SortFunc(s.schedules, func(a, b *wire.JobSchedule) int { return cmp.Compare(a.GetPosition(), b.GetPosition()) })
	e.Put([]byte{keyPrefixLastPosition}, binary.BigEndian.AppendUint64(nil, s.lastSchedulePosition))
	e.Notify(ChangeEvent{}) // an event without a run ID means that the schedules have changed
}

// wasSetByFastClock reports whether a schedule's last due time is in the future only because the clock was
// ahead, at oldNowMs, before it was set back to nowMs.
func wasSetByFastClock(schedule *wire.JobSchedule, nowMs, oldNowMs int64) bool {
	lastDueMs := schedule.GetLastUnixMs()
	if len(schedule.GetLastRun()) > 0 {
		return lastDueMs-nowMs >= RestartThresholdMs
	}
	// Before the first run, lastDueMs is either the creation time or a start time that the caller chose (the
	// schedule's Since option), which must be preserved. The record does not say which. A time that the clock
	// never reached, or a whole second, is assumed to be the caller's choice.
	return nowMs < lastDueMs && lastDueMs <= oldNowMs && lastDueMs%1000 != 0
}
