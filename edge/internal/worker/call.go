package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
)

// Why a call gets no answer, or no whole one.
var (
	errNotTaken   = errors.New("the worker takes no calls")
	errGone       = fmt.Errorf("the worker's connection has ended: %w", io.ErrUnexpectedEOF)
	errGaveUp     = errors.New("the worker has given the call up")
	errNoAnswer   = errors.New("the worker has ended the call without a status")
	errSuperseded = errors.New("the worker got a later attempt of the call")
	errClosed     = errors.New("the call was broken off")
)

// abandonedFor is how long a call keeps its place after its caller has gone. The handler may still run, and not every
// client says when such a handler ends.
const abandonedFor = 5 * time.Second

// kind says in which form a worker gets a call.
type kind int

const (
	synchronous kind = iota
	async
	event
)

// call is the upstream.Exchange with a worker of this edge. Send waits for a place at the worker.
type call struct {
	conn   *conn
	life   context.Context // ends with Done or Close
	end    context.CancelFunc
	placed chan bool // gets one value: whether the call may go to the worker

	// Send sets these fields before the connection knows the call.
	kind    kind
	id      string
	method  string
	opening protocol.Opening
	// withheld is set for a private event to an external worker.
	withheld bool

	deadline time.Time
	sending  sync.Mutex  // held by Send, which Close interrupts
	sent     atomic.Bool // the worker has been sent the call, or its beginning
	whole    atomic.Bool // and the end of the request
	body     *spool      // of the answer

	mu       sync.Mutex
	decided  chan struct{} // closed when response or failure is set
	response *http.Response
	failure  error
}

func (c *conn) newCall() *call {
	x := &call{
		conn: c, placed: make(chan bool, 1), decided: make(chan struct{}),
		body: c.hub.spools.newSpool(),
	}
	x.life, x.end = context.WithCancel(context.Background())
	return x
}

// describe reads the head. Only an edge can set the fields that mark async calls and events.
func (x *call) describe(h *upstream.Head) protocol.Request {
	r, marks := protocol.RequestOf(h.Method, h.Target), http.Header{}
	if h.Fields != nil {
		h.Fields(func(name, value string) {
			if header.Ours(name) {
				marks.Set(name, value)
			} else if name != "Expect" && !header.Hop(name) {
				r.Headers[name] = append(r.Headers[name], value)
			}
		})
	}
	if h.Host != "" && !strings.Contains(h.Host, "@") { // without the caller's host, h has the worker's address
		r.Headers["Host"] = []string{h.Host}
	}
	if h.Length > 0 { // a handler can tell by the length whether a body is whole
		r.Headers["Content-Length"] = []string{strconv.FormatInt(h.Length, 10)}
	}
	x.method = h.Method
	x.id = marks.Get(message.HeaderElementID)
	if x.id != "" {
		try, _ := strconv.Atoi(marks.Get(message.HeaderTryNumber))
		x.kind, x.opening = async, r.Async(x.id, try, marks.Get(message.HeaderLastTry) == "true")
	} else if name, _ := url.QueryUnescape(marks.Get(message.HeaderEvent)); name != "" {
		if x.conn.isExternal() {
			x.withheld = marks.Get(message.HeaderEventPublic) != "true"
			removeCredentials(r)
		}
		x.kind, x.opening = event, r.Event(newID(), name)
	} else {
		x.id = uuid.NewString()
	}
	return r
}

// Send implements upstream.Exchange. If the worker leaves while the call waits for a place, nothing was sent.
func (x *call) Send(h upstream.Head) (sent bool, err error) {
	x.sending.Lock()
	defer x.sending.Unlock()
	if x.life.Err() != nil {
		return false, errClosed
	}
	request := x.describe(&h)
	if x.withheld {
		x.answer(message.StatusEventWithheld)
		return true, nil
	}
	if x.kind != synchronous && (h.Length < 0 || x.opening.Size(h.Length) > x.conn.maxMessage) {
		x.answer(http.StatusRequestEntityTooLarge) // the client would close the connection
		return true, nil
	}
	if err := x.place(); errors.Is(err, os.ErrDeadlineExceeded) {
		x.fail(err)
		return true, nil
	} else if err != nil {
		return false, err
	}
	inline := h.Length == 0 || h.Body != nil
	switch {
	case x.kind == synchronous:
		x.start(request, h.Body, inline)
	case inline:
		x.deliver(h.Body, 0)
	}
	return true, nil
}

// place waits until the call may go to the worker.
func (x *call) place() (err error) {
	if !x.conn.enter(x) {
		return errNotTaken
	}
	select {
	case ok := <-x.placed:
		if ok {
			return nil
		}
		return errNotTaken
	case <-x.life.Done():
		err = errClosed
	case <-x.late():
		err = os.ErrDeadlineExceeded
	}
	x.conn.free(x)
	return err
}

// late tells when the deadline has passed.
func (x *call) late() <-chan time.Time {
	if x.deadline.IsZero() {
		return nil
	}
	return time.After(time.Until(x.deadline))
}

func (x *call) frame(t protocol.FrameType, payload []byte) outgoing {
	f := protocol.Frame{Type: t, ID: x.id, Length: int64(len(payload))}
	return outgoing{kind: websocket.BinaryMessage, head: f.Append(make([]byte, 0, protocol.FrameHead)), body: payload}
}

// start sends the beginning of a sync call, and all of the call if the body is there.
func (x *call) start(request protocol.Request, body []byte, inline bool) {
	frames := append(make([]outgoing, 0, 3), outgoing{kind: websocket.BinaryMessage, head: request.Start(x.id)})
	body = append([]byte(nil), body...) // the caller's memory is used again when the call ends
	for ; len(body) > 0; body = body[min(len(body), piece):] {
		frames = append(frames, x.frame(protocol.RequestChunk, body[:min(len(body), piece)]))
	}
	if inline {
		frames = append(frames, x.frame(protocol.RequestEnd, nil))
	}
	x.sent.Store(true)
	x.whole.Store(inline)
	x.conn.out.send(frames...)
}

// deliver sends an async call or an event. reserved is the body's part of Hub.bodies.
func (x *call) deliver(body []byte, reserved int64) {
	x.sent.Store(true)
	x.whole.Store(true)
	if x.kind == event && x.offerToBacklog(body) {
		x.conn.hub.bodies.Release(reserved)
		return
	}
	x.conn.out.send(outgoing{
		kind: websocket.TextMessage, head: x.opening, body: body, encoded: true, wanted: x.life,
		written: func(err error) {
			x.conn.hub.bodies.Release(reserved)
			if err != nil {
				x.fail(errGone)
			} else if x.kind == event {
				x.answer(message.StatusEventSent)
			}
		},
	})
}

// SendBody implements upstream.Exchange.
func (x *call) SendBody(body io.Reader, length int64) (readErr, writeErr error) {
	if x.isDecided() && !x.sent.Load() {
		return nil, errClosed
	}
	if x.kind == synchronous {
		return x.stream(body, length)
	}
	// The body is read first, because a message that breaks off would end the connection.
	reserved := length
	if length <= protocol.LeastMessage {
		reserved = 0 // the limits of deliveries and events bound such bodies
	} else if err := x.conn.hub.bodies.Acquire(x.life, reserved); err != nil {
		return nil, errClosed
	}
	whole := make([]byte, length)
	if _, err := io.ReadFull(body, whole); err != nil {
		x.conn.hub.bodies.Release(reserved)
		return fmt.Errorf("reading the body: %w", err), nil
	}
	x.deliver(whole, reserved)
	return nil, nil
}

// stream sends the body of a sync call. One piece is under way at a time, so other calls get their turns.
func (x *call) stream(body io.Reader, length int64) (readErr, writeErr error) {
	buffer, written := pieces.Get().(*[piece]byte), make(chan error, 1)
	for sent := int64(0); ; {
		n, err := body.Read(buffer[:])
		sent += int64(n)
		if n > 0 {
			chunk := x.frame(protocol.RequestChunk, buffer[:n])
			chunk.wanted, chunk.written = x.life, func(err error) { written <- err }
			x.conn.out.send(chunk)
			select {
			case writeErr = <-written:
			case <-x.life.Done():
				writeErr = errClosed
			}
			if writeErr != nil {
				return nil, writeErr // the writer may still have the buffer
			}
		}
		if err == nil {
			continue
		}
		pieces.Put(buffer)
		if err != io.EOF { //nolint:errorlint // readers do not wrap EOF
			return err, nil
		}
		if sent < length {
			return io.ErrUnexpectedEOF, nil
		}
		x.whole.Store(true)
		x.conn.out.send(x.frame(protocol.RequestEnd, nil))
		return nil, nil
	}
}

// decide sets what Answer returns. False: that was decided before.
func (x *call) decide(response *http.Response, failure error) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.isDecided() {
		return false
	}
	x.response, x.failure = response, failure
	close(x.decided)
	return true
}

func (x *call) isDecided() bool {
	select {
	case <-x.decided:
		return true
	default:
		return false
	}
}

// answer answers with a status alone. False: nobody waits for an answer.
func (x *call) answer(status int) bool {
	return x.decide(&http.Response{StatusCode: status, Header: http.Header{}, Body: http.NoBody}, nil)
}

// fail ends the call without an answer, or breaks its answer off.
func (x *call) fail(err error) {
	x.decide(nil, err)
	x.body.end(err)
}

// AnswerUntil implements upstream.Exchange. After the head, the function's timeout bounds each pause.
func (x *call) AnswerUntil(_, deadline time.Time) error {
	x.deadline = deadline
	return nil
}

// Answer implements upstream.Exchange.
func (x *call) Answer(func(*http.Response)) (*http.Response, error) {
	select {
	case <-x.decided:
	case <-x.late():
		x.fail(os.ErrDeadlineExceeded)
	}
	if x.failure != nil {
		return nil, x.failure
	}
	if body, ok := x.response.Body.(*answerBody); ok && body.left < 0 {
		if n, ended := x.body.unread(); ended == io.EOF { //nolint:errorlint // the spool does not wrap EOF
			body.left, x.response.ContentLength = n, n
			x.response.Header.Set("Content-Length", strconv.FormatInt(n, 10))
		}
	}
	return x.response, nil
}

// Silent implements upstream.Exchange.
func (x *call) Silent() bool { return !x.isDecided() || x.response == nil }

// Buffered implements upstream.Exchange.
func (x *call) Buffered() int {
	n, _ := x.body.unread()
	return int(min(n, inMemory))
}

// Detach implements upstream.Exchange. A worker never switches protocols.
func (*call) Detach() (net.Conn, []byte) { return nil, nil }

// Done implements upstream.Exchange.
func (x *call) Done(*http.Response) { x.finish(!x.whole.Load()) }

// Close implements upstream.Exchange.
func (x *call) Close() error {
	x.finish(true)
	return nil
}

// finish ends the exchange. A call that the worker has not ended keeps its place for a while.
func (x *call) finish(cancel bool) {
	x.mu.Lock()
	again := x.life.Err() != nil
	x.end()
	x.mu.Unlock()
	if again {
		return
	}
	x.fail(errClosed)
	x.body.drop(errClosed)
	x.sending.Lock()
	defer x.sending.Unlock()
	x.conn.abandon(x, cancel)
}

// abandon frees the place of a call whose exchange has ended, at once if the worker has seen nothing of the call.
func (c *conn) abandon(x *call, cancel bool) {
	if c.find(x.id, x.kind) != x {
		return
	}
	if !x.sent.Load() {
		c.free(x)
		return
	}
	if cancel && x.kind == synchronous {
		c.out.send(x.frame(protocol.Cancel, nil))
	}
	time.AfterFunc(abandonedFor, func() { c.free(x) })
}
