package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

// ErrNotHTTP2 means that a replica which is declared to speak h2c has sent something else.
var ErrNotHTTP2 = errors.New("the replica does not speak HTTP/2, although HttpTransport.Protocol is H2c")

// maxInformationalResponses is about as many 1xx responses as fit into the limit on an HTTP/1.1 response's header.
const maxInformationalResponses = 2000

// http2Exchange is an Exchange on a stream of an HTTP/2 connection, which it has to itself until it ends.
type http2Exchange struct {
	pool        *Pool
	conn        *http2Conn
	address     string
	ctx         context.Context // done once the exchange has ended
	cancel      context.CancelCauseFunc
	endOnce     sync.Once
	deadline    *time.Timer    // nil until the first is set
	bodyPipe    *io.PipeWriter // nil unless the body is streamed
	firstByte   chan struct{}  // closed when the first header of a response has arrived
	wasReused   bool           // the connection has had an earlier request
	isSingleUse bool           // the address is unreliable, so the next such request would not use the connection

	written  chan struct{} // closed when net/http has stopped writing the request, or has not begun to
	writeErr error         // valid once written is closed

	informational chan *http.Response
	responded     chan struct{} // closed when the fields below are set
	response      *http.Response
	responseBody  io.Closer
	err           error
	hasLogin      bool
}

// OpenH2C implements Transport.
func (p *Pool) OpenH2C(ctx context.Context, address string, reuse ReusePolicy) (Exchange, error) {
	x := &http2Exchange{
		pool:          p,
		address:       address,
		firstByte:     make(chan struct{}),
		written:       make(chan struct{}),
		informational: make(chan *http.Response),
		responded:     make(chan struct{}),
	}
	p.mu.Lock()
	x.isSingleUse = p.forbidsReuseLocked(address, reuse)
	p.mu.Unlock()
	if x.isSingleUse {
		reuse = ReuseNever
	}
	var err error
	x.conn, err = p.http2.acquire(ctx, borrower{client: x, replica: address}, reuse)
	if err != nil {
		return nil, err
	}
	x.wasReused = x.conn.wasUsed.Swap(true)
	x.ctx, x.cancel = context.WithCancelCause(context.Background())
	return x, nil
}

// Send implements Exchange. Unless the body is streamed, it waits for the response to begin, so that it can report a
// request that the replica has refused unprocessed as not sent.
func (x *http2Exchange) Send(h RequestHeader) (anyBytesSent bool, err error) {
	request := NewHTTP2Request(x.address, h)
	switch {
	case len(h.Body) > 0:
		request.Body = io.NopCloser(bytes.NewReader(bytes.Clone(h.Body))) // net/http may outlast the caller's buffer
	case h.ContentLength != 0:
		request.Body, x.bodyPipe = io.Pipe()
		request.Trailer = h.Trailer
	}
	go x.roundTrip(request)
	if x.bodyPipe != nil {
		return true, nil
	}
	select {
	case <-x.firstByte:
	case <-x.responded:
		if x.err != nil && IsRefusal(x.err) {
			return false, fmt.Errorf("sending the request: %w", x.err)
		}
	}
	return true, nil
}

func (x *http2Exchange) roundTrip(request *http.Request) {
	defer close(x.responded)
	x.hasLogin = header.HasConnectionLogin(request.Header)
	var writeOnce sync.Once
	endWrite := func(err error) {
		writeOnce.Do(func() {
			x.writeErr = err
			close(x.written)
		})
	}
	informationalCount := 0
	ctx := httptrace.WithClientTrace(x.ctx, &httptrace.ClientTrace{
		WroteRequest:         func(info httptrace.WroteRequestInfo) { endWrite(info.Err) },
		GotFirstResponseByte: func() { close(x.firstByte) },
		Got1xxResponse: func(status int, fields textproto.MIMEHeader) error {
			if informationalCount++; status == http.StatusSwitchingProtocols || informationalCount > maxInformationalResponses {
				return fmt.Errorf("unexpected status %d: %w", status, ErrInvalidResponse)
			}
			select {
			case x.informational <- &http.Response{StatusCode: status, Header: http.Header(fields)}:
			case <-x.ctx.Done():
			}
			return nil
		},
	})
	x.response, x.err = x.conn.client.RoundTrip(request.WithContext(ctx)) //nolint:bodyclose // end closes it
	if x.err == nil {
		x.responseBody = x.response.Body
		return
	}
	endWrite(x.err)
	if request.Body != nil {
		_ = request.Body.Close() // RoundTrip leaves that of an invalid request open
	}
}

// SendBody implements Exchange.
func (x *http2Exchange) SendBody(body io.Reader, _ int64) (readErr, writeErr error) {
	pooledBuffer := bodyBuffers.Get().(*[]byte)
	defer bodyBuffers.Put(pooledBuffer)
	buffer := *pooledBuffer
	// The first write is empty. It waits until net/http has read the trailers' names, since body sets their values.
	for n := 0; ; n, readErr = body.Read(buffer) {
		if _, err := x.bodyPipe.Write(buffer[:n]); err != nil {
			return nil, fmt.Errorf("sending the body: %w", err)
		}
		switch {
		case readErr == io.EOF: // Read returns io.EOF unwrapped
			_ = x.bodyPipe.Close() // cannot fail
			<-x.written
			return nil, x.writeErr
		case readErr != nil:
			return readErr, nil
		}
	}
}

// SetResponseDeadline implements Exchange.
func (x *http2Exchange) SetResponseDeadline(_, deadline time.Time) error {
	if x.deadline != nil {
		x.deadline.Stop()
	}
	if !deadline.IsZero() {
		timer := time.AfterFunc(time.Until(deadline), func() { x.end(os.ErrDeadlineExceeded) })
		context.AfterFunc(x.ctx, func() { timer.Stop() })
		x.deadline = timer
	}
	return nil
}

// ReadResponse implements Exchange.
func (x *http2Exchange) ReadResponse(on1xx func(*http.Response)) (*http.Response, error) {
	for !isDone(x.responded) {
		select {
		case resp := <-x.informational:
			on1xx(resp)
		case <-x.responded:
		}
	}
	switch {
	case x.err != nil:
		err := x.explainError()
		if x.wasReused && !x.hasLogin && (IsRefusal(err) || ClosedBeforeResponse(x, err)) {
			x.pool.markUnreliable(x.address)
		}
		return nil, fmt.Errorf("reading the response: %w", err)
	case x.response.StatusCode < 200 || x.response.StatusCode > 999:
		return nil, fmt.Errorf("reading the response: status %d: %w", x.response.StatusCode, ErrInvalidResponse)
	case x.response.StatusCode == http.StatusNoContent, x.response.StatusCode == http.StatusNotModified:
		x.response.Body = http.NoBody // net/http would expect what Content-Length announces
	case len(x.response.Trailer) > 0 && x.response.Body != http.NoBody: // HTTP/1.1 has trailers only without a length
		x.response.ContentLength = -1
		delete(x.response.Header, "Content-Length")
	}
	return x.response, nil
}

// explainError returns why no response has arrived.
func (x *http2Exchange) explainError() error {
	switch {
	case x.ctx.Err() != nil:
		return context.Cause(x.ctx)
	case x.conn.speaksOtherProtocol.Load():
		return ErrNotHTTP2
	}
	return x.err
}

// NothingReceived implements Exchange.
func (x *http2Exchange) NothingReceived() bool { return !isDone(x.firstByte) }

// Buffered implements Exchange. net/http does not reveal the number.
func (x *http2Exchange) Buffered() int { return 0 }

// UnackedBytes implements Exchange. Flow control makes the writes themselves show a slow reader.
func (x *http2Exchange) UnackedBytes() int { return 0 }

// ReplicaHasEnded implements Exchange.
func (x *http2Exchange) ReplicaHasEnded() bool { return isDone(x.written) && x.writeErr != nil }

// Detach implements Exchange. HTTP/2 has no status 101.
func (x *http2Exchange) Detach() (raw net.Conn, buffered []byte) { return nil, nil }

// Release implements Exchange. The response may have overtaken a body that was passed to Send.
func (x *http2Exchange) Release(*http.Response) {
	select {
	case <-x.written:
	case <-time.After(uploadStallTimeout):
	}
	x.end(net.ErrClosed)
}

// Close implements Exchange.
func (x *http2Exchange) Close() error {
	x.end(net.ErrClosed)
	return nil
}

// end ends the stream. The connection is closed unless the replica has responded and nothing is left to write, since
// it may be stuck otherwise.
func (x *http2Exchange) end(cause error) {
	x.endOnce.Do(func() {
		mayReuse := isDone(x.responded) && x.err == nil && isDone(x.written) && !x.hasLogin
		x.cancel(cause)
		if mayReuse {
			_ = x.responseBody.Close() // gives the window of its unread bytes back to the connection
		}
		x.pool.http2.release(x.conn, mayReuse && !x.isSingleUse)
	})
}
