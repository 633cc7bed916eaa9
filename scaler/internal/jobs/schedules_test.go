package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeQueue stores schedules like the real queue. Firing a schedule creates a run for one instant, and is
// refused unless that instant is after the last one fired.
type fakeQueue struct {
	mu          sync.Mutex
	schedules   []*wire.JobSchedule
	full        bool // refuse to create runs
	firesToFail int  // number of fire requests that fail; the last of them still takes effect
	// fired lists the runs created, as "<schedule number> of <instant> at <time of firing>".
	fired     []string
	readCount int
}

func (q *fakeQueue) addSchedule(schedule string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.schedules) + 1
	text, err := json.Marshal(job.Schedule{Schedule: schedule})
	if err != nil {
		panic(err)
	}
	q.schedules = append(q.schedules, &wire.JobSchedule{
		Id:         []byte{15: byte(n)},
		Job:        "j",
		Schedule:   text,
		Position:   uint64(n),
		LastUnixMs: time.Now().UnixMilli(),
	})
}

func (q *fakeQueue) ListJobWork(_ context.Context, r *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.readCount++
	response := &wire.JobWorkResponse{ScheduleCount: uint64(len(q.schedules))}
	for _, schedule := range q.schedules {
		if schedule.GetPosition() > r.GetSchedulesAfter() {
			response.Schedules = append(response.Schedules, &wire.JobSchedule{
				Id:         schedule.GetId(),
				Job:        schedule.GetJob(),
				Schedule:   schedule.GetSchedule(),
				Position:   schedule.GetPosition(),
				LastUnixMs: schedule.GetLastUnixMs(),
			})
		}
	}
	return response, nil
}

func (q *fakeQueue) ChangeJobs(_ context.Context, changes []*wire.JobChange) (results []*wire.OpResult, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	isFire := len(changes) > 0 && changes[0].GetFire() != nil
	if isFire && q.firesToFail > 0 {
		q.firesToFail--
		if q.firesToFail > 0 {
			return nil, errors.New("no leader")
		}
		defer func() { results, err = nil, errors.New("the leader died") }()
	}
	for _, change := range changes {
		code := wire.Code_CODE_OK
		if fire := change.GetFire(); fire != nil {
			schedule := q.schedules[fire.GetSchedule()[15]-1]
			switch {
			case fire.GetInstantUnixMs() <= schedule.GetLastUnixMs():
				code = wire.Code_CODE_CONFLICT
			case time.Until(time.UnixMilli(fire.GetInstantUnixMs())) > 3*time.Hour:
				code = wire.Code_CODE_UNAVAILABLE
			case q.full:
				code = wire.Code_CODE_FULL
			default:
				schedule.LastUnixMs = fire.GetInstantUnixMs()
				q.fired = append(q.fired, fmt.Sprintf("%d of %s at %s",
					schedule.GetPosition(), time.UnixMilli(schedule.GetLastUnixMs()).UTC().Format("15:04"), time.Now().UTC().Format(
						"15:04:05")))
			}
		}
		results = append(results, &wire.OpResult{Code: code})
	}
	return results, nil
}

// idleRunner has one job and no runs.
type idleRunner struct{ orchestrator.Runner }

func discardAddresses(context.Context, string, string, []*wire.Replica) error { return nil }

func (idleRunner) WatchRuns(ctx context.Context, sink orchestrator.RunSink) error {
	sink.ResetRuns([]orchestrator.Job{{Name: "j"}}, nil)
	<-ctx.Done()
	return ctx.Err()
}

func TestLeadersFireEachInstantOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock starts at midnight
		queue := &fakeQueue{}
		lead := func(epoch uint64, termDuration time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), termDuration)
			defer cancel()
			c := New(Options{
				Runner:           idleRunner{},
				Queue:            queue,
				Wake:             func([]string) {},
				IsFunctionReady:  func(_, _ string) bool { return true },
				PublishAddresses: discardAddresses,
				Log:              slog.New(slog.DiscardHandler),
			})
			var wg sync.WaitGroup
			wg.Go(func() { _ = c.Watch(ctx) })
			c.Lead(ctx, func() uint64 { return epoch })
			wg.Wait()
		}
		queue.addSchedule("* * * * *")
		queue.addSchedule("*/3 * * * *")
		lead(1, 3*time.Minute+30*time.Second)
		time.Sleep(4 * time.Minute) // nobody leads
		lead(2, time.Minute)
		queue.full = true
		lead(3, 2*time.Minute)
		queue.full = false
		lead(4, time.Second)
		time.Sleep(14*time.Hour + 49*time.Minute + 29*time.Second) // it is 15:00 now
		queue.firesToFail = 2
		lead(5, 10*time.Second)

		slices.Sort(queue.fired)
		want := []string{
			"1 of 00:01 at 00:01:00", "1 of 00:02 at 00:02:00", "1 of 00:03 at 00:03:00", "1 of 00:07 at 00:07:30",
			"1 of 00:08 at 00:08:00", "1 of 00:10 at 00:10:30", "1 of 15:00 at 15:00:01",
			"2 of 00:03 at 00:03:00", "2 of 00:06 at 00:07:30", "2 of 00:09 at 00:10:30", "2 of 15:00 at 15:00:01",
		}
		if !slices.Equal(queue.fired, want) {
			t.Errorf("fired were %q, want %q", queue.fired, want)
		}
		if maxReads := 8 * 60 * 2; queue.readCount > maxReads {
			t.Errorf("the queue was asked %d times in %d s", queue.readCount, maxReads/2)
		}
	})
}

func TestSchedulesContinueAfterTheClockWasFarAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{}
		queue.addSchedule("* * * * *")
		queue.addSchedule("* * * * *")
		queue.schedules[1].Schedule = []byte(`{"Schedule":"* * * * *","StartingDeadlineSeconds":10}`) // skipped, not refused
		term := &leaderTerm{Controller: New(Options{Queue: queue, Log: slog.New(slog.DiscardHandler)})}
		term.resetCalendar()
		pass := func(clockOffset time.Duration) {
			now := time.Now().Add(clockOffset)
			for readAgain := true; readAgain; {
				work, _ := queue.ListJobWork(t.Context(), &wire.JobWorkRequest{SchedulesAfter: term.scheduleCursor})
				readAgain = term.loadSchedules(work, now)
			}
			if err := term.fireDueSchedules(t.Context(), 1, now); err != nil {
				t.Fatal(err)
			}
		}
		pass(8*24*time.Hour + 30*time.Second)
		time.Sleep(time.Minute)
		pass(0)
		slices.Sort(queue.fired)
		if want := []string{"1 of 00:01 at 00:01:00", "2 of 00:01 at 00:01:00"}; !slices.Equal(queue.fired, want) {
			t.Errorf("fired were %q, want %q", queue.fired, want)
		}
	})
}
