package serve

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// Parking serves plain connections without a goroutine for each: see Options.Parking.
type Parking interface {
	// Park takes an idle connection.
	Park(*Parked)
	// Recall gives all connections back, and waits until that is done. Later connections go back at once.
	Recall()
}

// MayPark says that the server's Parking could have answered this request. The connection may then go there.
func MayPark(r *http.Request) {
	if c := of(r); c != nil && c.plain.Load() {
		c.parkable = true
	}
}

// habit decides from a connection's earlier stays when to park the connection again. Parking a connection and taking
// it back costs more than a few requests gain.
type habit struct {
	fruitless int // stays in a row that were too short
	parkable  int // requests in a row since the last stay
}

const (
	// fruitful is how many requests make a stay worth its cost.
	fruitful = 8
	// mostFruitless bounds the wait for the next stay: 4 to this power, in requests.
	mostFruitless = 6
)

// parks counts an answered request, and says whether the connection is to be parked now.
func (h *habit) parks(parkable bool) bool {
	if !parkable {
		h.parkable = 0
		return false
	}
	h.parkable++
	return h.fruitless < 2 || h.parkable >= 1<<(2*h.fruitless)
}

// after a stay in which so many requests were answered.
func (h *habit) after(answered int) habit {
	if answered >= fruitful {
		return habit{}
	}
	return habit{fruitless: min(h.fruitless+1, mostFruitless)}
}

// Parked is a connection that Go's poller does not know. The connection still counts for the server's limits. The
// server ends an idle connection by shutting the socket down, so the holder reads the end.
//
// One goroutine at a time uses a Parked, and ends with exactly one of Close, Return, Continue and Finish.
type Parked struct {
	// FD is the socket, which does not block.
	FD int
	// Context and RemoteAddr are for the connection's requests.
	Context    context.Context
	RemoteAddr string

	conn     *conn
	plain    *plain
	answered int

	mu   sync.Mutex // guards gone, so that no other goroutine uses the number FD after its end
	gone bool
}

// park gives an idle connection to the server's Parking. False: the connection stays with its goroutine.
func (p *plain) park(ctx context.Context, c *conn, remote string) bool {
	fd, err := Duplicate(c.TCPConn)
	if err != nil {
		return false
	}
	parked := &Parked{FD: fd, Context: ctx, RemoteAddr: remote, conn: c, plain: p}
	c.parked.Store(parked)
	_ = c.TCPConn.Close()
	if c.closed.Load() { // a moment before the connection was parked
		parked.shut()
	}
	p.conns.Add(1)
	p.server.options.Parking.Park(parked)
	return true
}

// Begin says that bytes of a request were read. False: the server has ended the connection.
func (p *Parked) Begin() bool {
	p.plain.server.conns.note(p.conn, http.StateActive)
	return !p.conn.closed.Load()
}

// End says that a request with this method is answered.
func (p *Parked) End(method string) {
	p.answered++
	p.conn.between = behind(method)
	p.plain.server.conns.note(p.conn, http.StateIdle)
}

// Close ends the connection.
func (p *Parked) Close() {
	p.mu.Lock()
	p.gone = true
	closeSocket(p.FD)
	p.mu.Unlock()
	p.plain.server.conns.note(p.conn, http.StateClosed)
	p.plain.conns.Done()
}

// Return gives the connection back to a goroutine. early is what was read of the next request.
func (p *Parked) Return(early []byte) {
	if len(early) > 0 {
		p.plain.server.conns.note(p.conn, http.StateNew) // a server that ends waits until such a connection is routed
	}
	go p.unpark(early, nil)
}

// Continue gives the connection back in the middle of a request. handler answers the request in place of the server's
// handler, and runs in any case. Nothing of the answer may have been written.
func (p *Parked) Continue(r *http.Request, handler http.HandlerFunc) {
	p.conn.between = behind(r.Method)
	go p.unpark(nil, func(ctx context.Context, c *conn) bool {
		x := &visit{Context: ctx, conn: c}
		return p.plain.answer(c, r.WithContext(x), x, handler)
	})
}

// Finish gives the connection back with the rest of an answer. The caller has so long to take the rest; 0 or less:
// for ever.
func (p *Parked) Finish(method string, rest []byte, within time.Duration) {
	p.conn.between = behind(method)
	go p.unpark(nil, func(_ context.Context, c *conn) bool {
		if within > 0 && c.SetWriteDeadline(time.Now().Add(within)) != nil {
			return false
		}
		_, err := c.Write(rest)
		return err == nil && c.SetWriteDeadline(time.Time{}) == nil
	})
}

// unpark serves the connection on this goroutine.
func (p *Parked) unpark(early []byte, unfinished func(context.Context, *conn) (reusable bool)) {
	defer p.plain.conns.Done()
	p.mu.Lock()
	p.gone = true
	p.mu.Unlock()
	socket, err := Attach(p.FD)
	if err != nil {
		socket = &net.TCPConn{} // all of its methods fail, so the request under way ends as if the caller had left
	}
	old := p.conn
	c := &conn{
		TCPConn: socket, remote: old.remote, lingering: old.lingering,
		spoken: true, between: old.between, early: early, habit: old.habit.after(p.answered),
	}
	c.plain.Store(true)
	if kept := p.plain.server.conns.replace(old, c); !kept || err != nil {
		_ = c.Close()
	}
	p.plain.serve(c, unfinished)
}

// shut lets the holder read the end of the connection.
func (p *Parked) shut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.gone {
		shutSocket(p.FD)
	}
}

// waiting says whether bytes have come that nobody has read yet, or the connection is on its way to a goroutine.
func (p *Parked) waiting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone {
		return true
	}
	n, err := peek(uintptr(p.FD))
	return err == nil && n > 0
}
