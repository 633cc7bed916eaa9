package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"
	"uuid"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxFiredPerPass limits how many schedules start a run in one pass.
	maxFiredPerPass = 1_000
	// maxSchedulesBytes limits the total size of all configured schedules, which are sent in one message.
	maxSchedulesBytes = 1 << 20
)

// loadSchedules adds new schedules to the calendar. It reports whether the queue should be read again at
// once, because there may be more or because the calendar was reset.
func (t *leaderTerm) loadSchedules(work *wire.JobWorkResponse, now time.Time) (readAgain bool) {
	// While the clock was ahead, the calendar may have passed times that are still to come. The queue has not.
	wasSetBack := now.UnixMilli() < t.loadedUnixMs // unlike Before, this compares the wall clock
	t.loadedUnixMs = now.UnixMilli()
	if wasSetBack {
		t.resetCalendar()
		return true
	}
	for _, stored := range work.GetSchedules() {
		t.scheduleCursor = stored.GetPosition()
		var schedule job.Schedule
		err := json.Unmarshal(stored.GetSchedule(), &schedule)
		if err == nil && len(stored.GetId()) == len(uuid.UUID{}) {
			err = t.calendar.Add([16]byte(stored.GetId()), stored.GetJob(), schedule, time.UnixMilli(stored.GetLastUnixMs()))
		}
		if err != nil {
			t.Log.Error("skipping unreadable schedule in the queue", "job", stored.GetJob(), "err", err)
		}
	}
	// The queue does not announce deleted schedules. It refuses to fire them, and they are removed when they
	// are next due. If too many accumulate, reload the calendar.
	if t.calendar.Len() > 2*int(work.GetScheduleCount())+maxFiredPerPass {
		t.resetCalendar()
		return true
	}
	return len(work.GetSchedules()) > 0
}

// resetCalendar makes the next passes read all schedules from the queue again.
func (t *leaderTerm) resetCalendar() {
	t.calendar = job.Calendar{}
	t.scheduleCursor = 0
	t.blockedInstants = map[[16]byte]time.Time{}
}

// fireDueSchedules creates runs for the schedules that are due. The queue creates at most one run for each
// instant (a point in time that a schedule matches), so repeats are safe.
func (t *leaderTerm) fireDueSchedules(ctx context.Context, epoch uint64, now time.Time) error {
	due, missed := t.calendar.TakeDue(now, maxFiredPerPass)
	for _, d := range missed {
		t.Log.Warn("scheduled run skipped: StartingDeadlineSeconds exceeded",
			"job", d.Job, "schedule", uuid.UUID(d.ID), "due", d.Instant)
	}
	changes := make([]*wire.JobChange, 0, len(due))
	for _, d := range due {
		runID := uuid.NewV7()
		changes = append(changes, &wire.JobChange{Change: &wire.JobChange_Fire{Fire: &wire.JobFire{
			Epoch:         epoch,
			Schedule:      d.ID[:],
			InstantUnixMs: d.Instant.UnixMilli(),
			Run:           &wire.JobSubmit{Id: runID[:]},
		}}})
	}
	results, err := t.applyChanges(ctx, changes...)
	if err != nil {
		for _, d := range due {
			t.calendar.RetrySoon(d, time.Now())
		}
		return err
	}
	for i, d := range due {
		switch result := results[i]; result.GetCode() {
		case wire.Code_CODE_OK, wire.Code_CODE_CONFLICT: // a conflict: the instant has its run already
			t.calendar.MarkFired(d)
			delete(t.blockedInstants, d.ID)
			t.NotifyQueueChanged() // the new run is waiting to be started
		case wire.Code_CODE_NOT_FOUND:
			t.calendar.Remove(d.ID)
			delete(t.blockedInstants, d.ID)
		default:
			if !t.blockedInstants[d.ID].Equal(d.Instant) { // log once per instant
				t.blockedInstants[d.ID] = d.Instant
				t.Log.Info("scheduled run cannot start yet; will retry",
					"job", d.Job, "schedule", uuid.UUID(d.ID), "due", d.Instant, "reason", result.GetDetail())
			}
		}
	}
	return nil
}

// encodeSchedules encodes the schedules in a job's configuration. IDs are derived from the content, so an
// edited entry is a new schedule.
func encodeSchedules(
	jobName string, configured []job.Schedule,
) (schedules []*wire.JobSchedule, sizeBytes int, err error) {
	for _, schedule := range configured {
		encoded, err := json.Marshal(schedule)
		if err != nil {
			return nil, 0, fmt.Errorf("encode a schedule of job %s: %w", jobName, err)
		}
		id := sha256.Sum256(append([]byte(job.ShortName(jobName)+"\x00"), encoded...))
		schedules = append(schedules, &wire.JobSchedule{
			Id:         id[:16],
			Job:        jobName,
			Schedule:   encoded,
			LastUnixMs: schedule.StartUnixMs(),
		})
		sizeBytes += len(jobName) + len(encoded) + 64
	}
	return schedules, sizeBytes, nil
}
