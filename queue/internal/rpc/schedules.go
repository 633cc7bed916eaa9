package rpc

import (
	"context"

	"github.com/slimfaas/slimfaas/shared/api/callview"
)

// ListCallSchedules implements part of httpapi.Queue.
func (l leaderAPI) ListCallSchedules(ctx context.Context, function string) ([]callview.Schedule, error) {
	schedules, err := l.config.Schedules.Describe(ctx, function)
	if err != nil {
		return nil, l.toRPCError(err)
	}
	return schedules, nil
}
