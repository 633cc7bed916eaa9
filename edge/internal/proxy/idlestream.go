package proxy

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// idleStream stops a silent stream from keeping its function awake (SlimFaas/StreamIdleTimeout). The next
// byte then counts as a new call. The methods of a nil idleStream do nothing.
type idleStream struct {
	timeout      time.Duration
	lastActivity atomic.Int64 // unix nanoseconds of the last byte
	isIdle       atomic.Bool

	mu    sync.Mutex // guards the fields below and the lease's idle state
	lease *replica.Lease
	timer *time.Timer // nil before start and after stop
}

// start begins to watch a stream whose response header has just arrived.
func (s *idleStream) start(lease *replica.Lease) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastActivity.Store(time.Now().UnixNano())
	s.lease = lease
	s.timer = time.AfterFunc(s.timeout, s.checkIdle)
}

// checkIdle marks the lease as idle if the timeout has passed since the last byte, and rearms the timer
// otherwise.
func (s *idleStream) checkIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil || s.isIdle.Load() {
		return
	}
	if remaining := s.timeout - time.Since(time.Unix(0, s.lastActivity.Load())); remaining > 0 {
		s.timer.Reset(remaining)
		return
	}
	s.lease.MarkIdle()
	s.isIdle.Store(true)
}

// recordActivity notes that a byte passed in either direction, and reactivates an idle stream.
func (s *idleStream) recordActivity() {
	if s == nil {
		return
	}
	s.lastActivity.Store(time.Now().UnixNano())
	if !s.isIdle.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil && s.isIdle.Swap(false) {
		s.lease.MarkActive()
		s.timer.Reset(s.timeout)
	}
}

// stop ends the watch. It must be called before the lease ends.
func (s *idleStream) stop() {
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

// activityWriter reports each write to the caller as activity.
type activityWriter struct {
	http.ResponseWriter
	stream *idleStream
}

func (w *activityWriter) Write(p []byte) (int, error) {
	w.stream.recordActivity()
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w *activityWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// activityReader reports each read as activity.
type activityReader struct {
	io.Reader
	stream *idleStream
}

func (r activityReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.stream.recordActivity()
	}
	return n, err
}
