package queueclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// bodyWindow is how much of one body may be on its way to a reader that does not read, in bytes; net/http's 4 MiB would be
	// gigabytes with a few hundred slow functions.
	bodyWindow = 2 * wire.MaxFrame
	// bodyWait is how long a body may stand still because no node leads; longer, and its reader is told.
	bodyWait = 5 * time.Second
)

// bodyClient reads bodies on a connection of its own: their windows are smaller, and no heartbeat waits behind them.
func bodyClient(secure *tls.Config) *http.Client {
	c := houseClient(secure)
	if t, ok := c.Transport.(*http.Transport); ok {
		t.HTTP2.MaxReceiveBufferPerStream = bodyWindow
	}
	return c
}

// pieces is the stream of a body from one node.
type pieces = connect.ServerStreamForClient[wire.ReadPayloadResponse]

// opener asks a node for the pieces from an offset on.
type opener func(ctx context.Context, n *node, offset uint64) (*pieces, error)

// Body is a file, or the stored body of a call while its attempt runs, from the leader. Only Close may be called from
// another goroutine.
type Body struct {
	client *Client
	ctx    context.Context //nolint:containedctx // the reader's whole life, which ends with Close
	cancel context.CancelFunc
	unhook func() bool
	from   opener
	size   uint64

	offset uint64
	url    string
	stream *pieces // nil: none is open
	hangUp context.CancelFunc
}

// ReadBody reads the body of size bytes of the call that this fence was granted for. Nothing is asked before the first Next. End it
// with Close.
func (c *Client) ReadBody(ctx context.Context, id []byte, fence, size uint64) *Body {
	return c.body(ctx, size, func(ctx context.Context, n *node, offset uint64) (*pieces, error) {
		return n.bodies.ReadPayload(ctx, connect.NewRequest(&wire.ReadPayloadRequest{Id: id, Fence: fence, Offset: offset}))
	})
}

func (c *Client) body(ctx context.Context, size uint64, from opener) *Body {
	ctx, cancel := context.WithCancel(ctx)
	return &Body{client: c, ctx: ctx, cancel: cancel, unhook: context.AfterFunc(c.life, cancel), from: from, size: size}
}

// Next gives the next piece, io.EOF behind the last. Where the stream broke or the leader changed it goes on at the leader of
// then, for at most 5 s without a piece. Any other error is for good; nobody but the caller has the bytes so far.
func (b *Body) Next() ([]byte, error) {
	if b.offset == b.size {
		return nil, io.EOF
	}
	var broke time.Time // a node that hangs is noticed late, and the wait for the next leader begins only then
	for fruitless := 0; ; fruitless++ {
		data, err := b.piece()
		if err == nil {
			b.offset += uint64(len(data))
			return data, nil
		}
		if fruitless == 0 {
			broke = time.Now()
		}
		switch {
		case b.client.life.Err() != nil:
			return nil, fmt.Errorf("reading a stored body: %w", ErrClosed)
		case b.ctx.Err() != nil:
			return nil, fmt.Errorf("reading a stored body: %w", b.ctx.Err())
		case over(err) || time.Since(broke) > bodyWait:
			return nil, fmt.Errorf("reading a stored body, %d of %d bytes came: %w", b.offset, b.size, err)
		case fruitless > 0 || errors.Is(err, ErrNoLeader):
			notify.Pause(b.ctx, pause(fruitless))
		}
	}
}

// piece of the stream, which is opened where none is. After an error there is none.
func (b *Body) piece() ([]byte, error) {
	if b.stream == nil {
		if err := b.open(); err != nil {
			return nil, err
		}
	}
	if b.stream.Receive() {
		data := b.stream.Msg().GetData()
		if len(data) > 0 && uint64(len(data)) <= b.size-b.offset {
			return data, nil
		}
		b.end()
		return nil, connect.NewError(connect.CodeDataLoss, fmt.Errorf("%s sent %d bytes where at most %d are left", b.url, len(data), b.size-b.offset))
	}
	err := b.stream.Err()
	if err == nil {
		err = fmt.Errorf("%s ended the stream early", b.url)
	}
	b.end()
	if n, ok := notLeader(err); ok {
		b.client.leader.learn(b.url, n.GetLeaderApi())
	} else if !over(err) && b.ctx.Err() == nil {
		b.client.leader.failed(b.url)
	}
	return nil, err
}

func (b *Body) open() error {
	url, err := b.client.leader.find(b.ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(b.ctx)
	stream, err := b.from(ctx, b.client.node(url), b.offset)
	if err != nil {
		cancel()
		if !over(err) && b.ctx.Err() == nil {
			b.client.leader.failed(url)
		}
		return err
	}
	b.url, b.stream, b.hangUp = url, stream, cancel
	return nil
}

func (b *Body) end() {
	b.hangUp()
	_ = b.stream.Close() // of a stream that is over
	b.stream = nil
}

// Close ends the reading, from any goroutine; a Next under way returns.
func (b *Body) Close() {
	b.unhook()
	b.cancel()
}

// over says that no other node, and no later time, brings the rest of the body.
func over(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeDataLoss:
		return true
	case connect.CodeNotFound, connect.CodeInternal:
		return connect.IsWireError(err)
	}
	return final(err) || invalid(err)
}
