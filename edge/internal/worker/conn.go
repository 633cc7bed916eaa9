package worker

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// closeLinger is how long a connection stays open after its close frame, so that the worker can read the
	// frame.
	closeLinger = time.Second
	// maxPendingResults limits the async results of one worker that are in flight to the queue.
	maxPendingResults = 32
)

// phase is the lifecycle state of a connection. It only moves forward.
type phase int

const (
	phaseRegistering phase = iota // nothing may be sent before the response to the registration
	phaseActive
	phaseDraining // open calls continue, new ones are rejected
	phaseClosed
)

// conn is the connection of one worker. It is read only by the goroutine that runs serve.
type conn struct {
	hub        *Hub
	id         string
	identity   Identity
	maxMessage int64
	ws         *websocket.Conn
	out        writer
	ctx        context.Context // canceled on entering phaseClosed
	cancel     context.CancelFunc

	verdicts      chan verdict  // the queue's verdict on the initial registration
	listedInTable notify.Signal // signaled when this edge's function table lists the worker
	resultSlots   chan struct{} // semaphore for results in flight to the queue
	resultSenders sync.WaitGroup
	sawActivity   atomic.Bool // something was received since the last checkHealth
	unresponsive  atomic.Bool // pings are unanswered; written with mu held
	pings         pingTracker // used only by Hub.monitorConns

	backlogBytes   atomic.Int64 // size of the events that wait to be written
	warnLostEvents sync.Once

	// mu guards the fields below. The first group is set during registration and is constant from phaseActive on.
	mu sync.Mutex

	function                  *wire.WorkerFunction
	external                  bool // admitted only by EDGE_WORKERS_OPEN
	maxCalls                  int  // number of concurrency slots
	syncTimeout, asyncTimeout time.Duration

	phase        phase
	session      uint64           // session under which the queue registered the worker; 0 if none yet
	calls        map[string]*call // calls that hold a slot, by the ID that the worker sees
	waiting      []*call          // calls that wait for a slot, oldest first
	stateChanged chan struct{}    // closed by the next dispatchLocked; nil if there is no waiter
	drainTimer   *time.Timer      // runs forceDrain after Options.DrainTimeout
}

func newConn(h *Hub, ws *websocket.Conn, s *bufferedSocket, identity Identity, maxMessage int64) *conn {
	c := &conn{
		hub: h, id: newID(), identity: identity, maxMessage: maxMessage, ws: ws, out: writer{ws: ws, socket: s},
		verdicts: make(chan verdict, 1), listedInTable: notify.New(), resultSlots: make(chan struct{}, maxPendingResults),
		calls: map[string]*call{}, external: identity.AllowExternal,
	}
	c.ctx, c.cancel = context.WithCancel(h.ctx)
	return c
}

// serve reads the connection until it ends, and then releases its resources.
func (c *conn) serve() {
	err := c.readLoop()
	if f, ok := errors.AsType[closeError](err); ok {
		c.close(f.code, f.reason)
		_ = c.out.socket.SetReadDeadline(time.Time{})
		_, _ = io.Copy(io.Discard, c.out.socket) // closing with unread data resets TCP and loses the close frame
	}
	c.close(0, "")
	_ = c.out.socket.Close()
	if c.function != nil {
		c.hub.Log.Debug("worker disconnected", "fn", c.function.GetName(), "replica", wire.WorkerName(c.id), "err", err)
	}
	c.hub.mu.Lock()
	delete(c.hub.conns, c.id)
	c.hub.mu.Unlock()
	c.resultSenders.Wait()
	c.hub.ConnLimit.Release(c.identity.QuotaCaller, 1)
}

// acceptsLocked reports whether the worker accepts new calls of kind k, now or once it is registered. An
// unresponsive worker still accepts events, because no other worker can receive them on its behalf. c.mu must
// be held.
func (c *conn) acceptsLocked(k callKind) bool {
	return c.phase < phaseDraining && (k == kindEvent || !c.unresponsive.Load())
}

// enqueueCall queues x for a concurrency slot; the decision arrives on x.admitted. It returns false if the
// worker accepts no calls of that kind.
func (c *conn) enqueueCall(x *call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.acceptsLocked(x.kind) {
		return false
	}
	if x.kind == kindEvent && c.phase == phaseActive {
		x.admitted <- true
		return true
	}
	c.waiting = append(c.waiting, x)
	c.dispatchLocked()
	return true
}

// dispatchLocked must be called after each change of state. It gives free slots to waiting calls, or rejects
// them if the worker no longer accepts calls. It closes a draining connection after its last call and event.
// c.mu must be held.
func (c *conn) dispatchLocked() {
	if c.stateChanged != nil {
		close(c.stateChanged)
		c.stateChanged = nil
	}
	for len(c.waiting) > 0 {
		x := c.waiting[0]
		accepted := c.acceptsLocked(x.kind)
		if accepted && (c.phase == phaseRegistering || x.kind != kindEvent && len(c.calls) >= c.maxCalls) {
			return
		}
		c.waiting[0], c.waiting = nil, c.waiting[1:]
		if accepted && x.kind != kindEvent {
			if previous := c.calls[x.id]; previous != nil {
				previous.fail(errSuperseded) // an earlier attempt of the same async call
			}
			c.calls[x.id] = x
			x.responseSpool.function = c.function.GetName()
		}
		x.admitted <- accepted
	}
	if c.phase == phaseDraining && len(c.calls) == 0 && c.backlogBytes.Load() == 0 {
		c.closeLocked(websocket.CloseGoingAway, "connect again")
	}
}

// releaseCall frees the slot of x, or removes x from the waiting calls. It is idempotent.
func (c *conn) releaseCall(x *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls[x.id] == x {
		delete(c.calls, x.id)
	} else if i := slices.Index(c.waiting, x); i >= 0 {
		c.waiting = slices.Delete(c.waiting, i, i+1)
	}
	c.dispatchLocked()
}

// hasOtherCalls reports whether more than one call is open or waiting for a slot.
func (c *conn) hasOtherCalls() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls)+len(c.waiting) > 1
}

// isExternal reports whether the worker was admitted only by EDGE_WORKERS_OPEN.
func (c *conn) isExternal() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.external
}

// findCall returns the call of kind k that holds a slot under id, or nil.
func (c *conn) findCall(id string, k callKind) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x := c.calls[id]; x != nil && x.kind == k {
		return x
	}
	return nil
}

// startDrain stops new calls, and asks the worker to reconnect once its open calls have finished or
// Options.DrainTimeout has passed.
func (c *conn) startDrain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch c.phase {
	case phaseRegistering:
		c.closeLocked(websocket.CloseTryAgainLater, "this edge stops")
	case phaseActive:
		c.phase, c.drainTimer = phaseDraining, time.AfterFunc(c.hub.DrainTimeout, c.forceDrain)
		c.hub.scheduleLeave(c.id)
		c.dispatchLocked()
	case phaseDraining, phaseClosed:
	}
}

// forceDrain closes a draining connection that still has open calls. The protocol does not show whether a
// handler has returned 202 for an async call, so each open async call is reported as accepted. The queue then
// waits for its result, which may arrive over the worker's next connection.
func (c *conn) forceDrain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.calls {
		if x.kind == kindAsync && x.sent.Load() {
			x.respondWithStatus(http.StatusAccepted)
		}
	}
	c.closeLocked(websocket.CloseGoingAway, "connect again")
}

// close fails all open calls and closes the connection. It sends a close frame unless code is 0.
func (c *conn) close(code int, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked(code, reason)
}

func (c *conn) closeLocked(code int, reason string) {
	if c.phase == phaseClosed {
		return
	}
	if c.session != 0 && c.phase != phaseDraining {
		c.hub.scheduleLeave(c.id)
	}
	c.phase = phaseClosed
	if c.drainTimer != nil {
		c.drainTimer.Stop()
	}
	c.cancel()
	for _, x := range c.calls {
		x.fail(errDisconnected)
	}
	clear(c.calls)
	c.dispatchLocked()
	c.out.close(code, reason)
}
