package worker

import (
	"context"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A worker that does not answer pings is either unreachable, or blocked by a handler that stalls its whole
// process. In both cases it gets no new calls, and its events are queued. Only TCP tells the two apart: the
// host of a blocked worker still acknowledges the pings.
const (
	busyPingInterval    = time.Second      // inactivity after which a worker with calls is pinged
	idlePingInterval    = 15 * time.Second // inactivity after which any other worker is pinged
	unresponsiveTimeout = 3 * time.Second  // time without a pong until the worker gets no new calls
	unreachableTimeout  = 10 * time.Second // time without a pong until a TCP-unreachable worker is closed
	// minPongTimeout is how long an unresponsive but reachable worker keeps its connection. If the function's
	// sync or async timeout is longer, that applies instead.
	minPongTimeout = 2 * time.Minute
)

// pingTracker decides when a worker is pinged. It does not read the clock.
type pingTracker struct {
	lastActivityAt        time.Time
	firstUnansweredPingAt time.Time // zero if no ping is unanswered
	lastPingAt            time.Time
}

// tick is called about once a second. It reports whether to send a ping now, and how long a ping has been
// unanswered. isBusy means that the worker has open calls or queued events.
func (p *pingTracker) tick(now time.Time, sawActivity, isBusy bool) (shouldPing bool, unansweredFor time.Duration) {
	if sawActivity || p.lastActivityAt.IsZero() {
		*p = pingTracker{lastActivityAt: now}
	}
	switch idleFor := now.Sub(p.lastActivityAt); {
	case !p.firstUnansweredPingAt.IsZero():
		shouldPing, unansweredFor = now.Sub(p.lastPingAt) >= unresponsiveTimeout, now.Sub(p.firstUnansweredPingAt)
	case idleFor >= idlePingInterval || (isBusy && idleFor >= busyPingInterval):
		shouldPing = true
		p.firstUnansweredPingAt = now
	}
	if shouldPing {
		p.lastPingAt = now
	}
	return shouldPing, unansweredFor
}

// monitorConns checks every connection once a second until ctx is canceled. It sleeps while there are no
// connections.
func (h *Hub) monitorConns(ctx context.Context) {
	for notify.Sleep(ctx, time.Until(notify.AlignedDeadline(time.Second))) {
		conns := h.allConns()
		// The second result, whether the session is connected, does not matter here.
		currentSession, _ := h.Session()
		now := time.Now()
		for _, c := range conns {
			c.checkHealth(now, currentSession)
		}
		if len(conns) == 0 {
			select {
			case <-h.connAdded:
			case <-ctx.Done():
			}
		}
	}
}

// checkHealth registers the worker again if the edge has a new session with the queue, drains the worker if
// its permissions may have changed, and pings it. Depending on how long pings go unanswered, it marks the
// worker unresponsive or closes the connection.
func (c *conn) checkHealth(now time.Time, currentSession uint64) {
	c.mu.Lock()
	phase, isBusy, registeredSession := c.phase, len(c.activeCalls) > 0 || c.backlogBytes.Load() > 0, c.session
	c.mu.Unlock()
	if phase == phaseRegistering || phase == phaseClosed {
		return
	}
	if registeredSession != currentSession {
		c.hub.scheduleRegister(c) // the registration expired with the old session
	}
	if c.identity.PermissionsChanged != nil && c.identity.PermissionsChanged() {
		c.startDrain()
	}
	receivedData, workerReadData := c.sawActivity.Swap(false), c.writer.socket.peerMadeProgress.Swap(false)
	shouldPing, unansweredFor := c.pings.tick(now, receivedData || workerReadData, isBusy)
	if shouldPing {
		c.writer.sendControl(websocket.PingMessage, "")
	}
	pongTimeout := max(minPongTimeout, c.syncTimeout, c.asyncTimeout)
	if unansweredFor >= pongTimeout || (unansweredFor >= unreachableTimeout && isPeerUnreachable(c.writer.socket.Conn)) {
		c.hub.Log.Warn("closing the connection of an unresponsive worker",
			"fn", c.functionName(), "replica", wire.WorkerName(c.id), "after", unansweredFor.Round(time.Second))
		c.close(websocket.CloseGoingAway, "ping timed out")
		return
	}
	c.setUnresponsive(unansweredFor >= unresponsiveTimeout)
}

// recordActivity notes that something was received from the worker.
func (c *conn) recordActivity() {
	c.sawActivity.Store(true)
	c.setUnresponsive(false)
}

// setUnresponsive records whether the worker leaves pings unanswered. A change is reported to the queue by
// registering the worker again.
func (c *conn) setUnresponsive(unresponsive bool) {
	if c.unresponsive.Load() == unresponsive {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unresponsive.Store(unresponsive)
	c.hub.scheduleRegister(c)
	c.dispatchWaitingCallsLocked()
}
