package httpserver

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// A Watch watches a request's connection, and closes an io.Closer when the client disconnects. It is like
// context.AfterFunc on the request's context, at a tenth of the cost. The zero value is ready for use.
//
// net/http detects a disconnect with a background read, which it starts and aborts for every request. That
// accounts for a twelfth of the cost of a proxied call. A Watch that starts before that read suppresses it.
// Instead, the server's monitor goroutine scans all watches periodically, and a Watch whose request is still
// in progress at its second scan polls the connection itself. An early disconnect is therefore noticed after
// up to two scans, and a later one immediately.
type Watch struct {
	conn                  *conn
	closer                io.Closer
	disconnected          atomic.Bool
	backgroundReadSkipped atomic.Bool // net/http makes no background read during this request
	// state holds one of the constants from watchStarted to watchStopped.
	state    atomic.Int32
	pollDone chan struct{} // closed when polling ends; set before state becomes watchPolling
}

// The states of a Watch, in the order in which they occur.
const (
	watchStarted int32 = iota
	watchScanned       // seen by one monitor scan
	watchPolling
	watchStopped
)

// Start watches the client of r. It returns false and watches nothing if the request cannot be watched: it
// uses HTTP/2, uses TLS outside the fast path, is an upgrade, has a body that is still to be read, or was not
// received by a Server. It also returns false if the connection already has a Watch. A stopped Watch may be
// started again.
func (w *Watch) Start(r *http.Request, closer io.Closer) bool {
	// BodyOf returns nil unless the whole body is already buffered in memory.
	if r.ProtoMajor != 1 || (r.ContentLength != 0 && http1.BodyOf(r) == nil) || r.Header["Upgrade"] != nil {
		return false
	}
	c := requestConn(r)
	if c == nil || (r.TLS != nil && !c.onFastPath.Load()) {
		return false
	}
	w.conn = c
	w.closer = closer
	w.state.Store(watchStarted)
	// The fast path serves simple HTTP/1.1 requests without net/http's server, and so without its background
	// read.
	w.backgroundReadSkipped.Store(c.onFastPath.Load())
	// A connection has one Watch at a time. On the fast path, the request's context starts one of its own
	// when its Done method is called; see requestContext.
	if !c.disconnectWatch.CompareAndSwap(nil, w) {
		return false
	}
	c.wakeMonitor.Send()
	if c.readFailed.Load() || c.closed.Load() { // the client has already disconnected
		c.notifyDisconnect()
	}
	return true
}

// startPolling polls c immediately, without waiting for the monitor. It returns false if c already has a
// Watch.
func (w *Watch) startPolling(c *conn) bool {
	w.conn, w.pollDone = c, make(chan struct{})
	w.state.Store(watchPolling)
	if !c.disconnectWatch.CompareAndSwap(nil, w) {
		return false
	}
	go w.pollForDisconnect()
	return true
}

// Stop ends the watch. It returns false if the client has disconnected, in which case the closer has been or
// is being called.
func (w *Watch) Stop() bool {
	c := w.conn
	stillWatching := c.disconnectWatch.CompareAndSwap(w, nil)
	if w.state.Swap(watchStopped) == watchPolling {
		_ = c.SetReadDeadline(time.Unix(1, 0)) // interrupts the poll; fails only if closed, which also ends it
		<-w.pollDone
		_ = c.SetReadDeadline(time.Time{})
	}
	return stillWatching
}

// Disconnected reports whether the client has disconnected.
func (w *Watch) Disconnected() bool { return w.disconnected.Load() }

// notifyDisconnect cancels the current request's context and triggers its Watch, if there are any.
func (c *conn) notifyDisconnect() {
	if cancel := c.cancelRequest.Load(); cancel != nil {
		(*cancel)()
	}
	w := c.disconnectWatch.Load()
	if w == nil {
		return
	}
	w.disconnected.Store(true) // must be set before Stop can return false
	if c.disconnectWatch.CompareAndSwap(w, nil) && w.closer != nil {
		_ = w.closer.Close()
	}
}

// onReadError treats a failed read as a disconnect, except for a deadline, which is how the server interrupts
// reads.
func (c *conn) onReadError(err error) {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		c.readFailed.Store(true)
		c.notifyDisconnect()
	}
}

// IgnoreDisconnect saves the cost of watching the connection during r. The request's context is then not
// canceled if the client disconnects. Use it only in handlers that block for a few seconds at most, or that would go
// on anyway.
func IgnoreDisconnect(r *http.Request) {
	if c := requestConn(r); c != nil && r.ProtoMajor == 1 && (r.TLS == nil || c.onFastPath.Load()) {
		c.ignoreDisconnect.Store(true)
	}
}

// allowBackgroundRead reports whether net/http's one-byte background read should reach the socket.
func (c *conn) allowBackgroundRead() bool {
	if w := c.disconnectWatch.Load(); w != nil {
		w.backgroundReadSkipped.Store(true)
		return false
	}
	return !c.ignoreDisconnect.Load()
}

// advanceAfterScan is called on each monitor scan, and reports whether the watch must start polling now. That is the
// case on its second scan, provided that net/http makes no background read.
func (w *Watch) advanceAfterScan() (startPolling bool) {
	if !w.backgroundReadSkipped.Load() || w.state.CompareAndSwap(watchStarted, watchScanned) ||
		w.state.Load() != watchScanned {
		return false
	}
	w.pollDone = make(chan struct{})
	if !w.state.CompareAndSwap(watchScanned, watchPolling) {
		return false // stopped concurrently
	}
	return true
}

// pollForDisconnect blocks until the connection has input (which it leaves unread), the client disconnects,
// or Stop is called.
func (w *Watch) pollForDisconnect() {
	defer close(w.pollDone)
	if w.conn.tls != nil {
		if err := w.conn.tls.awaitInput(); err != nil {
			w.conn.onReadError(err)
		}
		return
	}
	raw, err := w.conn.SyscallConn()
	if err != nil {
		return // cannot happen for a TCP connection
	}
	disconnected := false
	err = raw.Read(func(fd uintptr) bool {
		n, err := peekByte(fd)
		// Recvfrom returns an unwrapped syscall.Errno, so err can be compared directly.
		//nolint:errorlint // as in net/http, only the unwrapped error counts
		disconnected = (err == nil && n == 0) || (err != nil && err != syscall.EAGAIN && err != syscall.EINTR)
		return disconnected || err == nil
	})
	if disconnected {
		err = io.EOF
	}
	if err != nil {
		w.conn.onReadError(err)
	}
}
