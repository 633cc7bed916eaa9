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
	// expiryInterval is how often a loop with open exchanges checks their deadlines.
	expiryInterval = 20 * time.Millisecond
	// forever makes poller.wait block without a timeout.
	forever time.Duration = -1
)

// callerConn is a caller's connection while a loop owns it.
type callerConn struct {
	*serve.DetachedConn
	ctx       context.Context // already canceled, so that admission never blocks
	x         *exchange       // nil: the connection is idle
	previous  requestCache
	openIndex int // index in loop.open while x is set
	// readable is set if data may have arrived since the last read. The poller is edge-triggered.
	readable   bool
	peerClosed bool  // the poller has reported a hangup
	active     bool  // a call has completed since the last rebalance
	moveTo     *loop // if set, takes over the connection after the next call
}

func newCallerConn(p *serve.DetachedConn) *callerConn {
	ctx, cancel := context.WithCancel(p.Context)
	cancel()
	return &callerConn{DetachedConn: p, ctx: ctx}
}

// loop is an event loop: one OS thread and the connections it serves.
type loop struct {
	*Loops
	poller    *poller
	incoming  []*callerConn // assigned but not yet registered; guarded by Loops.mu
	usage     utilization
	completed atomic.Uint64

	// connsByFD maps a caller's descriptor, and during an exchange also the replica's, to the caller's
	// connection.
	connsByFD []*callerConn
	open      []*callerConn // connections with an exchange in progress
	now       time.Time     // when the last wait returned
	readBuf   []byte
	writeBuf  []byte
}

func newLoop(s *Loops, p *poller) *loop {
	return &loop{Loops: s, poller: p, readBuf: make([]byte, proxy.MaxSteppedResponse)}
}

func (l *loop) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer l.poller.close()
	waitStart := time.Now()
	lastExpiry := waitStart
	l.usage.periodStart = waitStart
	spareProcs := int32(runtime.GOMAXPROCS(0)) - 1 // leave one P for the rest of the program
	for {
		timeout := forever
		if len(l.open) > 0 {
			timeout = expiryInterval
		}
		events, woken := l.poller.wait(timeout, l.usage.isHot() && l.started.Load() <= spareProcs)
		l.now = time.Now()
		for i := range events {
			l.handleEvent(events[i].fd(), events[i].isHangup())
		}
		if woken && !l.registerIncoming() {
			l.handOffAll()
			return
		}
		if l.now.Sub(lastExpiry) >= expiryInterval {
			lastExpiry = l.now
			l.expireOverdue()
		}
		waited := l.now.Sub(waitStart)
		waitStart = time.Now()
		if l.usage.record(waited, waitStart.Sub(l.now), waitStart) {
			spareProcs = int32(runtime.GOMAXPROCS(0)) - 1
			l.rebalance(waitStart)
		}
	}
}

// handleEvent handles a socket event. The event may belong to an earlier socket with the same descriptor, so
// it is only a hint to try a read.
func (l *loop) handleEvent(fd int, peerClosed bool) {
	if fd >= len(l.connsByFD) || l.connsByFD[fd] == nil {
		return // an idle connection to a replica, which the pool checks before the next use
	}
	c := l.connsByFD[fd]
	defer l.recoverPanic(c)
	if fd != c.FD {
		l.readResponse(c, peerClosed)
		return
	}
	c.readable, c.peerClosed = true, c.peerClosed || peerClosed
	switch {
	case c.x == nil || c.x.replica == nil:
		l.readRequest(c)
	case peerClosed:
		c.x.deadline = l.now // hand off: the goroutine path handles disconnects
	}
}

// recoverPanic limits the damage of a panic to one connection, as the HTTP server does.
func (l *loop) recoverPanic(c *callerConn) {
	failure := recover()
	if failure == nil {
		return
	}
	l.Log.Error("panic serving call in event loop", "panic", failure, "stack", string(debug.Stack()))
	if x := c.x; x != nil {
		if x.call.First != nil {
			x.call.First.End()
		}
		if x.replica != nil {
			l.connsByFD[x.replica.FD] = nil
			x.replica.Close()
		}
	}
	if l.connsByFD[c.FD] == c {
		l.close(c)
	}
}

// registerIncoming adds newly assigned connections to the poller. It returns false when the loop is shutting
// down.
func (l *loop) registerIncoming() bool {
	incoming, closed := l.takeIncoming(l)
	for _, c := range incoming {
		if l.poller.Watch(c.FD) != nil {
			c.Return(nil)
			continue
		}
		l.mapFD(c.FD, c) // the poller immediately reports data that is already there
	}
	return !closed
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

// expireOverdue hands off the exchanges that have passed their deadline.
func (l *loop) expireOverdue() {
	for i := range slices.Backward(l.open) { // backward, because handOff moves the last element to index i
		if c := l.open[i]; !l.now.Before(c.x.deadline) {
			l.handOff(c)
		}
	}
}

// rebalance marks half of an overloaded loop's active connections to move to another loop.
func (l *loop) rebalance(now time.Time) {
	if l.usage.busyFraction(now) <= l.BusyThreshold {
		return
	}
	var active []*callerConn
	for fd, c := range l.connsByFD {
		if c != nil && c.FD == fd && c.active {
			c.active, active = false, append(active, c)
		}
	}
	if len(active) < 2 {
		return
	}
	to := l.pickSpareLoop(l, now)
	for i := 1; i < len(active); i += 2 {
		active[i].moveTo = to
	}
}

// unregister removes a connection from the loop without closing it.
func (l *loop) unregister(c *callerConn) {
	l.connsByFD[c.FD] = nil
	l.poller.Unwatch(c.FD)
}

// close closes a connection that has no call in progress.
func (l *loop) close(c *callerConn) {
	l.takeExchange(c)
	l.connsByFD[c.FD] = nil
	c.Close()
}
