package rpc

import (
	"fmt"
	"testing"
	"time"

	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestScheduleIsLateUntilRunSucceeds(t *testing.T) {
	t.Parallel()
	hour := func(n int) int64 { return time.Date(2026, 1, 1, n, 0, 0, 0, time.UTC).UnixMilli() }
	schedule := &wire.JobSchedule{
		Id: []byte("0123456789abcdef"), Job: "backup", Schedule: []byte(`{"Schedule":"0 * * * *"}`),
		LastUnixMs: hour(0), DoneUnixMs: hour(0),
	}
	runs := &jobfsm.Job{Finished: []*wire.JobRun{{Detail: "started by a person"}}}
	var cache dueTimeCache
	checkLate := func(at int, want string) {
		t.Helper()
		got, all := "", collectProgress([]*wire.JobSchedule{schedule}, map[string]*jobfsm.Job{"backup": runs})
		for _, l := range cache.findLate(all, time.UnixMilli(hour(at)).Add(time.Minute)) {
			got += fmt.Sprintf("%d min, running %t, %q", l.GetOverdueMs()/60000, l.GetRunning(), l.GetFailure())
		}
		if got != want {
			t.Errorf("at %d:01: %s, want %s", at, got, want)
		}
	}
	checkLate(0, "")
	checkLate(1, `1 min, running false, ""`)
	schedule.LastUnixMs = hour(1)
	runs.Finished = append(runs.Finished, &wire.JobRun{
		Schedule: schedule.GetId(), InstantUnixMs: hour(1), Detail: "status 1",
	})
	checkLate(1, `1 min, running false, "status 1"`)
	schedule.LastUnixMs, runs.Active = hour(2), []*wire.JobRun{{Schedule: schedule.GetId(), InstantUnixMs: hour(2)}}
	checkLate(2, `61 min, running true, "status 1"`)
	schedule.DoneUnixMs, runs.Finished, runs.Active = hour(2), append(runs.Finished, runs.Active...), nil
	checkLate(2, "")
	schedule.LastUnixMs = hour(3)
	checkLate(3, `1 min, running false, ""`)
}
