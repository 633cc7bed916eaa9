package httpserver

import (
	"cmp"
	"sync"
	"time"
)

// slidingDeadline is a write deadline that moves on while the client accepts output; see
// Options.SlidingWriteDeadlines. The socket gets a deadline only once this one has expired, because TLS cannot continue
// after a write has timed out.
type slidingDeadline struct {
	isEnabled bool // set before the first request

	mu        sync.Mutex    // guards the fields below
	timeout   time.Duration // how long the client may stall; 0 without a pending deadline
	expiresAt time.Time
	// timer keeps running when the deadline is cleared or moved on, which HTTP/2 does for every write.
	timer             *time.Timer
	timerFiresAt      time.Time // zero unless timer is running
	socketHasDeadline bool
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	d := &c.writeDeadline
	if !d.isEnabled {
		return c.TCPConn.SetWriteDeadline(t)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.timeout = 0
	if !t.IsZero() {
		timeout := time.Until(t)
		if timeout <= 0 || c.closed.Load() {
			d.socketHasDeadline = true
			return c.TCPConn.SetWriteDeadline(t)
		}
		d.timeout = timeout
		d.expiresAt = t
		c.checkWriteDeadlineBy(t)
	}
	if !d.socketHasDeadline {
		return nil
	}
	d.socketHasDeadline = false
	return c.TCPConn.SetWriteDeadline(time.Time{})
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	d := &c.writeDeadline
	d.mu.Lock()
	defer d.mu.Unlock()
	d.timeout = 0
	d.socketHasDeadline = !t.IsZero()
	return cmp.Or(c.SetReadDeadline(t), c.TCPConn.SetWriteDeadline(t))
}

// checkWriteDeadlineBy makes checkWriteDeadline run at t or earlier. c.writeDeadline.mu must be held.
func (c *conn) checkWriteDeadlineBy(t time.Time) {
	d := &c.writeDeadline
	switch {
	case d.timer == nil:
		d.timer = time.AfterFunc(time.Until(t), c.checkWriteDeadline)
	case d.timerFiresAt.IsZero() || t.Before(d.timerFiresAt):
		d.timer.Reset(time.Until(t))
	default:
		return
	}
	d.timerFiresAt = t
}

// checkWriteDeadline moves the deadline on if the client has accepted output in time, and otherwise fails the writes.
func (c *conn) checkWriteDeadline() {
	d := &c.writeDeadline
	d.mu.Lock()
	defer d.mu.Unlock()
	d.timerFiresAt = time.Time{}
	if d.timeout == 0 {
		return
	}
	remaining := time.Until(d.expiresAt)
	if remaining <= 0 {
		withSocket(c, func(fd uintptr) { remaining = timeUntilStalled(fd, d.timeout) })
	}
	if remaining > 0 {
		c.checkWriteDeadlineBy(time.Now().Add(remaining))
		return
	}
	d.socketHasDeadline = true
	_ = c.TCPConn.SetWriteDeadline(d.expiresAt) // fails only if closed, and then so do the writes
}

// stop releases the timer of a connection that is being closed.
func (d *slidingDeadline) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.timeout = 0
	d.timerFiresAt = time.Time{}
	if d.timer != nil {
		d.timer.Stop()
	}
}

// TimeUntilStalled returns how long it will take until the client has accepted no output for timeout. The result is
// zero or less if that has happened, or if the system cannot tell.
func (d *DetachedConn) TimeUntilStalled(timeout time.Duration) time.Duration {
	return timeUntilStalled(uintptr(d.FD), timeout)
}
