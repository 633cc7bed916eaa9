package upstream

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/replica/staleaddr"
	"github.com/slimfaas/slimfaas/shared/util/rawsocket"
)

// http2Pool holds the HTTP/2 connections to replicas. It lends each to one client connection at a time, for as long
// as that has calls on it. Callers must not share a connection, because the replica chooses its flow-control window:
// with some servers, Go's among them, one unread request uses it up and blocks all others.
//
// The pool of http.Transport also hides why a call failed, and repeats calls that may have run.
type http2Pool struct {
	transport *http.Transport // only makes connections
	guard     *staleaddr.Guard

	mu            sync.Mutex // guards all below, and the fields that http2Conn marks
	lent          map[borrower][]*http2Conn
	idleByAddress map[string][]*http2Conn // the most recently used last
	isClosed      bool
}

// borrower is a client that has calls to a replica.
type borrower struct {
	client  any // the address of a gRPC caller's connection, or an *http2Exchange
	replica string
}

// http2Conn is a connection of an http2Pool.
type http2Conn struct {
	client      *http.ClientConn // set before dialed is closed
	meter       *stall.Meter     // likewise; may be nil
	dialed      chan struct{}
	speaksHTTP2 chan struct{}   // closed when the replica's SETTINGS are in effect
	closed      context.Context // done when the connection has closed, or its dial has failed
	markClosed  context.CancelCauseFunc
	// speaksOtherProtocol is set if the replica's first bytes are no SETTINGS frame.
	speaksOtherProtocol atomic.Bool
	wasUsed             atomic.Bool // by an http2Exchange

	// These are guarded by http2Pool.mu.
	borrower  borrower
	callCount int
}

func newHTTP2Pool(o Options) *http2Pool {
	return &http2Pool{
		transport:     newHTTP2Transport(o),
		guard:         o.Guard,
		lent:          map[borrower][]*http2Conn{},
		idleByAddress: map[string][]*http2Conn{},
	}
}

func newHTTP2Conn(b borrower) *http2Conn {
	c := &http2Conn{dialed: make(chan struct{}), speaksHTTP2: make(chan struct{}), borrower: b, callCount: 1}
	c.closed, c.markClosed = context.WithCancelCause(context.Background())
	return c
}

// acquire returns a connection with room for one call. Pass it to release when the call has ended.
func (p *http2Pool) acquire(ctx context.Context, b borrower, reuse ReusePolicy) (*http2Conn, error) {
	for {
		p.mu.Lock()
		c, isReserved := p.reserve(b, reuse)
		if c == nil {
			c = newHTTP2Conn(b)
			p.lent[b] = append(p.lent[b], c)
			p.mu.Unlock()
			context.AfterFunc(c.closed, func() { p.forgetIdle(c) })
			if err := p.connect(ctx, c); err != nil {
				p.release(c, true)
				return nil, err
			}
			return c, nil
		}
		p.mu.Unlock()
		if isReserved {
			return c, nil
		}
		// The new connection's limit on streams is not known yet.
		select {
		case <-c.speaksHTTP2:
			<-c.dialed
		case <-c.closed.Done():
			if dialErr, ok := errors.AsType[*DialError](context.Cause(c.closed)); ok {
				return nil, dialErr
			}
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// reserve reserves a stream on one of the borrower's connections, or on an idle one. Otherwise it returns a connection
// that the borrower is still setting up, or nil. p.mu must be held.
func (p *http2Pool) reserve(b borrower, reuse ReusePolicy) (c *http2Conn, isReserved bool) {
	if reuse == ReuseNever || !p.guard.AdmitReuse(b.replica) {
		return nil, false
	}
	for _, c := range p.lent[b] {
		switch {
		case c.closed.Err() != nil:
		case !c.isEstablished():
			return c, false
		case c.client.Reserve() == nil:
			c.callCount++
			return c, true
		}
	}
	for idle := p.idleByAddress[b.replica]; len(idle) > 0; idle = p.idleByAddress[b.replica] {
		c := idle[len(idle)-1]
		removeConn(p.idleByAddress, b.replica, c)
		if c.client.Reserve() != nil {
			_ = c.client.Close()
			continue
		}
		c.borrower = b
		c.callCount = 1
		p.lent[b] = append(p.lent[b], c)
		return c, true
	}
	return nil, false
}

func (c *http2Conn) isEstablished() bool { return isDone(c.dialed) && isDone(c.speaksHTTP2) }

// dialingConnKey is the context key under which dialHTTP2 finds the http2Conn that it dials for.
type dialingConnKey struct{}

// connect dials c, and reserves its first stream.
func (p *http2Pool) connect(ctx context.Context, c *http2Conn) (err error) {
	defer close(c.dialed)
	c.client, err = p.transport.NewClientConn(context.WithValue(ctx, dialingConnKey{}, c), "http", c.borrower.replica)
	switch {
	case err == nil:
		_ = c.client.Reserve() // if this fails, so does RoundTrip
	case ctx.Err() != nil:
		c.markClosed(nil) // the calls that wait for c must dial for themselves
	default:
		c.markClosed(err)
	}
	return err
}

// dialHTTP2 is the DialContext of the pool's transport.
func (o Options) dialHTTP2(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := dial(ctx, o.Guard, network, address)
	if err != nil {
		return nil, err
	}
	c := ctx.Value(dialingConnKey{}).(*http2Conn)
	conn = rawsocket.Wrap(conn)
	c.meter = stall.NewReplicaMeter(ctx, conn)
	return &cappedSettingsConn{
		Conn:            &batchingConn{Conn: conn},
		meter:           c.meter,
		onSettings:      func() { close(c.speaksHTTP2) },
		onOtherProtocol: func() { c.speaksOtherProtocol.Store(true) },
		onClose:         func() { c.markClosed(nil) },
	}, nil
}

// release ends one call on c. After its last call, c is closed unless mayReuse is set.
func (p *http2Pool) release(c *http2Conn, mayReuse bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.callCount--
	if c.callCount > 0 {
		return
	}
	removeConn(p.lent, c.borrower, c)
	switch {
	case c.closed.Err() != nil:
	case p.isClosed || !mayReuse || !c.isEstablished():
		_ = c.client.Close()
	default: // net/http closes it after Options.IdleTimeout
		p.idleByAddress[c.borrower.replica] = append(p.idleByAddress[c.borrower.replica], c)
	}
}

func (p *http2Pool) forgetIdle(c *http2Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	removeConn(p.idleByAddress, c.borrower.replica, c)
}

// close closes the idle connections, and the others when their calls have ended.
func (p *http2Pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isClosed = true
	for _, idle := range p.idleByAddress {
		for _, c := range idle {
			_ = c.client.Close()
		}
	}
	clear(p.idleByAddress)
}

func removeConn[K comparable](conns map[K][]*http2Conn, key K, c *http2Conn) {
	conns[key] = slices.DeleteFunc(conns[key], func(other *http2Conn) bool { return other == c })
	if len(conns[key]) == 0 {
		delete(conns, key)
	}
}

func isDone(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}
