package worker

import (
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Events that a worker does not read at the moment wait in the queue of its writer, so a blocked worker gets them late
// and in order, and their publishers need not wait.
const (
	// maxBacklog bounds the events that wait for one worker, and maxTotalBacklog those of all workers, in bytes.
	maxBacklog      = 8 << 20
	maxTotalBacklog = 64 << 20
	// eventOverhead is what an event counts beyond its own size, in bytes.
	eventOverhead = 1 << 10
	// eventWriteWait is how long a publisher waits for the write before it is told that the event is queued.
	eventWriteWait = time.Second
)

// reserveBacklog counts an event of this size against both limits. It reports whether the event fits.
func (c *conn) reserveBacklog(size int64) bool {
	if !addUpTo(&c.backlog, size, maxBacklog) {
		return false
	}
	if !addUpTo(&c.hub.backlog, size, maxTotalBacklog) {
		c.backlog.Add(-size)
		return false
	}
	return true
}

// releaseBacklog undoes reserveBacklog.
func (c *conn) releaseBacklog(size int64) {
	c.hub.backlog.Add(-size)
	c.backlog.Add(-size)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.move() // other events wait for the space, and a worker that leaves waits for its last event
}

// addUpTo adds n to a counter unless that would exceed the limit, and reports whether it did.
func addUpTo(counter *atomic.Int64, n, limit int64) bool {
	for {
		old := counter.Load()
		if old+n > limit {
			return false
		}
		if counter.CompareAndSwap(old, old+n) {
			return true
		}
	}
}

// nextMove returns a channel that is closed when the worker's backlog, phase or silence may have changed.
func (c *conn) nextMove() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.moved == nil {
		c.moved = make(chan struct{})
	}
	return c.moved
}

// offerToBacklog queues an event, or refuses it if the backlog is full and the worker is silent. While a worker that
// answers pings has a full backlog, the publisher waits. handled is false if the event does not even fit into an empty
// backlog: it then has to be written while its publisher waits.
func (x *call) offerToBacklog(body []byte) (handled bool) {
	c := x.conn
	size := int64(len(x.opening)+len(body)) + eventOverhead
	for !c.reserveBacklog(size) {
		moved := c.nextMove()
		switch {
		case c.silent.Load():
			x.answer(message.StatusEventBacklogFull)
			return true
		case c.backlog.Load() == 0:
			return false
		}
		select {
		case <-moved:
		case <-x.life.Done():
			return true
		}
	}
	x.queueEvent(body, size)
	return true
}

// queueEvent hands an event with its reserved size to the writer. The event outlives the exchange.
func (x *call) queueEvent(body []byte, size int64) {
	c := x.conn
	if c.silent.Load() {
		x.answer(message.StatusEventQueued)
	}
	slow := time.AfterFunc(eventWriteWait, func() { x.answer(message.StatusEventQueued) })
	c.out.send(outgoing{
		kind: websocket.TextMessage, head: x.opening, body: body, encoded: true,
		written: func(err error) {
			slow.Stop()
			c.releaseBacklog(size)
			if err == nil {
				x.answer(message.StatusEventSent)
				return
			}
			x.fail(errGone)
			c.warnOfLostEvents.Do(func() {
				c.hub.Log.Warn("a worker's connection ended before it got its queued events",
					"fn", c.function.GetName(), "replica", wire.WorkerName(c.id))
			})
		},
	})
}
