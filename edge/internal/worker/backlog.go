package worker

import (
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Events that a worker is not reading wait in its writer's queue, the backlog. A blocked worker thus receives
// them late but in order, and their publishers need not wait.
const (
	// maxBacklogBytes limits the queued events of one worker, and maxTotalBacklogBytes those of all workers, in bytes.
	maxBacklogBytes      = 8 << 20
	maxTotalBacklogBytes = 64 << 20
	// eventOverheadBytes is added to the size of each queued event, so that the limits also bound the number
	// of small events.
	eventOverheadBytes = 1 << 10
	// eventWriteTimeout is how long a publisher waits for the write before it is told that the event is queued.
	eventWriteTimeout = time.Second
)

// reserveBacklog counts an event of this size against both limits. It reports whether the event fits.
func (c *conn) reserveBacklog(size int64) bool {
	if !tryAddWithinLimit(&c.backlogBytes, size, maxBacklogBytes) {
		return false
	}
	if !tryAddWithinLimit(&c.hub.backlogBytes, size, maxTotalBacklogBytes) {
		c.backlogBytes.Add(-size)
		return false
	}
	return true
}

// releaseBacklog undoes reserveBacklog.
func (c *conn) releaseBacklog(size int64) {
	c.hub.backlogBytes.Add(-size)
	c.backlogBytes.Add(-size)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dispatchWaitingCallsLocked() // other events may be waiting for space, or a draining connection for its last event
}

// tryAddWithinLimit adds n to a counter unless that would exceed the limit, and reports whether it did.
func tryAddWithinLimit(counter *atomic.Int64, n, limit int64) bool {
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

// nextStateChange returns a channel that is closed when the size of the backlog, the connection's lifecycle
// phase, or whether the worker responds to pings may have changed.
func (c *conn) nextStateChange() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stateChanged == nil {
		c.stateChanged = make(chan struct{})
	}
	return c.stateChanged
}

// tryQueueEvent adds an event to the backlog. If the backlog is full, it rejects the event for an
// unresponsive worker and waits for space otherwise. handled is true if the event was queued, rejected or
// canceled. It is false if the event does not fit even though this worker's backlog is empty; the event must
// then be written while its publisher waits.
func (ca *call) tryQueueEvent(body []byte) (handled bool) {
	c := ca.conn
	size := int64(len(ca.messagePrefix)+len(body)) + eventOverheadBytes
	for !c.reserveBacklog(size) {
		changed := c.nextStateChange()
		switch {
		case c.unresponsive.Load():
			ca.respondWithStatus(storedrequest.StatusEventBacklogFull)
			return true
		case c.backlogBytes.Load() == 0:
			return false
		}
		select {
		case <-changed:
		case <-ca.ctx.Done():
			return true
		}
	}
	ca.queueEvent(body, size)
	return true
}

// queueEvent passes an event, for which size bytes are reserved, to the connection's writer. The event stays
// queued even after its publisher has received a response and ca has ended.
func (ca *call) queueEvent(body []byte, size int64) {
	c := ca.conn
	if c.unresponsive.Load() {
		ca.respondWithStatus(storedrequest.StatusEventQueued)
	}
	queuedResponseTimer := time.AfterFunc(eventWriteTimeout, func() {
		ca.respondWithStatus(storedrequest.StatusEventQueued)
	})
	c.writer.send(outgoingMessage{
		messageType:        websocket.TextMessage,
		payload:            ca.messagePrefix,
		trailingBody:       body,
		encodeBodyAsBase64: true,
		onWritten: func(err error) {
			queuedResponseTimer.Stop()
			c.releaseBacklog(size)
			if err == nil {
				ca.respondWithStatus(storedrequest.StatusEventSent)
				return
			}
			ca.fail(errDisconnected)
			c.lostEventsWarningOnce.Do(func() {
				c.hub.Log.Warn("worker disconnected before receiving its queued events",
					"fn", c.functionName(), "replica", wire.WorkerName(c.id))
			})
		},
	})
}
