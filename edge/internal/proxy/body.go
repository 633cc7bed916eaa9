package proxy

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"time"

	bodyrate "github.com/slimfaas/slimfaas/edge/internal/limit/bodyrate"
	"github.com/slimfaas/slimfaas/shared/serve"
)

// errFinished ends the reading of a body when the function has answered without waiting for the
// rest.
var errFinished = errors.New("the answer is complete")

// callerBody wraps the caller's body for a single attempt and records what is read. Close signals
// that the attempt has stopped reading. The underlying body stays open for the next attempt after a
// failed dial.
type callerBody struct {
	r    io.Reader
	x    *exchange
	done chan struct{}
	end  func()
}

// reading gives the caller's body to the next attempt, which is the only reader from now on.
func (x *exchange) reading(r io.Reader) *callerBody {
	b := &callerBody{r: r, x: x, done: make(chan struct{})}
	b.end = sync.OnceFunc(func() { close(b.done) })
	x.reader.Store(b)
	return b
}

func (b *callerBody) Read(p []byte) (int, error) {
	x := b.x
	x.pace.before(x.read.Load())
	x.pauses.Store(true)
	n, err := b.r.Read(p)
	x.pauses.Store(false)
	x.read.Add(int64(n))
	x.readAt.Store(time.Now().UnixNano())
	x.rest.move()
	switch {
	case errors.Is(err, io.EOF):
		for name := range x.trailer {
			x.trailer[name] = x.inbound.Trailer[name]
		}
		x.whole.Store(true)
		x.pace.end()
	case x.finished.Load() && n == 0:
		return 0, errFinished
	case errors.Is(err, os.ErrDeadlineExceeded):
		x.tooSlow.Store(true) // noted here: net/http ends the request's context now, as if the caller had gone
	case err != nil:
		x.unreadable.Store(true)
	}
	return n, err
}

func (b *callerBody) Close() error {
	b.end()
	return nil
}

// pace disconnects a caller whose body stalls or comes too slowly while the function waits, because
// the caller holds a replica meanwhile. Once the answer has begun, both sides are in a dialogue and
// may be silent.
type pace struct {
	control *http.ResponseController
	idle    time.Duration

	mu    sync.Mutex // guards all below
	began time.Time  // the rate is measured from this time
	bytes int64      // bytes read before began
	last  time.Time  // time of the previous read
	set   time.Time  // when the current deadline was set; zero: none
	over  bool
}

// before sets the deadline for the next read. read is the number of bytes so far.
func (p *pace) before(read int64) {
	if p.idle <= 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	// A pause does not count against the rate: a dump may be silent again and again.
	if p.last.IsZero() || now.Sub(p.last) > p.idle/2 {
		p.began, p.bytes = now, read
	}
	p.last = now
	if p.over || now.Sub(p.set) < min(time.Second, p.idle/4) { // not with every piece of a fast body
		return
	}
	if p.control.SetReadDeadline(bodyrate.Due(p.began, now, read-p.bytes, p.idle)) == nil {
		p.set = now
	}
}

// end lifts the deadline for the body and for the connection's next request.
func (p *pace) end() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.over && !p.set.IsZero() {
		_ = p.control.SetReadDeadline(time.Time{}) // fails when the connection is gone
	}
	p.over = true
}

// These limits apply when an answer begins before the caller's body has arrived: see keepOrClose.
const (
	settleWithin = 100 * time.Millisecond
	// stopWithin is how long the reader of a body may take to notice a request to stop.
	stopWithin = 5 * time.Second
	// restWithin is how long the server may take to discard the rest of a body.
	restWithin = 30 * time.Second
	// settleBytes is how much of a body net/http reads and drops after an answer.
	settleBytes = 256 << 10
)

// keepOrClose decides whether an HTTP/1 connection stays open when the answer begins before the
// caller's body is fully read. The decision goes into the answer's head. Otherwise the caller would
// send the next request on a closing connection, and the request would be lost.
//
// If the rest is known to be short, the server discards it before reading the next request. If the
// length is unknown or the connection uses TLS, the edge waits a moment for the rest. Otherwise the
// connection is closed after the answer.
func (x *exchange) keepOrClose(status int) {
	if x.body == nil || x.whole.Load() || x.out.Get("Connection") == "close" {
		return
	}
	left := x.inbound.ContentLength - x.read.Load()
	switch {
	case x.tooSlow.Load(), x.unreadable.Load(), left > settleBytes:
	case x.read.Load() == 0 && x.request.Header["Expect"] != nil: // the caller has not begun to send, and need not
	case x.inbound.ContentLength >= 0 && serve.CanLeaveRest(x.inbound):
		x.leavesRest = true
		return
	case x.restComes(status):
		return
	}
	x.out.Set("Connection", "close")
}

// restComes waits until the body is fully read. The result is false if the wait takes too long, or
// if caller and function are in a dialogue.
func (x *exchange) restComes(status int) bool {
	if _, sized := x.out["Content-Length"]; !sized && status == http.StatusOK && x.inbound.ContentLength < 0 {
		return false // neither side has declared a length: each may be waiting for the other
	}
	x.pace.end()
	ended := x.awaitReader(settleWithin)
	switch {
	case x.whole.Load():
		return true
	case !ended:
		return false // the function is still reading
	}
	if x.control.SetReadDeadline(time.Now().Add(settleWithin)) != nil {
		return false
	}
	_, err := io.CopyN(io.Discard, x.body, settleBytes+1)
	if !errors.Is(err, io.EOF) {
		return false
	}
	x.whole.Store(true)
	return x.control.SetReadDeadline(time.Time{}) == nil
}

// awaitReader waits up to within for the body's reader to stop, and reports whether the reader has
// stopped.
func (x *exchange) awaitReader(within time.Duration) (ended bool) {
	reader := x.reader.Load()
	if reader == nil {
		return true
	}
	late := time.NewTimer(within)
	defer late.Stop()
	select {
	case <-reader.done:
		return true
	case <-late.C:
		return false
	}
}

// finishBody ends the reading of the caller's body. If the function did not read the whole body, a
// read may be blocked on the caller, so this read is interrupted first. The rest is left to the
// server if keepOrClose decided so. Otherwise the body is closed (with full duplex net/http does
// not close it: golang/go#68560), and the connection is not used again.
func (x *exchange) finishBody() {
	x.pace.end()
	if x.finished.Swap(true) {
		return
	}
	if x.leavesRest && !x.whole.Load() {
		serve.StopReading(x.inbound)
		if x.awaitReader(stopWithin) {
			serve.LeaveRest(x.inbound, restWithin)
			return
		}
	}
	if x.inbound.ProtoMajor == 1 && !x.whole.Load() {
		_ = x.control.SetReadDeadline(time.Unix(1, 0)) // fails on an upgraded connection, which has no body
	}
	_ = x.body.Close()
}

type emptyBody struct{}

func (emptyBody) Read([]byte) (int, error) { return 0, io.EOF }
func (emptyBody) Close() error             { return nil }
