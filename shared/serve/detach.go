package serve

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// An EventLoop serves fast path connections without a goroutine for each. See Options.Parking.
type EventLoop interface {
	// Park takes ownership of an idle connection.
	Park(*DetachedConn)
	// Recall gives all connections back to the server, and waits until that is done. Connections passed to
	// Park afterwards are given back immediately.
	Recall()
}

// MarkDetachable records that the server's EventLoop could have served r. The connection may then be moved to
// the event loop after the response.
func MarkDetachable(r *http.Request) {
	if c := requestConn(r); c != nil && c.onFastPath.Load() {
		c.detachable = true
	}
}

// detachBackoff decides when to move a connection to the event loop again. A stay is one period that the
// connection spends in the loop. Moving there and back costs more than a few requests save, so short stays
// delay the next one exponentially.
type detachBackoff struct {
	shortStays       int // consecutive stays with fewer than minRequestsPerStay requests
	detachableStreak int // consecutive detachable requests since the last stay
}

const (
	// minRequestsPerStay is how many requests make a stay worth its cost.
	minRequestsPerStay = 8
	// maxShortStays caps the backoff at 4^maxShortStays requests.
	maxShortStays = 6
)

// shouldDetach counts a served request, and reports whether the connection should move to the event loop now.
func (b *detachBackoff) shouldDetach(detachable bool) bool {
	if !detachable {
		b.detachableStreak = 0
		return false
	}
	b.detachableStreak++
	return b.shortStays < 2 || b.detachableStreak >= 1<<(2*b.shortStays)
}

// afterStay returns the backoff that applies after a stay in which served requests were served.
func (b *detachBackoff) afterStay(served int) detachBackoff {
	if served >= minRequestsPerStay {
		return detachBackoff{}
	}
	return detachBackoff{shortStays: min(b.shortStays+1, maxShortStays)}
}

// A DetachedConn is a connection that was removed from Go's network poller and given to an EventLoop. It
// still counts towards the server's limits. The server closes an idle one by shutting the socket down, so
// that the event loop reads EOF.
//
// Only one goroutine at a time may use a DetachedConn. Its last call must be exactly one of Close, Return,
// Continue and Finish.
type DetachedConn struct {
	// FD is the non-blocking socket.
	FD int
	// Context and RemoteAddr are for the connection's requests.
	Context    context.Context
	RemoteAddr string

	conn     *conn
	fastPath *fastPath
	served   int

	mu       sync.Mutex // guards released, so that FD is not used after it was closed and possibly reused
	released bool
}

// detach gives an idle connection to the server's EventLoop. If it returns false, the connection stays with
// its goroutine.
func (p *fastPath) detach(ctx context.Context, c *conn, remote string) bool {
	fd, err := Duplicate(c.TCPConn)
	if err != nil {
		return false
	}
	detached := &DetachedConn{FD: fd, Context: ctx, RemoteAddr: remote, conn: c, fastPath: p}
	c.detached.Store(detached)
	_ = c.TCPConn.Close()
	if c.closed.Load() { // closed just before it was detached
		detached.shutdown()
	}
	p.conns.Add(1)
	p.server.options.Parking.Park(detached)
	return true
}

// Begin records that a request has started to arrive. It returns false if the server has closed the
// connection.
func (d *DetachedConn) Begin() bool {
	d.fastPath.server.conns.setState(d.conn, http.StateActive)
	return !d.conn.closed.Load()
}

// End records that the response to a request with the given method is complete.
func (d *DetachedConn) End(method string) {
	d.served++
	d.conn.crlf = crlfSkipperAfter(method)
	d.fastPath.server.conns.setState(d.conn, http.StateIdle)
}

// Close closes the connection.
func (d *DetachedConn) Close() {
	d.mu.Lock()
	d.released = true
	closeSocket(d.FD)
	d.mu.Unlock()
	d.fastPath.server.conns.setState(d.conn, http.StateClosed)
	d.fastPath.conns.Done()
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
	d.conn.crlf = crlfSkipperAfter(r.Method)
	go d.reattach(nil, func(ctx context.Context, c *conn) bool {
		reqCtx := &requestContext{Context: ctx, conn: c}
		return d.fastPath.serveRequest(c, r.WithContext(reqCtx), reqCtx, handler)
	})
}

// Finish gives the connection back together with the unwritten rest of a response. The caller must read the
// rest within timeout; zero or less means no limit.
func (d *DetachedConn) Finish(method string, rest []byte, timeout time.Duration) {
	d.conn.crlf = crlfSkipperAfter(method)
	go d.reattach(nil, func(_ context.Context, c *conn) bool {
		if timeout > 0 && c.SetWriteDeadline(time.Now().Add(timeout)) != nil {
			return false
		}
		_, err := c.Write(rest)
		return err == nil && c.SetWriteDeadline(time.Time{}) == nil
	})
}

// reattach returns the socket to Go's poller and serves the connection on the calling goroutine.
func (d *DetachedConn) reattach(readAhead []byte, finishRequest func(context.Context, *conn) (reusable bool)) {
	defer d.fastPath.conns.Done()
	d.mu.Lock()
	d.released = true
	d.mu.Unlock()
	socket, err := Attach(d.FD)
	if err != nil {
		socket = &net.TCPConn{} // all its methods fail, so the current request ends as if the caller had disconnected
	}
	old := d.conn
	c := &conn{
		TCPConn: socket, remote: old.remote, lingerer: old.lingerer,
		servedOnFastPath: true, crlf: old.crlf, readAhead: readAhead, backoff: old.backoff.afterStay(d.served),
	}
	c.onFastPath.Store(true)
	if kept := d.fastPath.server.conns.replace(old, c); !kept || err != nil {
		_ = c.Close()
	}
	d.fastPath.serve(c, finishRequest)
}

// shutdown shuts the socket down, so that the event loop reads EOF.
func (d *DetachedConn) shutdown() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.released {
		shutdownSocket(d.FD)
	}
}

// hasUnreadInput reports whether unread bytes have arrived, or the connection is being given back to a
// goroutine.
func (d *DetachedConn) hasUnreadInput() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.released {
		return true
	}
	n, err := peekByte(uintptr(d.FD))
	return err == nil && n > 0
}
