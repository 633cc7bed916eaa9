package job

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/command"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

func TestSchedulesResumeAfterARewind(t *testing.T) {
	const hour, day = 3_600_000, 24 * 3_600_000
	for name, c := range map[string]struct {
		ahead    int64
		fired    bool
		since    string
		wantLast int64 // relative to the right time, which is 2001-09-09T01:46:40Z
	}{
		"created ahead":              {ahead: hour},
		"fired far ahead":            {ahead: day, fired: true},
		"fired a little ahead":       {ahead: hour, fired: true, wantLast: hour + 1},
		"began in the past":          {ahead: day, fired: true, since: "2000-01-01T00:00:00Z"},
		"still begins in the future": {ahead: day, since: "2001-09-09T02:46:40Z", wantLast: hour},
	} {
		w := newWorld(t)
		right := w.now
		w.apply(put(2))
		w.now += c.ahead
		change := put(1)
		change.GetPut().GetSchedules()[0].Schedule = []byte(`{"Since":"` + c.since + `"}`)
		w.apply(change)
		if c.fired {
			w.apply(fire(1, 1, 1, w.now+1, 0))
		}
		w.now = right
		w.index++
		w.machine.Apply(w.index, command.Batch{Commands: []command.Command{command.RewindClock{ToUnixMs: right}}})

		if got := w.state().Schedule(id(1)).GetLastUnixMs() - right; got != c.wantLast {
			t.Errorf("%s: the schedule resumes after %d ms, want %d", name, got, c.wantLast)
		}
		if resent, want := len(w.state().SchedulesAfter(2)) == 1, c.wantLast < c.ahead; resent != want {
			t.Errorf("%s: sent to the scaler again: %t, want %t", name, resent, want)
		}
		if r := w.apply(fire(1, 2, 1, right+c.wantLast+1, 0))[0]; r.Code != fsm.OK {
			t.Errorf("%s: the next due time: %+v", name, r)
		}
	}
}
