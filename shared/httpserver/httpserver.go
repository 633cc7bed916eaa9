package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/util/timescale"
)

// Default limits and timeouts.
const (
	// HeaderTimeout is how long a client may take to send its headers, or for the TLS handshake, from their
	// first byte on.
	HeaderTimeout = 5 * time.Second
	// IdleTimeout is how long a connection without a request stays open, unless Options say otherwise.
	IdleTimeout = 60 * time.Second
	// MaxHeaderBytes is the default size limit of a request header.
	MaxHeaderBytes = 16 << 10
	// defaultMaxStreams is how many requests an HTTP/2 client may have open on one connection, unless Options
	// say otherwise.
	defaultMaxStreams = 250
	// By default, an HTTP/2 peer that is silent for pingIdleTime is pinged. Its connection is closed if it
	// does not respond within pingTimeout, or accepts no data for http2WriteByteTimeout.
	pingIdleTime          = 15 * time.Second
	pingTimeout           = 5 * time.Second
	http2WriteByteTimeout = 10 * time.Second
	// http2MaxFrameBytes is the size of the largest frame that a server with a StreamWindow accepts. Each connection
	// keeps a buffer for the largest one that it has received. The value is the protocol's default.
	http2MaxFrameBytes = 16 << 10
	// shutdownIdleDelay is how long a server that is shutting down must have had no request in progress before
	// it closes its connections.
	shutdownIdleDelay = 100 * time.Millisecond
)

// Options configures a Server.
type Options struct {
	Name    string // names the listener in logs and errors, such as "public" or "admin"
	Handler http.Handler
	Log     *slog.Logger
	// MaxHeaderBytes limits the size of a request header; 0 means 16 KiB. HTTP/1 allows 4 KiB more, and
	// HTTP/2 counts 32 extra bytes per field.
	MaxHeaderBytes int
	// IdleTimeout is how long a connection without a request stays open; 0 means 60 s.
	IdleTimeout time.Duration
	// BodyDeadline, if set, limits how slowly an HTTP/1 request body may arrive while a handler reads it or the server
	// discards it. Nothing is measured before the first read. A handler that sets or clears the read deadline replaces
	// the limit until it returns.
	BodyDeadline BodyDeadlineFunc
	// MaxStreams is how many requests one HTTP/2 connection may have open; 0 means 250.
	MaxStreams int
	// StreamWindow, if set, is how many bytes of a request body an HTTP/2 client may send before the handler reads
	// them. The connection's window then covers all streams, so a body that nobody reads never blocks another, and the
	// handler must limit how many it leaves unread. With 0, all streams of a connection share 1 MiB.
	StreamWindow int
	// MeterHTTP2, if set, wraps the socket of each HTTP/2 connection, below TLS. With HTTP2Meter, a handler can count
	// and pause the input that it leaves unread.
	MeterHTTP2 func(socket io.Reader) io.Reader
	// PeerSilence is the timeout for an unresponsive HTTP/2 peer, such as a suspended process. The connection
	// is closed if the peer accepts no data, or leaves a ping unacknowledged, for this long. Zero means 10 s
	// and 5 s respectively; a negative value means no limit.
	PeerSilence time.Duration
	// SlidingWriteDeadlines makes the write deadline of a connection limit how long its client may accept no output,
	// however long a write takes. A blocked write continues only once a third of the socket's buffer is free, which
	// takes a slow reader minutes. It has an effect only on Linux.
	SlidingWriteDeadlines bool
	// HTTP1Only disables HTTP/2.
	HTTP1Only bool
	// MaxConns limits the number of open connections; 0 means no limit. A connection over the limit evicts
	// one that has never sent a request, or else the longest idle one, or is closed itself if there is neither.
	// Upgraded connections do not count.
	MaxConns int
	// MaxPerAddress limits the open connections of one client address (for IPv6, one /64) in the same way; 0
	// means no limit. Unlimited, if set, reports whether an address is exempt.
	MaxPerAddress int
	Unlimited     func(netip.Addr) bool
	// Plain enables the fast path, which serves simple ("plain") HTTP/1.1 requests at less than half the cost
	// of net/http's server. Nearly all requests are simple; a connection is handed over to net/http for
	// those that are not. The name does not mean plaintext: the fast path also serves TLS.
	Plain bool
	// Parking, if set, is the event loop that takes over fast path connections whose handler has called
	// MarkDetachable. To "park" a connection is to detach it from its goroutine and move it there. The server
	// takes the connections back when it shuts down. TLS connections are never parked.
	Parking EventLoop
	// TLS, if set, makes the server accept only TLS connections.
	TLS *tls.Config
	// AdoptsConns makes the server serve the connections that are passed to Adopt.
	AdoptsConns bool
	// Tag is the ConnTag of the connections of the server's own listener. It cannot be combined with Parking.
	Tag any
	// Retirement, if set, lets the server retire connections before it shuts down. Handlers must then flush and hijack
	// through http.ResponseController.
	Retirement *Retirement
	// WaitsForHijacked makes the shutdown wait for the handlers of hijacked connections too.
	WaitsForHijacked bool
	// ConnContext, when set, derives the context of each connection, as in http.Server.
	ConnContext func(ctx context.Context, c net.Conn) context.Context
}

// Server is one listener and its http.Server. Call New, Listen and Run once each, in that order.
type Server struct {
	options       Options
	httpServer    *http.Server
	listener      *drainingListener
	adopted       *adoptionListener
	baseCtx       context.Context // parent of all request contexts
	abortRequests context.CancelFunc
	conns         *connTracker
	silentTimeout time.Duration // silentConnTimeout, except in tests

	fast            *fastPath // set by Run
	isRetiring      atomic.Bool
	netHTTPHandlers atomic.Int64 // handlers that net/http is running

	// simulatedListener replaces the socket of listener on the in-memory network of a test; see runSimulated.
	simulatedListener net.Listener
}

// New returns a server that is not listening yet.
func New(o Options) *Server {
	if o.MaxHeaderBytes == 0 {
		o.MaxHeaderBytes = MaxHeaderBytes
	}
	if o.IdleTimeout == 0 {
		o.IdleTimeout = IdleTimeout
	}
	if o.MaxStreams == 0 {
		o.MaxStreams = defaultMaxStreams
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(o.TLS != nil && !o.HTTP1Only)
	protocols.SetUnencryptedHTTP2((o.TLS == nil || o.AdoptsConns) && !o.HTTP1Only)
	// Request contexts are canceled when the drain times out, so that no handler outlives Run by much.
	root, abort := context.WithCancel(context.Background())
	s := &Server{
		options:       o,
		baseCtx:       root,
		abortRequests: abort,
		conns:         newConnTracker(o.MaxConns, o.MaxPerAddress, o.Unlimited),
		adopted:       newAdoptionListener(),
		silentTimeout: timescale.Of(silentConnTimeout),
	}
	s.httpServer = &http.Server{
		Handler:           http.HandlerFunc(s.handleNetHTTP),
		ConnState:         s.setConnState,
		ReadHeaderTimeout: HeaderTimeout,
		IdleTimeout:       o.IdleTimeout,
		MaxHeaderBytes:    o.MaxHeaderBytes,
		// The size limits a header. net/http would also refuse over 500 values, such as the cookies of HTTP/2.
		MaxHeaderValueCount: o.MaxHeaderBytes,
		// With priorities, one download can starve another until the edge takes it for stalled.
		DisableClientPriority: true,
		Protocols:             &protocols,
		TLSConfig:             o.TLS.Clone(), // cloned because net/http modifies it for HTTP/2
		HTTP2:                 o.http2Config(),
		ErrorLog:              slog.NewLogLogger(o.Log.With("listener", o.Name).Handler(), slog.LevelDebug),
		BaseContext:           func(net.Listener) context.Context { return root },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			ctx = withConn(ctx, c)
			if o.ConnContext != nil {
				ctx = o.ConnContext(ctx, c)
			}
			return ctx
		},
	}
	return s
}

func (o *Options) http2Config() *http.HTTP2Config {
	c := &http.HTTP2Config{
		MaxConcurrentStreams: o.MaxStreams,
		SendPingTimeout:      pingIdleTime,
		PingTimeout:          pingTimeout,
		WriteByteTimeout:     http2WriteByteTimeout,
	}
	if o.StreamWindow > 0 {
		c.MaxReceiveBufferPerStream = o.StreamWindow
		// One window more, because net/http returns small amounts of the connection's window late.
		c.MaxReceiveBufferPerConnection = int(min(int64(o.MaxStreams+1)*int64(o.StreamWindow), math.MaxInt32))
		c.MaxReadFrameSize = http2MaxFrameBytes
	}
	switch {
	case o.PeerSilence < 0:
		// TCP keep-alive still detects dead hosts.
		c.SendPingTimeout = 0
		c.PingTimeout = 0
		c.WriteByteTimeout = 0
	case o.PeerSilence > 0:
		c.PingTimeout = o.PeerSilence
		c.WriteByteTimeout = o.PeerSilence
	}
	return c
}

// Conns returns the number of open connections, and the number closed so far to stay within a connection
// limit.
func (s *Server) Conns() (open int, evicted uint64) { return s.conns.stats() }

// Listen opens the listener. It is separate from Run so that a port in use fails the program's startup.
// Connections wait in the backlog until Run is called.
func (s *Server) Listen(ctx context.Context, addr string) error {
	if socket.IsSimulated() {
		return s.listenSimulated(ctx, addr)
	}
	l, err := s.options.listenConfig().Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("listening for %s on %s: %w", s.options.Name, addr, err)
	}
	s.listener = &drainingListener{TCPListener: l.(*net.TCPListener), tag: s.options.Tag}
	return nil
}

// Addr returns the listener's address with the actual port, or nil before Listen.
func (s *Server) Addr() net.Addr {
	if s.simulatedListener != nil {
		return s.simulatedListener.Addr()
	}
	if s.listener == nil {
		return nil
	}
	return s.listener.Addr()
}

// Run serves until ctx is done. It then accepts the connections in the backlog, closes the listener, and
// gives requests in progress up to drainTimeout to finish before it aborts them. It returns an error if it
// had to abort requests, and returns immediately if serving fails.
//
// The code that calls Run is responsible for what precedes the shutdown (failing readiness, waiting for load
// balancers), and for closing hijacked connections.
func (s *Server) Run(ctx context.Context, drainTimeout time.Duration) error {
	defer s.abortRequests()
	defer func() { _ = s.adopted.Close() }()
	if s.listener == nil {
		return fmt.Errorf("serving %s: not listening", s.options.Name)
	}
	if s.simulatedListener != nil {
		return s.runSimulated(ctx, drainTimeout)
	}
	runningServers.Store(s, nil)
	defer runningServers.Delete(s)
	monitorCtx, stopMonitor := context.WithCancel(context.WithoutCancel(ctx))
	var monitor sync.WaitGroup
	monitor.Go(func() { s.conns.monitor(monitorCtx, s.options.IdleTimeout) })
	defer monitor.Wait()
	defer stopMonitor()
	serveResult := make(chan error, 1)
	fast := newFastPath(s)
	s.fast = fast
	defer fast.stopHandovers()
	defer fast.recallDetached()
	go func() { serveResult <- s.httpServer.Serve(fast) }()
	select {
	case err := <-serveResult:
		return fmt.Errorf("serving %s: %w", s.options.Name, err)
	case <-ctx.Done():
	}
	s.listener.startDrain()
	_ = s.adopted.Close()
	drainCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	fast.finishHandovers(drainCtx)
	serveErr := <-serveResult
	s.awaitFirstRequests(drainCtx)
	s.closeIdleConns(drainCtx)
	var idleCloser sync.WaitGroup
	idleCloser.Go(func() { s.closeConnsWhenServerIdle(drainCtx) })
	err := s.httpServer.Shutdown(drainCtx)
	if waitErr := fast.wait(drainCtx); err == nil {
		err = waitErr
	}
	if s.options.WaitsForHijacked {
		s.awaitHijacked(drainCtx)
	}
	s.listener.lingerer.wait(drainCtx)
	cancel()
	idleCloser.Wait()
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.abortDrain(drainTimeout)
	}
	if err == nil && !errors.Is(serveErr, errListenerClosed) {
		err = fmt.Errorf("serving %s: %w", s.options.Name, serveErr)
	}
	return err
}

// abortDrain ends the requests that have outlasted drainTimeout, and returns the error for Run.
func (s *Server) abortDrain(drainTimeout time.Duration) error {
	s.abortRequests()
	_ = s.httpServer.Close()
	return fmt.Errorf("draining %s: aborted requests still in progress after %v", s.options.Name, drainTimeout)
}

// handleNetHTTP is the handler of net/http's server.
func (s *Server) handleNetHTTP(w http.ResponseWriter, r *http.Request) {
	s.netHTTPHandlers.Add(1)
	defer s.netHTTPHandlers.Add(-1)
	if s.options.Plain && s.fast != nil && r.ProtoMajor == 1 {
		if c := requestConn(r); c.upload != nil {
			s.serveContinuedUpload(w, r, c)
			return
		}
		if s.fast.takeBack(w, r) {
			return
		}
	}
	s.handle(w, r)
}

// handle serves a request with the configured handler.
func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	s.handleWith(s.options.Handler, w, r)
}

// handleWith wraps handler. During shutdown it adds "Connection: close", and skips a request whose
// connection was closed as it arrived, because the client could never learn its outcome.
func (s *Server) handleWith(handler http.Handler, w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 {
		if s.options.Plain {
			growStack()
		}
		if c := requestConn(r); c != nil && !c.isHTTP2.Load() {
			c.isHTTP2.Store(true)
			limitUnsentBytes(c)
		}
	}
	removeImpliedCacheControl(r.Header)
	if s.listener.draining.Load() {
		if c := requestConn(r); c != nil && c.closed.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.Header["Upgrade"] == nil {
			w.Header().Set("Connection", "close")
		}
	}
	// BodyOf returns the body only if the fast path has buffered all of it. Any other body is streamed from
	// the connection, and the handler may leave part of it unread.
	var bodySource *conn
	if r.ContentLength != 0 && r.ProtoMajor == 1 && http1.BodyOf(r) == nil {
		bodySource = requestConn(r)
	}
	if bodySource != nil {
		defer bodySource.bodyDeadline.resume() // net/http discards the body after a panic too
	}
	w = s.withRetirement(w, r)
	handler.ServeHTTP(w, r)
	if retiring, ok := w.(*retiringWriter); ok {
		retiring.begin() // in case the handler has written nothing
	}
	if bodySource != nil {
		bodySource.peerMayStillSend.Store(true) // until the next request begins
	}
}

// growStack gives the goroutine of an HTTP/2 stream, which is new, the stack that a proxy needs. The runtime
// would otherwise double the stack several times, and copy and adjust a deep chain of frames each time.
//
//go:noinline
func growStack() {
	var frame [10 << 10]byte
	runtime.KeepAlive(&frame)
}

// closeIdleConns closes the idle HTTP/1 connections that have no unread input. It repeats that every
// millisecond, up to maxChecks times, until it finds no idle one left. It must run before
// http.Server.Shutdown, which closes idle connections without checking for input.
func (s *Server) closeIdleConns(ctx context.Context) {
	const maxChecks = 50
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range maxChecks {
		if s.conns.closeAndCountIdleHTTP1() == 0 {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// awaitFirstRequests waits until the first requests of newly accepted connections are being served. After
// Shutdown, net/http would read such a request and close the connection without a response.
func (s *Server) awaitFirstRequests(ctx context.Context) {
	// net/http reports a connection as active slightly before it checks whether Shutdown has begun, so
	// several checks in a row must find no connection that is waiting.
	const requiredChecks = 4
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for passedChecks := 0; passedChecks < requiredChecks; passedChecks++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if s.conns.expectsFirstRequest() {
			passedChecks = -1
		}
	}
}

// closeConnsWhenServerIdle runs during shutdown. Once no request has been in progress for shutdownIdleDelay,
// it closes the connections that have no unread input; a request that arrives at that moment is still served.
// Otherwise net/http would keep each idle HTTP/2 connection open for a second after its GOAWAY.
func (s *Server) closeConnsWhenServerIdle(ctx context.Context) {
	const requiredChecks = 5
	tick := time.NewTicker(shutdownIdleDelay / requiredChecks)
	defer tick.Stop()
	for idleChecks := 0; idleChecks < requiredChecks; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		idleChecks++
		// Restart the wait if a request is in progress, or if a connection was left open because of unread
		// input.
		if !s.conns.hasNoRequests() || (idleChecks == requiredChecks && s.conns.closeWithoutRequestOrInput() > 0) {
			idleChecks = 0
		}
	}
}

// Close releases a server on which Run will not be called.
func (s *Server) Close() {
	_ = s.adopted.Close()
	s.abortRequests()
	if s.simulatedListener != nil {
		_ = s.simulatedListener.Close()
	} else if s.listener != nil {
		_ = s.listener.Close()
	}
}
