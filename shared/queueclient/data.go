package queueclient

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ForwardDataRequest forwards a request of the /data API (the key-value and file store) to the queue's
// leader. A write that may have been applied fails with ErrOutcomeUnknown; after any other error, nothing was
// changed.
//
// For a GET or a dry-run upload (r.Trial), it overwrites r.WaitMs with the remaining wait time. Any other
// request is a write, which the client may still use after returning, so the caller must not modify it.
func (c *Client) ForwardDataRequest(
	ctx context.Context, r *wire.DataRequest,
) (*wire.DataResponse, error) {
	// Trial marks a request that only checks whether an upload would be accepted.
	isDryRun := r.GetTrial()
	if r.GetMethod() != http.MethodGet && !isDryRun {
		return c.writeData(ctx, r)
	}
	waitTimeout := time.Duration(r.GetWaitMs()) * time.Millisecond
	deadline := time.Now().Add(waitTimeout)
	call := func(ctx context.Context, n *node) (*connect.Response[wire.DataResponse], error) {
		r.WaitMs = uint64(max(time.Until(deadline), 0).Milliseconds()) // a retry waits only for the remaining time
		return n.data.ReadData(ctx, connect.NewRequest(r))
	}
	return callLeader(ctx, c, "reading data", waitTimeout, call)
}

// writeData sends a write as part of a batch, which takes half the CPU time of a separate RPC.
func (c *Client) writeData(ctx context.Context, r *wire.DataRequest) (*wire.DataResponse, error) {
	op := newPendingOp(&wire.Op{Op: &wire.Op_WriteData{WriteData: r}})
	op.noRetry = r.GetIdempotencyKey() == ""
	result, err := c.dataBatcher.submit(ctx, op)
	switch {
	case err != nil:
		return nil, fmt.Errorf("writing data: %w", err)
	case result.GetData() == nil: // the leader does not know the operation
		return nil, fmt.Errorf("writing data: %w: %s", ErrLeaderTooOld, result.GetDetail())
	}
	return result.GetData(), nil
}

// ReadFile returns a reader for a file that ForwardDataRequest has returned. file.Seq is the sequence number
// that identifies the file in the queue. The caller must close the Body.
func (c *Client) ReadFile(ctx context.Context, file *wire.StoredFile) *Body {
	return c.newBody(ctx, file.GetSize(), func(ctx context.Context, n *node, offset uint64) (*chunkStream, error) {
		r := &wire.ReadFileRequest{Seq: file.GetSeq(), Size: file.GetSize(), Offset: offset}
		return n.files.ReadFile(ctx, connect.NewRequest(r))
	})
}
