package serve

import (
	"sync"
	"time"
)

// slidingDeadline is a write deadline that moves on while the client accepts output; see
// Options.SlidingWriteDeadlines. The socket gets a deadline only once this one has expired, because TLS cannot continue
// after a write has timed out.
type slidingDeadline struct {
	isEnabled bool // set before the first request

	mu        sync.Mutex // guards the fields below
	timer     *time.Timer
	timeout   time.Duration // how long the client may stall; 0 without a pending deadline
	expiresAt time.Time
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	d := &c.writeDeadline
	if !d.isEnabled {
		return c.TCPConn.SetWriteDeadline(t)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopLocked()
	if t.IsZero() {
		return c.TCPConn.SetWriteDeadline(t)
	}
	timeout := time.Until(t)
	if timeout <= 0 || c.closed.Load() {
		return c.TCPConn.SetWriteDeadline(t)
	}
	d.timeout = timeout
	d.expiresAt = t
	if d.timer == nil {
		d.timer = time.AfterFunc(timeout, c.checkWriteDeadline)
	} else {
		d.timer.Reset(timeout)
	}
	return c.TCPConn.SetWriteDeadline(time.Time{})
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.writeDeadline.stop()
	return c.TCPConn.SetDeadline(t)
}

// checkWriteDeadline moves the deadline on if the client has accepted output in time, and otherwise fails the writes.
func (c *conn) checkWriteDeadline() {
	d := &c.writeDeadline
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timeout == 0 || time.Now().Before(d.expiresAt) {
		return // the deadline was changed as the timer fired
	}
	var remaining time.Duration
	withSocket(c, func(fd uintptr) { remaining = timeUntilStalled(fd, d.timeout) })
	if remaining > 0 {
		d.timer.Reset(remaining)
		return
	}
	_ = c.TCPConn.SetWriteDeadline(d.expiresAt) // fails only if closed, and then so do the writes
}

func (d *slidingDeadline) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopLocked()
}

func (d *slidingDeadline) stopLocked() {
	if d.timeout != 0 {
		d.timeout = 0
		d.timer.Stop()
	}
}

// TimeUntilStalled returns how long it will take until the client has accepted no output for timeout. The result is
// zero or less if that has happened, or if the system cannot tell.
func (d *Parked) TimeUntilStalled(timeout time.Duration) time.Duration {
	return timeUntilStalled(uintptr(d.FD), timeout)
}
