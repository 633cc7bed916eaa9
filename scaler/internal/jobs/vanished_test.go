package jobs

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type queueWithBegunRun struct {
	recordingQueue
	run *wire.JobRun
}

func (q *queueWithBegunRun) ListJobWork(context.Context, *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	return &wire.JobWorkResponse{Runs: []*wire.JobRun{q.run}}, nil
}

// unreachableRunner has no runs, and fails to start one.
type unreachableRunner struct {
	namespacedRunner
	starts atomic.Int32
}

func (r *unreachableRunner) StartRun(context.Context, orchestrator.RunRequest) error {
	r.starts.Add(1)
	return orchestrator.ErrUnreachable
}

func TestVanishedRunStartsAgainWithOneWarning(t *testing.T) {
	id := uuid.UUID{15: 1}
	for begunUnixMs, wantWarnings := range map[int64]int{0: 0, 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			run := &wire.JobRun{
				Id:          id[:],
				Job:         "report",
				State:       wire.JobRunState_JOB_RUN_STATE_BEGUN,
				BegunUnixMs: begunUnixMs,
				Request:     []byte(`{"BackoffLimit":1}`),
			}
			var log strings.Builder
			runner := &unreachableRunner{}
			c := New(Options{
				Runner:              runner,
				Queue:               &queueWithBegunRun{run: run},
				ResolveDependencies: func(string, []string) []string { return nil },
				PublishAddresses:    discardAddresses,
				Log:                 slog.New(slog.NewTextHandler(&log, nil)),
			})
			c.cache.ResetRuns([]orchestrator.Job{{Name: "report", Namespace: "sys"}}, nil)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			c.Lead(ctx, func() uint64 { return 1 })
			command := "slimfaas -n sys jobs rm report " + id.String()
			if got := strings.Count(log.String(), command); got != wantWarnings || runner.starts.Load() < 2 {
				t.Errorf("with the start time %d: %d warnings with %q and %d starts, want %d and several; log:\n%s",
					begunUnixMs, got, command, runner.starts.Load(), wantWarnings, &log)
			}
		})
	}
}
