// Package queuepool sends an edge's short RPCs to the queue over HTTP/1.1, on the goroutine of their caller.
//
// With few callers, most of an RPC's CPU time goes into waking threads, and net/http passes each request and response
// through several goroutines. The connections here are those of package upstream. Package queueclient decides which
// RPCs use them, and how many at once.
//
// HTTP/1.1 has no pings. Instead, a read fails if the node sends nothing for queueclient.SilenceTimeout, the kernel
// probes idle connections, and a failure closes all idle connections to its node.
package queuepool

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/util/hostdial"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// Pool implements queueclient.Pool.
type Pool struct{ conns *upstream.Pool }

// New returns an empty Pool. If tlsConfig is nil, it does not use TLS.
func New(tlsConfig *tls.Config) Pool {
	return Pool{upstream.NewPool(upstream.Options{
		MaxIdlePerAddress:    queueclient.MaxPoolConns,
		IdleTimeout:          queueclient.IdleTimeout,
		MaxHeaderBytes:       httpserver.MaxHeaderBytes,
		DiscardsUnreadBodies: true,
		Dial:                 (&hostdial.Dialer{Timeout: queueclient.DialTimeout}).DialContext,
		TLS:                  tlsConfig,
		OnDial:               socket.WatchPeer,
	})}
}

// Close closes the idle connections, and the others when their RPCs end.
func (p Pool) Close() { p.conns.Close() }

// Do sends a request whose body has a known length, and returns when the response's header has arrived. It never sends
// a request twice. It calls the GotConn hook of the request's trace only if a byte has been sent.
func (p Pool) Do(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	opened, err := p.conns.Open(ctx, r.URL.Host, upstream.ReuseAny)
	if err != nil {
		return nil, err
	}
	conn := opened.(*upstream.Conn) // a Pool opens no other type
	x := &exchange{
		ctx:       ctx,
		pool:      p.conns,
		address:   r.URL.Host,
		conn:      conn,
		stopWatch: context.AfterFunc(ctx, func() { _ = conn.Close() }),
	}
	if err := x.roundTrip(r); err != nil {
		_ = x.Close()
		return nil, x.fail(err)
	}
	response := *x.response // a copy, because the connection reuses the original
	response.Header = maps.Clone(response.Header)
	response.Body = x
	return &response, nil
}

// exchange is one RPC on a connection, and the body of its response.
type exchange struct {
	ctx       context.Context
	pool      *upstream.Pool
	address   string
	conn      *upstream.Conn
	stopWatch func() bool // keeps the end of ctx from closing conn
	response  *http.Response
	writeErr  error
	readErr   error // returned by all further reads; io.EOF after a complete response
}

// roundTrip sends r and reads the response's header.
func (x *exchange) roundTrip(r *http.Request) (err error) {
	h := upstream.RequestHeader{
		Method:        r.Method,
		Target:        r.URL.RequestURI(),
		Host:          r.Host,
		ContentLength: r.ContentLength,
		YieldFields: func(yield func(name, value string)) {
			for name, values := range r.Header {
				for _, value := range values {
					yield(name, value)
				}
			}
		},
	}
	if r.ContentLength <= httpserver.MaxFastPathRequestBytes {
		h.Body = make([]byte, r.ContentLength)
		if _, err := io.ReadFull(r.Body, h.Body); err != nil {
			return err
		}
	}
	anyBytesSent, err := x.conn.Send(h)
	if trace := httptrace.ContextClientTrace(x.ctx); anyBytesSent && trace != nil && trace.GotConn != nil {
		trace.GotConn(httptrace.GotConnInfo{Conn: x.conn})
	}
	if err != nil {
		return err
	}
	if h.Body == nil {
		// A node that refuses a request may close the connection early, and its response tells why.
		_, x.writeErr = io.Copy(x.conn, r.Body)
	}
	x.extendDeadline()
	x.response, err = x.conn.ReadResponse(func(*http.Response) {}) //nolint:bodyclose // the exchange is the body
	return err
}

// extendDeadline limits the next read. The time between reads does not count, because it belongs to the caller.
func (x *exchange) extendDeadline() {
	now := time.Now()
	_ = x.conn.SetResponseDeadline(now, now.Add(queueclient.SilenceTimeout)) // the read reports a closed connection
}

// fail returns the cause of a failed read or write. Unless the caller has given up, the node's other connections have
// probably failed too, and each would cost another RPC its timeout.
func (x *exchange) fail(err error) error {
	if !errors.Is(x.ctx.Err(), context.Canceled) {
		x.pool.CloseIdle(x.address)
	}
	return cmp.Or(x.ctx.Err(), err)
}

// Read reads the response's body.
func (x *exchange) Read(p []byte) (n int, err error) {
	if x.readErr != nil {
		return 0, x.readErr
	}
	x.extendDeadline()
	n, x.readErr = x.response.Body.Read(p)
	if x.readErr != nil && !errors.Is(x.readErr, io.EOF) {
		x.readErr = x.fail(x.readErr)
	}
	return n, x.readErr
}

// Close returns the connection to the pool if the exchange is complete, and otherwise closes it. It must not be called
// during a Read; cancel the request's context instead.
func (x *exchange) Close() error {
	isComplete := x.writeErr == nil && errors.Is(x.readErr, io.EOF)
	x.readErr = cmp.Or(x.readErr, http.ErrBodyReadAfterClose)
	switch {
	case !x.stopWatch(): // closed already, or by the end of ctx
	case isComplete:
		x.conn.Release(x.response)
	default:
		_ = x.conn.Close()
	}
	return nil
}
