package proxy

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
)

// deadlineWriter sets a deadline on each write to an HTTP/1 caller. Only writes are timed, so a response may
// be silent for hours.
type deadlineWriter struct {
	http.ResponseWriter
	exchange         *exchange
	cachedController *http.ResponseController // created lazily by controller
	timeout          time.Duration
	deadlineSetAt    time.Time // when the current deadline was set; zero: none
	skipDeadline     bool      // the response fits in buffers, so writes never block
}

// controller creates the response's controller on first use. Small responses need none.
func (w *deadlineWriter) controller() *http.ResponseController {
	if w.cachedController == nil {
		w.cachedController = http.NewResponseController(w.ResponseWriter)
	}
	return w.cachedController
}

// maxBufferedBodyBytes is the largest body, in bytes, that net/http buffers until the handler returns.
const maxBufferedBodyBytes = 2 << 10

// WriteHeader implements http.ResponseWriter. It also decides whether the connection is kept alive.
func (w *deadlineWriter) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.exchange.decideKeepAlive(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *deadlineWriter) Write(p []byte) (int, error) {
	w.setDeadline()
	return w.ResponseWriter.Write(p)
}

// setDeadline sets the deadline of the next write.
func (w *deadlineWriter) setDeadline() {
	if w.skipDeadline || w.timeout <= 0 {
		return
	}
	// Avoid a deadline update per write.
	if now := time.Now(); now.Sub(w.deadlineSetAt) > min(time.Second, w.timeout/4) {
		if w.controller().SetWriteDeadline(now.Add(w.timeout)) == nil {
			w.deadlineSetAt = now
		}
	}
}

// Unwrap is for http.ResponseController: flush, hijack, deadlines.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// clearDeadline removes the write deadline before the connection's next request.
func (w *deadlineWriter) clearDeadline() {
	if !w.deadlineSetAt.IsZero() {
		_ = w.controller().SetWriteDeadline(time.Time{}) // fails when the connection is gone
	}
}

// http2TimeoutWriter limits the duration of each write to an HTTP/2 caller. A write deadline would reset the stream
// even while nothing is being written, so a timer watches the writes instead.
type http2TimeoutWriter struct {
	http.ResponseWriter
	controller     *http.ResponseController
	timeout        time.Duration
	writeStartedAt atomic.Int64 // Unix nanoseconds; 0 if no write is in progress

	mu        sync.Mutex  // guards timer and isStopped
	timer     *time.Timer // nil before the first write and after the end
	isStopped bool
}

func (w *http2TimeoutWriter) beginWrite() {
	w.writeStartedAt.Store(time.Now().UnixNano())
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil && !w.isStopped {
		w.timer = time.AfterFunc(w.timeout, w.checkStalled)
	}
}

// checkStalled checks the current write and disconnects a stalled caller.
func (w *http2TimeoutWriter) checkStalled() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isStopped {
		return // the controller must not be used after the handler has returned
	}
	remaining := w.timeout
	if startedAt := w.writeStartedAt.Load(); startedAt != 0 {
		remaining -= time.Since(time.Unix(0, startedAt))
		if remaining <= 0 {
			// A deadline in the past interrupts the blocked write and resets the stream.
			_ = w.controller.SetWriteDeadline(time.Unix(1, 0)) // fails on a stream that has ended
			return
		}
	}
	w.timer.Reset(remaining)
}

func (w *http2TimeoutWriter) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isStopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
}

func (w *http2TimeoutWriter) Write(p []byte) (int, error) {
	w.beginWrite()
	defer w.writeStartedAt.Store(0)
	return w.ResponseWriter.Write(p)
}

// FlushError is for http.ResponseController.
func (w *http2TimeoutWriter) FlushError() error {
	w.beginWrite()
	defer w.writeStartedAt.Store(0)
	return w.controller.Flush()
}

// Unwrap is for http.ResponseController: deadlines.
func (w *http2TimeoutWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// liftDefaultTimeoutForGRPC returns w without its timeout if resp is a gRPC response and nobody has set that timeout.
// gRPC clients return their window in large steps, so a write may block for minutes while the caller reads steadily.
func (f *Forwarder) liftDefaultTimeoutForGRPC(
	w http.ResponseWriter, x *exchange, resp *http.Response,
) http.ResponseWriter {
	timed, ok := w.(*http2TimeoutWriter)
	if ok && resp.ProtoMajor == 2 && grpcwire.HasContentType(resp.Header) && !f.hasExplicitIdleTimeout(x) {
		return timed.ResponseWriter
	}
	return w
}

// hasExplicitIdleTimeout reports whether CallerIdleTimeout is set, for the edge or for the function.
func (f *Forwarder) hasExplicitIdleTimeout(x *exchange) bool {
	return f.CallerIdleTimeoutIsExplicit || x.lease.Function.Spec().CallerIdleTimeout != 0
}

// bufferPool recycles 32 KiB copy buffers.
type bufferPool struct{ pool sync.Pool }

func (b *bufferPool) get() *[]byte {
	if p, ok := b.pool.Get().(*[]byte); ok {
		return p
	}
	p := make([]byte, 32<<10)
	return &p
}

func (b *bufferPool) put(p *[]byte) { b.pool.Put(p) }
