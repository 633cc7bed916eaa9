package httpserver

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// The sizes, in bytes, that apply to the fast path, which serves simple HTTP/1.1 requests without net/http's server.
const (
	// FastPathBufferSize is the size of a connection's read buffer.
	FastPathBufferSize = 4 << 10
	// MaxFastPathRequestBytes is the size of the largest request, including its header. One that exceeds the read
	// buffer borrows a larger buffer. A request that arrives slowly is served by net/http. So is one that is larger
	// still, which is called an upload, unless an event loop streams its body.
	MaxFastPathRequestBytes = 16 << 10
)

// fastPath serves simple requests (common HTTP/1.1 requests that are complete in memory; see
// http1.ReadRequest) with the server's handler, bypassing net/http's server. At the first request that is not
// simple, a connection is handed over to net/http together with the bytes already read, until takeBack
// returns it. fastPath is also the net.Listener from which net/http accepts those connections.
//
// Every connection starts here. Without Options.Plain, it is handed over at the first byte of its first request.
type fastPath struct {
	*drainingListener
	server           *Server
	tlsConfig        *tls.Config       // nil without TLS
	baseCtx          context.Context   // parent of all request contexts
	handovers        chan acceptResult // what Accept returns to net/http
	handoversStopped chan struct{}     // closed by stopHandovers
	stopHandovers    func()
	acceptGoroutine  sync.WaitGroup
	connGoroutines   sync.WaitGroup
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func newFastPath(s *Server) *fastPath {
	p := &fastPath{
		drainingListener: s.listener,
		server:           s,
		baseCtx:          s.baseCtx,
		handovers:        make(chan acceptResult),
		handoversStopped: make(chan struct{}),
		tlsConfig:        s.options.fastPathTLSConfig(),
	}
	s.httpServer.TLSConfig = p.tlsConfig.Clone() // Serve sets up HTTP/2 only if this offers it
	p.stopHandovers = sync.OnceFunc(func() { close(p.handoversStopped) })
	p.acceptGoroutine.Go(p.acceptFromListener)
	if s.options.AdoptsConns {
		p.acceptGoroutine.Go(func() { p.acceptLoop(s.adopted) })
	}
	return p
}

// Accept implements net.Listener. It returns the connections that are handed over to net/http.
func (p *fastPath) Accept() (net.Conn, error) {
	select {
	case result := <-p.handovers:
		return result.conn, result.err
	case <-p.handoversStopped:
		return nil, errListenerClosed
	}
}

// acceptLoop accepts connections until the listener is closed. It passes errors on to net/http, which decides
// whether to retry.
func (p *fastPath) acceptLoop(listener net.Listener) {
	for {
		c, err := listener.Accept()
		switch {
		case errors.Is(err, errListenerClosed):
			return
		case err != nil:
			if !p.sendToNetHTTP(nil, err) || errors.Is(err, net.ErrClosed) {
				return
			}
		default:
			tracked := c.(*conn) // both listeners return only this type
			if p.tlsConfig != nil && !tracked.skipsTLS {
				tracked.tls = p.newTLSStream(tracked)
			}
			p.server.conns.setState(tracked, http.StateNew)
			p.connGoroutines.Go(func() { p.serve(tracked, nil) })
		}
	}
}

// sendToNetHTTP makes Accept return c and err. It returns false if handovers have stopped.
func (p *fastPath) sendToNetHTTP(c net.Conn, err error) bool {
	select {
	case p.handovers <- acceptResult{c, err}:
		return true
	case <-p.handoversStopped:
		return false
	}
}

// serve serves c until it is handed over to net/http, detached (moved to the EventLoop) or closed.
// finishRequest, if not nil, completes the request that was in progress when the event loop gave the
// connection back.
func (p *fastPath) serve(c *conn, finishRequest func(context.Context, *conn) (reusable bool)) {
	handedOver := false
	defer func() {
		// As in net/http, only an unwrapped ErrAbortHandler suppresses the log line.
		//nolint:errorlint // as in net/http, only the unwrapped error counts
		if panicValue := recover(); panicValue != nil && panicValue != http.ErrAbortHandler {
			p.server.httpServer.ErrorLog.Printf("http: panic serving %v: %v\n%s", c.RemoteAddr(), panicValue, debug.Stack())
		}
		if !handedOver {
			_ = c.stream().Close()
			p.server.setConnState(c, http.StateClosed)
		}
	}()
	c.writeDeadline.isEnabled = p.server.options.SlidingWriteDeadlines
	c.onFastPath.Store(true)
	switch {
	case c.servedOnFastPath: // back from the event loop or from net/http
	case c.tls != nil:
		if !p.openTLS(c) {
			return
		}
		if !p.server.options.Plain || !c.tls.speaksHTTP1() {
			handedOver = p.handOverUnread(c, c.tls.Conn)
			return
		}
		// The read below fails if the connection is closed.
		_ = c.SetReadDeadline(time.Now().Add(p.server.httpServer.ReadHeaderTimeout))
	case !p.server.options.Plain:
		handedOver = p.awaitFirstByte(c) && p.handOverUnread(c, c)
		return
	default: // the first read serves or hands over whatever arrives
		_ = c.SetReadDeadline(time.Now().Add(p.server.silentTimeout))
	}
	c.useRawSyscalls()
	if c.upload != nil {
		handedOver = p.handOverToNetHTTP(c, nil)
		return
	}
	ctx := p.server.httpServer.ConnContext(p.baseCtx, c.stream())
	if finishRequest != nil {
		if !finishRequest(ctx, c) {
			return
		}
		p.server.conns.setState(c, http.StateIdle)
	}
	handedOver = p.serveRequests(ctx, c)
}

// serveRequests serves the simple requests of a connection. It reports whether net/http or the event loop now
// owns the connection.
func (p *fastPath) serveRequests(ctx context.Context, c *conn) (handedOver bool) {
	remoteAddr := c.RemoteAddr().String()
	var buffer readBuffer
	defer buffer.release()
	var parser *http1.RequestParser // nil unless the last request's memory may be reused; see MarkDetachable
	var w *http1.ResponseWriter     // likewise
	for {
		input, err := buffer.readFrom(c.stream())
		if err != nil {
			return false
		}
		input = c.crlfSkipper.skip(input)
		if len(input) == 0 {
			p.server.conns.setState(c, http.StateIdle) // only line ends arrived
			continue
		}
		reqCtx := &requestContext{Context: ctx, conn: c}
		if parser == nil {
			parser = &http1.RequestParser{AllowClose: true, MaxHeaderBytes: p.maxHeaderBytes()}
			w = http1.NewResponseWriter(c.stream(), &p.draining)
		}
		r, size, input := p.readRequest(reqCtx, parser, input)
		if r == nil {
			return p.awaitRequestStart(c, &input) && p.handOverToNetHTTP(c, input)
		}
		p.server.conns.setState(c, http.StateActive)
		if !c.servedOnFastPath {
			c.servedOnFastPath = true
			_ = c.SetReadDeadline(time.Time{}) // from now on connTracker enforces the idle timeout
		}
		r.RemoteAddr, r.TLS = remoteAddr, c.tlsState()
		c.detachable = false
		buffer.holdsBody = buffer.holdsBody || r.ContentLength > 0
		if len(input) == 0 {
			buffer.release() // the request may wait long for its function
		}
		c.crlfSkipper = crlfSkipperAfter(r.Method)
		if !serveRequest(w, r, reqCtx, p.server.handle) {
			return false
		}
		if c.detachable && size <= FastPathBufferSize {
			w.Reset()
		} else {
			// The handler may have kept them, or they hold too much for an idle connection.
			parser = nil
			w = nil
		}
		input = c.crlfSkipper.skip(input)
		if len(input) > 0 {
			return p.awaitRequestStart(c, &input) && p.handOverToNetHTTP(c, input)
		}
		p.server.conns.setState(c, http.StateIdle)
		if p.server.options.Parking != nil && c.tls == nil && c.detachBackoff.countRequest(c.detachable) &&
			!p.draining.Load() && len(c.readAhead) == 0 {
			if detached := p.detach(ctx, c, remoteAddr); detached != nil {
				p.server.options.Parking.Park(detached)
				return true
			}
		}
	}
}

// crlfSkipper skips the line ends that old clients send after the body of a POST (RFC 9112 §2.2). Like
// net/http, it skips up to four such bytes, however they are split across reads.
type crlfSkipper struct{ maxBytes, skippedBytes int }

// crlfSkipperAfter returns the skipper for the input that follows a request with the given method.
func crlfSkipperAfter(method string) crlfSkipper {
	if method == http.MethodPost {
		return crlfSkipper{maxBytes: 4}
	}
	return crlfSkipper{}
}

// skip returns b without the leading line ends that may still be skipped.
func (s *crlfSkipper) skip(b []byte) []byte {
	for ; s.skippedBytes < s.maxBytes && len(b) > 0 && (b[0] == '\r' || b[0] == '\n'); b = b[1:] {
		s.skippedBytes++
	}
	return b
}

// awaitRequestStart waits until four bytes of the next request have arrived, counting skipped line ends, and
// reports whether they did.
//
// It mimics net/http, which closes a reused connection without a response if the client disconnects before
// sending four bytes. A connection that is handed over is new to net/http, which would respond to such a
// fragment with an error.
func (p *fastPath) awaitRequestStart(c *conn, input *[]byte) bool {
	const minRequestBytes = 4
	missingBytes := minRequestBytes - c.crlfSkipper.skippedBytes - len(*input)
	if !c.servedOnFastPath || missingBytes <= 0 {
		return true
	}
	size := len(*input) + missingBytes
	// A negative bytesReadAtIdle means that the connection is not marked as idle.
	if c.bytesReadAtIdle.Load() < 0 {
		p.server.conns.setState(c, http.StateIdle) // makes it evictable, as it would be in net/http
	}
	*input = c.readMore(append(make([]byte, 0, size), *input...), size, time.Now().Add(p.server.httpServer.IdleTimeout))
	return len(*input) == size
}

// serveRequest calls handle for one request, and reports whether the connection can be reused.
func serveRequest(
	w *http1.ResponseWriter, r *http.Request, reqCtx *requestContext, handle http.HandlerFunc,
) (reusable bool) {
	defer reqCtx.finish()
	w.RespondTo(r)
	completed := false
	defer func() {
		if !completed {
			w.Drop()
		}
	}()
	handle(w, r)
	completed = true
	reusable = w.End()
	if !reusable && r.Method == http.MethodPost {
		reqCtx.conn.peerMayStillSend.Store(true) // see crlfSkipper
	}
	return reusable
}

// handOverToNetHTTP gives a connection to net/http, which reads readAhead first. It returns false if the server is
// shutting down and handovers have stopped.
func (p *fastPath) handOverToNetHTTP(c *conn, readAhead []byte) bool {
	c.onFastPath.Store(false)
	c.detachable = false
	c.unread(bytes.Clone(readAhead)) // the buffer may be reused
	p.meterIfHTTP2(c)
	c.awaitsNetHTTPRead.Store(true)
	p.server.conns.setState(c, http.StateNew)
	return p.sendToNetHTTP(c.stream(), nil)
}

// handOverUnread gives net/http a connection of which the fast path has parsed nothing. stream is c, or the TLS
// connection on top of it.
func (p *fastPath) handOverUnread(c *conn, stream net.Conn) bool {
	c.onFastPath.Store(false)
	p.meterIfHTTP2(c)
	c.awaitsNetHTTPRead.Store(len(c.readAhead) > 0)
	_ = c.SetReadDeadline(time.Time{}) // fails only if closed, which net/http notices
	return p.sendToNetHTTP(stream, nil)
}

// recallDetached takes all connections back from the event loop.
func (p *fastPath) recallDetached() {
	if loop := p.server.options.Parking; loop != nil {
		loop.Recall()
	}
}

// finishHandovers runs at shutdown. It gives new connections time to be served or handed over, and then stops
// handovers, because net/http accepts no connections once its own shutdown has begun.
func (p *fastPath) finishHandovers(ctx context.Context) {
	p.recallDetached()
	p.acceptGoroutine.Wait()
	p.server.awaitFirstRequests(ctx)
	p.server.conns.closeSilent()
	p.server.closeIdleConns(ctx)
	p.server.awaitFirstRequests(ctx) // for the connections that were just handed over
	p.stopHandovers()
}

// wait blocks until all fast path connections have finished. If ctx is done first, it closes them and returns
// the context's error.
func (p *fastPath) wait(ctx context.Context) error {
	done := make(chan struct{})
	go func() {
		p.connGoroutines.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	for _, c := range p.server.conns.filter(func(c *conn) bool { return c.onFastPath.Load() }) {
		_ = c.Close()
	}
	return ctx.Err()
}

// requestContext is the context of a fast path request. It is canceled when the client disconnects or the
// response is complete. Most requests finish without a call to Done, so the cancelable context and the
// disconnect watch are created lazily.
type requestContext struct {
	context.Context // the connection's context
	conn            *conn
	writer          retiringWriter // kept here to save an allocation

	mu         sync.Mutex      // guards the fields below
	cancelCtx  context.Context // nil until needed
	cancel     context.CancelFunc
	watch      Watch
	isWatching bool
	isFinished bool
}

// Value implements context.Context.
func (c *requestContext) Value(key any) any {
	if key == (connKey{}) {
		return c.conn
	}
	return c.currentContext().Value(key)
}

// Err implements context.Context.
func (c *requestContext) Err() error { return c.currentContext().Err() }

// Done implements context.Context.
func (c *requestContext) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.initCancelCtx()
	// startPolling fails if the handler has already started a disconnect Watch. That Watch cancels this
	// context too.
	if !c.isFinished && !c.isWatching && !c.conn.ignoreDisconnect.Load() {
		c.isWatching = c.watch.startPolling(c.conn)
	}
	return c.cancelCtx.Done()
}

// currentContext returns the context that Err and Value delegate to.
func (c *requestContext) currentContext() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isFinished {
		c.initCancelCtx()
	}
	if c.cancelCtx == nil {
		return c.Context
	}
	return c.cancelCtx
}

// initCancelCtx creates cancelCtx if it does not exist yet. c.mu must be held.
func (c *requestContext) initCancelCtx() {
	if c.cancelCtx != nil {
		return
	}
	c.cancelCtx, c.cancel = context.WithCancel(c.Context)
	if c.isFinished {
		c.cancel()
		return
	}
	c.conn.cancelRequest.Store(&c.cancel)
	if c.conn.readFailed.Load() || c.conn.closed.Load() { // the client has already disconnected
		c.cancel()
	}
}

// finish cancels the context after the response, and stops watching the connection.
func (c *requestContext) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isFinished = true
	if c.cancelCtx == nil {
		return
	}
	c.cancel()
	c.conn.cancelRequest.Store(nil)
	if c.isWatching {
		c.watch.Stop()
	}
}
