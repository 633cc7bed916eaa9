package serve

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"
)

// Limits of connections that linger.
const (
	// lingerSilence is how long a caller may send nothing before its lingering connection is closed.
	lingerSilence = 2 * time.Second
	// lingerFor bounds the whole time, as nginx' lingering_time does.
	lingerFor = 30 * time.Second
	// mostLingering is how many connections of a listener may linger; further ones are closed at once.
	mostLingering = 1000
)

// lingering are the connections of a listener that were closed while their callers may still have been sending.
//
// Many clients send a whole request before they read the answer. Closing a connection on which bytes are still coming makes the
// kernel reset it, and a reset also discards the answer that has not been read yet: the client sees a broken connection
// instead of "413 Body too large". So the sending half is closed, what still comes is read and dropped, and then the rest is
// closed (RFC 9112 §9.6).
type lingering struct {
	mu   sync.Mutex // guards all below
	open int
	none chan struct{} // closed when none is open any more; set once the server ends, and no further one lingers then
}

// close a connection in that way, in the background. False: nothing was done, for too many linger already or the server ends.
func (l *lingering) close(c *conn) bool {
	if l == nil || !l.begin() {
		return false
	}
	go func() {
		defer l.end()
		defer func() { _ = c.TCPConn.Close() }()
		if c.CloseWrite() != nil {
			return
		}
		dropped := make([]byte, 16<<10)
		for end := time.Now().Add(lingerFor); ; {
			now := time.Now()
			if !now.Before(end) || c.SetReadDeadline(now.Add(lingerSilence)) != nil {
				return
			}
			if _, err := io.ReadAtLeast(c.TCPConn, dropped, 1); err != nil {
				return
			}
		}
	}()
	return true
}

func (l *lingering) begin() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.none != nil || l.open == mostLingering {
		return false
	}
	l.open++
	return true
}

func (l *lingering) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.open == 0 && l.none != nil {
		close(l.none)
	}
}

// wait until none lingers any more, or ctx ends. It is called once.
func (l *lingering) wait(ctx context.Context) {
	l.mu.Lock()
	l.none = make(chan struct{})
	if l.open == 0 {
		close(l.none)
	}
	l.mu.Unlock()
	select {
	case <-l.none:
	case <-ctx.Done():
	}
}

// StopReading ends a read of a request's body that only its caller could finish: the read gives no bytes and no error. net/http would
// take an error for the caller's leaving, and every later request of the connection would begin cancelled. LeaveRest has to follow.
func StopReading(r *http.Request) {
	if c := of(r); c != nil {
		c.stopped.Store(true)
		_ = c.SetReadDeadline(time.Unix(1, 0)) // fails on a closed one, on which no read waits
	}
}

// LeaveRest leaves the rest of a request's body to the server: once the answer is out, the server reads and drops the rest, up to 256 KiB
// of it, and then takes the next request of the connection. The rest has to come within the time given. If it does not, the connection
// ends, for what comes later must not be read as a request. Call it last, when nobody reads the body any more.
func LeaveRest(r *http.Request, within time.Duration) {
	c := of(r)
	if c == nil {
		return
	}
	c.owed.Store(true)
	c.stopped.Store(false)
	if c.SetReadDeadline(time.Now().Add(within)) != nil {
		c.ended.Store(true)
	}
}

// CanLeaveRest says whether StopReading and LeaveRest do what they say for a request: it came to a Server of this package by HTTP/1, without
// TLS, whose reads cannot be stopped so.
func CanLeaveRest(r *http.Request) bool { return r.ProtoMajor == 1 && r.TLS == nil && of(r) != nil }
