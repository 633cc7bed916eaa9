package httpserver

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/util/timescale"
)

// Limits on lingering connections.
const (
	// lingerReadTimeout is how long a client may send nothing before its lingering connection is closed, provided
	// that it has received all output.
	lingerReadTimeout = 2 * time.Second
	// lingerTimeout bounds the time since the client last accepted output, like nginx's lingering_time.
	lingerTimeout = 30 * time.Second
	// maxLingeringConns is how many connections of a listener may linger; further ones are closed at once.
	maxLingeringConns = 1000
)

// lingerer performs a lingering close of connections whose clients may still be sending.
//
// Many clients send the whole request before they read the response. Closing a connection on which bytes are
// still arriving makes the kernel reset it, and the reset discards the unread response: the client sees a
// broken connection instead of "413 Body too large". So lingerer closes the sending half, discards what still
// arrives, and only then closes the connection (RFC 9112 §9.6).
//
// A reset also discards the output that the kernel has not delivered yet, and one stray byte from a slow reader causes
// it: a line end after a POST, a WebSocket ping, or an HTTP/2 window update. Such connections linger too.
type lingerer struct {
	mu             sync.Mutex // guards the fields below
	lingeringCount int
	// allClosed is nil until shutdown, after which no connection may start lingering. It is closed when the
	// last lingering connection has ended.
	allClosed chan struct{}
}

// closeInBackground starts a lingering close of c. It returns false and leaves c open if too many connections
// are lingering or the server is shutting down.
func (l *lingerer) closeInBackground(c *net.TCPConn) bool {
	if !l.acquireSlot() {
		return false
	}
	go func() {
		defer l.releaseSlot()
		linger(c)
	}()
	return true
}

// keepSending lets the socket of c outlive c if it has undelivered output. It uses a new descriptor, so that closing c
// still interrupts the reads and writes in progress.
func (l *lingerer) keepSending(c *net.TCPConn) {
	mustLinger := false
	withSocket(c, func(fd uintptr) { mustLinger = isStillSending(fd) })
	if !mustLinger {
		return
	}
	if fd, err := DuplicateSocket(c); err == nil {
		l.closeDetached(fd)
	}
}

// closeDetached closes a socket that is not in Go's network poller, with a lingering close if it has undelivered
// output and descriptors are not short.
func (l *lingerer) closeDetached(fd int) {
	if !isStillSending(uintptr(fd)) || descriptorWaiterCount.Load() > 0 || !l.acquireSlot() {
		closeSocket(fd)
		return
	}
	go func() {
		defer l.releaseSlot()
		if c, err := AttachSocket(fd); err == nil {
			linger(c)
		}
	}()
}

// linger ends the output of c, discards its input until the client has finished or is quiet and has received
// everything, and closes c.
func linger(c *net.TCPConn) {
	defer func() { _ = c.Close() }()
	if c.CloseWrite() != nil {
		return
	}
	discardBuffer := make([]byte, 16<<10)
	undelivered := unackedBytes(c)
	for progressAt := time.Now(); time.Since(progressAt) < timescale.Of(lingerTimeout); {
		_ = c.SetReadDeadline(time.Now().Add(lingerReadTimeout)) // fails only if closed, and then so does the read
		_, err := c.Read(discardBuffer)
		if left := unackedBytes(c); left < undelivered {
			undelivered = left
			progressAt = time.Now()
		}
		if err != nil && (undelivered == 0 || !errors.Is(err, os.ErrDeadlineExceeded)) {
			return
		}
	}
}

func unackedBytes(c *net.TCPConn) (n int) {
	withSocket(c, func(fd uintptr) { n = socket.UnackedBytes(fd) })
	return n
}

// acquireSlot counts one more lingering connection. It returns false at maxLingeringConns or during shutdown.
func (l *lingerer) acquireSlot() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.allClosed != nil || l.lingeringCount == maxLingeringConns {
		return false
	}
	l.lingeringCount++
	return true
}

func (l *lingerer) releaseSlot() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lingeringCount--
	if l.lingeringCount == 0 && l.allClosed != nil {
		close(l.allClosed)
	}
}

// wait blocks until no connection is lingering or ctx is done. It must be called only once.
func (l *lingerer) wait(ctx context.Context) {
	l.mu.Lock()
	l.allClosed = make(chan struct{})
	if l.lingeringCount == 0 {
		close(l.allClosed)
	}
	l.mu.Unlock()
	select {
	case <-l.allClosed:
	case <-ctx.Done():
	}
}

// StopReading interrupts a read of the request body that is blocked on the client. The read returns no bytes
// and no error, because net/http would treat an error as a disconnect and cancel every later request on the
// connection. DiscardBody must be called afterwards.
func StopReading(r *http.Request) {
	if c := requestConn(r); c != nil {
		c.readInterrupted.Store(true)
		_ = c.SetReadDeadline(time.Unix(1, 0)) // fails only if closed, and then no read is blocked
	}
}

// DiscardBody makes the server read and discard the rest of the request body, up to 256 KiB, after it has
// sent the response. If the rest does not arrive within timeout, the connection is closed, so that late body
// bytes are never parsed as a request. Call it last, when nothing reads the body any more.
func DiscardBody(r *http.Request, timeout time.Duration) {
	c := requestConn(r)
	if c == nil {
		return
	}
	c.discardingBody.Store(true)
	c.readInterrupted.Store(false)
	if c.SetReadDeadline(time.Now().Add(timeout)) != nil {
		c.discardFailed.Store(true)
	}
}

// CanDiscardBody reports whether StopReading and DiscardBody work for r. They require a request that a Server
// received over HTTP/1 without TLS, because a TLS read cannot be interrupted in this way.
func CanDiscardBody(r *http.Request) bool {
	return r.ProtoMajor == 1 && r.TLS == nil && requestConn(r) != nil
}
