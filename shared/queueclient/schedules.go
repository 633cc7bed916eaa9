package queueclient

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ListCallSchedules returns a function's schedules with their latest calls.
func (c *Client) ListCallSchedules(ctx context.Context, function string) ([]callview.Schedule, error) {
	response, err := c.ForwardOperatorRequest(ctx, &wire.AskRequest{
		Method:   http.MethodGet,
		Route:    []byte("/schedules/{}"),
		Function: []byte(function),
		Operator: true,
	})
	if err != nil {
		return nil, err
	}
	var schedules []callview.Schedule
	if err := json.Unmarshal(response.GetBody(), &schedules); err != nil {
		return nil, fmt.Errorf("listing scheduled calls: status %d: %w", response.GetStatus(), err)
	}
	return schedules, nil
}
