package proxy

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// rest stops an idle stream from keeping the function awake (SlimFaas/StreamIdleTimeout). The next
// byte then counts as a new call. A nil rest does nothing.
type rest struct {
	after   time.Duration
	moved   atomic.Int64 // unix nanoseconds of the last byte
	resting atomic.Bool

	mu    sync.Mutex // guards the fields below, and what the lease counts as
	lease *replica.Lease
	timer *time.Timer // nil before begin and after end
}

// begin starts to watch a stream that has just been answered.
func (r *rest) begin(lease *replica.Lease) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moved.Store(time.Now().UnixNano())
	r.lease = lease
	r.timer = time.AfterFunc(r.after, r.look)
}

func (r *rest) look() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer == nil || r.resting.Load() {
		return
	}
	if left := r.after - time.Since(time.Unix(0, r.moved.Load())); left > 0 {
		r.timer.Reset(left)
		return
	}
	r.lease.Rest()
	r.resting.Store(true)
}

// move says that a byte went through, in either direction.
func (r *rest) move() {
	if r == nil {
		return
	}
	r.moved.Store(time.Now().UnixNano())
	if !r.resting.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer != nil && r.resting.Swap(false) {
		r.lease.Stir()
		r.timer.Reset(r.after)
	}
}

// end must be called before the lease ends.
func (r *rest) end() {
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

// movingWriter reports each write to the caller as activity.
type movingWriter struct {
	http.ResponseWriter
	rest *rest
}

func (w *movingWriter) Write(p []byte) (int, error) {
	w.rest.move()
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w *movingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// movingReader reports each read as activity.
type movingReader struct {
	io.Reader
	rest *rest
}

func (r movingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.rest.move()
	}
	return n, err
}
