package queueclient

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangeWorkers registers and removes workers of one edge.
func (c *Client) ChangeWorkers(ctx context.Context, r *wire.ChangeWorkersRequest) (*wire.ChangeWorkersResponse, error) {
	return callLeader(ctx, c, "registering workers", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.ChangeWorkersResponse], error) {
			return n.workers.ChangeWorkers(ctx, connect.NewRequest(r))
		})
}

// WatchWorkers reads the registered workers. It waits for a change, for up to wait_ms.
func (c *Client) WatchWorkers(ctx context.Context, r *wire.WatchWorkersRequest) (*wire.WatchWorkersResponse, error) {
	return callLeader(ctx, c, "reading the workers", time.Duration(r.GetWaitMs())*time.Millisecond,
		func(ctx context.Context, n *node) (*connect.Response[wire.WatchWorkersResponse], error) {
			return n.workers.WatchWorkers(ctx, connect.NewRequest(r))
		})
}

// EndWorkerCall submits a worker's result when no attempt is waiting for it on the worker's connection.
func (c *Client) EndWorkerCall(ctx context.Context, r *wire.EndWorkerCallRequest) error {
	_, err := callLeader(ctx, c, "submitting a worker's result", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.EndWorkerCallResponse], error) {
			return n.workers.EndWorkerCall(ctx, connect.NewRequest(r))
		})
	return err
}
