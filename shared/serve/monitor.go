package serve

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// monitorInterval is the minimum time between two scans of a server's connections.
const monitorInterval = 50 * time.Millisecond

// monitor runs until ctx is done. It starts disconnect polling for long-running requests (see Watch), and
// closes fast path connections that have been idle for idleTimeout.
func (ct *connTracker) monitor(ctx context.Context, idleTimeout time.Duration) {
	scanRepeatedly(ctx, ct.wakeMonitor, func(now time.Time) time.Time {
		toStart, hasWaiting := ct.scanWatches()
		for _, w := range toStart {
			go w.pollForDisconnect() // Stop waits for it
		}
		expired, next := ct.findIdleExpired(now, idleTimeout)
		for _, c := range expired {
			if c.isIdleWithoutInput() {
				_ = c.Close() // its reader will report StateClosed
			}
		}
		if hasWaiting {
			return now
		}
		return next
	})
}

// scanRepeatedly calls scan until ctx is done. It calls scan again at the time that scan returned, or earlier
// after a signal, but never sooner than monitorInterval after the previous call.
func scanRepeatedly(ctx context.Context, signal notify.Signal, scan func(now time.Time) (next time.Time)) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-signal:
		case <-ctx.Done():
			return
		}
		next := scan(time.Now())
		// Signals are coalesced during this pause, so a busy server pays for one wakeup per many requests.
		if !notify.Pause(ctx, monitorInterval) {
			return
		}
		timer.Reset(time.Until(next))
	}
}

// scanWatches returns the watches that must start polling their connection now. hasWaiting reports whether
// another watch may have to start at a later scan.
func (ct *connTracker) scanWatches() (toStart []*Watch, hasWaiting bool) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for c := ct.active.next; c != &ct.active; c = c.next {
		switch w := c.watch.Load(); {
		case w == nil:
		case w.advance():
			toStart = append(toStart, w)
		case w.state.Load() < watchPolling:
			hasWaiting = true
		}
	}
	return toStart, hasWaiting
}

// findIdleExpired returns the fast path connections that have been idle for idleTimeout, and the earliest
// time at which another scan is needed. net/http enforces the timeout on its own connections.
func (ct *connTracker) findIdleExpired(now time.Time, idleTimeout time.Duration) (expired []*conn, next time.Time) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	c := ct.idle.next
	for ; c != &ct.idle && now.Sub(c.idleSince) >= idleTimeout; c = c.next {
		if c.onFastPath.Load() {
			expired = append(expired, c)
		}
	}
	switch {
	case len(expired) > 0:
		return expired, now // scan again, because a connection that has just received input stays open
	case c != &ct.idle:
		return nil, c.idleSince.Add(idleTimeout)
	default:
		return nil, now.Add(idleTimeout)
	}
}
