package queueclient

import (
	"context"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// NameUsage returns what is stored under each function name.
func (c *Client) NameUsage(ctx context.Context, names ...string) (map[string]*wire.NameUsage, error) {
	response, err := callLeader(ctx, c, "reading what is stored under a name", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.CoordinationState], error) {
			return n.queue.Facts(ctx, connect.NewRequest(&wire.CoordinationRequest{OverridesOnly: true, UsageOf: names}))
		})
	return response.GetUsage(), err
}
