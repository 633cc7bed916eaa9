package upstream

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// New returns the carrier to replicas that listen, with the limits of this edge.
func New() *Pool {
	return NewPool(Options{MaxIdle: 512, IdleTimeout: 1500 * time.Millisecond, MaxHeader: 64 << 10})
}

// readBuffer holds the head of almost every answer and the whole of many, in bytes.
const readBuffer = 8 << 10

// Options of a pool.
type Options struct {
	// MaxIdle connections are kept per address; 0: none. With fewer than there are callers at one time, nearly every call pays for a new one.
	MaxIdle int
	// IdleTimeout is how long an unused connection is kept. Shorter than what servers use themselves (2 s and up), so that this side
	// closes first: a request that meets a connection its function is just closing cannot be sent again.
	IdleTimeout time.Duration
	// MaxHeader bounds an answer's head, all 1xx answers before it included, in bytes.
	MaxHeader int
	// TLS is spoken on every connection; nil: none is. An event loop cannot use such a pool.
	TLS *tls.Config
}

// Pool is the Carrier to replicas that listen: it owns the connections to them, by address. Close it when done.
type Pool struct {
	options Options
	http2   *http.Transport // of gRPC

	mu     sync.Mutex // guards all below
	idle   map[string][]unused
	sweep  *time.Timer // nil: nothing is idle
	closed bool
	// enders are the addresses whose functions end used connections under a request, with the time at which that is forgotten.
	enders map[string]time.Time
}

// unused is a connection that waits for the next request, in one of its two forms.
type unused struct {
	conn  *Conn
	bare  *Bare
	by    Watcher // of bare
	since time.Time
}

func (u unused) close() {
	if u.conn != nil {
		_ = u.conn.Close()
	} else {
		u.bare.Close()
	}
}

const (
	// rememberEnder is for how long requests that cannot be sent again get new connections after a function has ended a used one. A
	// function that replaces its processes does so again and again. What this costs is a connection for each of these requests.
	rememberEnder = time.Hour
	// partWithin is how long a function has to close a connection that it was told is the request's own.
	partWithin = 50 * time.Millisecond
)

// NewPool returns an empty pool.
func NewPool(o Options) *Pool {
	return &Pool{options: o, http2: newHTTP2(o), idle: map[string][]unused{}, enders: map[string]time.Time{}}
}

// Open implements Carrier. The exchange has the connection that was used last where some are idle and may be used, and else a new one.
func (p *Pool) Open(ctx context.Context, address string, want Connection) (Exchange, error) {
	c, err := p.get(ctx, address, want)
	if err != nil {
		return nil, err // without it, a nil *Conn would be an Exchange
	}
	return c, nil
}

func (p *Pool) get(ctx context.Context, address string, want Connection) (*Conn, error) {
	alone := false
	for want != Fresh {
		var u unused
		var found bool
		u, found, alone = p.take(address, want, nil)
		if !found {
			break
		}
		if !p.usable(u, time.Now()) {
			u.close()
			continue
		}
		if u.conn != nil {
			return u.conn, nil
		}
		if c, err := p.attach(u.bare); err == nil {
			return c, nil
		}
	}
	raw, err := dial(ctx, "tcp", address)
	if err == nil && p.options.TLS != nil {
		raw, err = secure(ctx, raw, p.options.TLS)
	}
	if err != nil {
		return nil, err
	}
	c := newConn(raw, p, address)
	c.alone = alone
	return c, nil
}

// usable says whether an idle connection can take a request.
func (p *Pool) usable(u unused, now time.Time) bool {
	if now.Sub(u.since) >= p.options.IdleTimeout {
		return false
	}
	if u.conn != nil {
		return u.conn.Buffered() == 0 && u.conn.peek.quiet()
	}
	return u.by.Quiet(u.bare.FD)
}

// take the idle connection that was used last, by the watcher if there is such a connection; nil stands for Go's
// poller. alone: the request is to have a connection of its own.
func (p *Pool) take(address string, want Connection, by Watcher) (u unused, found, alone bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if want == Sure && len(p.enders) > 0 && time.Now().Before(p.enders[address]) {
		return unused{}, false, true
	}
	idle := p.idle[address]
	if len(idle) == 0 {
		return unused{}, false, false
	}
	at := len(idle) - 1
	for at >= 0 && idle[at].by != by {
		at--
	}
	if at < 0 {
		at = len(idle) - 1
	}
	u = idle[at]
	p.idle[address] = slices.Delete(idle, at, at+1)
	return u, true, false
}

// ended remembers that a function has ended a used connection under a request.
func (p *Pool) ended(address string) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.enders, func(_ string, until time.Time) bool { return now.After(until) })
	p.enders[address] = now.Add(rememberEnder)
}

// put a connection back whose answer has been read to its end.
func (p *Pool) put(address string, u unused) {
	p.mu.Lock()
	idle := p.idle[address]
	if p.closed || len(idle) >= p.options.MaxIdle {
		p.mu.Unlock()
		u.close()
		return
	}
	p.idle[address] = append(idle, u)
	if p.sweep == nil {
		p.sweep = time.AfterFunc(p.options.IdleTimeout, p.expire)
	}
	p.mu.Unlock()
}

// expire closes what was idle for too long, and comes again while something is left.
func (p *Pool) expire() {
	now := time.Now()
	var old []unused
	p.mu.Lock()
	for address, idle := range p.idle {
		n := 0
		for n < len(idle) && now.Sub(idle[n].since) >= p.options.IdleTimeout { // the oldest are first
			n++
		}
		old = append(old, idle[:n]...)
		if n == len(idle) {
			delete(p.idle, address)
		} else if n > 0 {
			p.idle[address] = slices.Clone(idle[n:])
		}
	}
	p.sweep = nil
	if len(p.idle) > 0 && !p.closed {
		p.sweep = time.AfterFunc(p.options.IdleTimeout/2, p.expire)
	}
	p.mu.Unlock()
	for _, u := range old {
		u.close()
	}
}

// Idle is how many connections wait to be used again.
func (p *Pool) Idle() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, idle := range p.idle {
		n += len(idle)
	}
	return n
}

// Close closes the idle connections, and the others when they are put back.
func (p *Pool) Close() {
	p.http2.CloseIdleConnections()
	p.mu.Lock()
	all := p.idle
	p.idle, p.closed = map[string][]unused{}, true
	if p.sweep != nil {
		p.sweep.Stop()
	}
	p.mu.Unlock()
	for _, idle := range all {
		for _, u := range idle {
			u.close()
		}
	}
}

// Conn is a connection that one request at a time is sent over. It implements Exchange.
type Conn struct {
	net.Conn
	pool      *Pool
	address   string
	r         *bufio.Reader
	peek      peeker
	early     []byte    // has come while the connection was bare, and is read first
	due       time.Time // its read deadline; zero: none
	maxHeader int
	left      int    // bytes of the head that may still come
	limited   bool   // a head is being read
	broke     error  // why reading it ended; nil: it did not
	used      bool   // it has carried a request before this one
	alone     bool   // it is for one request
	method    string // of the last request
	upgrade   string // what the last request asked for
	trailer   http.Header
	encoder   Encoder
}

func newConn(raw net.Conn, pool *Pool, address string) *Conn {
	c := &Conn{Conn: raw, pool: pool, address: address, maxHeader: pool.options.MaxHeader}
	c.r = bufio.NewReaderSize((*headLimit)(c), readBuffer)
	c.peek.of(raw)
	return c
}

// AnswerUntil implements Exchange. A deadline that is set already, and a twentieth of the wait early at most, stays: setting one costs
// more than all the rest of a pool.
func (c *Conn) AnswerUntil(now, deadline time.Time) error {
	if early := deadline.Sub(c.due); !c.due.IsZero() && early >= 0 && early <= deadline.Sub(now)/20 || c.due.Equal(deadline) {
		return nil
	}
	c.due = deadline
	if err := c.SetReadDeadline(deadline); err != nil {
		return fmt.Errorf("bounding the wait for the answer: %w", err)
	}
	return nil
}

// Done implements Exchange: the connection takes the next request, if it can.
func (c *Conn) Done(answer *http.Response) {
	switch {
	case c.alone: // who closes first keeps the port for a minute, and this side has few for one replica
		time.AfterFunc(partWithin, func() { _ = c.Close() })
	case c.reusable(answer):
		c.used = true
		c.pool.put(c.address, unused{conn: c, since: time.Now()})
	default:
		_ = c.Close()
	}
}

func (c *Conn) reusable(answer *http.Response) bool { return !answer.Close && c.Buffered() == 0 }

// Buffered implements Exchange.
func (c *Conn) Buffered() int { return c.r.Buffered() + len(c.early) }

// headLimit is the connection as its bufio.Reader sees it.
type headLimit Conn

func (l *headLimit) Read(p []byte) (int, error) {
	if !l.limited {
		return l.read(p)
	}
	if l.left <= 0 {
		return 0, fmt.Errorf("the answer's head is larger than %d bytes: %w", l.maxHeader, ErrHeader)
	}
	if len(p) > l.left {
		p = p[:l.left]
	}
	n, err := l.read(p)
	l.left -= n
	l.broke = err
	return n, err
}

func (l *headLimit) read(p []byte) (int, error) {
	if len(l.early) == 0 {
		return l.Conn.Read(p)
	}
	n := copy(p, l.early)
	l.early = l.early[n:]
	if len(l.early) == 0 {
		l.early = nil // lets the buffer go
	}
	return n, nil
}
