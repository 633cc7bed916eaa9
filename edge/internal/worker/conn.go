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
	// linger is how long a connection stays after its close frame, so that the worker can read the frame.
	linger = time.Second
	// maxResults is how many results of one worker may be on their way to the queue.
	maxResults = 32
)

// phase is how far a connection has come. It only grows.
type phase int

const (
	arriving phase = iota // the worker has no answer to its registration, and must be sent nothing else
	working
	leaving // open calls go on, and there are no new ones
	closed
)

// conn is the connection of one worker. One goroutine reads it, in serve.
type conn struct {
	hub        *Hub
	id         string
	who        Applicant
	maxMessage int64
	ws         *websocket.Conn
	out        writer
	life       context.Context // ends with the phase closed
	end        context.CancelFunc

	verdicts chan verdict  // of the first registration
	listed   notify.Signal // this edge's table has the worker
	results  chan struct{} // an element for each result on its way to the queue
	handing  sync.WaitGroup
	heard    atomic.Bool // something has come since the last look
	silent   atomic.Bool // changes under mu
	pulse    pulse       // belongs to Hub.watch

	backlog          atomic.Int64 // bytes of the events that wait to be written
	warnOfLostEvents sync.Once

	mu sync.Mutex // guards the fields below; those of the registration do not change from the phase working on

	function                  *wire.WorkerFunction
	external                  bool // admitted only by EDGE_WORKERS_OPEN
	limit                     int
	syncTimeout, asyncTimeout time.Duration

	phase   phase
	session uint64           // under which the queue has the worker; 0: none yet
	calls   map[string]*call // those with a place, by the id that the worker knows
	waiting []*call          // for a place, in order
	moved   chan struct{}    // closed by the next move; nil: nobody waits for it
	cut     *time.Timer      // ends the phase leaving
}

func newConn(h *Hub, ws *websocket.Conn, s *socket, who Applicant, most int64) *conn {
	c := &conn{
		hub: h, id: newID(), who: who, maxMessage: most, ws: ws, out: writer{ws: ws, socket: s},
		verdicts: make(chan verdict, 1), listed: notify.New(), results: make(chan struct{}, maxResults),
		calls: map[string]*call{}, external: who.Open,
	}
	c.life, c.end = context.WithCancel(h.life)
	return c
}

// serve reads the connection to its end.
func (c *conn) serve() {
	err := c.read()
	if f, ok := errors.AsType[fault](err); ok {
		c.close(f.code, f.reason)
		_ = c.out.socket.SetReadDeadline(time.Time{})
		_, _ = io.Copy(io.Discard, c.out.socket) // unread bytes would reset the connection, and destroy the close frame
	}
	c.close(0, "")
	_ = c.out.socket.Close()
	if c.function != nil {
		c.hub.Log.Debug("a worker has gone", "fn", c.function.GetName(), "replica", wire.WorkerName(c.id), "err", err)
	}
	c.hub.mu.Lock()
	delete(c.hub.conns, c.id)
	c.hub.mu.Unlock()
	c.handing.Wait()
	c.hub.Places.Give(c.who.Counted, 1)
}

// takes reports whether the worker takes new calls of this kind, now or after its registration. A silent worker still
// takes events, because no other worker can take them in its place. The caller holds mu.
func (c *conn) takes(k kind) bool { return c.phase < leaving && (k == event || !c.silent.Load()) }

// enter queues a call for a place. False: the worker takes no calls.
func (c *conn) enter(x *call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.takes(x.kind) {
		return false
	}
	if x.kind == event && c.phase == working {
		x.placed <- true
		return true
	}
	c.waiting = append(c.waiting, x)
	c.move()
	return true
}

// move gives free places to the calls that wait, and sends these calls away if the worker takes none. A worker that
// leaves is closed after its last call and event. The caller holds mu.
func (c *conn) move() {
	if c.moved != nil {
		close(c.moved)
		c.moved = nil
	}
	for len(c.waiting) > 0 {
		x := c.waiting[0]
		takes := c.takes(x.kind)
		if takes && (c.phase == arriving || x.kind != event && len(c.calls) >= c.limit) {
			return
		}
		c.waiting[0], c.waiting = nil, c.waiting[1:]
		if takes && x.kind != event {
			if before := c.calls[x.id]; before != nil {
				before.fail(errSuperseded) // an earlier attempt of the same async call
			}
			c.calls[x.id] = x
			x.body.function = c.function.GetName()
		}
		x.placed <- takes
	}
	if c.phase == leaving && len(c.calls) == 0 && c.backlog.Load() == 0 {
		c.closeLocked(websocket.CloseGoingAway, "connect again")
	}
}

// free takes a call out, whether it waits or has a place.
func (c *conn) free(x *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls[x.id] == x {
		delete(c.calls, x.id)
	} else if i := slices.Index(c.waiting, x); i >= 0 {
		c.waiting = slices.Delete(c.waiting, i, i+1)
	}
	c.move()
}

// hasOtherCalls reports whether more than one call is open or waits for a place.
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

// find returns the call with a place under this id, or nil.
func (c *conn) find(id string, k kind) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x := c.calls[id]; x != nil && x.kind == k {
		return x
	}
	return nil
}

// leave sends the worker to another edge, once its open calls have ended or Options.Drain has passed.
func (c *conn) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch c.phase {
	case arriving:
		c.closeLocked(websocket.CloseTryAgainLater, "this edge stops")
	case working:
		c.phase, c.cut = leaving, time.AfterFunc(c.hub.Drain, c.putOff)
		c.hub.remove(c.id)
		c.move()
	case leaving, closed:
	}
}

// putOff closes a connection with open calls. The worker may have answered 202 to an async call, which nobody can
// see. So such a call counts as one that waits for its callback, which may come over the next connection.
func (c *conn) putOff() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.calls {
		if x.kind == async && x.sent.Load() {
			x.answer(http.StatusAccepted)
		}
	}
	c.closeLocked(websocket.CloseGoingAway, "connect again")
}

// close ends all calls, and sends a close frame unless code is 0.
func (c *conn) close(code int, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked(code, reason)
}

func (c *conn) closeLocked(code int, reason string) {
	if c.phase == closed {
		return
	}
	if c.session != 0 && c.phase != leaving {
		c.hub.remove(c.id)
	}
	c.phase = closed
	if c.cut != nil {
		c.cut.Stop()
	}
	c.end()
	for _, x := range c.calls {
		x.fail(errGone)
	}
	clear(c.calls)
	c.move()
	c.out.close(code, reason)
}
