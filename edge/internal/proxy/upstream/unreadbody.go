package upstream

import (
	"net/http"
	"strings"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// maxPrefetchedBodyBytes is how much of a request body a server takes from its socket whether or not the handler
// reads it. With more, Node.js stops reading from the connection when a handler leaves the body unfinished.
const maxPrefetchedBodyBytes = 64 << 10

// BodyExchange describes a request and its response, as far as the request's body is concerned.
type BodyExchange struct {
	BodyBytes int64 // of the request; at least 1 if it is chunked
	Status    int
	// ServerKeepsBody is the result of KeepsUnreadBody.
	ServerKeepsBody bool
}

// KeepsUnreadBody reports whether a response comes from Python's http.server, which takes an unread body of any size
// for the start of the next request. Its subclasses replace only the first word of "BaseHTTP/0.6 Python/3.13.5".
func KeepsUnreadBody(response http.Header) bool {
	server := response["Server"]
	return len(server) > 0 && (strings.HasPrefix(server[0], "BaseHTTP") || strings.Contains(server[0], " Python/"))
}

// MayLeaveBodyUnread reports whether the connection must not serve another caller. A replica that has left the body
// unread would take it for the start of the next request, or never read that request. That can follow any status, but
// closing after every body would cost each POST a dial.
func (x BodyExchange) MayLeaveBodyUnread() bool {
	if x.BodyBytes == 0 {
		return false
	}
	return x.isRejection() || x.BodyBytes > maxPrefetchedBodyBytes || x.ServerKeepsBody
}

// ClosesAtOnce reports whether a connection that may have an unread body is closed instead of being kept as spent. A
// rejection does not want the body. Python's http.server reads it despite the close, and may serve only one connection
// at a time.
func (x BodyExchange) ClosesAtOnce() bool { return x.isRejection() || x.ServerKeepsBody }

func (x BodyExchange) isRejection() bool { return x.Status >= http.StatusMultipleChoices }

// A normal close occupies a local port for another minute. These limits leave such closes about 7,000 ports, of the
// 28,232 that Linux has by default.
const (
	normalCloseBurst    = 1000
	normalCloseInterval = 10 * time.Millisecond
)

// newCloseLimiter returns a full token bucket for normal closes.
func newCloseLimiter() *rate.Limiter {
	return rate.NewLimiter(rate.Every(normalCloseInterval), normalCloseBurst)
}

// PrepareClose chooses how a socket will close after an exchange that may have left its body unread, once nothing more
// is to be read from it. It closes normally, because some servers log every reset. Only in a flood of such exchanges
// is it reset, which frees its port. replicaCloses is true if the response has announced the end of the connection.
func (p *Pool) PrepareClose(fd int, x BodyExchange, replicaCloses bool) {
	// A FIN would keep the port if it crossed that of the replica, or waited behind a body that nobody reads.
	maySendFIN := !replicaCloses && socket.UnackedBytes(uintptr(fd)) == 0
	if !maySendFIN && !x.isRejection() {
		return // a replica may acknowledge a request first and read it afterwards, and a reset would cut its body
	}
	if p.normalCloses.Allow() {
		return
	}
	if maySendFIN && setResetAfterFIN(fd) == nil {
		return
	}
	// This fails only if the connection has already ended.
	_ = syscall.SetsockoptLinger(fd, syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1})
}

// mayLeaveBodyUnread is BodyExchange.MayLeaveBodyUnread for the connection's last request.
func (c *Conn) mayLeaveBodyUnread() bool {
	return c.lastExchange().MayLeaveBodyUnread() && !c.pool.options.DiscardsUnreadBodies
}

func (c *Conn) lastExchange() BodyExchange {
	return BodyExchange{
		BodyBytes:       c.requestBodyBytes.Load(),
		Status:          int(c.responseStatus.Load()),
		ServerKeepsBody: c.serverKeepsBody.Load(),
	}
}

// noteRequest records the Content-Length of a new request, which is -1 for a chunked body.
func (c *Conn) noteRequest(contentLength int64) {
	if contentLength < 0 {
		contentLength = 1 // SendBody adds the chunks
	}
	c.requestBodyBytes.Store(contentLength)
	c.responseStatus.Store(0)
}

func (c *Conn) noteResponse(resp *http.Response) {
	c.replicaCloses.Store(resp.Close)
	c.serverKeepsBody.Store(KeepsUnreadBody(resp.Header))
	c.responseStatus.Store(int32(resp.StatusCode))
}

// Close implements Exchange.
func (c *Conn) Close() error {
	x, mayLeaveBodyUnread := c.lastExchange(), c.mayLeaveBodyUnread()
	hasResponse := c.responseStatus.Swap(0) >= http.StatusOK
	if hasResponse && mayLeaveBodyUnread && c.idleChecker.rawConn != nil {
		_ = c.idleChecker.rawConn.Control(func(fd uintptr) { // fails only for a closed connection
			c.pool.PrepareClose(int(fd), x, c.replicaCloses.Load())
		})
	}
	return c.Conn.Close()
}
