package jobs

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// takePendingClaims removes and returns the jobs with a ClaimedName, so that no run is accepted under a name that is
// about to change.
func takePendingClaims(jobs map[string]orchestrator.Job) (pending []orchestrator.Job) {
	maps.DeleteFunc(jobs, func(_ string, j orchestrator.Job) bool {
		if j.ClaimedName != "" {
			pending = append(pending, j)
		}
		return j.ClaimedName != ""
	})
	return pending
}

// settleClaims gives jobs the names that they claim, unless they would inherit another project's runs. The queue must
// have the current configurations, so that it accepts no more runs under those names.
func (c *Controller) settleClaims(ctx context.Context, pending []orchestrator.Job) error {
	keeper, ok := c.Runner.(orchestrator.NameKeeper)
	if !ok {
		return nil
	}
	for _, j := range pending {
		// Stored runs may be under the qualified name too, where a rename would strand them.
		hasWork, err := c.HasStoredWork(ctx, j.ClaimedName, j.Name)
		if err == nil {
			err = keeper.SettleClaim(ctx, job.FunctionKeyPrefix+j.Name, !hasWork)
		}
		if err != nil {
			return fmt.Errorf("decide the name of job %s: %w", j.Name, err)
		}
	}
	return nil
}

// HasStoredWork reports whether the queue has unfinished runs or schedules for any of the named jobs.
func (c *Controller) HasStoredWork(ctx context.Context, names ...string) (bool, error) {
	request := &wire.JobWorkRequest{Queued: 1}
	for {
		work, err := c.Queue.ListJobWork(ctx, request)
		if err != nil {
			return false, fmt.Errorf("read runs from the queue: %w", err)
		}
		mayHaveMore := len(work.GetSchedules()) > 0
		for _, run := range work.GetRuns() {
			if slices.Contains(names, run.GetJob()) {
				return true, nil
			}
			// The requests of these runs may have left no space for other runs.
			if !slices.ContainsFunc(request.GetCachedRuns(), func(id []byte) bool { return slices.Equal(id, run.GetId()) }) {
				request.CachedRuns = append(request.CachedRuns, run.GetId())
				mayHaveMore = true
			}
		}
		for _, schedule := range work.GetSchedules() {
			if slices.Contains(names, schedule.GetJob()) {
				return true, nil
			}
			request.SchedulesAfter = schedule.GetPosition()
		}
		if !mayHaveMore {
			return false, nil
		}
	}
}
