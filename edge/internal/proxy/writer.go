package proxy

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// guardedWriter bounds each write to an HTTP/1 caller. An answer that is silent for hours is not touched: only writes are timed.
type guardedWriter struct {
	http.ResponseWriter
	exchange *exchange
	control  *http.ResponseController // see controller
	stalled  time.Duration
	set      time.Time // when the current deadline was set; zero: none
	off      bool      // the answer fits into buffers, so writes never block
}

// controller creates the response's controller on first use. Small answers need none.
func (g *guardedWriter) controller() *http.ResponseController {
	if g.control == nil {
		g.control = http.NewResponseController(g.ResponseWriter)
	}
	return g.control
}

// unguarded is the length of bodies that net/http keeps until the handler has returned, in bytes.
const unguarded = 2 << 10

// WriteHeader implements http.ResponseWriter. The head of the answer also says what becomes of the connection.
func (g *guardedWriter) WriteHeader(status int) {
	if status >= http.StatusOK {
		g.exchange.keepOrClose(status)
	}
	g.ResponseWriter.WriteHeader(status)
}

func (g *guardedWriter) Write(p []byte) (int, error) {
	g.arm()
	return g.ResponseWriter.Write(p)
}

// arm sets the deadline of the next write.
func (g *guardedWriter) arm() {
	if g.off || g.stalled <= 0 {
		return
	}
	if now := time.Now(); now.Sub(g.set) > min(time.Second, g.stalled/4) { // not with every chunk of a fast answer
		if g.controller().SetWriteDeadline(now.Add(g.stalled)) == nil {
			g.set = now
		}
	}
}

// Unwrap is for http.ResponseController: flush, hijack, deadlines.
func (g *guardedWriter) Unwrap() http.ResponseWriter { return g.ResponseWriter }

// clear removes the write deadline before the connection's next request.
func (g *guardedWriter) clear() {
	if !g.set.IsZero() {
		_ = g.controller().SetWriteDeadline(time.Time{}) // fails when the connection is gone
	}
}

// streamWriter bounds each write to an HTTP/2 caller. A deadline of such a stream ends the stream
// even if nothing is being written, so the writes are watched instead.
type streamWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	stalled time.Duration
	since   atomic.Int64 // unix nanoseconds when the write under way began; 0: none is

	mu    sync.Mutex  // guards timer
	timer *time.Timer // nil before the first write and after the end
	over  bool
}

func (s *streamWriter) begin() {
	s.since.Store(time.Now().UnixNano())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil && !s.over {
		s.timer = time.AfterFunc(s.stalled, s.look)
	}
}

// look checks the current write and disconnects a stalled caller.
func (s *streamWriter) look() {
	left := s.stalled
	if since := s.since.Load(); since != 0 {
		left -= time.Since(time.Unix(0, since))
		if left <= 0 {
			_ = s.control.SetWriteDeadline(time.Unix(1, 0)) // fails on a stream that has ended
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.over {
		s.timer.Reset(left)
	}
}

func (s *streamWriter) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = true
	if s.timer != nil {
		s.timer.Stop()
	}
}

func (s *streamWriter) Write(p []byte) (int, error) {
	s.begin()
	defer s.since.Store(0)
	return s.ResponseWriter.Write(p)
}

// FlushError is for http.ResponseController.
func (s *streamWriter) FlushError() error {
	s.begin()
	defer s.since.Store(0)
	return s.control.Flush()
}

// Unwrap is for http.ResponseController: deadlines.
func (s *streamWriter) Unwrap() http.ResponseWriter { return s.ResponseWriter }

// buffers keeps copy buffers of 32 KiB.
type buffers struct{ pool sync.Pool }

func (b *buffers) take() *[]byte {
	if p, ok := b.pool.Get().(*[]byte); ok {
		return p
	}
	p := make([]byte, 32<<10)
	return &p
}

func (b *buffers) give(p *[]byte) { b.pool.Put(p) }
