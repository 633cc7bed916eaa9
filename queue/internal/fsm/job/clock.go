package job

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// minCorrectionMs is how far a schedule's last due time must lie in the future before the schedule starts over at the
// new time. After a smaller step back it waits, so that no due time runs twice. cron(8) draws the same line.
const minCorrectionMs = 3 * 60 * 60 * 1000

// RewindClock implements fsm.ClockRewinder. It resumes the schedules that were created or fired while the clock was
// ahead. Each gets a new place, so that the scaler reads it again.
func (s *State) RewindClock(e *fsm.Entry) {
	now, placed := e.NowUnixMs(), s.placed
	for _, one := range s.schedules {
		resumeAt := max(now, startTime(one))
		ahead := one.GetLastUnixMs() - resumeAt
		if ahead <= 0 || len(one.GetLastRun()) > 0 && ahead < minCorrectionMs {
			continue
		}
		e.Delete(scheduleKey(one))
		s.placed++
		one.Place, one.LastUnixMs = s.placed, resumeAt
		one.DoneUnixMs, one.SucceededUnixMs = min(one.GetDoneUnixMs(), resumeAt), min(one.GetSucceededUnixMs(), now)
		s.keepSchedule(e, one)
	}
	if s.placed == placed {
		return
	}
	slices.SortFunc(s.schedules, func(a, b *wire.JobSchedule) int { return cmp.Compare(a.GetPlace(), b.GetPlace()) })
	e.Put([]byte{recordPlaced}, binary.BigEndian.AppendUint64(nil, s.placed))
	e.Changed(Changed{})
}

// startTime returns the schedule's Since field in UTC milliseconds, or 0 if it has none.
func startTime(one *wire.JobSchedule) int64 {
	var fields struct{ Since string }
	if err := json.Unmarshal(one.GetSchedule(), &fields); err != nil {
		return 0
	}
	since, err := time.Parse(time.RFC3339, fields.Since)
	if err != nil {
		return 0
	}
	return since.UnixMilli()
}
