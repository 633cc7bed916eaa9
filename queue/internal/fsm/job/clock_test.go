package job

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestSchedulesResumeAfterClockRewind(t *testing.T) {
	const hour, day = 3_600_000, 24 * 3_600_000
	for name, c := range map[string]struct {
		ahead    int64
		fired    bool
		since    int64 // the schedule's Since time, or 0; like wantLast, relative to the correct time
		wantLast int64
	}{
		"created ahead":                  {ahead: hour + 7},
		"fired far ahead":                {ahead: day, fired: true},
		"fired a little ahead":           {ahead: hour, fired: true, wantLast: hour + 1},
		"Since is before the wrong time": {ahead: day, since: hour, wantLast: hour},
		"Since is after the wrong time":  {ahead: hour, since: day + 7, wantLast: day + 7},
	} {
		fx := newFixture(t)
		correctTime := fx.now
		fx.apply(putChange(2))
		fx.now += c.ahead
		change := putChange(1)
		if c.since != 0 {
			change.GetPut().GetSchedules()[0].LastUnixMs = correctTime + c.since
		}
		fx.apply(change)
		if c.fired {
			fx.apply(fireChange(1, 1, 1, fx.now+1, 0))
		}
		fx.now = correctTime
		fx.index++
		fx.machine.Apply(fx.index, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.RewindClock{ToUnixMs: correctTime}}})

		if got := fx.state().Schedule(testID(1)).GetLastUnixMs() - correctTime; got != c.wantLast {
			t.Errorf("%s: the schedule resumes after %d ms, want %d", name, got, c.wantLast)
		}
		if resent, want := len(fx.state().SchedulesAfter(2)) == 1, c.wantLast == 0; resent != want {
			t.Errorf("%s: sent to the scaler again: %t, want %t", name, resent, want)
		}
		if r := fx.apply(fireChange(1, 2, 1, correctTime+c.wantLast+1, 0))[0]; r.Code != fsm.OK {
			t.Errorf("%s: the next due time: %+v", name, r)
		}
	}
}
