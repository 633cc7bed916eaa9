package upstream

import (
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/socket"
)

// IsRejection reports whether a request with a body has got a status of 300 or above. Its connection must not serve
// another caller. The replica may have left the body unread, and would then take it for the start of the next request,
// or never read that request. requestLength is -1 for a chunked body.
func IsRejection(requestLength int64, status int) bool {
	return requestLength != 0 && status >= http.StatusMultipleChoices
}

// A normal close occupies a local port for another minute. These limits leave rejections about 7,000 ports, of the
// 28,232 that Linux has by default.
const (
	normalCloseBurst    = 1000
	normalCloseInterval = 10 * time.Millisecond
)

// closeLimiter is a token bucket for normal closes. The zero value is full.
type closeLimiter struct {
	mu     sync.Mutex
	fullAt time.Time
}

// take removes a token, and reports whether there was one.
func (l *closeLimiter) take(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	refillTime := max(l.fullAt.Sub(now), 0) + normalCloseInterval
	if refillTime > normalCloseBurst*normalCloseInterval {
		return false
	}
	l.fullAt = now.Add(refillTime)
	return true
}

// PrepareCloseAfterRejection chooses how a socket will close, once nothing more is to be read from it. It closes
// normally, because some servers log every reset. Only in a flood of rejections is it reset, which frees its port.
// replicaCloses is true if the response has announced the end of the connection.
func (p *Pool) PrepareCloseAfterRejection(fd int, replicaCloses bool, now time.Time) {
	if p.normalCloses.take(now) {
		return
	}
	// A FIN would keep the port if it crossed that of the replica, or waited behind a body that nobody reads.
	maySendFIN := !replicaCloses && socket.UnackedBytes(uintptr(fd)) == 0
	if maySendFIN && setResetAfterFIN(fd) == nil {
		return
	}
	// This fails only if the connection has already ended.
	_ = syscall.SetsockoptLinger(fd, syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1})
}

// isRejection is IsRejection for the connection's last request.
func (c *Conn) isRejection(resp *http.Response) bool {
	return IsRejection(c.requestLength, resp.StatusCode) && !c.pool.options.ReuseAfterRejection
}

// Close implements Exchange.
func (c *Conn) Close() error {
	if c.wasRejected.Swap(false) && c.idleChecker.rawConn != nil {
		_ = c.idleChecker.rawConn.Control(func(fd uintptr) { // fails only for a closed connection
			c.pool.PrepareCloseAfterRejection(int(fd), c.replicaCloses.Load(), time.Now())
		})
	}
	return c.Conn.Close()
}
