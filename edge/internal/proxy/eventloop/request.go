package eventloop

import (
	"net/http"
	"sync"
	"syscall"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// largeBuffer holds a request that exceeds httpserver.FastPathBufferSize, until its response begins or it is handed
// off. It never leaves the loop.
type largeBuffer [httpserver.MaxFastPathRequestBytes]byte

var largeBufferPool = sync.Pool{New: func() any { return new(largeBuffer) }}

func getLargeBuffer() *largeBuffer { return largeBufferPool.Get().(*largeBuffer) }

// releaseLargeBuffer returns the exchange's large buffer, if it has one. The request's body is then empty.
func (x *exchange) releaseLargeBuffer() {
	if x.largeBuffer == nil {
		return
	}
	x.parser.SetBody(nil)
	x.rawRequest = nil
	largeBufferPool.Put(x.largeBuffer)
	x.largeBuffer = nil
}

// readRequest reads from a caller and starts the call once the request is complete, or the header of an upload is.
func (l *loop) readRequest(c *callerConn) {
	for l.receiveFromCaller(c) {
		if x := c.exchange; len(x.rawRequest) >= x.minRequestBytes && !l.parseRequest(c) {
			return
		}
		if !c.maybeReadable {
			return // the rest is still to come
		}
	}
}

// parseRequest admits the request or hands it off, unless more of it must be read first.
func (l *loop) parseRequest(c *callerConn) (needsMore bool) {
	x := c.exchange
	r, size := x.parser.ReadStart(c.canceledCtx, x.rawRequest)
	switch isTooLarge := size > httpserver.MaxFastPathRequestBytes; {
	case r != nil && (size == len(x.rawRequest) || isTooLarge):
		x.unreadBodyBytes = size - len(x.rawRequest)
		l.admitRequest(c, r)
		return false
	case size < len(x.rawRequest), isTooLarge: // it is followed by another, is not simple, or has too large a header
		l.handOff(c)
		return false
	}
	x.parser.SetBody(nil) // rawRequest may move
	x.minRequestBytes = size
	return true
}

// beginExchange prepares for a request whose first bytes have arrived.
func (l *loop) beginExchange(c *callerConn) {
	c.exchange = newExchange()
	c.exchange.parser.MaxHeaderBytes = c.MaxHeaderBytes()
	l.setDeadline(c, l.now.Add(partialReadTimeout))
}

// receiveFromCaller extends the request with one read. It returns false if nothing has arrived, in which case the
// connection may have been closed or handed off.
func (l *loop) receiveFromCaller(c *callerConn) bool {
	space := l.requestSpace(c)
	n, errno := read(c.FD, space)
	switch {
	case errno == syscall.EAGAIN:
		c.maybeReadable = false
		c.peerClosed = false
		return false
	case n <= 0 && c.exchange != nil:
		l.handOff(c) // truncated request
		return false
	// c.Begin marks the connection as busy, and fails if the server has closed it.
	case n <= 0, c.exchange == nil && !c.Begin():
		l.closeConn(c)
		return false
	}
	c.maybeReadable = n == len(space) || c.peerClosed
	if c.exchange == nil {
		l.beginExchange(c)
	}
	x := c.exchange
	if x.largeBuffer == nil && n > httpserver.FastPathBufferSize { // a first read, into l.nextLargeBuffer
		x.largeBuffer = l.nextLargeBuffer
		l.nextLargeBuffer = getLargeBuffer()
	}
	if x.largeBuffer != nil {
		x.rawRequest = x.largeBuffer[:len(x.rawRequest)+n]
	} else {
		x.rawRequest = append(x.rawRequest, space[:n]...)
		x.smallBuffer = x.rawRequest
	}
	return true
}

// requestSpace returns where the next bytes of a request are read to.
//
// The first read is small, unless the connection's last request was large. An upload then takes few bytes along if it
// is handed off, which matters while it waits for a cold start.
func (l *loop) requestSpace(c *callerConn) []byte {
	x := c.exchange
	switch {
	case x == nil && c.lastRequestWasLarge:
		return l.nextLargeBuffer[:]
	case x == nil:
		return l.readBuf[:httpserver.FastPathBufferSize]
	case x.largeBuffer == nil && x.minRequestBytes <= httpserver.FastPathBufferSize:
		return l.readBuf[:httpserver.FastPathBufferSize-len(x.rawRequest)]
	case x.largeBuffer == nil:
		x.largeBuffer = getLargeBuffer()
		x.rawRequest = append(x.largeBuffer[:0], x.rawRequest...)
	}
	return x.largeBuffer[len(x.rawRequest):]
}

// admitRequest applies the routing and access checks to a request, and begins its call or hands it off.
func (l *loop) admitRequest(c *callerConn, r *http.Request) {
	x := c.exchange
	x.request = nil
	c.lastRequestWasLarge = x.largeBuffer != nil && x.unreadBodyBytes == 0
	// A login must not reach the loop's connections to replicas, which all callers share.
	if !header.HasConnectionLogin(r.Header) {
		r.RemoteAddr = c.RemoteAddr
		x.request = l.API.AdmitSyncCall(x.codec.ResetResponseWriter(), r, &x.admission)
	}
	if x.request == nil {
		l.handOff(c)
		return
	}
	l.beginCall(c)
}
