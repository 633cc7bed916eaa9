package queueclient

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Overrides reads from the queue's leader the scale overrides: replica counts, including pauses, that operators have
// set by hand.
func (c *Client) Overrides(ctx context.Context) (*wire.CoordinationState, error) {
	return callLeader(ctx, c, "reading the overrides", 0, func(
		ctx context.Context, n *node,
	) (*connect.Response[wire.CoordinationState], error) {
		return n.queue.Facts(ctx, connect.NewRequest(&wire.CoordinationRequest{OverridesOnly: true}))
	})
}

// StaleOverrides is like Overrides, but allows a stale read. It asks every reachable node and returns the
// most recent response, so it works without a leader but may miss the latest changes.
func (c *Client) StaleOverrides(ctx context.Context) (*wire.CoordinationState, error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.RPCTimeout)
	defer cancel()
	type result struct {
		response *connect.Response[wire.CoordinationState]
		err      error
	}
	results := make(chan result, len(c.options.Endpoints))
	for _, url := range c.options.Endpoints {
		go func() {
			response, err := c.node(url).queue.Facts(ctx,
				connect.NewRequest(&wire.CoordinationRequest{OverridesOnly: true, AllowStale: true}))
			results <- result{response, err}
		}()
	}
	var newest *wire.CoordinationState
	lastErr := ErrNotApplied
	for range c.options.Endpoints {
		r := <-results
		switch {
		case r.err != nil:
			lastErr = r.err
		case newest == nil || r.response.Msg.GetAppliedIndex() > newest.GetAppliedIndex():
			newest = r.response.Msg
		}
	}
	if newest == nil {
		return nil, fmt.Errorf("reading the overrides without a leader: %w", lastErr)
	}
	return newest, nil
}
