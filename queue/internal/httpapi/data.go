package httpapi

import (
	"context"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/api/data"
)

// summarizeData serves GET /data, which reports the number and size of the values and files that users have
// stored in the queue through the data API.
func (r request) summarizeData(ctx context.Context) (any, error) {
	var summary data.Summary
	err := r.ReadState(ctx, func(m *fsm.Machine) { summary = r.DataSummary(m) })
	return summary, err
}
