package jobs

import (
	"context"
	"errors"
	"slices"
	"uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// executePlan records the plan's state changes in the queue, and then starts and removes runs in the
// orchestrator.
func (t *leaderTerm) executePlan(
	ctx context.Context, epoch uint64, plan Plan, input PlanInput, queueRecords map[string]*wire.JobRun,
) error {
	var changes []*wire.JobChange
	addReport := func(run *wire.JobRun) {
		changes = append(changes, &wire.JobChange{
			Change: &wire.JobChange_Report{Report: &wire.JobReport{Epoch: epoch, Run: run}},
		})
	}
	for _, observed := range plan.ToMarkEnded {
		state := wire.JobRunState_JOB_RUN_STATE_SUCCEEDED
		if observed.Phase == orchestrator.RunFailed {
			state = wire.JobRunState_JOB_RUN_STATE_FAILED
		}
		addReport(newRunReport(queueRecords[observed.Name], observed, state))
	}
	for _, run := range plan.ToMarkInterrupted {
		lost := orchestrator.Run{Detail: "it was interrupted: its process, container or Job is gone"}
		addReport(newRunReport(queueRecords[run.Name], lost, wire.JobRunState_JOB_RUN_STATE_FAILED))
	}
	for _, run := range plan.ToMarkCancelled {
		lastObserved := t.cache.lastStateOf(run.Name)
		lastObserved.Detail = "cancelled"
		addReport(newRunReport(queueRecords[run.Name], lastObserved, wire.JobRunState_JOB_RUN_STATE_CANCELLED))
	}
	for _, run := range plan.ToRequeue {
		observed := input.ObservedRuns[run.Name]
		image := input.imageOf(run)
		t.imageBackoffs[image] = t.imageBackoffs[image].AfterFailure(input.Now, observed.Detail)
		t.Log.Warn("image unavailable; the run is requeued", "run", run.Name, "image", image, "reason", observed.Detail)
		report := newRunReport(queueRecords[run.Name], observed, wire.JobRunState_JOB_RUN_STATE_QUEUED)
		report.BegunUnixMs = 0 // it has not started, whatever time its stored record has
		addReport(report)
		plan.ToRemove = append(plan.ToRemove, run.Name)
	}
	for name, observed := range input.ObservedRuns {
		record := queueRecords[name]
		// The queue must know the attempts of an interrupted run before the orchestrator forgets them.
		goesOn := !observed.Phase.IsTerminal() || (observed.Interrupted && slices.Contains(plan.ToRemove, name))
		if record.GetState() != wire.JobRunState_JOB_RUN_STATE_BEGUN || !goesOn || observed.ImageUnavailable {
			continue
		}
		progress := newRunReport(record, observed, wire.JobRunState_JOB_RUN_STATE_BEGUN)
		if progress.GetAttempts() != record.GetAttempts() || progress.GetBegunUnixMs() != record.GetBegunUnixMs() ||
			progress.GetDetail() != record.GetDetail() {
			addReport(progress)
		}
	}
	for _, run := range input.Runs {
		if !input.ObservedRuns[run.Name].StartedAt.IsZero() && !run.HasEnded {
			delete(t.imageBackoffs, input.imageOf(run)) // the image was pulled
		}
		record, reason := queueRecords[run.Name], plan.WaitReasons[run.Name]
		if reason == "" && record.GetDetail() == "" {
			// Only the first error is stored. Each report causes a pass and a new request, whose error may differ again.
			reason = plan.startErrors[run.Name]
		}
		if run.HasBegun && reason != "" && reason != record.GetDetail() {
			addReport(newRunReport(record, orchestrator.Run{Detail: reason}, wire.JobRunState_JOB_RUN_STATE_BEGUN))
		}
	}
	reportCount := len(changes)
	for _, run := range plan.ToMarkBegunAndStart {
		changes = append(changes, &wire.JobChange{
			Change: &wire.JobChange_Begin{Begin: &wire.JobBegin{Id: run.ID[:], Epoch: epoch}},
		})
	}
	results, err := t.applyChanges(ctx, changes...)
	if err != nil {
		return err
	}
	for i, run := range plan.ToMarkBegunAndStart {
		if result := results[reportCount+i]; result.GetCode() != wire.Code_CODE_OK {
			t.Log.Debug("run not started", "run", run.Name, "reason", result.GetDetail())
			continue
		}
		t.startRun(ctx, epoch, run)
	}
	for _, run := range plan.ToRetryStart {
		t.startRun(ctx, epoch, run)
	}
	for _, name := range plan.ToRemove {
		t.sendRunRequest(ctx, name, "drop", func(ctx context.Context) error { return t.Runner.DeleteRun(ctx, name, epoch) })
	}
	return nil
}

// newRunReport merges the orchestrator's status of a run into the queue's record of it.
func newRunReport(record *wire.JobRun, observed orchestrator.Run, state wire.JobRunState) *wire.JobRun {
	run := &wire.JobRun{
		Id:          record.GetId(),
		State:       state,
		Attempts:    max(uint32(max(observed.Attempts, 0)), record.GetAttempts()),
		ExitCode:    int32(observed.ExitCode),
		Detail:      observed.Detail,
		Output:      []byte(observed.Output),
		BegunUnixMs: record.GetBegunUnixMs(),
	}
	if !observed.StartedAt.IsZero() {
		run.BegunUnixMs = observed.StartedAt.UnixMilli()
	}
	if !observed.EndedAt.IsZero() {
		run.EndedUnixMs = observed.EndedAt.UnixMilli()
	}
	return run
}

// startRun asks the orchestrator to start a run that the queue has marked as begun. A run that can never
// start is reported as failed.
func (t *leaderTerm) startRun(ctx context.Context, epoch uint64, run Run) {
	run.Spec.BackoffLimit -= run.usedAttempts()
	t.sendRunRequest(ctx, run.Name, "start", func(ctx context.Context) error {
		err := t.Runner.StartRun(ctx, orchestrator.RunRequest{
			Name:  run.Name,
			Job:   run.Job,
			ID:    uuid.UUID(run.ID).String(),
			Spec:  run.Spec,
			Epoch: epoch,

			PriorAttempts: run.usedAttempts(),
		})
		t.recordStartError(run.Name, err)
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
func (t *leaderTerm) sendRunRequest(ctx context.Context, name, action string, send func(context.Context) error) {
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
		t.requestSlots <- struct{}{}
		err := send(ctx)
		<-t.requestSlots
		t.mu.Lock()
		delete(t.inFlight, name)
		t.mu.Unlock()
		if err != nil {
			t.Log.Warn("orchestrator request for a run failed", "what", action, "run", name, "err", err)
			return // the next poll retries
		}
		t.NotifyQueueChanged()
	})
}
