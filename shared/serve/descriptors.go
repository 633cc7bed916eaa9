package serve

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// File descriptors belong to the process, so when they run out, idle connections of all its servers are
// closed.
const (
	// reclaimBatch is how many connections of each server are closed at a time.
	reclaimBatch = 16
	// reclaimPause is the time between two attempts to get a descriptor.
	reclaimPause = 10 * time.Millisecond
	// minIdleToReclaim protects connections that are in steady use, whose next request could cross the close.
	minIdleToReclaim = time.Second
	// exhaustionLogInterval is the minimum time between two warnings.
	exhaustionLogInterval = time.Minute
)

var (
	runningServers sync.Map // the set of *Server
	// descriptorWaiters counts the requests in progress that wait for a descriptor. They take precedence over
	// new connections.
	descriptorWaiters atomic.Int64
	lastExhaustionLog atomic.Int64 // Unix nanoseconds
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
	descriptorWaiters.Add(1)
	defer descriptorWaiters.Add(-1)
	for deadline := time.Now().Add(timeout); isOutOfDescriptors(err) && time.Now().Before(deadline); err = open() {
		reclaimDescriptors(err)
		if !notify.Pause(ctx, reclaimPause) {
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
		last := lastExhaustionLog.Load()
		if now.UnixNano()-last >= int64(exhaustionLogInterval) && lastExhaustionLog.CompareAndSwap(last, now.UnixNano()) {
			s.options.Log.Warn("out of file descriptors: idle connections are closed and new ones wait; "+
				"raise the limit of open files (ulimit -n)", "err", cause)
		}
		for _, c := range s.conns.reclaimable(now) {
			if c.isIdleWithoutInput() || (c.http2.Load() && c.bytesReadAtIdle.Load() >= 0 || c.bytesRead.Load() == 0) &&
				!c.hasUnreadInput() {
				_ = c.Close() // its reader will report StateClosed
			}
		}
	}
}

// reclaimable returns up to reclaimBatch connections without a request: those that have never sent a byte, or else
// those that have been idle for longest.
func (ct *connTracker) reclaimable(now time.Time) (found []*conn) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for c := range ct.open {
		unused := c.state == http.StateNew && c.idleSince.IsZero() && c.bytesRead.Load() == 0
		if unused && now.Sub(c.acceptedAt) >= firstRequestGrace && !c.closed.Load() && len(found) < reclaimBatch {
			found = append(found, c)
		}
	}
	if len(found) > 0 {
		return found
	}
	for c := ct.idle.next; c != &ct.idle && now.Sub(c.idleSince) >= minIdleToReclaim &&
		len(found) < reclaimBatch; c = c.next {
		if !c.closed.Load() {
			found = append(found, c)
		}
	}
	return found
}
