package serve

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// conn is a connection that knows whether a request has come on it. The standard library takes one for idle until it has read and
// parsed the next request, and a server that shuts down closes those: a request that came a moment earlier would be lost, or begun
// and never answered, and its caller, who cannot know which, may not send it again.
type conn struct {
	*net.TCPConn
	remote net.Addr // a socket that was parked and has been reset does not know its peer any more

	taken   atomic.Int64 // bytes read
	resting atomic.Int64 // what was taken when it became idle; under zero: it is not idle
	http2   atomic.Bool
	closed  atomic.Bool
	failed  atomic.Bool // reading ended
	forgone atomic.Bool // by the request under way: see Forgo
	watch   atomic.Pointer[Watch]
	guard   notify.Signal // of conns; set before the first request
	// sending: the request that was answered last has a body, of which more may still be coming.
	sending   atomic.Bool
	lingering *lingering // of its listener
	// owed: the rest of a body is still to come, and a failed read ends the connection; ended: one has. See LeaveRest.
	owed, ended atomic.Bool
	stopped     atomic.Bool // a read under way is to return without an error: see StopReading

	plain   atomic.Bool                        // it is served ahead of net/http
	spoken  bool                               // it has had a request there
	early   []byte                             // was read there, and is still to be read by net/http
	unread  atomic.Bool                        // net/http has not begun with it yet
	left    atomic.Pointer[context.CancelFunc] // to be called when the caller has gone; see visit
	memo    atomic.Value                       // see Memo
	between between                            // the last plain request and the next

	parked   atomic.Pointer[Parked] // set: the socket is there, and another conn will take the socket back
	parkable bool                   // see MayPark
	habit    habit

	// Of conns, and guarded by its mutex:
	state      http.ConnState
	came       time.Time
	since      time.Time    // when it became idle
	network    netip.Prefix // as whose it is counted; the zero Prefix: as nobody's
	prev, next *conn        // in the ring of the idle or of the active; nil: it is in none
	parting    bool         // it is being closed to make room
}

// http2Begins is what net/http looks for first, with a read of this length.
const http2Begins = "PRI * HTTP/2.0"

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 1 && !c.serverReads() {
		return 0, nil
	}
	if c.ended.Load() {
		return 0, io.EOF
	}
	if c.spoken && !c.plain.Load() {
		// net/http looks for the first bytes of HTTP/2 on every connection that is new to it. This one speaks HTTP/1.1.
		if len(p) == len(http2Begins) {
			return 0, nil
		}
		c.spoken = false
	}
	if len(c.early) > 0 {
		n := copy(p, c.early)
		c.early = c.early[n:]
		if len(c.early) == 0 {
			c.early = nil // lets the buffer go
			c.unread.Store(false)
		}
		return n, nil
	}
	n, err := c.TCPConn.Read(p)
	c.taken.Add(int64(n))
	if err != nil {
		if c.stopped.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
			return n, nil
		}
		if len(p) > 1 { // a read of one byte is net/http's way of waiting, and it breaks that off itself
			c.ended.Store(c.owed.Load())
		}
		c.noticed(err)
	}
	return n, err //nolint:wrapcheck // it is the connection
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// Close implements net.Conn. A connection on which its caller may still be sending lingers for a moment; a second Close ends that.
func (c *conn) Close() error {
	c.closed.Store(true)
	if p := c.parked.Load(); p != nil {
		p.shut()
		return nil
	}
	defer c.tell()
	if c.sending.Swap(false) && !c.failed.Load() && c.lingering.close(c) {
		return nil
	}
	return c.TCPConn.Close() //nolint:wrapcheck // it is the connection
}

// note what the server says of it.
func (c *conn) note(state http.ConnState) {
	if c.forgone.Load() {
		c.forgone.Store(false)
	}
	if c.sending.Load() {
		c.sending.Store(false)
		c.owed.Store(false)
	}
	if state != http.StateNew && c.unread.Load() {
		c.unread.Store(false)
	}
	if state == http.StateIdle {
		c.resting.Store(c.taken.Load())
	} else {
		c.resting.Store(-1)
	}
}

// untouched: it is idle, and nothing has come since.
func (c *conn) untouched() bool { return c.resting.Load() == c.taken.Load() && !c.waiting() }

// waiting: bytes have come that nobody has read yet.
func (c *conn) waiting() (yes bool) {
	if c.unread.Load() {
		return true
	}
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails on a closed one, on which nothing waits
			n, err := peek(fd)
			yes = err == nil && n > 0
		})
	}
	p := c.parked.Load() // read last: the connection may have been parked just now
	return yes || p != nil && p.waiting()
}

// Gone says whether the other end of a connection refuses what is sent to it. A connection of another kind is never gone.
func Gone(c net.Conn) (yes bool) {
	ours := under(c)
	if ours == nil {
		return false
	}
	raw, err := ours.SyscallConn()
	if err != nil {
		return true
	}
	err = raw.Control(func(fd uintptr) {
		kept, err := fault(fd)
		yes = err != nil || kept != 0
	})
	return yes || err != nil
}

// under finds it below TLS; nil: it is another kind of connection.
func under(c net.Conn) *conn {
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = secure.NetConn()
	}
	ours, _ := c.(*conn)
	return ours
}

// Memo has a place on the connection of a request for what a handler has found out and will need again with the next request. All values
// there are of one type. Nil: the request came to no Server of this package.
func Memo(r *http.Request) *atomic.Value {
	if c := of(r); c != nil {
		return &c.memo
	}
	return nil
}

type connKey struct{}

// known puts the connection into the context of its requests.
func known(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, under(c))
}

// of a request; nil: none of ours.
func of(r *http.Request) *conn {
	c, _ := r.Context().Value(connKey{}).(*conn)
	return c
}
