package rpc

import (
	"fmt"
	"testing"
	"time"

	job "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestAScheduleIsLateUntilARunSucceeds(t *testing.T) {
	t.Parallel()
	hour := func(n int) int64 { return time.Date(2026, 1, 1, n, 0, 0, 0, time.UTC).UnixMilli() }
	one := &wire.JobSchedule{
		Id: []byte("0123456789abcdef"), Job: "backup", Schedule: []byte(`{"Schedule":"0 * * * *"}`),
		LastUnixMs: hour(0), DoneUnixMs: hour(0),
	}
	runs := &job.Job{Ended: []*wire.JobRun{{Detail: "started by a person"}}}
	var known instants
	is := func(at int, want string) {
		t.Helper()
		got, all := "", standings([]*wire.JobSchedule{one}, map[string]*job.Job{"backup": runs})
		for _, l := range known.late(all, time.UnixMilli(hour(at)).Add(time.Minute)) {
			got += fmt.Sprintf("%d min, running %t, %q", l.GetOverdueMs()/60000, l.GetRunning(), l.GetFailure())
		}
		if got != want {
			t.Errorf("at %d:01: %s, want %s", at, got, want)
		}
	}
	is(0, "")
	is(1, `1 min, running false, ""`)
	one.LastUnixMs = hour(1)
	runs.Ended = append(runs.Ended, &wire.JobRun{Schedule: one.GetId(), InstantUnixMs: hour(1), Detail: "status 1"})
	is(1, `1 min, running false, "status 1"`)
	one.LastUnixMs, runs.Begun = hour(2), []*wire.JobRun{{Schedule: one.GetId(), InstantUnixMs: hour(2)}}
	is(2, `61 min, running true, "status 1"`)
	one.DoneUnixMs, runs.Ended, runs.Begun = hour(2), append(runs.Ended, runs.Begun...), nil
	is(2, "")
	one.LastUnixMs = hour(3)
	is(3, `1 min, running false, ""`)
}
