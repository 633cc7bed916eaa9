package httpserver

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/rawsocket"
)

// conn is a server connection that knows whether a request has started to arrive.
//
// net/http considers a connection idle until it has parsed the next request, and closes idle connections on
// shutdown. A request that arrived a moment earlier would then be either lost or started without a response.
// The client cannot tell which, so it could not safely retry.
//
// A conn is served by net/http or by fastPath, a cheaper server for simple HTTP/1.1 requests. It can also be
// detached: its socket is taken out of Go's network poller and served by an EventLoop.
type conn struct {
	*net.TCPConn
	remoteAddr net.Addr      // saved because a detached socket that was reset no longer knows its peer
	tag        any           // see Server.Adopt
	skipsTLS   bool          // see Server.Adopt
	tls        *tlsStream    // nil without TLS
	batching   *batchingConn // the layer between tls and this conn; nil without TLS or Options.Plain
	rawSocket  net.Conn      // TCPConn with raw system calls, or nil; see useRawSyscalls
	meter      io.Reader     // see Options.MeterHTTP2; set before net/http gets the connection

	age      connAge     // set when the connection is first tracked
	isExempt atomic.Bool // see Retirement.Exempts

	lastMayBeSimple  bool // about the last request that net/http has served; see takeBack
	isLeavingNetHTTP bool // takeBack is hijacking the connection, which stays tracked

	bodyDeadline  bodyDeadline
	writeDeadline slidingDeadline
	resetsOnClose atomic.Bool // see SetLinger

	isHandshaking   bool // reads go through readHandshake
	recordBytesLeft int  // the unread part of the TLS record that readHandshake is in

	bytesRead        atomic.Int64 // total since this conn was created
	bytesReadAtIdle  atomic.Int64 // bytesRead when the connection became idle; negative while it is not idle
	isHTTP2          atomic.Bool
	closed           atomic.Bool
	readFailed       atomic.Bool // a read failed for a reason other than a deadline
	ignoreDisconnect atomic.Bool // for the current request; see IgnoreDisconnect
	// disconnectWatch is the Watch that waits for the current request's client to disconnect, or nil.
	disconnectWatch atomic.Pointer[Watch]
	wakeMonitor     notify.Signal // wakes the server's monitor goroutine; set before the first request
	// peerMayStillSend is set if the last request had a body, more of which may still be arriving.
	peerMayStillSend atomic.Bool
	lingerer         *lingerer // performs lingering closes (see Close); shared by all connections of the listener
	// discardingBody is set while the server discards the rest of a request body. discardFailed is set if a
	// read failed meanwhile; all later reads then return EOF. See DiscardBody.
	discardingBody, discardFailed atomic.Bool
	readInterrupted               atomic.Bool // makes a blocked read return without an error; see StopReading

	onFastPath        atomic.Bool                        // currently served by fastPath, which bypasses net/http
	servedOnFastPath  bool                               // at least one request was served by fastPath
	readAhead         []byte                             // read from the socket, and returned by the next reads
	awaitsNetHTTPRead atomic.Bool                        // passed to or from net/http, with unread readAhead
	cancelRequest     atomic.Pointer[context.CancelFunc] // called when the client disconnects; see requestContext
	handlerCache      atomic.Value                       // see ConnCache
	mark              atomic.Uint32                      // see ConnMark
	resource          atomic.Pointer[io.Closer]          // see ConnResource
	crlfSkipper       crlfSkipper                        // skips line ends between two fast path requests

	detachedConn atomic.Pointer[DetachedConn] // set once an EventLoop owns the socket, which later returns as a new conn
	detachable   bool                         // an EventLoop could have served the last request; see MarkDetachable
	// detachBackoff delays moving to the EventLoop again after earlier moves did not pay off.
	detachBackoff detachBackoff
	upload        *continuedUpload // set until net/http has passed it to its handler; see ContinueUpload

	// The remaining fields belong to connTracker and are guarded by its mutex.
	state      http.ConnState
	acceptedAt time.Time
	idleSince  time.Time
	clientNet  netip.Prefix // the key for the per-address limit; zero if the limit does not apply
	prev, next *conn        // links in the silent, the idle or the active list; nil if in none
	evicted    bool         // being closed to stay within a connection limit
	// bytesReadAtSilence is bytesRead when the connection entered the silent list.
	bytesReadAtSilence int64
}

// http2PrefaceStart is the start of the HTTP/2 client preface. net/http looks for it on each new connection,
// with a read of exactly this length.
const http2PrefaceStart = "PRI * HTTP/2.0"

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	if c.isHandshaking {
		return c.readHandshake(p)
	}
	// A one-byte read is net/http's background read, with which it detects a disconnect during a request.
	if len(p) == 1 && !c.allowBackgroundRead() {
		return 0, nil
	}
	if c.discardFailed.Load() {
		return 0, io.EOF
	}
	if c.servedOnFastPath && !c.onFastPath.Load() {
		// net/http peeks for the HTTP/2 preface on every connection that is new to it. This connection is
		// known to speak HTTP/1.1, so skip that read.
		if len(p) == len(http2PrefaceStart) {
			return 0, nil
		}
		c.servedOnFastPath = false
	}
	if len(c.readAhead) > 0 {
		return c.takeReadAhead(&c.readAhead, p), nil
	}
	if c.bodyDeadline.applies.Load() {
		c.advanceBodyDeadline()
	}
	n, err := c.readMetered(p)
	c.bytesRead.Add(int64(n))
	if err != nil {
		if c.readInterrupted.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
			return n, nil
		}
		if len(p) > 1 { // one-byte reads are net/http's background reads, which it aborts itself
			c.discardFailed.Store(c.discardingBody.Load())
		}
		c.onReadError(err)
	}
	return n, err
}

// readMetered reads from the socket, through the meter if there is one.
func (c *conn) readMetered(p []byte) (int, error) {
	if c.meter != nil {
		return c.meter.Read(p)
	}
	return c.readSocket(p)
}

// useRawSyscalls makes reads and short writes cheaper. No read or write may be in progress.
func (c *conn) useRawSyscalls() {
	if c.rawSocket == nil {
		c.rawSocket = rawsocket.Wrap(c.TCPConn)
	}
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if c.rawSocket != nil {
		return c.rawSocket.Write(p)
	}
	return c.TCPConn.Write(p)
}

func (c *conn) readSocket(p []byte) (int, error) {
	if c.rawSocket != nil {
		return c.rawSocket.Read(p)
	}
	return c.TCPConn.Read(p)
}

// takeReadAhead moves bytes from readAhead, which belongs to c or its TLS stream, to p.
func (c *conn) takeReadAhead(readAhead *[]byte, p []byte) int {
	n := copy(p, *readAhead)
	*readAhead = (*readAhead)[n:]
	if len(*readAhead) == 0 {
		*readAhead = nil // release the buffer
		c.awaitsNetHTTPRead.Store(false)
	}
	return n
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remoteAddr }

// Close implements net.Conn. If the client may still be sending, the rest of its input is discarded in the
// background before the socket is closed (a lingering close), and a second Close ends that. A socket with
// undelivered output lingers too, but under a new descriptor.
func (c *conn) Close() error { return c.finishClose(c.closed.Swap(true)) }

// finishClose is the part of Close that follows setting c.closed, whose previous value is wasClosed.
func (c *conn) finishClose(wasClosed bool) error {
	c.writeDeadline.stop()
	if !wasClosed && c.batching != nil && c.batching.hasUnsentOutput() {
		// An HTTP/2 connection counts as idle before its last response has left the batch.
		go func() { _ = c.batching.Close() }()
		return nil
	}
	if detached := c.detachedConn.Load(); detached != nil {
		detached.shutDownSocket()
		return nil
	}
	defer c.notifyDisconnect()
	if c.resetsOnClose.Load() {
		return c.TCPConn.Close()
	}
	if c.peerMayStillSend.Swap(false) && !c.readFailed.Load() && c.lingerer.closeInBackground(c.TCPConn) {
		return nil
	}
	if !wasClosed {
		c.lingerer.keepSending(c.TCPConn)
	}
	return c.TCPConn.Close()
}

// SetLinger is that of net.TCPConn. With 0, Close resets the connection at once instead of lingering.
func (c *conn) SetLinger(seconds int) error {
	c.resetsOnClose.Store(seconds == 0)
	return c.TCPConn.SetLinger(seconds)
}

// resetRequestFlags clears the flags of the previous request when the connection enters state, and records
// how many bytes it had read if it becomes idle.
func (c *conn) resetRequestFlags(state http.ConnState) {
	if c.ignoreDisconnect.Load() {
		c.ignoreDisconnect.Store(false)
	}
	if c.peerMayStillSend.Load() {
		c.peerMayStillSend.Store(false)
		c.discardingBody.Store(false)
	}
	if state != http.StateNew && c.awaitsNetHTTPRead.Load() {
		c.awaitsNetHTTPRead.Store(false)
	}
	if state == http.StateIdle {
		c.bytesReadAtIdle.Store(c.bytesRead.Load())
	} else {
		c.bytesReadAtIdle.Store(-1)
	}
}

// isIdleWithoutInput reports whether the connection is idle and has received nothing since it became idle.
func (c *conn) isIdleWithoutInput() bool {
	return c.bytesReadAtIdle.Load() == c.bytesRead.Load() && !c.hasUnreadInput()
}

// hasUnreadInput reports whether bytes have arrived that have not been read yet.
func (c *conn) hasUnreadInput() (hasInput bool) {
	if c.awaitsNetHTTPRead.Load() {
		return true
	}
	withSocket(c, func(fd uintptr) {
		n, err := peekByte(fd)
		hasInput = err == nil && n > 0
	})
	detached := c.detachedConn.Load() // loaded last, because the connection may just have been detached
	return hasInput || (detached != nil && detached.hasUnreadInput())
}

// withSocket calls f with the descriptor of c, unless c is closed.
func withSocket(c syscall.Conn, f func(fd uintptr)) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(f)
	}
}

// IsBroken reports whether the connection is closed or its socket has a pending error, such as a reset by the
// peer. It returns false for a connection that was not accepted by a Server.
func IsBroken(c net.Conn) (broken bool) {
	tracked := unwrapConn(c)
	if tracked == nil {
		return false
	}
	raw, err := tracked.SyscallConn()
	if err != nil {
		return true
	}
	err = raw.Control(func(fd uintptr) {
		errno, err := socketError(fd)
		broken = err != nil || errno != 0
	})
	return broken || err != nil
}

// unwrapConn returns the conn behind c, looking through TLS. It returns nil for any other type of connection.
func unwrapConn(c net.Conn) *conn {
	if tlsConn, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = tlsConn.NetConn()
	}
	if batching, ok := c.(*batchingConn); ok {
		return batching.conn
	}
	tracked, _ := c.(*conn)
	return tracked
}

// ConnCache returns a per-connection value in which a handler can cache data for later requests on the same
// connection. All stored values must have the same type. It returns nil if r was not received by a Server.
func ConnCache(r *http.Request) *atomic.Value {
	if c := requestConn(r); c != nil {
		return &c.handlerCache
	}
	return nil
}

// ConnMark returns a number in which a handler can note a fact about the connection of r. It starts as 0, and unlike
// ConnCache it lasts as long as the connection. The result is nil if r was not received by a Server.
func ConnMark(r *http.Request) *atomic.Uint32 {
	if c := requestConn(r); c != nil {
		return &c.mark
	}
	return nil
}

// ConnEnds returns the addresses of the connection of r. server is zero while an EventLoop serves r, and both are if r
// was not received by a Server.
func ConnEnds(r *http.Request) (client, server netip.AddrPort) {
	c := requestConn(r)
	if c == nil {
		return client, server
	}
	remote, _ := c.remoteAddr.(*net.TCPAddr)
	local, _ := c.TCPConn.LocalAddr().(*net.TCPAddr)
	return remote.AddrPort(), local.AddrPort()
}

// ConnOpenedAt returns when the connection of r was accepted, or the zero time if r was not received by a Server.
func ConnOpenedAt(r *http.Request) time.Time {
	if c := requestConn(r); c != nil {
		return c.age.openedAt
	}
	return time.Time{}
}

type connKey struct{}

// withConn stores the connection in the context that its requests derive from.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, unwrapConn(c))
}

// requestConn returns the connection of r, or nil if r was not received by a Server.
func requestConn(r *http.Request) *conn {
	c, _ := r.Context().Value(connKey{}).(*conn)
	return c
}
