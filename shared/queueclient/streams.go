package queueclient

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Publish appends a message to a stream, as part of a batch. With CODE_OK, the result's Id is the message's ID as text.
// Otherwise its Data is the HTTP response that refuses the message. A message that may have been stored fails with
// ErrOutcomeUnknown; after any other error, it was not stored. The caller must not modify m afterwards.
func (c *Client) Publish(ctx context.Context, m *wire.PublishMessage) (*wire.OpResult, error) {
	op := &wire.Op{Op: &wire.Op_Publish{Publish: m}}
	if m.GetOrderingKey() != 0 {
		op.Op = &wire.Op_OrderedPublish{OrderedPublish: m}
	}
	result, err := c.streamBatcher.submit(ctx, newPendingOp(op))
	switch {
	case err != nil:
		return nil, fmt.Errorf("publishing: %w", err)
	case result.GetCode() != wire.Code_CODE_OK && result.GetData() == nil: // the leader does not know the operation
		return nil, fmt.Errorf("publishing: %w: %s", ErrLeaderTooOld, result.GetDetail())
	}
	return result, nil
}

// ForwardStreamRequest forwards a request that reads or administers streams to the queue's leader. A change that may
// have been applied fails with ErrOutcomeUnknown.
func (c *Client) ForwardStreamRequest(ctx context.Context, r *wire.StreamRequest) (*wire.StreamResponse, error) {
	call := func(ctx context.Context, n *node) (*connect.Response[wire.StreamResponse], error) {
		return n.streams.ServeStreams(ctx, connect.NewRequest(r))
	}
	if streams.IsChange(r.GetOperation()) {
		return callLeaderAtMostOnce(ctx, c, "changing a stream", 0, call)
	}
	return callLeader(ctx, c, "reading streams", 0, call)
}

// ListStreams returns all streams with their subscriptions, as an operator sees them. It fails with ErrLeaderTooOld
// while a queue node runs a release without streams.
func (c *Client) ListStreams(ctx context.Context) ([]streams.Stream, error) {
	var all []streams.Stream
	query := url.Values{"details": {"true"}, "limit": {strconv.Itoa(streams.DefaultPageSize)}}
	for {
		response, err := c.ForwardStreamRequest(ctx, &wire.StreamRequest{
			Operation: wire.StreamOperation_STREAM_OPERATION_LIST,
			Caller:    &wire.StreamCaller{Operator: true},
			Query:     []byte(query.Encode()),
		})
		if err != nil {
			return nil, err
		}
		if response.GetAnswer().GetStatus() == http.StatusServiceUnavailable {
			return nil, fmt.Errorf("listing streams: %w", ErrLeaderTooOld)
		}
		var page streams.Page[streams.Stream]
		err = json.Unmarshal(response.GetAnswer().GetBody(), &page)
		if err != nil {
			return nil, fmt.Errorf("listing streams: %w", err)
		}
		all = append(all, page.Items...)
		if page.NextCursor == nil {
			return all, nil
		}
		query.Set("after", *page.NextCursor)
	}
}
