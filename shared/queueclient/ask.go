package queueclient

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ForwardOperatorRequest forwards an HTTP request of the operator API to the queue's Raft leader. An
// AskRequest is the protobuf envelope of such an HTTP request, and an AskResponse that of its response.
//
// Only a GET is retried after it may have reached a leader. Other methods return ErrOutcomeUnknown in that
// case.
func (c *Client) ForwardOperatorRequest(ctx context.Context, r *wire.AskRequest) (*wire.AskResponse, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.AskResponse], error) {
		return n.operatorRequests.Ask(ctx, connect.NewRequest(r))
	}
	if r.GetMethod() == http.MethodGet {
		// The 0 adds no extra time to the RPC timeout.
		return callLeader(ctx, c, "querying the queue", 0, call)
	}
	return callLeaderAtMostOnce(ctx, c, "querying the queue", bulkOperationTimeout, call)
}

// SubmitStats sends a report of usage statistics to the queue's leader. The times in the report are milliseconds since
// origin.
func (c *Client) SubmitStats(ctx context.Context, r *wire.StatsReport, origin time.Time) (*wire.StatsReceipt, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.StatsReceipt], error) {
		r.NowMs = time.Since(origin).Milliseconds()
		return n.stats.HandIn(ctx, connect.NewRequest(r))
	}
	return callLeader(ctx, c, "submitting statistics", 0, call)
}
