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

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// closeLingerTimeout is how long a connection stays open after its close frame, so that the worker can read the
	// frame.
	closeLingerTimeout = time.Second
	// maxPendingResults limits the async results of one worker that are in flight to the queue.
	maxPendingResults = 32
)

// phase is the lifecycle state of a connection. It only moves forward.
type phase int

const (
	phaseRegistering phase = iota // nothing may be sent before the response to the registration
	phaseActive
	phaseFinishing // open calls and events continue, new calls are rejected
	phaseDraining  // the worker is unregistered, and new events are rejected too
	phaseClosed
)

// conn is the WebSocket connection of one worker. Only the goroutine that runs serve reads from the socket.
type conn struct {
	hub             *Hub
	id              string
	identity        Identity
	maxMessageBytes int64 // the largest message that the worker accepts
	ws              *websocket.Conn
	writer          writer
	ctx             context.Context // canceled on entering phaseClosed
	cancel          context.CancelFunc

	registrationVerdicts  chan registrationVerdict // whether the queue accepted the initial registration
	listedInFunctionTable notify.Signal            // signaled when this edge's function table lists the worker
	resultSemaphore       chan struct{}            // semaphore for results in flight to the queue
	tableName             atomic.Pointer[string]   // see functionName
	resultSenders         sync.WaitGroup
	sawActivity           atomic.Bool // something was received since the last checkHealth
	unresponsive          atomic.Bool // pings are unanswered; written with mu held
	pings                 pingTracker // used only by Hub.monitorConns

	backlogBytes          atomic.Int64 // size of the events that wait to be written
	lostEventsWarningOnce sync.Once

	// mu guards the fields below. The fields from function to asyncTimeout are set during registration and
	// are constant from phaseActive on.
	mu sync.Mutex

	function                  *wire.WorkerFunction // the function that the worker serves; nil until it registers
	external                  bool                 // not authorized for its function name; see isExternal
	hasStreams                bool                 // the worker subscribes to a stream
	maxCalls                  int                  // number of concurrency slots
	syncTimeout, asyncTimeout time.Duration        // the function's HttpTimeout for sync and for async calls

	phase        phase
	session      uint64           // the edge's queue session when the worker was registered; 0 if none yet
	activeCalls  map[string]*call // calls that hold a slot, by the ID that the worker sees
	waitingCalls []*call          // calls that wait for a slot, oldest first
	openUploads  int              // sync calls with a streamed body that the edge has not ended, with or without a slot
	stateChanged chan struct{}    // closed by the next dispatchWaitingCallsLocked; nil if nobody waits
	drainTimer   *time.Timer      // runs forceDrain after Options.DrainTimeout
}

func newConn(h *Hub, ws *websocket.Conn, s *bufferedSocket, identity Identity, maxMessageBytes int64) *conn {
	c := &conn{
		hub:                   h,
		id:                    newID(),
		identity:              identity,
		maxMessageBytes:       maxMessageBytes,
		ws:                    ws,
		writer:                writer{ws: ws, socket: s},
		registrationVerdicts:  make(chan registrationVerdict, 1),
		listedInFunctionTable: notify.NewSignal(),
		resultSemaphore:       make(chan struct{}, maxPendingResults),
		activeCalls:           map[string]*call{},
		external:              identity.AllowExternal,
	}
	c.ctx, c.cancel = context.WithCancel(h.ctx)
	return c
}

// serve reads the connection until it ends, and then releases its resources.
func (c *conn) serve() {
	err := c.readLoop()
	if closeErr, ok := errors.AsType[closeError](err); ok {
		c.close(closeErr.code, closeErr.reason)
		_ = c.writer.socket.SetReadDeadline(time.Time{})
		_, _ = io.Copy(io.Discard, c.writer.socket) // closing with unread data resets TCP and loses the close frame
	}
	c.close(0, "") // code 0 sends no close frame
	_ = c.writer.socket.Close()
	if c.function != nil {
		c.hub.Log.Debug("worker disconnected", "fn", c.functionName(), "replica", wire.WorkerName(c.id), "err", err)
	}
	c.hub.mu.Lock()
	delete(c.hub.conns, c.id)
	c.hub.mu.Unlock()
	c.resultSenders.Wait()
	c.hub.ConnLimit.Release(c.identity.QuotaCaller, 1)
}

// acceptsCallsLocked reports whether the worker accepts new calls of the given kind, now or once it is
// registered. An unresponsive or finishing worker still accepts events, because no other worker can receive them
// on its behalf. c.mu must be held.
func (c *conn) acceptsCallsLocked(kind callKind) bool {
	if kind == kindEvent {
		return c.phase < phaseDraining
	}
	return c.phase < phaseFinishing && !c.unresponsive.Load()
}

// enqueueCall queues ca for a concurrency slot; the decision arrives on ca.slotGranted. It returns false if
// the worker accepts no calls of that kind.
func (c *conn) enqueueCall(ca *call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.acceptsCallsLocked(ca.kind) {
		return false
	}
	if ca.kind == kindEvent && c.phase != phaseRegistering {
		ca.slotGranted <- true
		return true
	}
	c.waitingCalls = append(c.waitingCalls, ca)
	c.dispatchWaitingCallsLocked()
	return true
}

// dispatchWaitingCallsLocked must be called after each change of state. It gives free slots to waiting calls,
// or rejects them if the worker no longer accepts calls. It closes a draining connection after its last call
// and event. c.mu must be held.
func (c *conn) dispatchWaitingCallsLocked() {
	if c.stateChanged != nil {
		close(c.stateChanged)
		c.stateChanged = nil
	}
	for len(c.waitingCalls) > 0 {
		ca := c.waitingCalls[0]
		accepted := c.acceptsCallsLocked(ca.kind)
		if accepted && (c.phase == phaseRegistering || (ca.kind != kindEvent && len(c.activeCalls) >= c.maxCalls)) {
			return
		}
		c.waitingCalls[0], c.waitingCalls = nil, c.waitingCalls[1:]
		if accepted && ca.kind != kindEvent {
			if earlierAttempt := c.activeCalls[ca.id]; earlierAttempt != nil {
				earlierAttempt.fail(errSuperseded) // an earlier attempt of the same async call
			}
			c.activeCalls[ca.id] = ca
			ca.responseSpool.functionName = c.functionName()
		}
		ca.slotGranted <- accepted
	}
	isIdle := len(c.activeCalls) == 0 && c.openUploads == 0
	if c.phase == phaseFinishing && isIdle {
		c.stopEventsLocked() // or a steady flow of them could keep the backlog from emptying
	}
	if c.phase == phaseDraining && isIdle && c.backlogBytes.Load() == 0 {
		c.closeLocked(websocket.CloseGoingAway, "please reconnect")
	}
}

// releaseCall frees the slot of ca, or removes ca from the waiting calls. It is idempotent.
func (c *conn) releaseCall(ca *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.activeCalls[ca.id] == ca {
		delete(c.activeCalls, ca.id)
	} else if i := slices.Index(c.waitingCalls, ca); i >= 0 {
		c.waitingCalls = slices.Delete(c.waitingCalls, i, i+1)
	}
	c.dispatchWaitingCallsLocked()
}

// countUploads changes the number of open uploads. A drain waits for them, because a handler may respond first and
// read afterwards.
func (c *conn) countUploads(delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.openUploads += delta
	c.dispatchWaitingCallsLocked()
}

// hasOtherCalls reports whether more than one call is open or waiting for a slot.
func (c *conn) hasOtherCalls() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.activeCalls)+len(c.waitingCalls) > 1
}

// isExternal reports whether the worker is not authorized to serve its function name, and was admitted only
// because the setting EDGE_WORKERS_OPEN lets anyone register an unused name.
func (c *conn) isExternal() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.external
}

// findCall returns the active call with the given ID and kind, or nil.
func (c *conn) findCall(id string, kind callKind) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ca := c.activeCalls[id]; ca != nil && ca.kind == kind {
		return ca
	}
	return nil
}

// finishCalls stops new calls, and asks the worker to reconnect once its open calls have finished or
// Options.DrainTimeout has passed. The worker cannot connect elsewhere until then, so it still gets its events.
func (c *conn) finishCalls() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finishCallsLocked()
}

func (c *conn) finishCallsLocked() {
	switch c.phase {
	case phaseRegistering:
		c.closeLocked(websocket.CloseTryAgainLater, "the edge is shutting down")
	case phaseActive:
		c.phase = phaseFinishing
		c.drainTimer = time.AfterFunc(c.hub.DrainTimeout, c.forceDrain)
		c.hub.scheduleRegister(c)
		c.dispatchWaitingCallsLocked()
	case phaseFinishing, phaseDraining, phaseClosed:
	}
}

// startDrain is like finishCalls, but stops events at once. It is for a worker that may have lost its permissions or
// its name.
func (c *conn) startDrain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finishCallsLocked()
	if c.phase == phaseFinishing {
		c.stopEventsLocked()
	}
}

// stopEventsLocked moves a connection from phaseFinishing to phaseDraining. c.mu must be held.
func (c *conn) stopEventsLocked() {
	c.phase = phaseDraining
	c.hub.scheduleUnregister(c.id)
}

// forceDrain closes a draining connection that still has open calls. The worker protocol does not show
// whether a handler is still running or has returned 202 and will report later, so each open async call gets
// the status 202. The queue then waits for its result, which may arrive over the worker's next connection.
func (c *conn) forceDrain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ca := range c.activeCalls {
		if ca.kind == kindAsync && ca.requestStarted.Load() {
			ca.respondWithStatus(http.StatusAccepted)
		}
	}
	c.closeLocked(websocket.CloseGoingAway, "please reconnect")
}

// close fails all open calls and closes the connection. It sends a close frame with the WebSocket close code
// and reason, unless code is 0.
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
		c.hub.scheduleUnregister(c.id)
	}
	c.phase = phaseClosed
	if c.drainTimer != nil {
		c.drainTimer.Stop()
	}
	c.cancel()
	for _, ca := range c.activeCalls {
		ca.fail(errDisconnected)
	}
	clear(c.activeCalls)
	c.dispatchWaitingCallsLocked()
	c.writer.close(code, reason)
}
