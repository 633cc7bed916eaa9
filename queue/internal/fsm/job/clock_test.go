package job

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// RewindClock sets the state machine's clock back after it ran ahead. A schedule next fires after its last
// due time (LastUnixMs), so a last due time that came from the fast clock is reset to the correct time. There
// is no reset if the caller chose that time as the start time, or if the schedule has fired and its last due
// time is less than three hours ahead.
//
// A schedule that has not fired does not record who chose the time. A whole second, or a time that the clock
// never reached, counts as the caller's choice. The cases add 7 ms to avoid a whole second.
func TestSchedulesResumeAfterClockRewind(t *testing.T) {
	const hour, day = 3_600_000, 24 * 3_600_000
	for name, c := range map[string]struct {
		clockAheadMs  int64
		hasFired      bool
		startOffsetMs int64 // start time chosen by the caller, or 0; like wantLastDueMs, relative to the correct time
		wantLastDueMs int64
	}{
		"created while the clock was ahead":       {clockAheadMs: hour + 7},
		"fired while the clock was a day ahead":   {clockAheadMs: day, hasFired: true},
		"fired while the clock was an hour ahead": {clockAheadMs: hour, hasFired: true, wantLastDueMs: hour + 1},
		"start time before the fast clock's time": {clockAheadMs: day, startOffsetMs: hour, wantLastDueMs: hour},
		"start time after the fast clock's time":  {clockAheadMs: hour, startOffsetMs: day + 7, wantLastDueMs: day + 7},
	} {
		fx := newFixture(t)
		correctTime := fx.nowMs
		// putChange(n) adds schedule n. Schedule 2 is created at the correct time, and schedule 1 is under
		// test.
		fx.apply(putChange(2))
		fx.nowMs += c.clockAheadMs
		change := putChange(1)
		if c.startOffsetMs != 0 {
			change.GetPut().GetSchedules()[0].LastUnixMs = correctTime + c.startOffsetMs
		}
		fx.apply(change)
		if c.hasFired {
			// Fire the schedule for a due time 1 ms after its creation. The arguments are the schedule, the
			// run, the scaler's leadership term, the due time and the concurrency policy.
			fx.apply(fireChange(1, 1, 1, fx.nowMs+1, 0))
		}
		fx.nowMs = correctTime
		fx.entryIndex++
		fx.machine.Apply(fx.entryIndex, raftcmd.Batch{
			Commands: []raftcmd.Command{raftcmd.RewindClock{ToUnixMs: correctTime}},
		})

		if got := fx.state().Schedule(testID(1)).GetLastUnixMs() - correctTime; got != c.wantLastDueMs {
			t.Errorf("%s: the schedule resumes after %d ms, want %d", name, got, c.wantLastDueMs)
		}
		// The scaler, which fires schedules, fetches those after the last position that it has seen. The two
		// schedules start at positions 1 and 2, and a reset moves a schedule to a new, higher position.
		if isResent, want := len(fx.state().SchedulesAfter(2)) == 1, c.wantLastDueMs == 0; isResent != want {
			t.Errorf("%s: sent to the scaler again: %t, want %t", name, isResent, want)
		}
		if r := fx.apply(fireChange(1, 2, 1, correctTime+c.wantLastDueMs+1, 0))[0]; r.Code != fsm.OK {
			t.Errorf("%s: result of firing the next due time = %+v, want code OK", name, r)
		}
	}
}
