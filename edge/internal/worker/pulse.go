package worker

import (
	"context"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A worker that answers no ping may be cut off, or its handler may block the whole process. In both cases the worker
// gets no new calls, and its events are queued. Only TCP tells the cases apart: the machine of a blocked worker still
// acknowledges the pings.
const (
	pingBusy    = time.Second      // after this quiet time, a worker with calls is pinged
	pingIdle    = 15 * time.Second // and any other worker
	silentAfter = 3 * time.Second  // without a pong, the worker gets no new calls
	lostAfter   = 10 * time.Second // without a pong, the connection is closed if TCP gets no answer either
	// leastPatience is how long any silent worker keeps its connection. A longer timeout of its calls counts instead.
	leastPatience = 2 * time.Minute
)

// pulse decides about pings. It gets the time as a value.
type pulse struct {
	heard  time.Time
	asked  time.Time // of the first ping without an answer; zero: there is none
	pinged time.Time // of the last ping
}

// look is called about once a second. unanswered is how long the worker has owed a pong.
func (p *pulse) look(now time.Time, heard, busy bool) (ping bool, unanswered time.Duration) {
	if heard || p.heard.IsZero() {
		*p = pulse{heard: now}
	}
	switch quiet := now.Sub(p.heard); {
	case !p.asked.IsZero():
		ping, unanswered = now.Sub(p.pinged) >= silentAfter, now.Sub(p.asked)
	case quiet >= pingIdle || busy && quiet >= pingBusy:
		ping, p.asked = true, now
	}
	if ping {
		p.pinged = now
	}
	return ping, unanswered
}

// watch looks at every connection each second, until ctx ends. Without connections it rests.
func (h *Hub) watch(ctx context.Context) {
	for notify.Pause(ctx, time.Until(notify.Due(time.Second))) {
		all := h.all()
		session, _ := h.Session()
		now := time.Now()
		for _, c := range all {
			c.look(now, session)
		}
		if len(all) == 0 {
			select {
			case <-h.came:
			case <-ctx.Done():
			}
		}
	}
}

func (c *conn) look(now time.Time, session uint64) {
	c.mu.Lock()
	phase, busy, registered := c.phase, len(c.calls) > 0 || c.backlog.Load() > 0, c.session
	c.mu.Unlock()
	if phase == arriving || phase == closed {
		return
	}
	if registered != session {
		c.hub.join(c) // the registration has ended with the old session
	}
	if c.who.Outdated != nil && c.who.Outdated() {
		c.leave()
	}
	heard, drained := c.heard.Swap(false), c.out.socket.drained.Swap(false)
	ping, unanswered := c.pulse.look(now, heard || drained, busy)
	if ping {
		c.out.control(websocket.PingMessage, "")
	}
	patience := max(leastPatience, c.syncTimeout, c.asyncTimeout)
	if unanswered >= patience || unanswered >= lostAfter && unacknowledged(c.out.socket.Conn) {
		c.hub.Log.Warn("a worker does not answer, and its connection is closed",
			"fn", c.function.GetName(), "replica", wire.WorkerName(c.id), "after", unanswered.Round(time.Second))
		c.close(websocket.CloseGoingAway, "no pong came")
		return
	}
	c.setSilent(unanswered >= silentAfter)
}

// hear notes that something has come from the worker.
func (c *conn) hear() {
	c.heard.Store(true)
	c.setSilent(false)
}

func (c *conn) setSilent(silent bool) {
	if c.silent.Load() == silent {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.silent.Store(silent)
	c.hub.join(c)
	c.move()
}
