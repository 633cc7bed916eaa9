// Package serve runs an http.Server with our limits, and stops it without losing a request. Headers must come within 5 s and
// have at most 16 KiB, and idle connections live for 60 s; a listener may choose both sizes. It speaks HTTP/1.1 and HTTP/2,
// without TLS by prior knowledge, and can answer plain requests without net/http's server (Options.Plain). Stopping ends within
// a time that the program chooses. There is no write timeout, because answers may stream for hours.
package serve

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// House values.
const (
	// HeaderTimeout is how long a client may take to send its headers.
	HeaderTimeout = 5 * time.Second
	// IdleTimeout is how long a connection without a request stays open, unless Options say otherwise.
	IdleTimeout = 60 * time.Second
	// MaxHeaderBytes of a request, unless Options say otherwise.
	MaxHeaderBytes = 16 << 10
	// maxStreams is how many requests an HTTP/2 client may have open on one connection, unless Options say otherwise.
	maxStreams = 250
	// An HTTP/2 peer that is silent for pingAfter is asked whether it lives, and cut when it does not say so in pingTimeout
	// or takes no byte for writeTimeout, unless Options say otherwise.
	pingAfter    = 15 * time.Second
	pingTimeout  = 5 * time.Second
	writeTimeout = 10 * time.Second
	// quietBeforeClose is how long no request may have been open before a server that shuts down closes its connections.
	quietBeforeClose = 100 * time.Millisecond
)

// Options of a Server.
type Options struct {
	Name    string // of the listener, for logs and errors: public, admin, …
	Handler http.Handler
	Log     *slog.Logger
	// MaxHeaderBytes of a request; 0: 16 KiB. HTTP/1 lets 4 KiB more pass, HTTP/2 counts 32 bytes more per header.
	MaxHeaderBytes int
	// IdleTimeout is how long a connection without a request stays open; 0: 60 s.
	IdleTimeout time.Duration
	// MaxStreams is how many requests one HTTP/2 connection may have open; 0: 250.
	MaxStreams int
	// PeerSilence is how long the peer of an HTTP/2 connection may take no byte, and how long it may leave the question unanswered whether
	// it lives: a caller that pauses does neither. 0: 10 s and 5 s; negative: for ever.
	PeerSilence time.Duration
	// HTTP1Only leaves HTTP/2 out.
	HTTP1Only bool
	// MaxConns is how many connections may be open; 0: any number. One more closes the one that has been idle for longest, or, where
	// all have a request under way, is closed itself. Upgraded connections do not count.
	MaxConns int
	// MaxPerAddress is how many of them one address (IPv6: a /64) may have; 0: all. One more closes one of that address in the same way.
	// Addresses for which Unlimited says so (nil: none) may have all.
	MaxPerAddress int
	Unlimited     func(netip.Addr) bool
	// Plain serves plain requests, which nearly all are, without net/http's server, at less than half of its cost. A connection goes over to
	// net/http at its first other request. It does nothing where there is TLS.
	Plain bool
	// Parking, when set, gets the plain connections whose handler has called MayPark. The server recalls the connections
	// when it ends.
	Parking Parking
	// TLS, when set, is the only way in: nothing unencrypted is answered.
	TLS *tls.Config
	// ConnContext, when set, derives the context of each connection, as in http.Server.
	ConnContext func(ctx context.Context, c net.Conn) context.Context
}

// Server is one listener and its http.Server: New, Listen, Run, once each and in this order.
type Server struct {
	options  Options
	http     *http.Server
	listener *lastCall
	root     context.Context // of all requests
	abort    context.CancelFunc
	conns    *conns
}

// New makes a server that does not listen yet.
func New(o Options) *Server {
	if o.MaxHeaderBytes == 0 {
		o.MaxHeaderBytes = MaxHeaderBytes
	}
	if o.IdleTimeout == 0 {
		o.IdleTimeout = IdleTimeout
	}
	if o.MaxStreams == 0 {
		o.MaxStreams = maxStreams
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(o.TLS != nil && !o.HTTP1Only)
	protocols.SetUnencryptedHTTP2(o.TLS == nil && !o.HTTP1Only)
	// The root of all requests: it ends when the drain's time is up, so that no handler outlives Run by much.
	root, abort := context.WithCancel(context.Background())
	s := &Server{options: o, root: root, abort: abort, conns: newConns(o.MaxConns, o.MaxPerAddress, o.Unlimited)}
	s.http = &http.Server{
		Handler:           http.HandlerFunc(s.handle),
		ConnState:         s.conns.note,
		ReadHeaderTimeout: HeaderTimeout,
		IdleTimeout:       o.IdleTimeout,
		MaxHeaderBytes:    o.MaxHeaderBytes,
		Protocols:         &protocols,
		TLSConfig:         o.TLS.Clone(), // the server adds what HTTP/2 needs to its own
		HTTP2:             o.http2(),
		ErrorLog:          slog.NewLogLogger(o.Log.With("listener", o.Name).Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return root },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			ctx = known(ctx, c)
			if o.ConnContext != nil {
				ctx = o.ConnContext(ctx, c)
			}
			return ctx
		},
	}
	return s
}

func (o *Options) http2() *http.HTTP2Config {
	c := &http.HTTP2Config{
		MaxConcurrentStreams: o.MaxStreams, SendPingTimeout: pingAfter, PingTimeout: pingTimeout, WriteByteTimeout: writeTimeout,
	}
	switch {
	case o.PeerSilence < 0:
		c.SendPingTimeout, c.PingTimeout, c.WriteByteTimeout = 0, 0, 0 // the system finds out about machines that are gone
	case o.PeerSilence > 0:
		c.PingTimeout, c.WriteByteTimeout = o.PeerSilence, o.PeerSilence
	}
	return c
}

// Conns is how many connections are open, and how many have been closed to keep MaxConns.
func (s *Server) Conns() (open int, turnedAway uint64) { return s.conns.count() }

// Listen opens the listener, so that a port that is taken is an error of the start and not of a goroutine. Connections wait in
// the backlog until Run.
func (s *Server) Listen(ctx context.Context, addr string) error {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("listening for %s on %s: %w", s.options.Name, addr, err)
	}
	s.listener = &lastCall{TCPListener: l.(*net.TCPListener)} //nolint:forcetypeassert // what "tcp" gives
	return nil
}

// Addr is where the server listens (host:port with the real port), nil before Listen.
func (s *Server) Addr() net.Addr {
	if s.listener == nil {
		return nil
	}
	return s.listener.Addr()
}

// Run serves until ctx ends, then takes what waits in the backlog and closes the listener, lets open requests go on for at most drain, and cuts what is left. It
// returns nil after a drain in time, an error that says so after a cut, and at once when serving fails. What comes before
// closing the listener (readiness off, a wait for balancers) and hijacked connections are the program's to end.
func (s *Server) Run(ctx context.Context, drain time.Duration) error {
	defer s.abort()
	if s.listener == nil {
		return fmt.Errorf("serving %s: not listening", s.options.Name)
	}
	runningServers.Store(s, nil)
	defer runningServers.Delete(s)
	guarded, relieve := context.WithCancel(context.WithoutCancel(ctx))
	var guard sync.WaitGroup
	guard.Go(func() { s.conns.standGuard(guarded, s.options.IdleTimeout) })
	defer guard.Wait()
	defer relieve()
	served := make(chan error, 1)
	var ahead *plain
	switch {
	case s.options.TLS != nil:
		go func() { served <- s.http.ServeTLS(s.listener, "", "") }()
	case s.options.Plain:
		ahead = newPlain(s)
		defer ahead.end()
		defer ahead.recall()
		go func() { served <- s.http.Serve(ahead) }()
	default:
		go func() { served <- s.http.Serve(s.listener) }()
	}
	select {
	case err := <-served:
		return fmt.Errorf("serving %s: %w", s.options.Name, err)
	case <-ctx.Done():
	}
	s.listener.end()
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), drain)
	defer cancel()
	if ahead != nil {
		ahead.awaitRouting(bounded)
	}
	failed := <-served
	s.awaitFirstRequests(bounded)
	s.closeIdle(bounded)
	var closing sync.WaitGroup
	closing.Go(func() { s.closeQuiet(bounded) })
	err := s.http.Shutdown(bounded)
	if ahead != nil {
		if late := ahead.wait(bounded); err == nil {
			err = late
		}
	}
	s.listener.lingering.wait(bounded)
	cancel()
	closing.Wait()
	if errors.Is(err, context.DeadlineExceeded) {
		s.abort()
		_ = s.http.Close()
		err = fmt.Errorf("draining %s: requests were still open after %v and have been cut", s.options.Name, drain)
	}
	if err == nil && !errors.Is(failed, errEnded) {
		err = fmt.Errorf("serving %s: %w", s.options.Name, failed)
	}
	return err
}

// handle a request. While the server ends, its connection is closed behind the answer; one that was closed as the request came gets
// none, and what nobody can be told of is not begun.
func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 {
		if c := of(r); c != nil && !c.http2.Load() {
			c.http2.Store(true)
		}
	}
	if s.listener.ending.Load() {
		if c := of(r); c != nil && c.closed.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.Header["Upgrade"] == nil {
			w.Header().Set("Connection", "close")
		}
	}
	s.options.Handler.ServeHTTP(w, r)
	if r.ContentLength != 0 && r.ProtoMajor == 1 && http1.BodyOf(r) == nil {
		if c := of(r); c != nil {
			c.sending.Store(true) // until the next request begins
		}
	}
}

// closeIdle closes the idle connections on which no request has come. Shutdown, which follows, looks at states only.
func (s *Server) closeIdle(ctx context.Context) {
	const looks = 50
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range looks {
		if s.conns.closeUntouched() == 0 {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// awaitFirstRequests waits until the requests of connections that have just come are being served: after Shutdown the standard library
// reads a request and closes the connection without a word.
func (s *Server) awaitFirstRequests(ctx context.Context) {
	const looks = 4 // a request is noted as read a moment before it is safe
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for seen := 0; seen < looks; seen++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if s.conns.expecting() {
			seen = -1
		}
	}
}

// closeQuiet closes the unused connections of a server that is shutting down once none has had a request for a while. One that gets
// a request at that moment is served. The standard library leaves an idle HTTP/2 connection open for a second after its GOAWAY, for requests that crossed it on the way.
func (s *Server) closeQuiet(ctx context.Context) {
	const looks = 5
	tick := time.NewTicker(quietBeforeClose / looks)
	defer tick.Stop()
	for seen := 0; seen < looks; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		seen++
		if !s.conns.quiet() || seen == looks && s.conns.closeUnused() > 0 {
			seen = 0
		}
	}
}

// Close ends a server that will not be Run.
func (s *Server) Close() {
	s.abort()
	if s.listener != nil {
		_ = s.listener.Close()
	}
}
