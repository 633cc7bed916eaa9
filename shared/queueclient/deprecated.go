package queueclient

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ListDead returns a page of dead letters, which are async calls that failed permanently.
//
// Deprecated: Use [Client.ForwardOperatorRequest].
func (c *Client) ListDead(ctx context.Context, r *wire.ListDeadRequest) (*wire.ListDeadResponse, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.ListDeadResponse], error) {
		return n.queue.ListDead(ctx, connect.NewRequest(r))
	}
	return callLeader(ctx, c, "listing dead letters", 0, call)
}

// ListCalls returns a page of unfinished calls.
//
// Deprecated: Use [Client.ForwardOperatorRequest].
func (c *Client) ListCalls(ctx context.Context, r *wire.ListCallsRequest) (*wire.ListCallsResponse, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.ListCallsResponse], error) {
		return n.queue.ListCalls(ctx, connect.NewRequest(r))
	}
	return callLeader(ctx, c, "listing calls", 0, call)
}

// Redrive queues dead letters again. It returns ErrOutcomeUnknown if the request may or may not have been applied.
//
// Deprecated: Use [Client.ForwardOperatorRequest].
func (c *Client) Redrive(ctx context.Context, r *wire.RedriveRequest) (*wire.RedriveResponse, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.RedriveResponse], error) {
		return n.queue.Redrive(ctx, connect.NewRequest(r))
	}
	return callLeaderAtMostOnce(ctx, c, "redriving dead letters", bulkOperationTimeout, call)
}

// Purge deletes dead letters. It returns ErrOutcomeUnknown if the request may or may not have been applied.
//
// Deprecated: Use [Client.ForwardOperatorRequest].
func (c *Client) Purge(ctx context.Context, r *wire.PurgeRequest) (*wire.PurgeResponse, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.PurgeResponse], error) {
		return n.queue.Purge(ctx, connect.NewRequest(r))
	}
	return callLeaderAtMostOnce(ctx, c, "purging dead letters", bulkOperationTimeout, call)
}

// CancelCalls cancels waiting calls. It returns ErrOutcomeUnknown if the request may or may not have been applied.
//
// Deprecated: Use [Client.ForwardOperatorRequest].
func (c *Client) CancelCalls(ctx context.Context, r *wire.CancelCallsRequest) (*wire.CancelCallsResponse, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.CancelCallsResponse], error) {
		return n.queue.CancelCalls(ctx, connect.NewRequest(r))
	}
	return callLeaderAtMostOnce(ctx, c, "cancelling calls", bulkOperationTimeout, call)
}

// HandIn sends a report of usage statistics to the queue's leader. The times in the report are milliseconds
// since origin. It is the former name of SubmitStats.
//
// Deprecated: Use SubmitStats.
func (c *Client) HandIn(ctx context.Context, r *wire.StatsReport, origin time.Time) (*wire.StatsReceipt, error) {
	return c.SubmitStats(ctx, r, origin)
}

// ErrOlder means that the leader runs an older release that does not support the operation. It is the former
// name of ErrLeaderTooOld.
//
// Deprecated: Use ErrLeaderTooOld.
var ErrOlder = ErrLeaderTooOld

// Trouble is like Demand, but its report also has the data needed to detect health issues, such as the age of
// waiting calls. It is the former name of DemandWithHealth.
//
// Deprecated: Use DemandWithHealth.
func (c *Client) Trouble(ctx context.Context) (*wire.DemandReport, error) {
	return c.DemandWithHealth(ctx)
}

// Ask forwards an HTTP request of the operator API to the queue's Raft leader. It is the former name of
// ForwardOperatorRequest.
//
// Deprecated: Use ForwardOperatorRequest.
func (c *Client) Ask(ctx context.Context, r *wire.AskRequest) (*wire.AskResponse, error) {
	return c.ForwardOperatorRequest(ctx, r)
}

// ErrNotHandedOver means that the operation was not applied and never will be. It is the former name of
// ErrNotApplied.
//
// Deprecated: Use ErrNotApplied.
var ErrNotHandedOver = ErrNotApplied

// ErrUnknown means that the operation may have been applied, or may still be. It is the former name of
// ErrOutcomeUnknown.
//
// Deprecated: Use ErrOutcomeUnknown.
var ErrUnknown = ErrOutcomeUnknown

// AskData forwards a request of the /data API (the key-value and file store) to the queue's leader. It is the
// former name of ForwardDataRequest.
//
// Deprecated: Use ForwardDataRequest.
func (c *Client) AskData(
	ctx context.Context, r *wire.DataRequest,
) (*wire.DataResponse, error) {
	return c.ForwardDataRequest(ctx, r)
}

// JobWork returns what the scaler needs in order to execute jobs: the runs that have started, the queued runs
// that it may start, the runs that r names, and the next page of cron schedules. It is the former name of
// ListJobWork.
//
// Deprecated: Use ListJobWork.
func (c *Client) JobWork(ctx context.Context, r *wire.JobWorkRequest) (*wire.JobWorkResponse, error) {
	return c.ListJobWork(ctx, r)
}
