package queueclient

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// AskData carries a request of /data to the leader. A write that may have been carried out ends with ErrUnknown. After
// any other error, nothing was done. A write belongs to the client from now on.
func (c *Client) AskData(ctx context.Context, r *wire.DataRequest) (*wire.DataResponse, error) {
	if r.GetMethod() != http.MethodGet && !r.GetTrial() {
		return c.writeData(ctx, r)
	}
	wait := time.Duration(r.GetWaitMs()) * time.Millisecond
	deadline := time.Now().Add(wait)
	call := func(ctx context.Context, n *node) (*connect.Response[wire.DataResponse], error) {
		r.WaitMs = uint64(max(time.Until(deadline), 0).Milliseconds()) // a new leader waits for the rest of the time
		return n.data.ReadData(ctx, connect.NewRequest(r))
	}
	return ask(ctx, c, "reading data", wait, call)
}

// writeData sends a write in a batch: with a request of its own, a write took twice the processor time.
func (c *Client) writeData(ctx context.Context, r *wire.DataRequest) (*wire.DataResponse, error) {
	it := newItem(&wire.Op{Op: &wire.Op_WriteData{WriteData: r}})
	it.once = r.GetIdempotencyKey() == ""
	result, err := c.writes.do(ctx, it)
	switch {
	case err != nil:
		return nil, fmt.Errorf("writing data: %w", err)
	case result.GetData() == nil: // the leader does not know the operation
		return nil, fmt.Errorf("writing data: %w: %s", ErrOlder, result.GetDetail())
	}
	return result.GetData(), nil
}

// ReadFile reads the parts of a file that AskData has named. End the reading with Close.
func (c *Client) ReadFile(ctx context.Context, file *wire.StoredFile) *Body {
	return c.body(ctx, file.GetSize(), func(ctx context.Context, n *node, offset uint64) (*pieces, error) {
		r := &wire.ReadFileRequest{Seq: file.GetSeq(), Size: file.GetSize(), Offset: offset}
		return n.files.ReadFile(ctx, connect.NewRequest(r))
	})
}
