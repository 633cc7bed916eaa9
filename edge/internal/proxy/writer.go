package proxy

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// deadlineWriter sets a deadline on each write to an HTTP/1 caller. Only writes are timed, so a response may
// be silent for hours.
type deadlineWriter struct {
	http.ResponseWriter
	exchange      *exchange
	control       *http.ResponseController // see controller
	timeout       time.Duration
	deadlineSetAt time.Time // when the current deadline was set; zero: none
	skipDeadline  bool      // the response fits in buffers, so writes never block
}

// controller creates the response's controller on first use. Small responses need none.
func (g *deadlineWriter) controller() *http.ResponseController {
	if g.control == nil {
		g.control = http.NewResponseController(g.ResponseWriter)
	}
	return g.control
}

// maxBufferedBody is the largest body, in bytes, that net/http buffers until the handler returns.
const maxBufferedBody = 2 << 10

// WriteHeader implements http.ResponseWriter. It also decides whether the connection is kept alive.
func (g *deadlineWriter) WriteHeader(status int) {
	if status >= http.StatusOK {
		g.exchange.decideKeepAlive(status)
	}
	g.ResponseWriter.WriteHeader(status)
}

func (g *deadlineWriter) Write(p []byte) (int, error) {
	g.setDeadline()
	return g.ResponseWriter.Write(p)
}

// setDeadline sets the deadline of the next write.
func (g *deadlineWriter) setDeadline() {
	if g.skipDeadline || g.timeout <= 0 {
		return
	}
	// Avoid a deadline update per write.
	if now := time.Now(); now.Sub(g.deadlineSetAt) > min(time.Second, g.timeout/4) {
		if g.controller().SetWriteDeadline(now.Add(g.timeout)) == nil {
			g.deadlineSetAt = now
		}
	}
}

// Unwrap is for http.ResponseController: flush, hijack, deadlines.
func (g *deadlineWriter) Unwrap() http.ResponseWriter { return g.ResponseWriter }

// clearDeadline removes the write deadline before the connection's next request.
func (g *deadlineWriter) clearDeadline() {
	if !g.deadlineSetAt.IsZero() {
		_ = g.controller().SetWriteDeadline(time.Time{}) // fails when the connection is gone
	}
}

// http2Writer limits the duration of each write to an HTTP/2 caller. A write deadline would reset the stream
// even while nothing is being written, so a timer watches the writes instead.
type http2Writer struct {
	http.ResponseWriter
	control    *http.ResponseController
	timeout    time.Duration
	writeStart atomic.Int64 // Unix nanoseconds; 0 if no write is in progress

	mu      sync.Mutex  // guards timer
	timer   *time.Timer // nil before the first write and after the end
	stopped bool
}

func (s *http2Writer) beginWrite() {
	s.writeStart.Store(time.Now().UnixNano())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil && !s.stopped {
		s.timer = time.AfterFunc(s.timeout, s.checkStalled)
	}
}

// checkStalled checks the current write and disconnects a stalled caller.
func (s *http2Writer) checkStalled() {
	remaining := s.timeout
	if since := s.writeStart.Load(); since != 0 {
		remaining -= time.Since(time.Unix(0, since))
		if remaining <= 0 {
			_ = s.control.SetWriteDeadline(time.Unix(1, 0)) // fails on a stream that has ended
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopped {
		s.timer.Reset(remaining)
	}
}

func (s *http2Writer) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	if s.timer != nil {
		s.timer.Stop()
	}
}

func (s *http2Writer) Write(p []byte) (int, error) {
	s.beginWrite()
	defer s.writeStart.Store(0)
	return s.ResponseWriter.Write(p)
}

// FlushError is for http.ResponseController.
func (s *http2Writer) FlushError() error {
	s.beginWrite()
	defer s.writeStart.Store(0)
	return s.control.Flush()
}

// Unwrap is for http.ResponseController: deadlines.
func (s *http2Writer) Unwrap() http.ResponseWriter { return s.ResponseWriter }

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
