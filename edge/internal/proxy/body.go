package proxy

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/bodyrate"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// errResponseDone stops reads of the request body after the function has responded without reading all of it.
var errResponseDone = errors.New("response already complete")

// requestBodyReader wraps the request body for a single attempt and records on the exchange what is read.
// Close signals that the attempt has stopped reading. The underlying body stays open, so that the next
// attempt can use it after a failed dial.
type requestBodyReader struct {
	source     io.Reader
	exchange   *exchange
	closed     chan struct{}
	markClosed func()
	err        error // why the body could not be read to its end; valid once closed is closed
}

// newBodyReader wraps the caller's body for the next attempt, which becomes its only reader.
func (x *exchange) newBodyReader(r io.Reader) *requestBodyReader {
	b := &requestBodyReader{source: r, exchange: x, closed: make(chan struct{})}
	b.markClosed = sync.OnceFunc(func() { close(b.closed) })
	x.bodyReader.Store(b)
	return b
}

func (b *requestBodyReader) Read(p []byte) (int, error) {
	x := b.exchange
	x.bodyRateGuard.setReadDeadline(x.bodyBytesRead.Load())
	x.bodyReadBlocked.Store(true)
	n, err := b.source.Read(p)
	x.bodyReadBlocked.Store(false)
	x.bodyRateGuard.endRead()
	x.bodyBytesRead.Add(int64(n))
	x.lastBodyReadAt.Store(time.Now().UnixNano())
	x.recordActivity()
	switch {
	case errors.Is(err, io.EOF):
		for name := range x.trailer {
			x.trailer[name] = x.inbound.Trailer[name]
		}
		x.bodyComplete.Store(true)
		x.bodyRateGuard.stop()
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

func (b *requestBodyReader) Close() error {
	b.markClosed()
	return nil
}

// minBodyRateGuard disconnects a caller whose request body stalls or arrives too slowly, because that caller
// occupies a replica in the meantime. It does not apply while the response is in progress, since either side of a
// bidirectional stream may then be silent.
type minBodyRateGuard struct {
	controller  *http.ResponseController
	idleTimeout time.Duration
	// isHTTP2 selects readTimer in place of a read deadline. Over HTTP/2, a deadline ends the body even if it expires
	// between two reads, while the function is the one that keeps the caller waiting.
	isHTTP2 bool

	mu                sync.Mutex  // guards all below
	windowStartedAt   time.Time   // start of the rate measurement
	bytesBeforeWindow int64       // body bytes read before windowStartedAt; excluded from the rate
	lastReadAt        time.Time   // time of the previous read
	deadlineSetAt     time.Time   // when the current deadline was set; zero: none
	readTimer         *time.Timer // runs only during a read; nil before the first
	isReading         bool
	isStopped         bool
}

// setReadDeadline sets the deadline for the next read, given the number of bytes read so far.
func (l *minBodyRateGuard) setReadDeadline(bytesRead int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isReading = true
	l.setReadDeadlineLocked(bytesRead)
}

// restart makes a stopped guard apply again, also to a read in progress. The measurement begins anew.
func (l *minBodyRateGuard) restart(bytesRead int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isStopped = false
	l.lastReadAt = time.Time{}
	l.deadlineSetAt = time.Time{}
	if l.isReading {
		l.setReadDeadlineLocked(bytesRead)
	}
}

func (l *minBodyRateGuard) setReadDeadlineLocked(bytesRead int64) {
	if l.idleTimeout <= 0 {
		return
	}
	now := time.Now()
	// A pause restarts the measurement, because a source such as a database dump may pause repeatedly.
	if l.lastReadAt.IsZero() || now.Sub(l.lastReadAt) > l.idleTimeout/2 {
		l.windowStartedAt = now
		l.bytesBeforeWindow = bytesRead
	}
	l.lastReadAt = now
	if l.isStopped || now.Sub(l.deadlineSetAt) < min(time.Second, l.idleTimeout/4) { // avoid a deadline update per read
		return
	}
	deadline := bodyrate.Deadline(l.windowStartedAt, now, bytesRead-l.bytesBeforeWindow, l.idleTimeout)
	switch {
	case l.readTimer != nil:
		l.readTimer.Reset(deadline.Sub(now))
	case l.isHTTP2:
		l.readTimer = time.AfterFunc(deadline.Sub(now), l.interruptRead)
	case l.controller.SetReadDeadline(deadline) == nil:
		l.deadlineSetAt = now
	}
}

// endRead records that the read for which setReadDeadline was called has returned.
func (l *minBodyRateGuard) endRead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isReading = false
	if l.readTimer != nil {
		l.readTimer.Stop()
	}
}

// interruptRead makes the read in progress fail with os.ErrDeadlineExceeded.
func (l *minBodyRateGuard) interruptRead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isStopped { // the controller must not be used after the handler has returned
		_ = l.controller.SetReadDeadline(time.Unix(1, 0))
	}
}

// stop clears the read deadline so that it affects neither the body nor the connection's next request.
func (l *minBodyRateGuard) stop() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isStopped && !l.deadlineSetAt.IsZero() {
		_ = l.controller.SetReadDeadline(time.Time{}) // fails when the connection is gone
	}
	l.isStopped = true
}

// These limits apply when a response begins before the request body has been read. See decideKeepAlive.
const (
	// bodyDrainTimeout is how long the edge itself waits for the remaining bytes of a body, or for the
	// goroutine that uploads it to stop, before it gives up on reusing the connection.
	bodyDrainTimeout = 100 * time.Millisecond
	// readerStopTimeout is how long the goroutine that uploads a body may take to exit after it was
	// interrupted.
	readerStopTimeout = 5 * time.Second
	// serverDiscardTimeout is how long the HTTP server may take to discard the rest of a body after the
	// response.
	serverDiscardTimeout = 30 * time.Second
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
	unreadBytes := x.inbound.ContentLength - x.bodyBytesRead.Load()
	switch {
	case x.bodyTooSlow.Load(), x.bodyUnreadable.Load(), unreadBytes > maxDiscardBytes:
	case x.bodyBytesRead.Load() == 0 && x.inboundHeaderInfo.Header["Expect"] != nil:
		// the caller is waiting for 100 Continue
	case x.inbound.ContentLength >= 0 && httpserver.CanDiscardBody(x.inbound):
		x.serverDiscardsBody = true
		return
	case x.tryDrainBody(status):
		return
	}
	x.respHeader.Set("Connection", "close")
}

// tryDrainBody reads the request body to its end and reports whether that succeeded. It gives up after a short
// time, and does not try if the call looks like a bidirectional stream.
func (x *exchange) tryDrainBody(status int) bool {
	if _, hasContentLength := x.respHeader["Content-Length"]; !hasContentLength && status == http.StatusOK &&
		x.inbound.ContentLength < 0 {
		return false // neither side has declared a length: each may be waiting for the other
	}
	x.bodyRateGuard.stop()
	readerStopped := x.waitForBodyReader(bodyDrainTimeout)
	switch {
	case x.bodyComplete.Load():
		return true
	case !readerStopped:
		return false // the function is still reading
	}
	if x.controller.SetReadDeadline(time.Now().Add(bodyDrainTimeout)) != nil {
		return false
	}
	_, err := io.CopyN(io.Discard, x.body, maxDiscardBytes+1)
	if !errors.Is(err, io.EOF) {
		return false
	}
	x.bodyComplete.Store(true)
	return x.controller.SetReadDeadline(time.Time{}) == nil
}

// awaitContinue gives an acknowledged upload time for its first read, which sends 100 Continue. After the response
// header, the server sends no such thing, and refuses to read the body.
func (x *exchange) awaitContinue(resp *http.Response) {
	hasNotBegun := x.isUploading() && x.bodyBytesRead.Load() == 0
	if hasNotBegun && x.inbound.Header["Expect"] != nil && upstream.UploadOutlivesResponse(resp) {
		x.waitForBodyReader(bodyDrainTimeout)
	}
}

// acknowledgedUpload is an upload that may go on after the function's response.
type acknowledgedUpload struct {
	conn          upstream.Exchange
	stopCanceling func() bool // keeps a caller's disconnect from closing conn
}

// awaitAcknowledgedUpload waits until an upload that outlives the function's response has been forwarded, or the
// function has closed its connection or stopped reading. Call it before the end of that response is written, because
// many callers stop sending when they see the end.
//
// It returns an error if the caller or one of its limits has cut the body. The response must not be completed then.
func (x *exchange) awaitAcknowledgedUpload() error {
	upload := x.acknowledgedUpload
	x.acknowledgedUpload = acknowledgedUpload{}
	if upload.conn == nil {
		return nil
	}
	reader := x.bodyReader.Load()
	if x.isUploading() {
		upload.stopCanceling() // the caller may leave as soon as it has sent the last byte
		x.bodyWasLate = true
		x.bodyRateGuard.restart(x.bodyBytesRead.Load())
		defer x.bodyRateGuard.stop()
		if x.bodyComplete.Load() { // the reader may have stopped the guard just before
			x.bodyRateGuard.stop()
		}
		if !upstream.AwaitUpload(reader.closed, upload.conn, &x.bodyBytesRead, x.bodyReadBlocked.Load) {
			return nil
		}
	}
	if reader.err != nil {
		x.serverDiscardsBody = false // or an abort would wait for the rest
	}
	return reader.err
}

// isUploading reports whether an attempt is still sending the request body.
func (x *exchange) isUploading() bool {
	reader := x.bodyReader.Load()
	if reader == nil {
		return false
	}
	select {
	case <-reader.closed:
		return false
	default:
		return true
	}
}

// waitForBodyReader waits up to timeout for the body's reader to stop and reports whether it did.
func (x *exchange) waitForBodyReader(timeout time.Duration) (stopped bool) {
	reader := x.bodyReader.Load()
	if reader == nil {
		return true
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-reader.closed:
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
	x.bodyRateGuard.stop()
	if x.bodyClosed.Swap(true) {
		return
	}
	if x.serverDiscardsBody && !x.bodyComplete.Load() {
		httpserver.StopReading(x.inbound)
		if x.waitForBodyReader(readerStopTimeout) {
			httpserver.DiscardBody(x.inbound, serverDiscardTimeout)
			return
		}
	}
	if x.inbound.ProtoMajor == 1 && !x.bodyComplete.Load() {
		// A deadline in the past interrupts a blocked read.
		_ = x.controller.SetReadDeadline(time.Unix(1, 0)) // fails on an upgraded connection, which has no body
	}
	_ = x.body.Close()
}
