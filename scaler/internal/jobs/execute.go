package jobs

import (
	"context"
	"errors"

	"github.com/google/uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// executePlan writes the plan's state changes to the queue's log, and then starts and removes runs in the
// orchestrator.
func (t *term) executePlan(
	ctx context.Context, epoch uint64, plan Plan, facts Facts, records map[string]*wire.JobRun,
) error {
	var changes []*wire.JobChange
	report := func(run *wire.JobRun) {
		changes = append(changes, &wire.JobChange{
			Change: &wire.JobChange_Report{Report: &wire.JobReport{Epoch: epoch, Run: run}},
		})
	}
	for _, seen := range plan.Ended {
		state := wire.JobRunState_JOB_RUN_STATE_SUCCEEDED
		if seen.Phase == orchestrator.RunFailed {
			state = wire.JobRunState_JOB_RUN_STATE_FAILED
		}
		report(newRunReport(records[seen.Name], seen, state))
	}
	for _, run := range plan.Cancel {
		last := facts.Seen[run.Name]
		last.Detail = "cancelled"
		report(newRunReport(records[run.Name], last, wire.JobRunState_JOB_RUN_STATE_CANCELLED))
	}
	for _, run := range plan.Requeue {
		seen := facts.Seen[run.Name]
		image := facts.imageOf(run)
		t.images[image] = t.images[image].AfterFailure(facts.Now, seen.Detail)
		t.Log.Warn("image unavailable; the run is requeued", "run", run.Name, "image", image, "reason", seen.Detail)
		report(newRunReport(records[run.Name], seen, wire.JobRunState_JOB_RUN_STATE_QUEUED))
		plan.Drop = append(plan.Drop, run.Name)
	}
	for name, seen := range facts.Seen {
		record := records[name]
		if record.GetState() != wire.JobRunState_JOB_RUN_STATE_BEGUN || seen.Phase.Ended() || seen.NoImage {
			continue
		}
		progress := newRunReport(record, seen, wire.JobRunState_JOB_RUN_STATE_BEGUN)
		if progress.GetAttempts() != record.GetAttempts() || progress.GetBegunUnixMs() != record.GetBegunUnixMs() ||
			progress.GetDetail() != record.GetDetail() {
			report(progress)
		}
	}
	for _, run := range facts.Runs {
		if !facts.Seen[run.Name].Started.IsZero() && !run.Ended {
			delete(t.images, facts.imageOf(run)) // the image was pulled
		}
	}
	reports := len(changes)
	for _, run := range plan.Begin {
		changes = append(changes, &wire.JobChange{
			Change: &wire.JobChange_Begin{Begin: &wire.JobBegin{Id: run.ID[:], Epoch: epoch}},
		})
	}
	results, err := t.applyChanges(ctx, changes...)
	if err != nil {
		return err
	}
	for i, run := range plan.Begin {
		if result := results[reports+i]; result.GetCode() != wire.Code_CODE_OK {
			t.Log.Debug("run not started", "run", run.Name, "reason", result.GetDetail())
			continue
		}
		t.startRun(ctx, epoch, run)
	}
	for _, run := range plan.Start {
		t.startRun(ctx, epoch, run)
	}
	for _, name := range plan.Drop {
		t.sendRunRequest(ctx, name, "drop", func(ctx context.Context) error { return t.Runner.DropRun(ctx, name, epoch) })
	}
	return nil
}

// newRunReport merges the orchestrator's status of a run into the queue's record of it.
func newRunReport(record *wire.JobRun, seen orchestrator.Run, state wire.JobRunState) *wire.JobRun {
	run := &wire.JobRun{
		//nolint:gosec // small
		Id: record.GetId(), State: state, Attempts: max(uint32(max(seen.Attempts, 0)), record.GetAttempts()),
		ExitCode: int32(seen.ExitCode), Detail: seen.Detail, Output: []byte(seen.Output),
		BegunUnixMs: record.GetBegunUnixMs(),
	}
	if !seen.Started.IsZero() {
		run.BegunUnixMs = seen.Started.UnixMilli()
	}
	if !seen.Ended.IsZero() {
		run.EndedUnixMs = seen.Ended.UnixMilli()
	}
	return run
}

// startRun asks the orchestrator to start a run that the log marks as begun. A run that can never start is
// reported as failed.
func (t *term) startRun(ctx context.Context, epoch uint64, run Run) {
	t.sendRunRequest(ctx, run.Name, "start", func(ctx context.Context) error {
		err := t.Runner.StartRun(ctx, orchestrator.RunRequest{
			Name: run.Name, Job: run.Job, ID: uuid.UUID(run.ID).String(), Run: run.Spec, Epoch: epoch,
		})
		if !errors.Is(err, orchestrator.ErrRefused) && !errors.Is(err, orchestrator.ErrNotFound) {
			return err
		}
		failed := &wire.JobRun{Id: run.ID[:], State: wire.JobRunState_JOB_RUN_STATE_FAILED, Detail: err.Error()}
		_, reportErr := t.applyChanges(ctx, &wire.JobChange{
			Change: &wire.JobChange_Report{Report: &wire.JobReport{Epoch: epoch, Run: failed}},
		})
		return errors.Join(err, reportErr)
	})
}

// sendRunRequest calls send in the background, unless a request for the same run is in flight. The next pass
// retries whatever failed.
func (t *term) sendRunRequest(ctx context.Context, name, action string, send func(context.Context) error) {
	t.mu.Lock()
	if t.inFlight[name] {
		t.mu.Unlock()
		return
	}
	t.inFlight[name] = true
	t.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	t.requests.Go(func() {
		defer cancel()
		t.slots <- struct{}{}
		err := send(ctx)
		<-t.slots
		t.mu.Lock()
		delete(t.inFlight, name)
		t.mu.Unlock()
		if err != nil {
			t.Log.Warn("orchestrator request for a run failed", "what", action, "run", name, "err", err)
		}
		t.Changed()
	})
}
