package eventloop

import (
	"context"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/shared/serve"
)

const (
	// deadlineCheckInterval is how often a loop with exchanges in progress checks their deadlines.
	deadlineCheckInterval = 20 * time.Millisecond
	// noTimeout makes poller.wait block without a timeout.
	noTimeout time.Duration = -1
)

// callerConn is an HTTP client's connection while a loop owns it. Its Return method gives it back to the HTTP
// server, which is called a hand-off.
type callerConn struct {
	*serve.DetachedConn
	// canceledCtx is the context of the requests that the loop parses. It is already canceled, so a routing
	// or access check that would have to wait fails at once, and the request is handed off. Other checks are
	// unaffected.
	canceledCtx  context.Context
	exchange     *exchange // nil: the connection is idle
	requestCache requestCache
	busyIndex    int // index in loop.busyConns while exchange is set
	// maybeReadable is set if data may have arrived since the last read. The poller is edge-triggered.
	maybeReadable  bool
	peerClosed     bool  // the poller has reported a hangup
	recentlyActive bool  // a call has completed since the last rebalance
	moveToLoop     *loop // if set, takes over the connection after the next call
}

func newCallerConn(detached *serve.DetachedConn) *callerConn {
	ctx, cancel := context.WithCancel(detached.Context)
	cancel()
	return &callerConn{DetachedConn: detached, canceledCtx: ctx}
}

// loop is an event loop: one OS thread and the connections it serves.
type loop struct {
	*Loops
	poller         *poller
	incomingConns  []*callerConn // assigned but not yet registered; guarded by Loops.mu
	usage          utilization
	completedCalls atomic.Uint64

	// connsByFD maps a caller's descriptor, and during an exchange also the replica's, to the caller's
	// connection.
	connsByFD []*callerConn
	busyConns []*callerConn // connections with an exchange in progress
	now       time.Time     // when the last wait returned
	readBuf   []byte
	writeBuf  []byte
}

func newLoop(loops *Loops, p *poller) *loop {
	return &loop{Loops: loops, poller: p, readBuf: make([]byte, proxy.MaxEventLoopResponseBytes)}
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
	for {
		timeout := noTimeout
		if len(l.busyConns) > 0 {
			timeout = deadlineCheckInterval
		}
		events, woken := l.poller.wait(timeout, l.usage.shouldHoldP() && l.startedLoopCount.Load() <= maxLoopsHoldingP)
		l.now = time.Now()
		for i := range events {
			l.handleEvent(events[i].fd(), events[i].isHangup())
		}
		// A wake-up means that new connections were assigned, or that the loop must shut down.
		if woken && !l.registerIncoming() {
			l.handOffAll()
			return
		}
		if l.now.Sub(lastExpiryCheckAt) >= deadlineCheckInterval {
			lastExpiryCheckAt = l.now
			l.handOffOverdue()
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

// handleEvent handles a socket event. The event may belong to an earlier socket with the same descriptor, so
// it is only a hint to try a read.
func (l *loop) handleEvent(fd int, peerClosed bool) {
	if fd >= len(l.connsByFD) || l.connsByFD[fd] == nil {
		return // an idle connection to a replica, which upstream.Pool checks before the next use
	}
	c := l.connsByFD[fd]
	defer l.recoverPanic(c)
	if fd != c.FD {
		l.readResponse(c, peerClosed)
		return
	}
	c.maybeReadable, c.peerClosed = true, c.peerClosed || peerClosed
	switch {
	case c.exchange == nil || c.exchange.replicaConn == nil:
		l.readRequest(c)
	case peerClosed:
		c.exchange.handOffAt = l.now // hand off: the goroutine path handles disconnects
	}
}

// recoverPanic limits the damage of a panic to one connection, as the HTTP server does.
func (l *loop) recoverPanic(c *callerConn) {
	panicValue := recover()
	if panicValue == nil {
		return
	}
	l.Log.Error("panic serving call in event loop", "panic", panicValue, "stack", string(debug.Stack()))
	if x := c.exchange; x != nil {
		if x.proxyCall.InitialLease != nil {
			x.proxyCall.InitialLease.End()
		}
		if x.replicaConn != nil {
			l.connsByFD[x.replicaConn.FD] = nil
			x.replicaConn.Close()
		}
	}
	if l.connsByFD[c.FD] == c {
		l.closeConn(c)
	}
}

// registerIncoming adds newly assigned connections to the poller. It returns false when the loop is shutting
// down.
func (l *loop) registerIncoming() bool {
	incoming, shuttingDown := l.takeIncoming(l)
	for _, c := range incoming {
		if l.poller.Watch(c.FD) != nil {
			// Give the connection back to the HTTP server; nil means that no bytes were read from it.
			c.Return(nil)
			continue
		}
		l.mapFD(c.FD, c) // the poller immediately reports data that is already there
	}
	return !shuttingDown
}

// mapFD routes the events of fd to c.
func (l *loop) mapFD(fd int, c *callerConn) {
	if fd >= len(l.connsByFD) {
		l.connsByFD = append(l.connsByFD, make([]*callerConn, fd+1-len(l.connsByFD))...)
	}
	l.connsByFD[fd] = c
}

// handOffAll returns all connections to the HTTP server.
func (l *loop) handOffAll() {
	for fd, c := range l.connsByFD {
		if c != nil && c.FD == fd {
			l.handOff(c)
		}
	}
}

// handOffOverdue hands off the exchanges that have passed their deadline.
func (l *loop) handOffOverdue() {
	for i := range slices.Backward(l.busyConns) { // backward, because handOff moves the last element to index i
		if c := l.busyConns[i]; !l.now.Before(c.exchange.handOffAt) {
			l.handOff(c)
		}
	}
}

// rebalance marks half of an overloaded loop's active connections to move to another loop.
func (l *loop) rebalance(now time.Time) {
	if l.usage.busyFraction(now) <= l.BusyThreshold {
		return
	}
	var recentlyActiveConns []*callerConn
	for fd, c := range l.connsByFD {
		if c != nil && c.FD == fd && c.recentlyActive {
			c.recentlyActive, recentlyActiveConns = false, append(recentlyActiveConns, c)
		}
	}
	if len(recentlyActiveConns) < 2 {
		return
	}
	targetLoop := l.pickSpareLoop(l, now)
	for i := 1; i < len(recentlyActiveConns); i += 2 {
		recentlyActiveConns[i].moveToLoop = targetLoop
	}
}

// unregister removes a connection from the loop without closing it.
func (l *loop) unregister(c *callerConn) {
	l.connsByFD[c.FD] = nil
	l.poller.Unwatch(c.FD)
}

// closeConn closes a caller's connection and discards its exchange, if it has one. The exchange's lease and
// replica connection must already have been released.
func (l *loop) closeConn(c *callerConn) {
	l.takeExchange(c)
	l.connsByFD[c.FD] = nil
	c.Close()
}
