package jobapi

import (
	"fmt"
	"testing"
	"time"

	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A schedule is late from the first due time after its last success until a run succeeds.
//
// In a schedule, LastUnixMs is the latest due time for which a run was started, and DoneUnixMs the latest
// whose run succeeded. In a run, InstantUnixMs is its due time, and Detail says how it ended.
func TestScheduleIsLateUntilRunSucceeds(t *testing.T) {
	t.Parallel()
	unixMsAtHour := func(n int) int64 { return time.Date(2026, 1, 1, n, 0, 0, 0, time.UTC).UnixMilli() }
	schedule := &wire.JobSchedule{
		Id: []byte("0123456789abcdef"), Job: "backup", Schedule: []byte(`{"Schedule":"0 * * * *"}`),
		LastUnixMs: unixMsAtHour(0), DoneUnixMs: unixMsAtHour(0),
	}
	// This run belongs to no schedule, so it must be ignored.
	jobState := &jobfsm.Job{Finished: []*wire.JobRun{{Detail: "started by a person"}}}
	var cache dueTimeCache
	// checkLate checks what is reported one minute past the hour. An empty want means that nothing is late.
	checkLate := func(hourOfDay int, want string) {
		t.Helper()
		got, progress := "", collectProgress([]*wire.JobSchedule{schedule}, map[string]*jobfsm.Job{"backup": jobState})
		for _, late := range cache.findLate(progress, time.UnixMilli(unixMsAtHour(hourOfDay)).Add(time.Minute)) {
			got += fmt.Sprintf("%d min, running %t, %q", late.GetOverdueMs()/60000, late.GetRunning(), late.GetFailure())
		}
		if got != want {
			t.Errorf("at %d:01: %s, want %s", hourOfDay, got, want)
		}
	}
	checkLate(0, "")
	checkLate(1, `1 min, running false, ""`)
	schedule.LastUnixMs = unixMsAtHour(1)
	jobState.Finished = append(jobState.Finished, &wire.JobRun{
		Schedule: schedule.GetId(), InstantUnixMs: unixMsAtHour(1), Detail: "status 1",
	})
	checkLate(1, `1 min, running false, "status 1"`)
	schedule.LastUnixMs, jobState.Active = unixMsAtHour(2), []*wire.JobRun{
		{Schedule: schedule.GetId(), InstantUnixMs: unixMsAtHour(2)},
	}
	checkLate(2, `61 min, running true, "status 1"`)
	schedule.DoneUnixMs, jobState.Finished, jobState.Active = unixMsAtHour(2), append(jobState.Finished,
		jobState.Active...), nil
	checkLate(2, "")
	schedule.LastUnixMs = unixMsAtHour(3)
	checkLate(3, `1 min, running false, ""`)
}
