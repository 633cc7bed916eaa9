package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// oneRunWorld is a queue and an orchestrator with one run that has started.
type oneRunWorld struct {
	recordingQueue
	namespacedRunner
	cache *orchestratorCache
	name  string

	lock   sync.Mutex
	record *wire.JobRun
	starts []string
	exists bool // since the last start; an orchestrator then ignores another
}

func (w *oneRunWorld) ListJobWork(context.Context, *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	w.lock.Lock()
	defer w.lock.Unlock()
	return &wire.JobWorkResponse{Runs: []*wire.JobRun{proto.CloneOf(w.record)}}, nil
}

func (w *oneRunWorld) ChangeJobs(_ context.Context, changes []*wire.JobChange) (results []*wire.OpResult, _ error) {
	w.lock.Lock()
	defer w.lock.Unlock()
	for _, change := range changes {
		if run := change.GetReport().GetRun(); run != nil {
			w.record.State, w.record.Attempts = run.GetState(), run.GetAttempts()
			w.record.Detail, w.record.Output = run.GetDetail(), run.GetOutput()
			w.record.BegunUnixMs, w.record.EndedUnixMs = run.GetBegunUnixMs(), time.Now().UnixMilli()
		}
		results = append(results, &wire.OpResult{Code: wire.Code_CODE_OK})
	}
	return results, nil
}

func (w *oneRunWorld) StartRun(_ context.Context, request orchestrator.RunRequest) error {
	w.lock.Lock()
	defer w.lock.Unlock()
	if w.exists {
		return nil
	}
	w.exists = true
	w.starts = append(w.starts, fmt.Sprintf("after %d with %d retries", request.PriorAttempts, request.Spec.BackoffLimit))
	w.cache.RunChanged(w.state(orchestrator.Run{Phase: orchestrator.RunRunning, Attempts: request.PriorAttempts + 1}))
	return nil
}

func (w *oneRunWorld) DeleteRun(context.Context, string, uint64) error {
	w.lock.Lock()
	defer w.lock.Unlock()
	w.exists = false
	w.cache.RunChanged(w.state(orchestrator.Run{Phase: orchestrator.RunRunning, Attempts: 1, Output: "last words"}))
	w.cache.RunDeleted(w.name)
	return nil
}

func (w *oneRunWorld) state(run orchestrator.Run) orchestrator.Run {
	run.Name, run.Job, run.Namespace = w.name, "report", "sys"
	return run
}

func TestInterruptedAttemptCountsAndCancelledRunKeepsItsOutput(t *testing.T) {
	interrupted := func(attempts int) *orchestrator.Run {
		return &orchestrator.Run{Phase: orchestrator.RunFailed, Interrupted: true, Attempts: attempts, Output: "half"}
	}
	running := &orchestrator.Run{Phase: orchestrator.RunRunning, Attempts: 1}
	stoppingFor := func(gracePeriod time.Duration) *orchestrator.Run {
		bubbleStart := time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
		address := orchestrator.OwnAddress{IP: "10.0.0.1", ExpiresAt: bubbleStart.Add(gracePeriod)}
		return &orchestrator.Run{IsDeleted: true, Identity: &orchestrator.Identity{Addresses: []orchestrator.OwnAddress{address}}}
	}
	for name, c := range map[string]struct {
		backoffLimit int
		observed     *orchestrator.Run
		appearsLate  bool
		isCancelled  bool
		want         string
	}{
		"gone, no retry":          {want: `FAILED 1 "" []`},
		"gone, two retries":       {backoffLimit: 2, want: `BEGUN 2 "" [after 1 with 1 retries]`},
		"its pod is stopping":     {backoffLimit: 2, observed: stoppingFor(time.Minute), want: `BEGUN 1 "" []`},
		"its pod's node is lost":  {backoffLimit: 2, observed: stoppingFor(time.Second), want: `BEGUN 2 "" [after 1 with 1 retries]`},
		"the watch is behind":     {observed: running, appearsLate: true, want: `BEGUN 1 "" []`},
		"stopped, no retry":       {observed: interrupted(1), want: `FAILED 1 "half" []`},
		"stopped in last attempt": {backoffLimit: 1, observed: interrupted(2), want: `FAILED 2 "half" []`},
		"stopped, one retry left": {backoffLimit: 2, observed: interrupted(2), want: `BEGUN 3 "" [after 2 with 0 retries]`},
		"cancelled":               {observed: running, isCancelled: true, want: `CANCELLED 1 "last words" []`},
	} {
		synctest.Test(t, func(t *testing.T) {
			id := uuid.UUID{15: 1}
			w := &oneRunWorld{name: job.RunName("report", id), record: &wire.JobRun{
				Id:          id[:],
				Job:         "report",
				State:       wire.JobRunState_JOB_RUN_STATE_BEGUN,
				BegunUnixMs: 1,
				Attempts:    1,
				Cancel:      c.isCancelled,
				Request:     fmt.Appendf(nil, `{"BackoffLimit":%d}`, c.backoffLimit),
			}}
			controller := New(Options{
				Runner:              w,
				Queue:               w,
				ResolveDependencies: func(string, []string) []string { return nil },
				PublishAddresses:    discardAddresses,
				Log:                 slog.New(slog.DiscardHandler),
			})
			w.cache = controller.cache
			w.cache.ResetRuns([]orchestrator.Job{{Name: "report", Namespace: "sys"}}, nil)
			if c.appearsLate {
				time.AfterFunc(maxWatchLag-time.Millisecond, func() { w.cache.RunChanged(w.state(*c.observed)) })
			} else if c.observed != nil {
				w.cache.RunChanged(w.state(*c.observed))
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			controller.Lead(ctx, func() uint64 { return 1 })
			state := w.record.GetState().String()[len("JOB_RUN_STATE_"):]
			if got := fmt.Sprintf("%s %d %q %v", state, w.record.GetAttempts(), w.record.GetOutput(), w.starts); got != c.want {
				t.Errorf("%s: state, attempts, output and starts = %s, want %s", name, got, c.want)
			}
		})
	}
}
