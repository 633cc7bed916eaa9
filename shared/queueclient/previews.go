package queueclient

import (
	"context"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangePreviews records, releases and erases preview namespaces.
func (c *Client) ChangePreviews(ctx context.Context, r *wire.ChangePreviewsRequest) error {
	_, err := callLeader(ctx, c, "changing the previews", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.ChangePreviewsResponse], error) {
			return n.previews.ChangePreviews(ctx, connect.NewRequest(r))
		})
	return err
}
