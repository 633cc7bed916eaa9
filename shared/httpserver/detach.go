package httpserver

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// An EventLoop serves fast path connections (those that bypass net/http's server) without a goroutine for
// each. It is configured in Options.Parking. To park a connection means to move it to the event loop; it is
// then called detached.
type EventLoop interface {
	// Park moves an idle connection into the event loop, which serves its next requests.
	Park(*DetachedConn)
	// Recall gives all connections back to the server, and waits until that is done. A connection whose
	// response has begun may stay in the event loop until that response ends. Connections passed to Park
	// afterwards are given back immediately.
	Recall()
}

// MarkDetachable records that the server's EventLoop could have served r. The connection may then be moved to
// the event loop after the response, unless it uses TLS or has a ConnResource. Like an event loop, the server may
// reuse the memory of r and of its response header for the next request, so the handler must keep nothing of them
// except strings.
func MarkDetachable(r *http.Request) {
	if c := requestConn(r); c != nil && r.ProtoMajor == 1 {
		c.detachable = true
	}
}

// detachBackoff decides when to move a connection to the event loop again. A detachment is one period that
// the connection spends in the loop. Moving there and back costs more than a few requests save, so each short
// detachment delays the next one exponentially.
type detachBackoff struct {
	shortDetachments int // consecutive detachments with fewer than minRequestsPerDetachment requests
	detachableStreak int // consecutive detachable requests since the last detachment
}

const (
	// minRequestsPerDetachment is how many requests make a detachment worth its cost.
	minRequestsPerDetachment = 8
	// maxShortDetachments caps the backoff at 4^maxShortDetachments requests.
	maxShortDetachments = 6
)

// countRequest counts a served request, and reports whether the connection should move to the event loop now.
func (b *detachBackoff) countRequest(detachable bool) (shouldDetach bool) {
	if !detachable {
		b.detachableStreak = 0
		return false
	}
	b.detachableStreak++
	return b.shortDetachments < 2 || b.detachableStreak >= 1<<(2*b.shortDetachments)
}

// afterReattach returns the backoff that applies after the event loop has served requestCount requests and
// given the connection back.
func (b *detachBackoff) afterReattach(requestCount int) detachBackoff {
	if requestCount >= minRequestsPerDetachment {
		return detachBackoff{}
	}
	return detachBackoff{shortDetachments: min(b.shortDetachments+1, maxShortDetachments)}
}

// DetachedConn is a connection that was removed from Go's network poller and given to an EventLoop. It
// still counts towards the server's limits. The server closes an idle one by shutting the socket down, so
// that the event loop reads EOF.
//
// Only one goroutine at a time may use a DetachedConn. Its last call must be exactly one of Close, Return,
// Continue, ContinueUpload and Finish.
type DetachedConn struct {
	// FD is the non-blocking socket.
	FD int
	// Context is the parent context of the connection's requests, and RemoteAddr is their
	// http.Request.RemoteAddr.
	Context    context.Context
	RemoteAddr string

	conn     *conn
	fastPath *fastPath
	// requestCount is the number of requests that the event loop has served on this connection.
	requestCount int
	upload       *continuedUpload // set by ContinueUpload

	mu         sync.Mutex // guards fdReleased, so that FD is not used after it was closed and possibly reused
	fdReleased bool
}

// detach removes a connection from Go's network poller. The result must be given to the server's EventLoop. If it is
// nil, the connection stays with its goroutine.
func (p *fastPath) detach(ctx context.Context, c *conn, remoteAddr string) *DetachedConn {
	if c.resource.Load() != nil {
		return nil
	}
	fd, err := DuplicateSocket(c.TCPConn)
	if err != nil {
		return nil
	}
	detached := &DetachedConn{FD: fd, Context: ctx, RemoteAddr: remoteAddr, conn: c, fastPath: p}
	c.detachedConn.Store(detached)
	_ = c.TCPConn.Close()
	if c.closed.Load() { // closed just before it was detached
		detached.shutDownSocket()
	}
	p.connGoroutines.Add(1)
	return detached
}

// MaxHeaderBytes returns the value for http1.RequestParser.MaxHeaderBytes. A request with a larger header must be
// given back, so that the server can apply its limit.
func (d *DetachedConn) MaxHeaderBytes() int { return d.fastPath.maxHeaderBytes() }

// Begin records that a request has started to arrive. It returns false if the server has closed the
// connection.
func (d *DetachedConn) Begin() bool {
	d.fastPath.server.conns.setState(d.conn, http.StateActive)
	return !d.conn.closed.Load()
}

// End records that the response to a request with the given method is complete.
func (d *DetachedConn) End(method string) {
	d.requestCount++
	d.conn.crlfSkipper = crlfSkipperAfter(method)
	d.fastPath.server.conns.setState(d.conn, http.StateIdle)
}

// Close closes the connection, with a lingering close if it has undelivered output.
func (d *DetachedConn) Close() { d.closeWith(d.conn.lingerer.closeDetached) }

// CloseWithoutLinger is Close for a connection whose entire output was one packet. It saves a system call.
func (d *DetachedConn) CloseWithoutLinger() { d.closeWith(closeSocketRaw) }

func (d *DetachedConn) closeWith(closeFD func(fd int)) {
	d.mu.Lock()
	d.fdReleased = true
	d.mu.Unlock()
	closeFD(d.FD)
	d.fastPath.server.conns.setState(d.conn, http.StateClosed)
	d.fastPath.connGoroutines.Done()
}

// Return gives the connection back to a goroutine of the server. readAhead is what has already been read of
// the next request.
func (d *DetachedConn) Return(readAhead []byte) {
	if len(readAhead) > 0 {
		d.fastPath.server.conns.setState(d.conn, http.StateNew) // makes a shutdown wait for this request
	}
	go d.reattach(readAhead, nil)
}

// Continue gives the connection back in the middle of a request. handler serves r in place of the server's
// handler, and is always called. No part of the response may have been written.
func (d *DetachedConn) Continue(r *http.Request, handler http.HandlerFunc) {
	d.conn.crlfSkipper = crlfSkipperAfter(r.Method)
	go d.reattach(nil, func(ctx context.Context, c *conn) bool {
		reqCtx := &requestContext{Context: ctx, conn: c}
		w := http1.NewResponseWriter(c, &d.fastPath.draining)
		return serveRequest(w, r.WithContext(reqCtx), reqCtx, func(w http.ResponseWriter, r *http.Request) {
			handler(d.fastPath.server.withRetirement(w, r), r)
		})
	})
}

// Finish gives the connection back together with the unwritten rest of the response to a request with the
// given method. The client must read that rest within timeout; zero or less means no limit.
func (d *DetachedConn) Finish(method string, unwritten []byte, timeout time.Duration) {
	d.conn.crlfSkipper = crlfSkipperAfter(method)
	go d.reattach(nil, func(_ context.Context, c *conn) bool {
		if timeout > 0 && c.SetWriteDeadline(time.Now().Add(timeout)) != nil {
			return false
		}
		_, err := c.Write(unwritten)
		return err == nil && c.SetWriteDeadline(time.Time{}) == nil
	})
}

// reattach returns the socket to Go's poller and serves the connection on the calling goroutine. readAhead is
// what has been read of the next request. finishRequest, if not nil, first completes the request in progress.
func (d *DetachedConn) reattach(readAhead []byte, finishRequest func(context.Context, *conn) (reusable bool)) {
	defer d.fastPath.connGoroutines.Done()
	d.mu.Lock()
	d.fdReleased = true
	d.mu.Unlock()
	socket, err := AttachSocket(d.FD)
	if err != nil {
		socket = &net.TCPConn{} // all its methods fail, so the current request ends as if the client had disconnected
	}
	old := d.conn
	c := &conn{
		TCPConn:          socket,
		remoteAddr:       old.remoteAddr,
		lingerer:         old.lingerer,
		tag:              old.tag,
		age:              old.age,
		servedOnFastPath: old.servedOnFastPath || d.requestCount > 0 || finishRequest != nil || d.upload != nil,
		crlfSkipper:      old.crlfSkipper,
		readAhead:        readAhead,
		detachBackoff:    old.detachBackoff.afterReattach(d.requestCount),
		upload:           d.upload,
	}
	c.isExempt.Store(old.isExempt.Load())
	c.mark.Store(old.mark.Load())
	c.onFastPath.Store(true)
	c.bytesRead.Store(int64(len(readAhead))) // so that the connection does not count as unused
	if stillOpen := d.fastPath.server.conns.replace(old, c); !stillOpen || err != nil {
		_ = c.Close()
	}
	d.fastPath.serve(c, finishRequest)
}

// shutDownSocket shuts the socket down, so that the event loop reads EOF.
func (d *DetachedConn) shutDownSocket() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.fdReleased {
		shutdownSocket(d.FD)
	}
}

// hasUnreadInput reports whether unread bytes have arrived, or the connection is being given back to a
// goroutine.
func (d *DetachedConn) hasUnreadInput() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fdReleased {
		return true
	}
	n, err := peekByte(uintptr(d.FD))
	return err == nil && n > 0
}
