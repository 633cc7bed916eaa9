package proxy

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// streamIdleMonitor watches a streaming response or upgraded connection. After idleTimeout without traffic
// (SlimFaas/StreamIdleTimeout) it marks the call's lease (its claim on the replica, which counts as load) as
// idle, so that the function can scale to zero. The next byte makes the stream count as load again. The
// methods of a nil monitor do nothing.
type streamIdleMonitor struct {
	idleTimeout    time.Duration
	lastActivityAt atomic.Int64 // unix nanoseconds of the last byte
	isIdle         atomic.Bool

	mu    sync.Mutex // guards the fields below and the lease's idle state
	lease *replica.Lease
	timer *time.Timer // nil before start and after stop
}

// start begins to watch a stream whose response header has just arrived.
func (s *streamIdleMonitor) start(lease *replica.Lease) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastActivityAt.Store(time.Now().UnixNano())
	s.lease = lease
	s.timer = time.AfterFunc(s.idleTimeout, s.checkIdle)
}

// checkIdle marks the lease as idle if the timeout has passed since the last byte, and rearms the timer
// otherwise.
func (s *streamIdleMonitor) checkIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil || s.isIdle.Load() {
		return
	}
	if remaining := s.idleTimeout - time.Since(time.Unix(0, s.lastActivityAt.Load())); remaining > 0 {
		s.timer.Reset(remaining)
		return
	}
	s.lease.MarkIdle()
	s.isIdle.Store(true)
}

// recordActivity notes that a byte passed in either direction, and reactivates an idle stream.
func (s *streamIdleMonitor) recordActivity() {
	if s == nil {
		return
	}
	s.lastActivityAt.Store(time.Now().UnixNano())
	if !s.isIdle.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil && s.isIdle.Swap(false) {
		s.lease.MarkActive()
		s.timer.Reset(s.idleTimeout)
	}
}

// stop ends the watch. It must be called before the lease ends.
func (s *streamIdleMonitor) stop() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

// activityWriter records each write of the response as stream activity.
type activityWriter struct {
	http.ResponseWriter
	monitor *streamIdleMonitor
}

func (w *activityWriter) Write(p []byte) (int, error) {
	w.monitor.recordActivity()
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w *activityWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
