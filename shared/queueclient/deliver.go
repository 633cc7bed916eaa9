package queueclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxDeliverBackoff is the longest delay between two attempts to open the stream.
const maxDeliverBackoff = time.Second

// sendBufferBytes is the amount of encoded messages at which SendBatch writes before it encodes more.
const sendBufferBytes = 32 << 10

// Stream is an open Deliver stream, on which an edge receives the async calls that it must deliver to
// functions, and reports their results. A wire.DeliverUp is a message from the edge to the queue, and a
// wire.DeliverDown is one from the queue to the edge. One goroutine may call Send while another calls
// Receive.
type Stream struct {
	client *Client
	url    string
	conn   *connect.BidiStreamForClient[wire.DeliverUp, wire.DeliverDown]
	// body is the request body. Messages are written to it instead of conn; see bodyReplacingClient.
	body   *io.PipeWriter
	cancel context.CancelFunc
	// stopCancelOnClientClose unregisters the callback that cancels the stream when the Client is closed.
	stopCancelOnClientClose func() bool
	closeOnce               sync.Once
}

// Deliver opens a delivery stream to the queue's Raft leader, and returns it with the node's URL. The node
// may have lost its leadership, which only the first Receive shows: a leader's first message is a Welcome.
// While there is no leader, or streams keep ending before their Welcome, Deliver backs off from 50 ms to 1 s,
// until ctx is done. ctx also bounds the stream's lifetime.
func (c *Client) Deliver(ctx context.Context) (*Stream, string, error) {
	for {
		c.mu.Lock()
		failureCount := c.failedStreamCount
		c.failedStreamCount++ // reset by a Welcome
		c.mu.Unlock()
		if failureCount > 1 { // the first retry has no delay, because it usually follows a redirect to the leader
			notify.Sleep(ctx, backoff.Delay(failureCount-1, minBackoff, maxDeliverBackoff))
		}
		url, err := c.leader.find(ctx)
		switch {
		case c.lifetimeCtx.Err() != nil:
			return nil, "", fmt.Errorf("opening the delivery stream: %w", ErrClosed)
		case ctx.Err() != nil:
			return nil, "", fmt.Errorf("opening the delivery stream: %w", ctx.Err())
		case err != nil:
			continue
		}
		streamCtx, cancel := context.WithCancel(ctx)
		bodyReader, body := io.Pipe()
		conn := c.node(url).deliveryStreams.Deliver(context.WithValue(streamCtx, requestBodyKey{}, bodyReader))
		_ = conn.Send(nil) // starts the request; Receive reports a failure
		// HTTP/2 does not notice a canceled context while it is reading the request body, so close that too.
		context.AfterFunc(streamCtx, func() { _ = body.Close() })
		return &Stream{
			client:                  c,
			url:                     url,
			conn:                    conn,
			body:                    body,
			cancel:                  cancel,
			stopCancelOnClientClose: context.AfterFunc(c.lifetimeCtx, cancel),
		}, url, nil
	}
}

// Send sends one message to the leader. After an error the stream is unusable, and Receive returns the cause.
func (s *Stream) Send(m *wire.DeliverUp) error { return s.SendBatch([]*wire.DeliverUp{m}) }

// SendBatch is like Send for several messages, which it writes together. The leader receives them one by one.
func (s *Stream) SendBatch(messages []*wire.DeliverUp) (err error) {
	buffer := make([]byte, 0, min(64*len(messages), sendBufferBytes)) // enough for typical results
	for i, m := range messages {
		buffer, err = appendEnvelope(buffer, m)
		if err == nil && (len(buffer) >= sendBufferBytes || i == len(messages)-1) {
			_, err = s.body.Write(buffer)
			buffer = buffer[:0]
		}
		if errors.Is(err, io.ErrClosedPipe) {
			err = io.EOF // as Connect reports a stream that has ended
		}
		if err != nil {
			return fmt.Errorf("sending to %s: %w", s.url, err)
		}
	}
	return nil
}

// Receive returns the next message. It records leader changes for the next call to Deliver.
func (s *Stream) Receive() (*wire.DeliverDown, error) {
	m, err := s.conn.Receive()
	if err != nil {
		notLeader, isNotLeader := asNotLeader(err)
		switch {
		case isNotLeader:
			s.client.leader.followRedirect(s.url, notLeader.GetLeaderApi())
		case errors.Is(err, io.EOF): // the node is stepping down or shutting down, and names no successor
			s.client.leader.followRedirect(s.url, "")
		case connect.CodeOf(err) != connect.CodeCanceled: // a cancellation comes from this side
			s.client.leader.markFailed(s.url)
		}
		return nil, fmt.Errorf("receiving from %s: %w", s.url, err)
	}
	switch {
	case m.GetWelcome() != nil:
		s.client.leader.markLeader(s.url)
		s.client.mu.Lock()
		s.client.failedStreamCount = 0
		s.client.mu.Unlock()
	case m.GetNotLeader() != nil:
		s.client.leader.followRedirect(s.url, m.GetNotLeader().GetLeaderApi())
	}
	return m, nil
}

// CloseRequest closes the sending side. Receive can still be called.
func (s *Stream) CloseRequest() error { return s.body.Close() }

// CloseResponse ends the stream at once. It may be called more than once.
func (s *Stream) CloseResponse() error {
	var err error
	s.closeOnce.Do(func() {
		s.stopCancelOnClientClose()
		s.cancel()
		err = s.conn.CloseResponse()
	})
	return err
}
