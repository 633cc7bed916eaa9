package httpserver

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// BodyDeadlineFunc returns the deadline for the next read of a request body, which has delivered bytesRead bytes since
// its first read at start.
type BodyDeadlineFunc func(start, now time.Time, bytesRead int64) time.Time

// bodyDeadline gives a deadline to the reads of a request body that would have none; see Options.BodyDeadline. Most of
// them are those of net/http, which discards an unread body before it sends the response, and again afterwards.
//
// Whoever calls SetReadDeadline takes over. net/http does so at the end of the body, so the read with which it then
// waits for a disconnect is not limited.
type bodyDeadline struct {
	applies atomic.Bool // to the next read; changed only while mu is held

	mu               sync.Mutex       // guards the fields below
	next             BodyDeadlineFunc // nil without a limit, and while net/http does not serve the connection
	awaitsHeader     bool             // the connection is idle
	hasOtherDeadline bool             // the socket has a deadline from SetReadDeadline
	startedAt        time.Time        // of the first read to which it has applied
	bytesBeforeStart int64
	expiresAt        time.Time // zero unless the socket's deadline is this one
}

// followState starts the limit with the first request of a connection, and ends it with each. It cannot begin with the
// handler, because some responses need none, such as 417 and that to "OPTIONS *".
//
// It never applies to HTTP/2, whose connections become idle before they read a frame, and set no read deadline.
func (d *bodyDeadline) followState(state http.ConnState, next BodyDeadlineFunc) {
	if next == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.awaitsHeader = state == http.StateIdle
	switch {
	case state == http.StateIdle:
		d.applies.Store(false)
	case state != http.StateActive:
		d.next = nil
		d.applies.Store(false)
	case d.next == nil:
		d.next = next
		d.applies.Store(true)
	}
}

// resume takes over from a handler that has ended, unless that has left a deadline of its own.
func (d *bodyDeadline) resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.applies.Store(d.next != nil && !d.hasOtherDeadline)
}

// advanceBodyDeadline sets the deadline of the next read. One that has expired stays.
func (c *conn) advanceBodyDeadline() {
	d := &c.bodyDeadline
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if !d.applies.Load() || d.hasExpired(now) {
		return
	}
	if d.expiresAt.IsZero() {
		d.startedAt = now
		d.bytesBeforeStart = c.bytesRead.Load()
	}
	d.expiresAt = d.next(d.startedAt, now, c.bytesRead.Load()-d.bytesBeforeStart)
	_ = c.TCPConn.SetReadDeadline(d.expiresAt) // fails only if closed, and then so does the read
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	d := &c.bodyDeadline
	d.mu.Lock()
	defer d.mu.Unlock()
	// Later requests begin when net/http clears the deadline of their header. It reports no state for a pipelined one.
	endsHeader := d.awaitsHeader && t.IsZero()
	if endsHeader {
		d.awaitsHeader = false
	}
	d.applies.Store(endsHeader)
	d.hasOtherDeadline = !t.IsZero()
	d.expiresAt = time.Time{}
	return c.TCPConn.SetReadDeadline(t)
}

// CloseWrite is that of net.TCPConn, except that it does nothing after a body has timed out. net/http waits half a
// second before it calls Close, and a client that reconnected meanwhile would find its old connection still counted
// against Options.MaxConns.
func (c *conn) CloseWrite() error {
	d := &c.bodyDeadline
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hasExpired(time.Now()) {
		return nil
	}
	return c.TCPConn.CloseWrite()
}

// hasExpired reports whether the socket has this deadline, and it has passed. d.mu must be held.
func (d *bodyDeadline) hasExpired(now time.Time) bool {
	return !d.expiresAt.IsZero() && now.After(d.expiresAt)
}
