package job

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestSchedulesResumeAfterARewind(t *testing.T) {
	const hour, day = 3_600_000, 24 * 3_600_000
	for name, c := range map[string]struct {
		ahead    int64
		fired    bool
		since    int64 // relative to the right time, like wantLast; 0: none
		wantLast int64
	}{
		"created ahead":              {ahead: hour + 7},
		"fired far ahead":            {ahead: day, fired: true},
		"fired a little ahead":       {ahead: hour, fired: true, wantLast: hour + 1},
		"begins before the old time": {ahead: day, since: hour, wantLast: hour},
		"begins after the old time":  {ahead: hour, since: day + 7, wantLast: day + 7},
	} {
		w := newWorld(t)
		right := w.now
		w.apply(put(2))
		w.now += c.ahead
		change := put(1)
		if c.since != 0 {
			change.GetPut().GetSchedules()[0].LastUnixMs = right + c.since
		}
		w.apply(change)
		if c.fired {
			w.apply(fire(1, 1, 1, w.now+1, 0))
		}
		w.now = right
		w.index++
		w.machine.Apply(w.index, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.RewindClock{ToUnixMs: right}}})

		if got := w.state().Schedule(id(1)).GetLastUnixMs() - right; got != c.wantLast {
			t.Errorf("%s: the schedule resumes after %d ms, want %d", name, got, c.wantLast)
		}
		if resent, want := len(w.state().SchedulesAfter(2)) == 1, c.wantLast == 0; resent != want {
			t.Errorf("%s: sent to the scaler again: %t, want %t", name, resent, want)
		}
		if r := w.apply(fire(1, 2, 1, right+c.wantLast+1, 0))[0]; r.Code != fsm.OK {
			t.Errorf("%s: the next due time: %+v", name, r)
		}
	}
}
