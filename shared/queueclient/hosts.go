package queueclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// WatchHosts returns the host names that functions use or have used. It waits up to r.WaitMs for a change.
// A leader that serves this only to edges gives a scaler ErrLeaderTooOld.
func (c *Client) WatchHosts(ctx context.Context, r *wire.WatchHostsRequest) (*wire.WatchHostsResponse, error) {
	response, err := callLeader(ctx, c, "reading the reserved hosts", time.Duration(r.GetWaitMs())*time.Millisecond,
		func(ctx context.Context, n *node) (*connect.Response[wire.WatchHostsResponse], error) {
			return n.hosts.WatchHosts(ctx, connect.NewRequest(r))
		})
	if connect.CodeOf(err) == connect.CodePermissionDenied {
		return nil, fmt.Errorf("%w: %w", ErrLeaderTooOld, err)
	}
	return response, err
}

// StaleHosts is like WatchHosts, but needs no leader: it returns the newest list that any node has.
func (c *Client) StaleHosts(ctx context.Context) (*wire.WatchHostsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.RPCTimeout)
	defer cancel()
	lists := make([]*wire.WatchHostsResponse, len(c.options.Endpoints))
	errs := make([]error, len(lists))
	var requests sync.WaitGroup
	for i, url := range c.options.Endpoints {
		requests.Go(func() {
			response, err := c.node(url).hosts.WatchHosts(ctx, connect.NewRequest(&wire.WatchHostsRequest{AllowStale: true}))
			if err != nil {
				errs[i] = err
				return
			}
			lists[i] = response.Msg
		})
	}
	requests.Wait()
	var newest *wire.WatchHostsResponse
	for _, list := range lists {
		if newest == nil || list.GetAppliedIndex() > newest.GetAppliedIndex() {
			newest = list
		}
	}
	if newest == nil {
		return nil, fmt.Errorf("reading the reserved hosts: %w", errors.Join(append(errs, ErrNoLeader)...))
	}
	return newest, nil
}
