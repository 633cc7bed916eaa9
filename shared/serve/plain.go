package serve

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// PlainBuffer is what a connection reads its requests into, in bytes. A request of which not all has come at once, or
// that is larger, is not plain.
const PlainBuffer = 4 << 10

// plain serves connections ahead of net/http as long as their requests are plain (see http1.ReadRequest), by the same handler. At its first
// other request a connection goes to net/http for the rest of its life, with the bytes that were read. It is the listener that net/http
// accepts these connections from.
type plain struct {
	*lastCall
	server  *Server
	root    context.Context // of all requests
	over    chan accepted   // to net/http
	ended   chan struct{}   // nothing goes to net/http any more
	end     func()
	accepts sync.WaitGroup
	conns   sync.WaitGroup
}

// plainBuffers are those that no connection reads into now.
var plainBuffers = sync.Pool{New: func() any { b := make([]byte, PlainBuffer); return &b }}

type accepted struct {
	conn net.Conn
	err  error
}

func newPlain(s *Server) *plain {
	p := &plain{lastCall: s.listener, server: s, root: s.root, over: make(chan accepted), ended: make(chan struct{})}
	p.end = sync.OnceFunc(func() { close(p.ended) })
	p.accepts.Go(p.accept)
	return p
}

// Accept implements net.Listener: it gives what is net/http's to serve.
func (p *plain) Accept() (net.Conn, error) {
	select {
	case a := <-p.over:
		return a.conn, a.err
	case <-p.ended:
		return nil, errEnded
	}
}

// accept connections until the listener ends. What else goes wrong is net/http's to judge.
func (p *plain) accept() {
	for {
		c, err := p.lastCall.Accept()
		switch {
		case errors.Is(err, errEnded):
			return
		case err != nil:
			if !p.hand(nil, err) || errors.Is(err, net.ErrClosed) {
				return
			}
		default:
			ours := c.(*conn) //nolint:forcetypeassert // what lastCall gives
			p.server.conns.note(ours, http.StateNew)
			p.conns.Go(func() { p.serve(ours, nil) })
		}
	}
}

// hand something to net/http. False: it takes nothing any more.
func (p *plain) hand(c net.Conn, err error) bool {
	select {
	case p.over <- accepted{c, err}:
		return true
	case <-p.ended:
		return false
	}
}

// serve a connection up to its first request that is not plain, until it is parked, or to its end. unfinished, if set,
// ends the request with which the connection came back from being parked.
func (p *plain) serve(c *conn, unfinished func(context.Context, *conn) (reusable bool)) {
	handed := false
	defer func() {
		if failure := recover(); failure != nil && failure != http.ErrAbortHandler { //nolint:errorlint // it is the value itself, as in net/http
			p.server.http.ErrorLog.Printf("http: panic serving %v: %v\n%s", c.RemoteAddr(), failure, debug.Stack())
		}
		if !handed {
			_ = c.Close()
			p.server.conns.note(c, http.StateClosed)
		}
	}()
	c.plain.Store(true)
	if !c.spoken {
		_ = c.SetReadDeadline(time.Now().Add(HeaderTimeout)) // fails on a closed one, as the read does
	}
	ctx := p.server.http.ConnContext(p.root, c)
	if unfinished != nil {
		if !unfinished(ctx, c) {
			return
		}
		p.server.conns.note(c, http.StateIdle)
	}
	handed = p.requests(ctx, c)
}

// requests answers the plain requests of a connection. handed: net/http or the Parking has the connection now.
func (p *plain) requests(ctx context.Context, c *conn) (handed bool) {
	remote := c.RemoteAddr().String()
	answered := false                      // a request of this connection
	pooled := plainBuffers.Get().(*[]byte) //nolint:forcetypeassert // what the pool has
	defer func() {
		if !answered { // nobody may still have the body of a request from it
			plainBuffers.Put(pooled)
		}
	}()
	for buffer := *pooled; ; {
		n, err := c.Read(buffer)
		if err != nil {
			return false
		}
		came := c.between.skip(buffer[:n])
		if len(came) == 0 {
			p.server.conns.note(c, http.StateIdle) // it still is
			continue
		}
		x := &visit{Context: ctx, conn: c}
		r, size := http1.ReadRequest(x, came)
		if r == nil && size > len(came) && size <= cap(came) {
			came = c.more(came, size, restWithin)
			r, size = http1.ReadRequest(x, came)
		}
		if r == nil {
			return p.begun(c, &came) && p.handOver(c, came)
		}
		p.server.conns.note(c, http.StateActive)
		if !c.spoken {
			c.spoken = true
			_ = c.SetReadDeadline(time.Time{}) // as above; who is idle for too long is closed by conns
		}
		r.RemoteAddr = remote
		answered, c.parkable = true, false
		c.between = behind(r.Method)
		if !p.answer(c, r, x, p.server.handle) {
			return false
		}
		came = c.between.skip(came[size:])
		if len(came) > 0 {
			return p.begun(c, &came) && p.handOver(c, came)
		}
		p.server.conns.note(c, http.StateIdle)
		if p.server.options.Parking != nil && c.habit.parks(c.parkable) && !p.ending.Load() && p.park(ctx, c, remote) {
			return true
		}
	}
}

// between counts the line ends that old clients send behind the body of a POST (RFC 9112 §2.2). net/http leaves out up
// to four of these bytes, in however many pieces they come.
type between struct{ allowed, skipped int }

// behind a request with this method.
func behind(method string) between {
	if method == http.MethodPost {
		return between{allowed: 4}
	}
	return between{}
}

// skip returns the bytes that have just come, without such line ends.
func (w *between) skip(b []byte) []byte {
	for ; w.skipped < w.allowed && len(b) > 0 && (b[0] == '\r' || b[0] == '\n'); b = b[1:] {
		w.skipped++
	}
	return b
}

// restWithin is how long the rest of a small body may take that did not come together with its request.
const restWithin = 50 * time.Millisecond

// more reads until there are size bytes, for so long at most. Many clients send a body right behind the rest of its request.
func (c *conn) more(came []byte, size int, within time.Duration) []byte {
	if c.SetReadDeadline(time.Now().Add(within)) != nil {
		return came
	}
	n, _ := io.ReadAtLeast(c, came[len(came):cap(came)], size-len(came)) // an error comes again with the next read
	_ = c.SetReadDeadline(time.Time{})                                   // as above
	return came[:len(came)+n]
}

// begun says whether another request has begun on a connection. A caller who leaves after fewer than four bytes of it gets no answer from
// net/http, which would give one if the connection came to it with these bytes.
// Line ends behind a POST count, too.
func (p *plain) begun(c *conn, came *[]byte) bool {
	const begins = 4
	missing := begins - c.between.skipped - len(*came)
	if !c.spoken || missing <= 0 {
		return true
	}
	size := len(*came) + missing
	if c.resting.Load() < 0 {
		p.server.conns.note(c, http.StateIdle) // so it is closed where room is needed, as net/http's are
	}
	*came = c.more(append(make([]byte, 0, size), *came...), size, p.server.http.IdleTimeout)
	return len(*came) == size
}

// answer a request. False: the connection ends behind the answer.
func (p *plain) answer(c *conn, r *http.Request, x *visit, handle http.HandlerFunc) (reusable bool) {
	defer x.end()
	a := http1.NewAnswer(c, &p.ending)
	whole := false
	defer func() {
		if !whole {
			a.Drop()
		}
	}()
	handle(a, r)
	whole = true
	return a.End()
}

// handOver gives a connection to net/http, which reads the early bytes first. False: it is too late for that, for the server ends.
func (p *plain) handOver(c *conn, early []byte) bool {
	c.plain.Store(false)
	c.early = bytes.Clone(early) // others read into that buffer from now on
	c.unread.Store(true)
	p.server.conns.note(c, http.StateNew)
	return p.hand(c, nil)
}

// recall the connections that are parked.
func (p *plain) recall() {
	if parking := p.server.options.Parking; parking != nil {
		parking.Recall()
	}
}

// awaitRouting lets the connections decide which way they go while the server ends: net/http takes none later.
func (p *plain) awaitRouting(ctx context.Context) {
	p.recall()
	p.accepts.Wait()
	p.server.awaitFirstRequests(ctx)
	p.server.closeIdle(ctx)
	p.server.awaitFirstRequests(ctx) // of those that have just gone over
	p.end()
}

// wait until no connection is served any more, or ctx ends, which cuts them.
func (p *plain) wait(ctx context.Context) error {
	none := make(chan struct{})
	go func() {
		p.conns.Wait()
		close(none)
	}()
	select {
	case <-none:
		return nil
	case <-ctx.Done():
	}
	for _, c := range p.server.conns.those(func(c *conn) bool { return c.plain.Load() }) {
		_ = c.Close()
	}
	return ctx.Err() //nolint:wrapcheck // the caller knows what it means
}

// visit is the context of a plain request: it ends when the caller leaves, or the answer is out. Most requests are over before anybody
// asks for that, so the caller is watched from then on only.
type visit struct {
	context.Context // of the connection
	conn            *conn

	mu      sync.Mutex      // guards all below
	asked   context.Context // nil: nobody has asked
	cancel  context.CancelFunc
	watch   Watch
	watched bool
	over    bool
}

// Value implements context.Context.
func (x *visit) Value(key any) any {
	if key == (connKey{}) {
		return x.conn
	}
	return x.known().Value(key)
}

// Err implements context.Context.
func (x *visit) Err() error { return x.known().Err() } //nolint:wrapcheck // it is a context

// Done implements context.Context.
func (x *visit) Done() <-chan struct{} {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ask()
	if !x.over && !x.watched && !x.conn.forgone.Load() { // false where a handler's own watch is there, which tells us, too
		x.watched = x.watch.stay(x.conn)
	}
	return x.asked.Done()
}

// known is the context that knows whether the request is over.
func (x *visit) known() context.Context {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.over {
		x.ask()
	}
	if x.asked == nil {
		return x.Context
	}
	return x.asked
}

// ask for the end from now on. Holds mu.
func (x *visit) ask() {
	if x.asked != nil {
		return
	}
	x.asked, x.cancel = context.WithCancel(x.Context)
	if x.over {
		x.cancel()
		return
	}
	x.conn.left.Store(&x.cancel)
	if x.conn.failed.Load() || x.conn.closed.Load() { // before that
		x.cancel()
	}
}

// end the visit.
func (x *visit) end() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.over = true
	if x.asked == nil {
		return
	}
	x.cancel()
	x.conn.left.Store(nil)
	if x.watched {
		x.watch.Stop()
	}
}
