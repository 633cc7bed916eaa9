package proxy

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/bodyrate"
	"github.com/slimfaas/slimfaas/shared/serve"
)

// errResponseDone stops reads of the request body after the function has responded without reading all of it.
var errResponseDone = errors.New("response already complete")

// callerBody wraps the caller's body for a single attempt and records what is read. Close signals
// that the attempt has stopped reading. The underlying body stays open for the next attempt after a
// failed dial.
type callerBody struct {
	r        io.Reader
	x        *exchange
	done     chan struct{}
	markDone func()
}

// newBodyReader wraps the caller's body for the next attempt, which becomes its only reader.
func (x *exchange) newBodyReader(r io.Reader) *callerBody {
	b := &callerBody{r: r, x: x, done: make(chan struct{})}
	b.markDone = sync.OnceFunc(func() { close(b.done) })
	x.reader.Store(b)
	return b
}

func (b *callerBody) Read(p []byte) (int, error) {
	x := b.x
	x.bodyRate.setReadDeadline(x.bodyBytesRead.Load())
	x.bodyReadBlocked.Store(true)
	n, err := b.r.Read(p)
	x.bodyReadBlocked.Store(false)
	x.bodyBytesRead.Add(int64(n))
	x.lastBodyRead.Store(time.Now().UnixNano())
	x.idleStream.recordActivity()
	switch {
	case errors.Is(err, io.EOF):
		for name := range x.trailer {
			x.trailer[name] = x.inbound.Trailer[name]
		}
		x.bodyComplete.Store(true)
		x.bodyRate.stop()
	case x.bodyClosed.Load() && n == 0:
		return 0, errResponseDone
	case errors.Is(err, os.ErrDeadlineExceeded):
		// Record the cause now: net/http cancels the request context as if the caller had left.
		x.bodyTooSlow.Store(true)
	case err != nil:
		x.bodyUnreadable.Store(true)
	}
	return n, err
}

func (b *callerBody) Close() error {
	b.markDone()
	return nil
}

// bodyRateLimit disconnects a caller whose request body stalls or arrives too slowly, because that caller
// occupies a replica in the meantime. It stops applying once the response has begun, since either side of a
// bidirectional stream may then be silent.
type bodyRateLimit struct {
	control     *http.ResponseController
	idleTimeout time.Duration

	mu                sync.Mutex // guards all below
	windowStart       time.Time  // start of the rate measurement
	bytesBeforeWindow int64      // excluded from the rate
	lastRead          time.Time  // time of the previous read
	deadlineSetAt     time.Time  // when the current deadline was set; zero: none
	stopped           bool
}

// setReadDeadline sets the deadline for the next read, given the number of bytes read so far.
func (l *bodyRateLimit) setReadDeadline(read int64) {
	if l.idleTimeout <= 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	// A pause restarts the measurement, because a source such as a database dump may pause repeatedly.
	if l.lastRead.IsZero() || now.Sub(l.lastRead) > l.idleTimeout/2 {
		l.windowStart, l.bytesBeforeWindow = now, read
	}
	l.lastRead = now
	if l.stopped || now.Sub(l.deadlineSetAt) < min(time.Second, l.idleTimeout/4) { // avoid a deadline update per read
		return
	}
	if l.control.SetReadDeadline(bodyrate.Deadline(l.windowStart, now, read-l.bytesBeforeWindow, l.idleTimeout)) == nil {
		l.deadlineSetAt = now
	}
}

// stop clears the read deadline so that it affects neither the body nor the connection's next request.
func (l *bodyRateLimit) stop() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.stopped && !l.deadlineSetAt.IsZero() {
		_ = l.control.SetReadDeadline(time.Time{}) // fails when the connection is gone
	}
	l.stopped = true
}

// These limits apply when a response begins before the request body has been read. See decideKeepAlive.
const (
	// bodySettleTimeout is how long to wait for the body's reader to stop, or for the remaining bytes to
	// arrive.
	bodySettleTimeout = 100 * time.Millisecond
	// readerStopTimeout is how long the reader of a body may take to notice a request to stop.
	readerStopTimeout = 5 * time.Second
	// discardTimeout is how long the server may take to discard the rest of a body.
	discardTimeout = 30 * time.Second
	// maxDiscardBytes is how much of an unread body net/http discards after a response.
	maxDiscardBytes = 256 << 10
)

// decideKeepAlive decides whether an HTTP/1 connection stays open when the response begins before the request
// body is fully read. The decision must go into the response header. Otherwise the caller could send its next
// request on a closing connection and lose it.
//
// If the remainder is known to be short, the server discards it before reading the next request. If its
// length is unknown or the connection uses TLS, the edge waits briefly for it. In all other cases the
// connection is closed after the response.
func (x *exchange) decideKeepAlive(status int) {
	if x.body == nil || x.bodyComplete.Load() || x.respHeader.Get("Connection") == "close" {
		return
	}
	remaining := x.inbound.ContentLength - x.bodyBytesRead.Load()
	switch {
	case x.bodyTooSlow.Load(), x.bodyUnreadable.Load(), remaining > maxDiscardBytes:
	case x.bodyBytesRead.Load() == 0 && x.request.Header["Expect"] != nil: // the caller is waiting for 100 Continue
	case x.inbound.ContentLength >= 0 && serve.CanDiscardBody(x.inbound):
		x.serverDiscardsBody = true
		return
	case x.drainBody(status):
		return
	}
	x.respHeader.Set("Connection", "close")
}

// drainBody reads the request body to its end and reports whether that succeeded. It gives up after a short
// time, and does not try if the call looks like a bidirectional stream.
func (x *exchange) drainBody(status int) bool {
	if _, sized := x.respHeader["Content-Length"]; !sized && status == http.StatusOK && x.inbound.ContentLength < 0 {
		return false // neither side has declared a length: each may be waiting for the other
	}
	x.bodyRate.stop()
	stopped := x.waitForBodyReader(bodySettleTimeout)
	switch {
	case x.bodyComplete.Load():
		return true
	case !stopped:
		return false // the function is still reading
	}
	if x.control.SetReadDeadline(time.Now().Add(bodySettleTimeout)) != nil {
		return false
	}
	_, err := io.CopyN(io.Discard, x.body, maxDiscardBytes+1)
	if !errors.Is(err, io.EOF) {
		return false
	}
	x.bodyComplete.Store(true)
	return x.control.SetReadDeadline(time.Time{}) == nil
}

// waitForBodyReader waits up to timeout for the body's reader to stop and reports whether it did.
func (x *exchange) waitForBodyReader(timeout time.Duration) (stopped bool) {
	reader := x.reader.Load()
	if reader == nil {
		return true
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-reader.done:
		return true
	case <-timer.C:
		return false
	}
}

// finishBody stops reading the request body. If the function did not read all of it, a read may be blocked on
// the caller and is interrupted first. The server discards the remainder if decideKeepAlive chose that.
// Otherwise the body is closed (net/http does not close it in full-duplex mode, see golang/go#68560) and the
// connection is not reused.
func (x *exchange) finishBody() {
	x.bodyRate.stop()
	if x.bodyClosed.Swap(true) {
		return
	}
	if x.serverDiscardsBody && !x.bodyComplete.Load() {
		serve.StopReading(x.inbound)
		if x.waitForBodyReader(readerStopTimeout) {
			serve.DiscardBody(x.inbound, discardTimeout)
			return
		}
	}
	if x.inbound.ProtoMajor == 1 && !x.bodyComplete.Load() {
		_ = x.control.SetReadDeadline(time.Unix(1, 0)) // fails on an upgraded connection, which has no body
	}
	_ = x.body.Close()
}

// emptyBody is a request body without content that, unlike http.NoBody, keeps net/http from retrying the
// request.
type emptyBody struct{}

func (emptyBody) Read([]byte) (int, error) { return 0, io.EOF }
func (emptyBody) Close() error             { return nil }
