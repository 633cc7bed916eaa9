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

// exchange holds one request and its response, from the first byte on. Exchanges are pooled.
type exchange struct {
	rawRequest []byte    // bytes received from the caller so far
	deadline   time.Time // when the exchange is handed off to a goroutine

	r           *http.Request
	admitted    httpapi.Request
	call        proxy.Call        // First is nil until the request is admitted and has a replica
	replica     *upstream.RawConn // nil until the request is sent
	unsent      []byte            // the part of the request that did not fit in the socket buffer
	rawResponse []byte            // bytes received from the replica so far

	parser    http1.Requests
	stepped   *proxy.SteppedCall
	headerLen int // length of the header within rawRequest
}

var exchangePool = sync.Pool{New: func() any { return &exchange{stepped: proxy.NewSteppedCall()} }}

// beginExchange starts an exchange on an idle connection. It reuses x, or takes one from the pool if x is
// nil.
func (l *loop) beginExchange(c *callerConn, x *exchange) {
	if x == nil {
		x = exchangePool.Get().(*exchange)
	}
	c.x, c.openIndex = x, len(l.open)
	l.open = append(l.open, c)
	x.rawRequest, x.rawResponse, x.unsent, x.call.First = x.rawRequest[:0], x.rawResponse[:0], nil, nil
	x.deadline = l.now.Add(partialReadTimeout)
}

// takeExchange removes and returns the connection's exchange, or returns nil if it has none.
func (l *loop) takeExchange(c *callerConn) *exchange {
	x := c.x
	if x == nil {
		return nil
	}
	last := len(l.open) - 1
	l.open[c.openIndex] = l.open[last]
	l.open[c.openIndex].openIndex = c.openIndex
	l.open[last], l.open, c.x = nil, l.open[:last], nil
	return x
}

// readRequest reads from a caller and starts the call once the request is complete.
func (l *loop) readRequest(c *callerConn) {
	space := serve.FastPathBufferSize
	if c.x != nil {
		space -= len(c.x.rawRequest)
	}
	n, errno := read(c.FD, l.readBuf[:space])
	switch {
	case errno == syscall.EAGAIN:
		c.readable, c.peerClosed = false, false
		return
	case n <= 0 && c.x != nil:
		l.handOff(c) // truncated request
		return
	case n <= 0, c.x == nil && !c.Begin():
		l.close(c)
		return
	}
	c.readable = n == space || c.peerClosed
	data := l.readBuf[:n]
	repeated := false
	if c.x == nil {
		repeated = c.previous.x != nil && c.previous.x.isRepeatedBy(data)
		l.beginExchange(c, c.previous.x)
		c.previous.x = nil
	}
	x := c.x
	x.rawRequest = append(x.rawRequest, data...) // a repeated request overwrites the previous body in place
	repeated = repeated && l.API.AdmitAgain(x.stepped.Begin(), x.r, &x.admitted)
	if !repeated {
		r, size := x.parser.Read(c.ctx, x.rawRequest)
		if r == nil && size > len(x.rawRequest) && size <= serve.FastPathBufferSize && !c.readable {
			return // the body is still to come
		}
		x.r = nil
		if r != nil && size == len(x.rawRequest) {
			r.RemoteAddr, x.headerLen = c.RemoteAddr, size-int(r.ContentLength)
			x.r = l.API.Admit(x.stepped.Begin(), r, &x.admitted)
		}
	}
	if x.r == nil || !l.sendRequest(c, repeated) {
		l.handOff(c)
	}
}

// sendRequest writes an admitted request to a replica. It returns false if the call must be handed off to a
// goroutine.
func (l *loop) sendRequest(c *callerConn, repeated bool) bool {
	x := c.x
	var ok bool
	x.call, ok = l.Calls.TryBegin(x.r, &x.admitted)
	if !ok {
		return false
	}
	var reuse upstream.ReusePolicy
	l.writeBuf, reuse = x.stepped.AppendRequest(l.writeBuf[:0], x.r, &x.call, repeated)
	lease := x.call.First
	conn := l.Pool.TakeRaw(lease.Address, reuse, l.poller, x.admitted.Start)
	if conn == nil {
		return false // dialing would block
	}
	n, _ := write(conn.FD, l.writeBuf)
	if n <= 0 {
		conn.Close() // the function has just closed the connection and received nothing
		return false
	}
	lease.MarkConnected(false)
	x.replica, x.deadline = conn, l.now.Add(proxy.SteppedTimeout)
	l.mapFD(conn.FD, c)
	if c.peerClosed {
		x.deadline = l.now.Add(partialReadTimeout)
	}
	if n < len(l.writeBuf) {
		x.unsent = bytes.Clone(l.writeBuf[n:])
		return false
	}
	return true
}

// readResponse reads from a replica and responds to the caller once the response is complete.
func (l *loop) readResponse(c *callerConn, peerClosed bool) {
	x := c.x
	space := proxy.MaxSteppedResponse - len(x.rawResponse)
	n, errno := read(x.replica.FD, l.readBuf[:space])
	if errno == syscall.EAGAIN {
		return
	}
	data := l.readBuf[:max(n, 0)]
	if len(x.rawResponse) > 0 {
		x.rawResponse = append(x.rawResponse, data...)
		data = x.rawResponse
	}
	var info proxy.ResponseInfo
	l.writeBuf, info = x.stepped.AppendResponse(l.writeBuf[:0], data, l.now)
	if info.Status != 0 {
		l.writeResponse(c, info)
		return
	}
	if len(x.rawResponse) == 0 {
		x.rawResponse = append(x.rawResponse, data...)
		x.deadline = l.now.Add(partialReadTimeout)
	}
	if n <= 0 || peerClosed || info.Size <= len(data) || info.Size > proxy.MaxSteppedResponse {
		l.handOff(c)
	}
}

// writeResponse completes a call and writes l.writeBuf to the caller.
func (l *loop) writeResponse(c *callerConn, info proxy.ResponseInfo) {
	x := c.x
	l.connsByFD[x.replica.FD] = nil
	l.Pool.PutRaw(x.replica, l.now) // before the lease ends, so that a waiting call can reuse it
	x.replica = nil
	x.call.First.End()
	l.API.End(x.r, &x.admitted, info.Status, info.BodySize)
	l.completed.Add(1)
	method, fn := x.r.Method, x.admitted.Function
	c.previous.store(l.takeExchange(c))

	n, errno := write(c.FD, l.writeBuf)
	switch {
	case errno != 0 && errno != syscall.EAGAIN:
		l.close(c)
		return
	case n < len(l.writeBuf):
		l.unregister(c)
		c.Finish(method, bytes.Clone(l.writeBuf[max(n, 0):]), l.Calls.Forwarder.IdleTimeoutFor(fn))
		return
	}
	c.End(method)
	c.active = true
	if to := c.moveTo; to != nil {
		c.moveTo = nil
		l.unregister(c)
		l.assignConn(c, to)
	} else if c.readable {
		l.readRequest(c)
	}
}

// handOff returns a connection to a goroutine of the HTTP server, which continues where the loop stopped.
func (l *loop) handOff(c *callerConn) {
	l.unregister(c)
	x := l.takeExchange(c)
	switch {
	case x == nil:
		c.Return(nil)
	case x.call.First == nil:
		c.Return(bytes.Clone(x.rawRequest))
		exchangePool.Put(x)
	default: // do not repeat admission, because the function may already have the request
		if x.replica != nil {
			l.connsByFD[x.replica.FD] = nil
		}
		c.Continue(x.r, func(w http.ResponseWriter, r *http.Request) { l.resumeCall(w, r, x) })
	}
}

// resumeCall completes a call on the caller's goroutine.
func (lo *Loops) resumeCall(w http.ResponseWriter, r *http.Request, x *exchange) {
	if x.replica != nil {
		x.call.Sent = lo.Pool.Resume(x.replica, x.unsent, x.rawResponse)
	}
	lo.API.Continue(w, r, &x.admitted, func(w http.ResponseWriter, r *http.Request, in *httpapi.Request) {
		lo.Calls.Continue(w, r, in, x.call)
	})
}
