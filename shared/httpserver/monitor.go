package httpserver

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// monitorInterval is the minimum time between two scans of a server's connections.
const monitorInterval = 50 * time.Millisecond

// monitor runs until ctx is done, and has two tasks. For requests that run for long, it starts the polling
// with which their Watch detects a client disconnect. It also closes fast path connections (those served
// without net/http) that have been idle for idleTimeout.
func (ct *connTracker) monitor(ctx context.Context, idleTimeout time.Duration) {
	scanRepeatedly(ctx, ct.wakeMonitor, func(now time.Time) time.Time {
		watchesToPoll, mustRescan := ct.advanceDisconnectWatches()
		for _, w := range watchesToPoll {
			go w.pollForDisconnect() // Watch.Stop waits for this goroutine
		}
		expired, nextScanAt := ct.findIdleExpired(now, idleTimeout)
		for _, c := range expired {
			c.closeIdle() // the goroutine that reads the connection will report StateClosed
		}
		if mustRescan {
			return now
		}
		return nextScanAt
	})
}

// scanRepeatedly calls scan until ctx is done. It calls scan again at the time that scan returned, or earlier
// after a signal, but never sooner than monitorInterval after the previous call.
func scanRepeatedly(ctx context.Context, signal notify.Signal, scan func(now time.Time) (nextScanAt time.Time)) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-signal:
		case <-ctx.Done():
			return
		}
		nextScanAt := scan(time.Now())
		// Signals are coalesced during this pause, so a busy server pays for one wakeup per many requests.
		if !notify.Sleep(ctx, monitorInterval) {
			return
		}
		timer.Reset(time.Until(nextScanAt))
	}
}

// advanceDisconnectWatches advances the Watch of each request in progress, and returns those that must now
// start polling their connection for a client disconnect. mustRescan reports whether another Watch may have
// to start at a later scan.
func (ct *connTracker) advanceDisconnectWatches() (watchesToPoll []*Watch, mustRescan bool) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for c := ct.activeList.next; c != &ct.activeList; c = c.next {
		switch w := c.disconnectWatch.Load(); {
		case w == nil:
		case w.advanceAfterScan():
			watchesToPoll = append(watchesToPoll, w)
		// The states are ordered, so this Watch has yet to start polling.
		case w.state.Load() < watchPolling:
			mustRescan = true
		}
	}
	return watchesToPoll, mustRescan
}

// findIdleExpired returns the fast path connections that have been idle for idleTimeout, and the earliest
// time at which another scan is needed. net/http enforces the timeout on its own connections.
func (ct *connTracker) findIdleExpired(
	now time.Time, idleTimeout time.Duration,
) (expired []*conn, nextScanAt time.Time) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	c := ct.idleList.next
	for ; c != &ct.idleList && now.Sub(c.idleSince) >= idleTimeout; c = c.next {
		if c.onFastPath.Load() {
			expired = append(expired, c)
		}
	}
	switch {
	case len(expired) > 0:
		return expired, now // scan again, because a connection that has just received input stays open
	case c != &ct.idleList:
		return nil, c.idleSince.Add(idleTimeout)
	default:
		return nil, now.Add(idleTimeout)
	}
}
