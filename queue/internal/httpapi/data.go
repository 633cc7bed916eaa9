package httpapi

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/data"
)

// sumData answers GET /data.
func (r request) sumData(ctx context.Context) (any, error) {
	var summary data.Summary
	err := r.Read(ctx, func(m *fsm.Machine) { summary = r.Data(m) })
	return summary, err
}
