package eventloop

import (
	"context"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

const (
	// deadlineCheckInterval is how often a loop checks its connections' deadlines, while there are any.
	deadlineCheckInterval = 20 * time.Millisecond
	// noTimeout makes poller.wait block without a timeout.
	noTimeout time.Duration = -1
)

// callerConn is an HTTP client's connection while a loop owns it. Its Return method gives it back to the HTTP
// server, which is called a hand-off.
type callerConn struct {
	*httpserver.DetachedConn
	// canceledCtx is the context of the requests that the loop parses. It is already canceled, so a routing
	// or access check that would have to wait fails at once, and the request is handed off. Other checks are
	// unaffected.
	canceledCtx context.Context
	exchange    *exchange // nil: the connection is idle
	readAhead   []byte    // the start of an upload, until the connection is registered; see ParkUpload
	// deadline is when the connection is handed off or, during a response, closed. Zero means never.
	deadline   time.Time
	timedIndex int  // index in loop.timedConns while deadline is set
	isNew      bool // just accepted
	isWatched  bool // registered with the loop's poller
	// hasNoOutput is set from the loop's accept until its first write, and sentOnePacket if that write was small and
	// has been the only one.
	hasNoOutput, sentOnePacket bool
	// maybeReadable is set if data may have arrived since the last read. The poller is edge-triggered.
	maybeReadable  bool
	peerClosed     bool  // the poller has reported a hangup
	recentlyActive bool  // a call has completed since the last rebalance
	moveToLoop     *loop // if set, takes over the connection after the next call
	// lastRequestWasLarge predicts that the next request needs a largeBuffer too, which saves it a read.
	lastRequestWasLarge bool
}

func newCallerConn(detached *httpserver.DetachedConn) *callerConn {
	ctx, cancel := context.WithCancel(detached.Context)
	cancel()
	return &callerConn{DetachedConn: detached, canceledCtx: ctx}
}

// close closes the connection. A single packet is never worth a lingering close.
func (c *callerConn) close() {
	if c.sentOnePacket {
		c.CloseWithoutLinger()
	} else {
		c.Close()
	}
}

// isRelaying reports whether a response has begun, so that the connection cannot be handed off.
func (c *callerConn) isRelaying() bool { return c.exchange != nil && c.exchange.phase >= relayingBody }

// loop is an event loop: one OS thread and the connections it serves.
type loop struct {
	*Loops
	poller           *poller
	incomingConns    []*callerConn // assigned but not yet registered; guarded by Loops.mu
	incomingListener *listener     // likewise
	usage            utilization
	completedCalls   atomic.Uint64
	// onMustClose sets hasStreamsToEnd and wakes the loop. It is bound once, so that a call does not allocate it.
	onMustClose     func()
	hasStreamsToEnd atomic.Bool

	// connsByFD maps a caller's descriptor, and during an exchange also the replica's, to the caller's
	// connection.
	connsByFD       []*callerConn
	timedConns      []*callerConn // connections with a deadline
	listener        *listener     // nil unless this loop accepts connections
	acceptedCount   int           // connections accepted in the current measurement period
	relayCount      int           // responses that are being relayed
	isRecalled      bool          // the loop only finishes those responses
	now             time.Time     // when the last wait returned
	readBuf         []byte
	writeBuf        []byte
	nextLargeBuffer *largeBuffer    // belongs to no exchange until a read has put a large request into it
	sendQueue       []queuedRequest // empty between turns
	sendQueueBuf    []byte
}

func newLoop(loops *Loops, p *poller) *loop {
	l := &loop{Loops: loops, poller: p, readBuf: make([]byte, readBufferSize), nextLargeBuffer: getLargeBuffer()}
	l.onMustClose = func() {
		if !l.hasStreamsToEnd.Swap(true) {
			p.wake()
		}
	}
	return l
}

func (l *loop) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer l.poller.close()
	waitStartedAt := time.Now()
	lastExpiryCheckAt := waitStartedAt
	l.usage.periodStartedAt = waitStartedAt
	// A P is the Go scheduler's right to run Go code, and there are GOMAXPROCS of them. A busy loop keeps its
	// P while it waits for events, which is cheaper than releasing and reacquiring it for each short wait.
	maxLoopsHoldingP := int32(runtime.GOMAXPROCS(0)) - 1 // leave one P for the rest of the program
	for !l.isRecalled || l.relayCount > 0 {
		timeout := noTimeout
		if len(l.timedConns) > 0 {
			timeout = deadlineCheckInterval
		}
		l.poller.setMostlyIdle(l.usage.isMostlyIdle)
		events, woken := l.poller.wait(timeout, l.usage.shouldHoldP() && l.startedLoopCount.Load() <= maxLoopsHoldingP)
		l.now = time.Now()
		canAccept := false
		for i := range events {
			canAccept = canAccept || (l.listener != nil && events[i].fd() == l.listener.FD)
			l.handleEvent(&events[i])
		}
		// Callers' sockets are added only after all events were handled, so that none gets an event that belongs
		// to an earlier socket with the same descriptor.
		if canAccept {
			l.acceptConns()
		}
		if woken {
			l.registerIncoming()
		}
		if woken && l.hasStreamsToEnd.Swap(false) {
			l.endEventStreams()
		}
		l.flushSendQueue()
		if l.now.Sub(lastExpiryCheckAt) >= deadlineCheckInterval {
			lastExpiryCheckAt = l.now
			l.expireOverdue()
		}
		waitTime := l.now.Sub(waitStartedAt)
		waitStartedAt = time.Now()
		// Rebalance at the end of each period over which utilization is measured.
		if l.usage.recordAndCheckPeriodEnd(waitTime, waitStartedAt.Sub(l.now), waitStartedAt) {
			maxLoopsHoldingP = int32(runtime.GOMAXPROCS(0)) - 1
			l.rebalance(waitStartedAt)
		}
	}
}

// handleEvent handles an event of a caller's or a replica's socket.
func (l *loop) handleEvent(e *event) {
	fd := e.fd()
	if fd >= len(l.connsByFD) || l.connsByFD[fd] == nil {
		return // an idle connection to a replica, which upstream.Pool checks before the next use
	}
	c := l.connsByFD[fd]
	defer l.recoverPanic(c)
	if fd == c.FD {
		l.handleCallerEvent(c, e)
	} else {
		l.handleReplicaEvent(c, e)
	}
}

func (l *loop) handleCallerEvent(c *callerConn, e *event) {
	c.maybeReadable, c.peerClosed = c.maybeReadable || e.isReadable(), c.peerClosed || e.isHangup()
	switch x := c.exchange; {
	case x == nil || x.phase == readingRequest:
		if c.maybeReadable {
			l.readRequest(c)
		}
	case x.phase == uploading:
		l.continueUpload(c)
	case x.phase < relayingBody:
		if e.isHangup() {
			l.setDeadline(c, l.now) // hand off: the goroutine path handles disconnects
		}
	case e.isBroken():
		l.closeConn(c)
	default:
		l.checkCallerLeft(c)
		if e.isWritable() && x.backlog != nil {
			l.writeBacklog(c)
		}
	}
}

// handleReplicaEvent continues a call. The event may belong to an earlier socket with the same descriptor, so it
// is only a hint to try a read or a write.
func (l *loop) handleReplicaEvent(c *callerConn, e *event) {
	x := c.exchange
	x.replicaReadable, x.replicaClosed = x.replicaReadable || e.isReadable(), x.replicaClosed || e.isHangup()
	switch x.phase {
	case connecting:
		l.sendRequest(c, &proxy.Output{x.unsentRequest})
	case uploading:
		x.replicaIsFull = false
		l.continueUpload(c)
	default:
		l.readResponse(c)
	}
}

// recoverPanic limits the damage of a panic to one connection, as the HTTP server does.
func (l *loop) recoverPanic(c *callerConn) {
	panicValue := recover()
	if panicValue == nil {
		return
	}
	l.Log.Error("panic serving call in event loop", "panic", panicValue, "stack", string(debug.Stack()))
	if l.connsByFD[c.FD] == c {
		l.closeConn(c)
	}
}

// registerIncoming takes over newly assigned connections and listeners. After Recall, it gives back everything
// except the responses that are being relayed.
func (l *loop) registerIncoming() {
	conns, newListener, mustStop := l.takeIncoming(l)
	for _, c := range conns {
		l.register(c)
	}
	if newListener != nil {
		l.startAccepting(newListener)
	}
	if !mustStop || l.isRecalled {
		return
	}
	l.isRecalled = true
	l.stopAccepting(nil)
	for fd, c := range l.connsByFD {
		if c != nil && c.FD == fd && !c.isRelaying() {
			l.handOff(c)
		}
	}
	l.unrecalledLoops.Done()
}

// mapFD routes the events of fd to c.
func (l *loop) mapFD(fd int, c *callerConn) {
	if fd >= len(l.connsByFD) {
		l.connsByFD = append(l.connsByFD, make([]*callerConn, fd+1-len(l.connsByFD))...)
	}
	l.connsByFD[fd] = c
}

// setDeadline sets the connection's deadline, or removes it if deadline is zero.
func (l *loop) setDeadline(c *callerConn, deadline time.Time) {
	switch hadDeadline := !c.deadline.IsZero(); {
	case !hadDeadline && !deadline.IsZero():
		c.timedIndex, l.timedConns = len(l.timedConns), append(l.timedConns, c)
	case hadDeadline && deadline.IsZero():
		last := len(l.timedConns) - 1
		l.timedConns[c.timedIndex] = l.timedConns[last]
		l.timedConns[c.timedIndex].timedIndex = c.timedIndex
		l.timedConns[last], l.timedConns = nil, l.timedConns[:last]
	}
	c.deadline = deadline
}

// expireOverdue hands off or closes the connections that have passed their deadline.
func (l *loop) expireOverdue() {
	for i := range slices.Backward(l.timedConns) { // backward, because a removal moves the last element to index i
		switch c := l.timedConns[i]; {
		case l.now.Before(c.deadline):
		case c.isRelaying():
			l.closeUnlessReading(c)
		default:
			l.handOff(c)
		}
	}
}

// rebalance marks half of an overloaded loop's active connections to move to another loop, which
// it starts if necessary. acceptConns shares new connections with that loop.
func (l *loop) rebalance(now time.Time) {
	acceptedCount := l.acceptedCount
	l.acceptedCount = 0
	if l.usage.busyFraction(now) <= l.BusyThreshold {
		return
	}
	var recentlyActiveConns []*callerConn
	for fd, c := range l.connsByFD {
		if c != nil && c.FD == fd && c.recentlyActive {
			c.recentlyActive, recentlyActiveConns = false, append(recentlyActiveConns, c)
		}
	}
	if len(recentlyActiveConns)+acceptedCount < 2 {
		return
	}
	targetLoop := l.pickSpareLoop(l, now)
	for i := 1; i < len(recentlyActiveConns); i += 2 {
		recentlyActiveConns[i].moveToLoop = targetLoop
	}
}

// unregister removes a connection from the loop without closing it.
func (l *loop) unregister(c *callerConn) {
	l.setDeadline(c, time.Time{})
	l.connsByFD[c.FD] = nil
	if c.isWatched {
		c.isWatched = false
		l.poller.Unwatch(c.FD)
	}
}

// closeConn closes a caller's connection, and aborts its call if it has one.
func (l *loop) closeConn(c *callerConn) {
	if c.isRelaying() {
		l.relayCount--
	}
	x := c.exchange
	c.exchange = nil
	l.connsByFD[c.FD] = nil
	l.setDeadline(c, time.Time{})
	defer c.close()
	if x == nil {
		return
	}
	x.releaseBacklog()
	x.releaseLargeBuffer()
	if x.phase == relayingBody {
		l.endCall(x, false)
	} else if x.phase < relayingBody && x.proxyCall.InitialLease != nil {
		l.closeReplicaConn(x)
		l.abortCall(x)
	}
}
