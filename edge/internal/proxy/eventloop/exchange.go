package eventloop

import (
	"bytes"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

const (
	// partialReadTimeout is how long the loop waits for the remainder of a request or of a response header. Many
	// programs write the header and the body separately, and a network delivers them in segments.
	partialReadTimeout = 10 * time.Millisecond
	// connectTimeout is how long the loop waits for a dial. After that, and after any failure, a goroutine dials
	// again and fails over if necessary.
	connectTimeout = 50 * time.Millisecond
)

// phase is the progress of an exchange. Before relayingBody, it can be handed off to a goroutine.
type phase uint8

const (
	readingRequest phase = iota
	queued               // in loop.sendQueue
	connecting
	uploading // the replica has the header of an upload, but not yet its whole body
	awaitingHeader
	relayingBody
	flushing // the call has ended, but the caller has yet to receive the end of the response
)

// exchange holds one request and its response while the event loop serves them, from the first byte on.
// Exchanges are pooled.
type exchange struct {
	phase phase
	// rawRequest has the bytes received from the caller so far. It is in largeBuffer if that is set, and otherwise in
	// smallBuffer, which grows up to httpserver.FastPathBufferSize.
	rawRequest, smallBuffer []byte
	largeBuffer             *largeBuffer
	minRequestBytes         int // the request is known to have at least this size
	// unreadBodyBytes is the part of an upload that is in the caller's socket, or has yet to arrive.
	unreadBodyBytes      int
	uploadNeedsGoroutine bool // a socket has failed, or more than the upload has arrived

	request *http.Request
	// admission is the result of the routing and access checks.
	admission     httpapi.RequestInfo
	proxyCall     proxy.Call        // InitialLease is nil until the request is admitted and has a replica
	replicaConn   *upstream.RawConn // nil before the dial and after the call
	unsentRequest []byte            // the part of the request that the replica's socket has not taken
	rawResponse   []byte            // the start of an incomplete response header
	backlog       *backlog          // output that the caller's socket has not taken, or nil
	// replicaReadable and replicaClosed are like maybeReadable and peerClosed of callerConn.
	replicaReadable, replicaClosed bool
	replicaIsFull                  bool // the replica's socket has not taken all that has arrived of an upload
	callerLeft                     bool // the connection's deadline is final; see checkCallerLeft

	parser http1.RequestParser
	// codec encodes the request for the replica and translates the response, without doing I/O.
	codec *proxy.CallCodec
}

var exchangePool = sync.Pool{New: func() any {
	return &exchange{parser: http1.RequestParser{AllowClose: true}, codec: proxy.NewCallCodec()}
}}

// newExchange returns an exchange that has received nothing.
func newExchange() *exchange {
	x := exchangePool.Get().(*exchange)
	x.phase = readingRequest
	x.rawRequest = x.smallBuffer[:0]
	x.rawResponse = nil
	x.unsentRequest = nil
	x.minRequestBytes = 0
	x.unreadBodyBytes = 0
	x.uploadNeedsGoroutine = false
	x.proxyCall.InitialLease = nil
	x.replicaReadable = false
	x.replicaClosed = false
	x.callerLeft = false
	return x
}

// queuedRequest is an encoded request that the loop sends at the end of its turn.
type queuedRequest struct {
	conn    *callerConn
	encoded proxy.Output // points into loop.sendQueueBuf and into the exchange's rawRequest
	reuse   upstream.ReusePolicy
}

// beginCall picks a replica for an admitted request, and queues the request for it.
func (l *loop) beginCall(c *callerConn) {
	x := c.exchange
	var ok bool
	x.proxyCall, ok = l.Calls.TryBeginCall(x.request, &x.admission)
	if !ok {
		l.handOff(c)
		return
	}
	buf, encoded, reuse := x.codec.AppendRequest(l.sendQueueBuf, x.request, &x.proxyCall)
	l.sendQueue = append(l.sendQueue, queuedRequest{conn: c, encoded: encoded, reuse: reuse})
	l.sendQueueBuf = buf
	x.phase = queued
}

// flushSendQueue sends the requests that were admitted in this turn. A send runs the kernel's TCP stack and often
// switches to the process that it wakes. Between two admissions, that would evict the rules from the CPU's caches.
func (l *loop) flushSendQueue() {
	for _, request := range l.sendQueue {
		if request.conn.exchange != nil { // not closed or handed off in the meantime
			l.connectAndSend(request.conn, &request.encoded, request.reuse)
		}
	}
	clear(l.sendQueue)
	l.sendQueue = l.sendQueue[:0]
	l.sendQueueBuf = l.sendQueueBuf[:0]
}

// connectAndSend takes a connection to the call's replica and sends the encoded request on it.
func (l *loop) connectAndSend(c *callerConn, encoded *proxy.Output, reuse upstream.ReusePolicy) {
	defer l.recoverPanic(c)
	x := c.exchange
	lease := x.proxyCall.InitialLease
	mayDial := !lease.IsDialLimited() && !lease.Function.HasWorkers()
	x.replicaConn = l.Pool.TakeRaw(lease.Address, reuse, mayDial, l.poller, x.admission.ReceivedAt)
	if x.replicaConn == nil {
		l.handOff(c)
		return
	}
	l.mapFD(x.replicaConn.FD, c)
	l.sendRequest(c, encoded)
}

// sendRequest writes the encoded request to the replica, or keeps it until the dial has completed. The same write
// takes the next part of an upload along.
func (l *loop) sendRequest(c *callerConn, encoded *proxy.Output) {
	x := c.exchange
	isUpload := x.unreadBodyBytes > 0
	output := *encoded
	if isUpload {
		output[2] = l.peekUpload(c)
	}
	n, errno := writePieces(x.replicaConn.FD, &output, false)
	switch {
	case errno == syscall.EAGAIN && x.phase == connecting:
		return
	case errno == syscall.EAGAIN && x.replicaConn.IsNew():
		x.phase, x.unsentRequest = connecting, slices.Concat(encoded[:]...)
		l.poller.rearm(x.replicaConn.FD)
		l.setDeadline(c, l.now.Add(connectTimeout))
		return
	case n <= 0: // the function has refused or just closed the connection, and received nothing
		l.closeReplicaConn(x)
		l.handOff(c)
		return
	}
	x.proxyCall.InitialLease.MarkReached()
	x.proxyCall.InitialLease.MarkConnected(false) // no dial timeout delayed the connection
	x.phase = awaitingHeader
	x.unsentRequest = nil
	if n < encoded.Len() {
		x.unsentRequest = slices.Concat(encoded[:]...)[n:]
	}
	if isUpload {
		x.forgetRawRequest()
	}
	switch {
	case x.unsentRequest != nil:
		l.handOff(c)
	case isUpload:
		l.beginUpload(c, len(output[2]), n-encoded.Len())
	default:
		l.awaitResponse(c)
	}
}

// awaitResponse begins the wait for the response, after the whole request was written.
func (l *loop) awaitResponse(c *callerConn) {
	x := c.exchange
	x.phase = awaitingHeader
	if c.peerClosed {
		l.setDeadline(c, l.now.Add(partialReadTimeout))
		return
	}
	l.setDeadline(c, l.now.Add(proxy.EventLoopResponseTimeout))
	if x.replicaReadable { // reported together with the end of the dial
		l.poller.rearm(x.replicaConn.FD)
	}
}

// closeReplicaConn closes the exchange's connection to the replica, if it has one.
func (l *loop) closeReplicaConn(x *exchange) {
	if x.replicaConn != nil {
		l.connsByFD[x.replicaConn.FD] = nil
		x.replicaConn.Close()
		x.replicaConn = nil
	}
}

// handOff returns a connection to a goroutine of the HTTP server, which continues where the loop stopped. No
// part of a response may have been relayed.
func (l *loop) handOff(c *callerConn) {
	l.unregister(c)
	x := c.exchange
	c.exchange = nil
	switch {
	case x == nil:
		// There is no request in progress, so the server takes the connection back with no unparsed bytes.
		c.Return(nil)
	case x.proxyCall.InitialLease == nil:
		// The request was not admitted, so the server parses it again from the start.
		c.Return(bytes.Clone(x.rawRequest))
		x.releaseLargeBuffer()
		exchangePool.Put(x)
	default: // do not repeat admission, because the function may already have the request
		if x.phase == connecting {
			l.closeReplicaConn(x)
		}
		if x.replicaConn != nil {
			l.connsByFD[x.replicaConn.FD] = nil
		}
		if x.largeBuffer != nil { // the goroutine may have to send the body, and may then wait for long
			body := bytes.Clone(http1.BodyOf(x.request))
			x.releaseLargeBuffer()
			x.parser.SetBody(body)
		}
		// The server takes the connection back, and runs this handler in place of its usual one.
		resume := func(w http.ResponseWriter, r *http.Request) { l.resumeCall(w, r, x) }
		if x.unreadBodyBytes == 0 {
			c.Continue(x.request, resume)
			return
		}
		x.smallBuffer = nil // a slow upload would keep it for long
		x.rawRequest = nil
		c.ContinueUpload(x.request, x.unreadBodyBytes, resume, func() { l.abortCall(x) })
	}
}

// resumeCall completes a call after a hand-off, on the HTTP server's goroutine for the connection.
func (lo *Loops) resumeCall(w http.ResponseWriter, r *http.Request, x *exchange) {
	if x.unreadBodyBytes > 0 {
		x.parser.SetBody(nil) // the server has its own copy
	}
	if x.replicaConn != nil {
		x.proxyCall.SentExchange = lo.Pool.ResumeAsExchange(x.replicaConn, r.ContentLength, x.unsentRequest, x.rawResponse)
	}
	lo.API.ContinueAdmittedCall(w, r, &x.admission, func(
		w http.ResponseWriter, r *http.Request, admission *httpapi.RequestInfo,
	) {
		lo.Calls.ContinueCall(w, r, admission, x.proxyCall)
	})
}

// abortCall ends a call whose caller's connection has closed before the response began.
func (lo *Loops) abortCall(x *exchange) {
	if x.replicaConn != nil {
		x.replicaConn.Close()
	}
	x.proxyCall.InitialLease.End()
	lo.API.EndAdmittedCall(x.request, &x.admission, 0, 0, false)
}
