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
func (r *idleStream) start(lease *replica.Lease) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastActivity.Store(time.Now().UnixNano())
	r.lease = lease
	r.timer = time.AfterFunc(r.timeout, r.checkIdle)
}

// checkIdle marks the lease as idle if the timeout has passed since the last byte, and rearms the timer
// otherwise.
func (r *idleStream) checkIdle() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer == nil || r.isIdle.Load() {
		return
	}
	if remaining := r.timeout - time.Since(time.Unix(0, r.lastActivity.Load())); remaining > 0 {
		r.timer.Reset(remaining)
		return
	}
	r.lease.MarkIdle()
	r.isIdle.Store(true)
}

// recordActivity notes that a byte passed in either direction, and reactivates an idle stream.
func (r *idleStream) recordActivity() {
	if r == nil {
		return
	}
	r.lastActivity.Store(time.Now().UnixNano())
	if !r.isIdle.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer != nil && r.isIdle.Swap(false) {
		r.lease.MarkActive()
		r.timer.Reset(r.timeout)
	}
}

// stop ends the watch. It must be called before the lease ends.
func (r *idleStream) stop() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer != nil {
		r.timer.Stop()
		r.timer = nil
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
