package queueclient

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangeWorkers registers and removes workers of one edge.
func (c *Client) ChangeWorkers(ctx context.Context, r *wire.ChangeWorkersRequest) (*wire.ChangeWorkersResponse, error) {
	return ask(ctx, c, "registering workers", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.ChangeWorkersResponse], error) {
			return n.workers.ChangeWorkers(ctx, connect.NewRequest(r))
		})
}

// WatchWorkers reads who is registered. The answer comes after a change, or when wait_ms is up.
func (c *Client) WatchWorkers(ctx context.Context, r *wire.WatchWorkersRequest) (*wire.WatchWorkersResponse, error) {
	return ask(ctx, c, "reading the workers", time.Duration(r.GetWaitMs())*time.Millisecond,
		func(ctx context.Context, n *node) (*connect.Response[wire.WatchWorkersResponse], error) {
			return n.workers.WatchWorkers(ctx, connect.NewRequest(r))
		})
}

// EndWorkerCall hands in a worker's result for which no attempt waits on the worker's connection.
func (c *Client) EndWorkerCall(ctx context.Context, r *wire.EndWorkerCallRequest) error {
	_, err := ask(ctx, c, "handing in a worker's result", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.EndWorkerCallResponse], error) {
			return n.workers.EndWorkerCall(ctx, connect.NewRequest(r))
		})
	return err
}
