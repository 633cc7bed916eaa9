package jobs

import (
	"context"
	"fmt"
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

// fullQuotaRunner rejects every start, each time in other words.
type fullQuotaRunner struct {
	namespacedRunner
	starts atomic.Int32
}

func (r *fullQuotaRunner) StartRun(context.Context, orchestrator.RunRequest) error {
	return fmt.Errorf("%w: exceeded quota, request %d", orchestrator.ErrRetryLater, r.starts.Add(1))
}

// detailQueue has one begun run, and stores the details that are reported for it.
type detailQueue struct {
	queueWithBegunRun
	details []string
}

func (q *detailQueue) ChangeJobs(ctx context.Context, changes []*wire.JobChange) ([]*wire.OpResult, error) {
	for _, change := range changes {
		if report := change.GetReport(); report != nil {
			q.run.Detail = report.GetRun().GetDetail()
			q.details = append(q.details, q.run.GetDetail())
		}
	}
	return q.queueWithBegunRun.ChangeJobs(ctx, changes)
}

func TestRejectedStartIsExplainedUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := uuid.UUID{15: 1}
		queue := &detailQueue{}
		queue.run = &wire.JobRun{Id: id[:], Job: "report", State: wire.JobRunState_JOB_RUN_STATE_BEGUN, Request: []byte("{}")}
		c := New(Options{
			Runner:              &fullQuotaRunner{},
			Queue:               queue,
			ResolveDependencies: func(string, []string) []string { return nil },
			CheckDependencies:   func([]string) error { return nil },
			PublishAddresses:    discardAddresses,
			Log:                 slog.New(slog.DiscardHandler),
		})
		lead := func() {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			c.Lead(ctx, func() uint64 { return 1 })
		}
		c.cache.ResetRuns([]orchestrator.Job{{Name: "report", Namespace: "sys"}}, nil)
		lead()
		explanation, _ := c.Explain("report", "")
		if !strings.Contains(explanation.Reason, "exceeded quota") {
			t.Errorf("Reason = %q, want the orchestrator's", explanation.Reason)
		}
		if explanation.Running != 0 {
			t.Errorf("Running = %d, want 0", explanation.Running)
		}
		if got := c.StartErrors()["report"]; !strings.Contains(got, "exceeded quota") {
			t.Errorf("StartErrors() has %q for the job, want the orchestrator's reason", got)
		}
		if len(queue.details) != 1 {
			t.Fatalf("the queue was told %q, want one reason", queue.details)
		}

		c.cache.RunChanged(orchestrator.Run{Name: explanation.Runs[0].Name, Job: "report", Phase: orchestrator.RunRunning})
		lead()
		if explanation, _ = c.Explain("report", ""); explanation.Running != 1 {
			t.Errorf("Running after the start = %d, want 1", explanation.Running)
		}
		if got := queue.run.GetDetail(); got != "" {
			t.Errorf("the stored reason after the start = %q, want none", got)
		}
	})
}
