package httpserver

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// File descriptors belong to the process, so when they run out, idle connections of all its servers are
// closed.
const (
	// reclaimBatchSize is how many connections of each server are closed at a time.
	reclaimBatchSize = 16
	// reclaimRetryDelay is the time between two attempts to get a descriptor.
	reclaimRetryDelay = 10 * time.Millisecond
	// minIdleToReclaim is how long a connection must have been idle before it may be closed. A connection in
	// steady use could be closed just as its next request arrives, which would lose that request.
	minIdleToReclaim = time.Second
	// exhaustionLogInterval is the minimum time between two warnings that file descriptors have run out.
	exhaustionLogInterval = time.Minute
)

var (
	runningServers sync.Map // the set of *Server
	// descriptorWaiterCount counts the requests in progress that wait for a descriptor. They take precedence over
	// new connections.
	descriptorWaiterCount atomic.Int64
	exhaustionWarning     = rate.Sometimes{Interval: exhaustionLogInterval}
)

// isOutOfDescriptors reports whether err says that the process or the system can open no more files.
func isOutOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// RetryWithFreeDescriptor calls open and returns its error. While open fails for lack of file descriptors, it closes
// idle connections of this process's servers and calls open again, until the timeout has passed or ctx ends.
func RetryWithFreeDescriptor(ctx context.Context, timeout time.Duration, open func() error) error {
	err := open()
	if !isOutOfDescriptors(err) {
		return err
	}
	descriptorWaiterCount.Add(1)
	defer descriptorWaiterCount.Add(-1)
	for deadline := time.Now().Add(timeout); isOutOfDescriptors(err) && time.Now().Before(deadline); err = open() {
		reclaimDescriptors(err)
		if !notify.Sleep(ctx, reclaimRetryDelay) {
			break
		}
	}
	return err
}

// reclaimDescriptors closes some idle connections of every server, and logs a rate-limited warning.
func reclaimDescriptors(cause error) {
	now := time.Now()
	for key := range runningServers.Range {
		s := key.(*Server)
		exhaustionWarning.Do(func() {
			s.options.Log.Warn("out of file descriptors: closing idle connections and delaying new ones; raise the open file "+
				"limit (ulimit -n)", "err", cause)
		})
		candidates, areSilent := s.conns.reclaimableConns(now)
		for _, c := range candidates {
			// Close only connections with no sign of a request: idle with nothing received since, idle HTTP/2
			// (which may have received control frames), or never used.
			isIdleHTTP2 := c.isHTTP2.Load() && c.bytesReadAtIdle.Load() >= 0
			if c.isIdleWithoutInput() || ((areSilent || isIdleHTTP2) && !c.hasUnreadInput()) {
				_ = c.Close() // the goroutine that reads the connection will report StateClosed
			}
		}
	}
}

// reclaimableConns returns up to reclaimBatchSize connections without a request: the silent ones,
// or else those that have been idle for longest.
func (ct *connTracker) reclaimableConns(now time.Time) (candidates []*conn, areSilent bool) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for c := range ct.silentConns {
		if now.Sub(c.acceptedAt) < firstRequestGracePeriod || len(candidates) == reclaimBatchSize {
			break
		}
		if !c.closed.Load() {
			candidates = append(candidates, c)
		}
	}
	if len(candidates) > 0 {
		return candidates, true
	}
	for c := ct.idleList.next; c != &ct.idleList && now.Sub(c.idleSince) >= minIdleToReclaim &&
		len(candidates) < reclaimBatchSize; c = c.next {
		if !c.closed.Load() {
			candidates = append(candidates, c)
		}
	}
	return candidates, false
}
