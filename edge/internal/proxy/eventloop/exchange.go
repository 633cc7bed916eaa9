package eventloop

import (
	"bytes"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// partialReadTimeout is how long the loop waits for the remainder of a request or response. Many programs
// write the header and the body separately.
const partialReadTimeout = 10 * time.Millisecond

// exchange holds one request and its response while the event loop serves them, from the first byte on.
// Whatever would block is handed off to a goroutine of the HTTP server. Exchanges are pooled.
type exchange struct {
	rawRequest []byte    // bytes received from the caller so far
	handOffAt  time.Time // when to stop waiting and hand the exchange off to a goroutine

	request *http.Request
	// admission is the result of the routing and access checks.
	admission     httpapi.RequestInfo
	proxyCall     proxy.Call        // InitialLease is nil until the request is admitted and has a replica
	replicaConn   *upstream.RawConn // nil until the request is sent
	unsentRequest []byte            // the part of the request that did not fit in the socket buffer
	rawResponse   []byte            // bytes received from the replica so far

	parser http1.RequestParser
	// codec encodes the request for the replica and translates the response, without doing I/O.
	codec     *proxy.CallCodec
	headerLen int // length of the header within rawRequest
}

var exchangePool = sync.Pool{New: func() any { return &exchange{codec: proxy.NewCallCodec()} }}

// beginExchange starts an exchange on an idle connection. It reuses x, or takes one from the pool if x is
// nil.
func (l *loop) beginExchange(c *callerConn, x *exchange) {
	if x == nil {
		x = exchangePool.Get().(*exchange)
	}
	c.exchange, c.busyIndex = x, len(l.busyConns)
	l.busyConns = append(l.busyConns, c)
	x.rawRequest, x.rawResponse, x.unsentRequest, x.proxyCall.InitialLease = x.rawRequest[:0], x.rawResponse[:0], nil, nil
	x.handOffAt = l.now.Add(partialReadTimeout)
}

// takeExchange removes and returns the connection's exchange, or returns nil if it has none.
func (l *loop) takeExchange(c *callerConn) *exchange {
	x := c.exchange
	if x == nil {
		return nil
	}
	last := len(l.busyConns) - 1
	l.busyConns[c.busyIndex] = l.busyConns[last]
	l.busyConns[c.busyIndex].busyIndex = c.busyIndex
	l.busyConns[last], l.busyConns, c.exchange = nil, l.busyConns[:last], nil
	return x
}

// readRequest reads from a caller and starts the call once the request is complete.
func (l *loop) readRequest(c *callerConn) {
	freeBytes := serve.FastPathBufferSize
	if c.exchange != nil {
		freeBytes -= len(c.exchange.rawRequest)
	}
	n, errno := read(c.FD, l.readBuf[:freeBytes])
	switch {
	case errno == syscall.EAGAIN:
		c.maybeReadable, c.peerClosed = false, false
		return
	case n <= 0 && c.exchange != nil:
		l.handOff(c) // truncated request
		return
	// c.Begin marks the connection as busy, and fails if the server has closed it.
	case n <= 0, c.exchange == nil && !c.Begin():
		l.closeConn(c)
		return
	}
	c.maybeReadable = n == freeBytes || c.peerClosed
	data := l.readBuf[:n]
	matchesCachedHeader := false
	if c.exchange == nil {
		matchesCachedHeader = c.requestCache.exchange != nil && c.requestCache.exchange.hasSameHeaderAndSize(data)
		l.beginExchange(c, c.requestCache.exchange)
		c.requestCache.exchange = nil
	}
	x := c.exchange
	// The body of a cached x.request points into rawRequest, so this append also replaces that body.
	x.rawRequest = append(x.rawRequest, data...)
	matchesCachedHeader = matchesCachedHeader && l.API.AdmitCachedCall(x.codec.ResetResponseWriter(), x.request,
		&x.admission)
	if !matchesCachedHeader {
		r, requestBytes := x.parser.Read(c.canceledCtx, x.rawRequest)
		if r == nil && requestBytes > len(x.rawRequest) && requestBytes <= serve.FastPathBufferSize && !c.maybeReadable {
			return // the body is still to come
		}
		x.request = nil
		if r != nil && requestBytes == len(x.rawRequest) {
			r.RemoteAddr, x.headerLen = c.RemoteAddr, requestBytes-int(r.ContentLength)
			x.request = l.API.AdmitSyncCall(x.codec.ResetResponseWriter(), r, &x.admission)
		}
	}
	if x.request == nil || !l.trySendRequest(c, matchesCachedHeader) {
		l.handOff(c)
	}
}

// trySendRequest writes an admitted request to a replica. It returns false if the call must be handed off to
// a goroutine. matchesCachedHeader means that the request has the same header as the connection's previous
// one.
func (l *loop) trySendRequest(c *callerConn, matchesCachedHeader bool) bool {
	x := c.exchange
	var ok bool
	x.proxyCall, ok = l.Calls.TryBeginCall(x.request, &x.admission)
	if !ok {
		return false
	}
	var reuse upstream.ReusePolicy
	l.writeBuf, reuse = x.codec.AppendRequest(l.writeBuf[:0], x.request, &x.proxyCall, matchesCachedHeader)
	lease := x.proxyCall.InitialLease
	conn := l.Pool.TakeRaw(lease.Address, reuse, l.poller, x.admission.ReceivedAt)
	if conn == nil {
		return false // dialing would block
	}
	n, _ := write(conn.FD, l.writeBuf)
	if n <= 0 {
		conn.Close() // the function has just closed the connection and received nothing
		return false
	}
	// false means that no dial timeout delayed the connection, which came from the pool.
	lease.MarkConnected(false)
	x.replicaConn, x.handOffAt = conn, l.now.Add(proxy.EventLoopResponseTimeout)
	l.mapFD(conn.FD, c)
	if c.peerClosed {
		x.handOffAt = l.now.Add(partialReadTimeout)
	}
	if n < len(l.writeBuf) {
		x.unsentRequest = bytes.Clone(l.writeBuf[n:])
		return false
	}
	return true
}

// readResponse reads from a replica and responds to the caller once the response is complete.
func (l *loop) readResponse(c *callerConn, peerClosed bool) {
	x := c.exchange
	freeBytes := proxy.MaxEventLoopResponseBytes - len(x.rawResponse)
	n, errno := read(x.replicaConn.FD, l.readBuf[:freeBytes])
	if errno == syscall.EAGAIN {
		return
	}
	data := l.readBuf[:max(n, 0)]
	if len(x.rawResponse) > 0 {
		x.rawResponse = append(x.rawResponse, data...)
		data = x.rawResponse
	}
	var info proxy.ResponseInfo
	l.writeBuf, info = x.codec.AppendResponse(l.writeBuf[:0], data, l.now)
	// Status stays 0 until the response is complete, and also if the loop cannot relay it.
	if info.Status != 0 {
		l.writeResponse(c, info)
		return
	}
	if len(x.rawResponse) == 0 {
		x.rawResponse = append(x.rawResponse, data...)
		x.handOffAt = l.now.Add(partialReadTimeout)
	}
	if n <= 0 || peerClosed || info.ExpectedBytes <= len(data) || info.ExpectedBytes > proxy.MaxEventLoopResponseBytes {
		l.handOff(c)
	}
}

// writeResponse completes a call and writes l.writeBuf to the caller.
func (l *loop) writeResponse(c *callerConn, info proxy.ResponseInfo) {
	x := c.exchange
	l.connsByFD[x.replicaConn.FD] = nil
	l.Pool.PutRaw(x.replicaConn, l.now) // before the lease ends, so that a waiting call can reuse it
	x.replicaConn = nil
	x.proxyCall.InitialLease.End()
	l.API.EndAdmittedCall(x.request, &x.admission, info.Status, info.BodyBytes)
	l.completedCalls.Add(1)
	method, fn := x.request.Method, x.admission.Function
	c.requestCache.store(l.takeExchange(c))

	n, errno := write(c.FD, l.writeBuf)
	switch {
	case errno != 0 && errno != syscall.EAGAIN:
		l.closeConn(c)
		return
	case n < len(l.writeBuf):
		l.unregister(c)
		// The socket buffer is full, so give the connection back to the HTTP server, which writes the
		// remainder.
		c.Finish(method, bytes.Clone(l.writeBuf[max(n, 0):]), l.Calls.Forwarder.IdleTimeoutFor(fn))
		return
	}
	// Mark the connection as idle. It stays with this loop.
	c.End(method)
	c.recentlyActive = true
	if targetLoop := c.moveToLoop; targetLoop != nil {
		c.moveToLoop = nil
		l.unregister(c)
		l.assignConn(c, targetLoop)
	} else if c.maybeReadable {
		l.readRequest(c)
	}
}

// handOff returns a connection to a goroutine of the HTTP server, which continues where the loop stopped.
func (l *loop) handOff(c *callerConn) {
	l.unregister(c)
	x := l.takeExchange(c)
	switch {
	case x == nil:
		// There is no request in progress, so the server takes the connection back with no unparsed bytes.
		c.Return(nil)
	case x.proxyCall.InitialLease == nil:
		// The request was not admitted, so the server parses it again from the start.
		c.Return(bytes.Clone(x.rawRequest))
		exchangePool.Put(x)
	default: // do not repeat admission, because the function may already have the request
		if x.replicaConn != nil {
			l.connsByFD[x.replicaConn.FD] = nil
		}
		// The server takes the connection back, and runs this handler in place of its usual one.
		c.Continue(x.request, func(w http.ResponseWriter, r *http.Request) { l.resumeCall(w, r, x) })
	}
}

// resumeCall completes a call after a hand-off, on the HTTP server's goroutine for the connection.
func (lo *Loops) resumeCall(w http.ResponseWriter, r *http.Request, x *exchange) {
	if x.replicaConn != nil {
		x.proxyCall.SentExchange = lo.Pool.ResumeAsExchange(x.replicaConn, x.unsentRequest, x.rawResponse)
	}
	lo.API.ContinueAdmittedCall(w, r, &x.admission, func(
		w http.ResponseWriter, r *http.Request, admission *httpapi.RequestInfo,
	) {
		lo.Calls.ContinueCall(w, r, admission, x.proxyCall)
	})
}
