package httpserver

import (
	"context"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// Retirement says when a server asks its clients to reconnect. It retires an HTTP/1 connection by sending
// "Connection: close" with a response. Unlike the closing of an idle connection, that cannot cross the next request.
type Retirement struct {
	// MaxAge retires each HTTP/1 connection at a random age between half of it and all of it. Zero means never.
	MaxAge time.Duration
	// MaxAgeHTTP2 does the same for HTTP/2, with a GOAWAY. That refuses the requests that are on their way.
	MaxAgeHTTP2 time.Duration
	// Exempts, if set, reports whether a request ties state to its connection, which is then kept until the shutdown.
	Exempts func(*http.Request) bool
	// Postpones, if set, reports whether this is a bad moment to reconnect. A connection is then retired for its age
	// only once it has reached all of MaxAge or MaxAgeHTTP2.
	Postpones func() bool
}

// RetireConns retires all present and future HTTP/1 connections with their next response. Call it some time before the
// shutdown. It requires Options.Retirement.
func (s *Server) RetireConns() { s.isRetiring.Store(true) }

// connAge is what decides when a connection is retired.
type connAge struct {
	openedAt time.Time
	jitter   float64 // from 0 to 1
}

func (a connAge) exceeds(maxAge time.Duration, now time.Time) bool {
	return maxAge > 0 && now.Sub(a.openedAt) >= maxAge-time.Duration(a.jitter*float64(maxAge/2))
}

// isDue reports whether a connection is to be retired for its age.
func (r *Retirement) isDue(age connAge, maxAge time.Duration, now time.Time) bool {
	if !age.exceeds(maxAge, now) {
		return false
	}
	return now.Sub(age.openedAt) >= maxAge || r.Postpones == nil || !r.Postpones()
}

// mustRetire reports whether a response that begins now must be the last one of an HTTP/1 connection.
func (s *Server) mustRetire(c *conn, now time.Time) bool {
	rule := s.options.Retirement
	return rule != nil && (s.isRetiring.Load() || rule.isDue(c.age, rule.MaxAge, now)) && !c.isExempt.Load()
}

// MustRetire reports whether a response that begins now must close the connection. An event loop must leave the
// requests that Retirement.Exempts matches to the server.
func (d *DetachedConn) MustRetire(now time.Time) bool {
	return d.fastPath.server.mustRetire(d.conn, now)
}

// withRetirement returns the writer for the response to r, which retires the connection if that is due.
func (s *Server) withRetirement(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
	rule := s.options.Retirement
	if rule == nil || (r.ProtoMajor == 2 && rule.MaxAgeHTTP2 == 0) {
		return w
	}
	c := requestConn(r)
	if c == nil {
		return w
	}
	if rule.Exempts != nil && rule.Exempts(r) {
		c.isExempt.Store(true)
	}
	if r.ProtoMajor == 2 {
		if rule.isDue(c.age, rule.MaxAgeHTTP2, time.Now()) && !c.isExempt.Load() {
			w.Header().Set("Connection", "close") // net/http sends GOAWAY instead
		}
		return w
	}
	if fast, ok := r.Context().(*requestContext); ok {
		fast.writer = retiringWriter{ResponseWriter: w, server: s, conn: c}
		return &fast.writer
	}
	return &retiringWriter{ResponseWriter: w, server: s, conn: c}
}

// retiringWriter decides about the connection when the response begins, which may be long after the request did.
type retiringWriter struct {
	http.ResponseWriter
	server   *Server
	conn     *conn
	hasBegun bool
}

func (w *retiringWriter) begin() {
	if w.hasBegun {
		return
	}
	w.hasBegun = true
	if w.server.mustRetire(w.conn, time.Now()) {
		w.Header().Set("Connection", "close")
	}
}

// WriteHeader implements http.ResponseWriter.
func (w *retiringWriter) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.begin()
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *retiringWriter) Write(p []byte) (int, error) {
	w.begin()
	return w.ResponseWriter.Write(p)
}

// FlushError is for http.ResponseController.
func (w *retiringWriter) FlushError() error {
	w.begin()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (w *retiringWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// BaseWriter returns the writer that http.MaxBytesReader needs, given the one that a Server has passed to its handler.
func BaseWriter(w http.ResponseWriter) http.ResponseWriter {
	if retiring, ok := w.(*retiringWriter); ok {
		return retiring.ResponseWriter
	}
	return w
}

// OpenRequests returns the number of requests in progress, including those whose handler is serving a hijacked
// connection. It visits every connection.
func (s *Server) OpenRequests() int {
	onFastPath := s.conns.filter(func(c *conn) bool { return c.state == http.StateActive && c.onFastPath.Load() })
	return len(onFastPath) + int(s.netHTTPHandlers.Load())
}

// awaitHijacked waits for the handlers that remain after http.Server.Shutdown.
func (s *Server) awaitHijacked(ctx context.Context) {
	for s.netHTTPHandlers.Load() > 0 && notify.Sleep(ctx, monitorInterval) {
	}
}
