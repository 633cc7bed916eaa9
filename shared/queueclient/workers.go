package queueclient

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ChangeWorkers registers and removes the workers of one edge.
func (c *Client) ChangeWorkers(ctx context.Context, r *wire.ChangeWorkersRequest) (*wire.ChangeWorkersResponse, error) {
	return callLeader(ctx, c, "registering workers", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.ChangeWorkersResponse], error) {
			return n.workers.ChangeWorkers(ctx, connect.NewRequest(r))
		})
}

// AwaitWorkerStreams waits until a function of workers is subscribed to all of its streams. The queue gives up after
// wire.WorkerStreamsTimeout.
func (c *Client) AwaitWorkerStreams(
	ctx context.Context, r *wire.AwaitWorkerStreamsRequest,
) (*wire.AwaitWorkerStreamsResponse, error) {
	return callLeader(ctx, c, "waiting for a worker's subscriptions", wire.WorkerStreamsTimeout,
		func(ctx context.Context, n *node) (*connect.Response[wire.AwaitWorkerStreamsResponse], error) {
			return n.streams.AwaitWorkerStreams(ctx, connect.NewRequest(r))
		})
}

// WatchWorkers reads the registered workers. It waits up to r.WaitMs milliseconds for a change.
func (c *Client) WatchWorkers(ctx context.Context, r *wire.WatchWorkersRequest) (*wire.WatchWorkersResponse, error) {
	return callLeader(ctx, c, "reading the workers", time.Duration(r.GetWaitMs())*time.Millisecond,
		func(ctx context.Context, n *node) (*connect.Response[wire.WatchWorkersResponse], error) {
			return n.workers.WatchWorkers(ctx, connect.NewRequest(r))
		})
}

// EndWorkerCall submits a worker's result for an async call directly to the queue, which completes the call.
// Normally the result is reported by the delivery attempt that is waiting for it. An edge uses this method if
// the result arrives on a connection where no attempt is waiting.
func (c *Client) EndWorkerCall(ctx context.Context, r *wire.EndWorkerCallRequest) error {
	_, err := callLeader(ctx, c, "submitting a worker's result", 0,
		func(ctx context.Context, n *node) (*connect.Response[wire.EndWorkerCallResponse], error) {
			return n.workers.EndWorkerCall(ctx, connect.NewRequest(r))
		})
	return err
}
