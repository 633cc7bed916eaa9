package eventloop

import (
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
)

const (
	// readBufferSize is how much of a response is read at a time, in bytes. It bounds what the loop holds for a
	// slow caller, because the replica is not read again until the caller has taken all of it.
	readBufferSize = 64 << 10
	// maxReadsPerTurn is how often one response is read before the loop attends to the other connections.
	maxReadsPerTurn = 4
	// halfCloseTimeout is how long a response continues after its caller has stopped sending. As on the goroutine
	// path, that counts as a disconnect.
	halfCloseTimeout = 100 * time.Millisecond
)

// onePacketBytes of output fit into one TCP segment on any IPv6 path, and on all usual IPv4 paths.
const onePacketBytes = 1200

// backlog is output that a caller's socket has not taken yet. Backlogs are pooled.
type backlog struct {
	buffer  []byte
	written int // length of the part of buffer that has been sent
}

// backlogPool leaves room for the fields and the framing that the edge adds to one read.
var backlogPool = sync.Pool{New: func() any { return &backlog{buffer: make([]byte, 0, readBufferSize+4<<10)} }}

// releaseBacklog discards the exchange's backlog, if it has one.
func (x *exchange) releaseBacklog() {
	if x.backlog != nil {
		backlogPool.Put(x.backlog)
		x.backlog = nil
	}
}

// readResponse relays what the replica has sent, until the replica has no more or the caller takes no more.
func (l *loop) readResponse(c *callerConn) {
	x := c.exchange
	for range maxReadsPerTurn {
		if !x.replicaReadable || x.backlog != nil {
			return
		}
		headerStart := copy(l.readBuf, x.rawResponse)
		n, errno := read(x.replicaConn.FD, l.readBuf[headerStart:])
		if errno == syscall.EAGAIN {
			x.replicaReadable = false
			x.replicaClosed = false
			return
		}
		received := l.readBuf[:headerStart+max(n, 0)]
		// After a short read, new data causes a new event. An EOF that was already reported does not.
		x.replicaReadable = len(received) == len(l.readBuf) || x.replicaClosed
		inProgress := false
		switch {
		case n > 0 && x.phase == awaitingHeader:
			inProgress = l.relayHeader(c, received)
		case n > 0:
			inProgress = l.relayBody(c, received)
		case x.phase == awaitingHeader:
			l.handOff(c)
		default:
			l.abortTruncated(c)
		}
		if !inProgress {
			return
		}
	}
	if x.replicaReadable && x.backlog == nil {
		l.poller.rearm(x.replicaConn.FD)
	}
}

// relayHeader begins the response if received holds its whole header. It reports whether the loop is still to
// read from the replica.
func (l *loop) relayHeader(c *callerConn, received []byte) (inProgress bool) {
	x := c.exchange
	x.codec.OnMustClose = l.onMustClose
	if c.MustRetire(l.now) {
		x.request.Close = true
	}
	headerSize, ok := x.codec.BeginResponse(received, l.now)
	if ok {
		x.phase = relayingBody
		x.rawResponse = nil
		x.releaseLargeBuffer() // the request cannot be sent again
		l.relayCount++
		l.setDeadline(c, time.Time{})
		return l.relayBody(c, received[headerSize:])
	}
	if x.rawResponse == nil {
		l.setDeadline(c, l.now.Add(partialReadTimeout))
	}
	x.rawResponse = append(x.rawResponse[:0], received...)
	if headerSize > 0 || len(received) >= proxy.MaxEventLoopHeaderBytes {
		l.handOff(c)
		return false
	}
	return true
}

// relayBody sends the caller all that received adds to the response, in one write. It reports whether the loop is
// still to read from the replica.
func (l *loop) relayBody(c *callerConn, received []byte) (inProgress bool) {
	x := c.exchange
	var output proxy.Output
	var err error
	l.writeBuf, output, err = x.codec.AppendBody(l.writeBuf[:0], received)
	if err != nil {
		l.abortTruncated(c)
		return false
	}
	return l.sendBody(c, &output)
}

// sendBody sends the caller the next part of the response, and reports whether more is to come from the replica.
func (l *loop) sendBody(c *callerConn, output *proxy.Output) (inProgress bool) {
	x := c.exchange
	if x.codec.Response.IsComplete {
		x.phase = flushing
		x.callerLeft = false
		l.endCall(x, true)
	}
	if !l.writeOutput(c, output) {
		l.closeConn(c)
		return false
	}
	if x.phase == flushing {
		if x.backlog == nil {
			l.finishExchange(c)
		}
		return false
	}
	l.checkCallerLeft(c)
	return true
}

// writeOutput writes to the caller, and keeps what the socket does not take as the exchange's backlog. It returns
// false if the connection has failed.
func (l *loop) writeOutput(c *callerConn, output *proxy.Output) bool {
	size := output.Len()
	if size == 0 {
		return true
	}
	isLast := c.exchange.phase == flushing && !c.exchange.codec.Response.CanReuseCallerConn
	n, errno := writePieces(c.FD, output, isLast)
	c.sentOnePacket = c.hasNoOutput && n == size && size <= onePacketBytes
	c.hasNoOutput = false
	if n == size || (errno != 0 && errno != syscall.EAGAIN) {
		return n == size
	}
	b := backlogPool.Get().(*backlog)
	b.buffer, b.written, n = b.buffer[:0], 0, max(n, 0)
	for _, piece := range output {
		skipped := min(n, len(piece))
		b.buffer, n = append(b.buffer, piece[skipped:]...), n-skipped
	}
	c.exchange.backlog = b
	c.exchange.codec.SetBlocked(true)
	l.poller.rearm(c.FD)
	var deadline time.Time
	if timeout := l.Calls.Forwarder.IdleTimeoutFor(c.exchange.admission.Function); timeout > 0 {
		deadline = l.now.Add(timeout)
	}
	l.setWriteDeadline(c, deadline)
	return true
}

// writeBacklog writes the backlog to the caller, and continues the response once none of it is left.
func (l *loop) writeBacklog(c *callerConn) {
	x, b := c.exchange, c.exchange.backlog
	n, errno := write(c.FD, b.buffer[b.written:])
	if errno != 0 && errno != syscall.EAGAIN {
		l.closeConn(c)
		return
	}
	b.written += max(n, 0)
	if b.written < len(b.buffer) {
		return
	}
	x.releaseBacklog()
	x.codec.SetBlocked(false)
	l.setWriteDeadline(c, time.Time{})
	if x.phase == flushing {
		l.finishExchange(c)
	} else {
		l.readResponse(c)
	}
}

// setWriteDeadline sets when the caller must have taken the backlog, unless the call is about to be aborted anyway.
func (l *loop) setWriteDeadline(c *callerConn, deadline time.Time) {
	if !c.exchange.callerLeft {
		l.setDeadline(c, deadline)
	}
}

// closeUnlessReading closes a connection whose response has passed its deadline, unless the caller has accepted output
// in time. A socket reports free space only once a third of its buffer has drained, which takes a slow reader minutes.
func (l *loop) closeUnlessReading(c *callerConn) {
	if x := c.exchange; x.backlog != nil && !x.callerLeft {
		if remaining := c.TimeUntilStalled(l.Calls.Forwarder.IdleTimeoutFor(x.admission.Function)); remaining > 0 {
			l.setDeadline(c, l.now.Add(remaining))
			return
		}
	}
	l.closeConn(c)
}

// checkCallerLeft schedules the abort of a call whose caller has closed its connection. A caller that has sent
// another request before that may still be reading.
func (l *loop) checkCallerLeft(c *callerConn) {
	x := c.exchange
	if !c.peerClosed || x.callerLeft || x.phase != relayingBody {
		return
	}
	if n, _ := peek(c.FD); n <= 0 {
		x.callerLeft = true
		l.setDeadline(c, l.now.Add(halfCloseTimeout))
	}
}

// endEventStreams ends the event streams whose replica is about to stop.
func (l *loop) endEventStreams() {
	for fd, c := range l.connsByFD {
		if c != nil && c.FD == fd && c.exchange != nil && c.exchange.phase == relayingBody && c.exchange.codec.MustClose() {
			l.endEventStream(c)
		}
	}
}

// endEventStream completes the response if that is safe and the caller has taken all of it. Otherwise it aborts it.
func (l *loop) endEventStream(c *callerConn) {
	defer l.recoverPanic(c)
	var output proxy.Output
	isComplete := false
	if c.exchange.backlog == nil {
		l.writeBuf, output, isComplete = c.exchange.codec.AppendEnd(l.writeBuf[:0])
	}
	if isComplete {
		l.sendBody(c, &output)
	} else {
		l.closeConn(c)
	}
}

// abortTruncated closes the caller's connection because the replica's response broke off or is malformed.
func (l *loop) abortTruncated(c *callerConn) {
	if !c.exchange.callerLeft {
		c.exchange.codec.MarkTruncated()
	}
	l.closeConn(c)
}

// endCall releases the replica, and counts and logs a call whose response has begun.
func (l *loop) endCall(x *exchange, responseCompleted bool) {
	response := &x.codec.Response
	body := upstream.BodyExchange{
		BodyBytes:       x.request.ContentLength,
		Status:          response.Status,
		ServerKeepsBody: response.ServerKeepsBody,
	}
	isSpent := body.MayLeaveBodyUnread()
	staysOpen := responseCompleted && response.CanReuseReplicaConn && !x.replicaClosed
	switch {
	case isSpent && (body.ClosesAtOnce() || !staysOpen):
		l.Pool.PrepareClose(x.replicaConn.FD, body, !response.CanReuseReplicaConn)
	case staysOpen:
		l.connsByFD[x.replicaConn.FD] = nil
		l.Pool.PutRaw(x.replicaConn, isSpent, l.now) // before the lease ends, so that a waiting call can reuse it
		x.replicaConn = nil
	}
	l.closeReplicaConn(x)
	x.codec.EndCall()
	l.completedCalls.Add(1)
	l.API.EndAdmittedCall(x.request, &x.admission, response.Status, response.BodyBytes, responseCompleted)
}

// finishExchange closes the connection or prepares it for its next request, after a whole response was written.
func (l *loop) finishExchange(c *callerConn) {
	x := c.exchange
	method, keepAlive := x.request.Method, x.codec.Response.CanReuseCallerConn
	c.exchange = nil
	exchangePool.Put(x)
	l.relayCount--
	if !keepAlive {
		l.closeConn(c)
		return
	}
	l.setDeadline(c, time.Time{})
	c.End(method) // marks the connection as idle
	c.recentlyActive = true
	switch targetLoop := c.moveToLoop; {
	case l.isRecalled:
		l.handOff(c)
	case targetLoop != nil:
		c.moveToLoop = nil
		l.unregister(c)
		l.assignConn(c, targetLoop)
	case c.maybeReadable:
		l.readRequest(c)
	}
}
