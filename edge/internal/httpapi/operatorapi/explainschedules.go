package operatorapi

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// addSchedules adds a function's scheduled calls to the scaler's explanation.
func (o Routes) addSchedules(ctx context.Context, f *replica.Function, e *statusview.Explanation) {
	entries := f.Spec().ScheduledCalls
	if len(entries) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, scalerTimeout)
	defer cancel()
	var err error
	if e.Schedules, err = o.Queue.ListCallSchedules(ctx, f.Name()); err == nil {
		return
	}
	for _, entry := range entries {
		schedule := callview.NewSchedule(entry, time.Now())
		schedule.Problem = "the queue does not respond, so the last result is unknown"
		e.Schedules = append(e.Schedules, schedule)
	}
}
