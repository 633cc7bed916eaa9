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
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
)

// Errors for a call that gets no response, or an incomplete one.
// Their text can reach users as the error of an attempt.
var (
	errNotAccepted    = errors.New("the worker takes no calls")
	errDisconnected   = fmt.Errorf("the worker's connection has ended: %w", io.ErrUnexpectedEOF)
	errWorkerCanceled = errors.New("the worker has given the call up")
	errNoResponse     = errors.New("the worker has ended the call without a status")
	errSuperseded     = errors.New("the worker got a later attempt of the call")
	errAborted        = errors.New("the call was broken off")
)

// abandonedCallGrace is how long a call keeps its slot after its caller has gone away. The handler may still
// be running, and not every worker client reports when such a handler returns.
const abandonedCallGrace = 5 * time.Second

// callKind distinguishes the three forms in which a worker receives a request.
type callKind int

const (
	kindSync callKind = iota
	kindAsync
	kindEvent
)

// call is one request to a worker that is connected to this edge. It implements upstream.Exchange.
type call struct {
	conn     *conn
	ctx      context.Context // canceled by Done or Close
	cancel   context.CancelFunc
	admitted chan bool // receives one value: whether the call may be sent to the worker

	// Send sets these fields before it enqueues the call.
	kind   callKind
	id     string
	method string
	prefix protocol.MessagePrefix
	// withheld is set for a private event to an external worker.
	withheld bool

	deadline      time.Time
	sending       sync.Mutex  // held by Send, which Close interrupts
	sent          atomic.Bool // at least the start of the request was handed to the writer
	fullySent     atomic.Bool // the end of the request was handed to the writer too
	responseSpool *spool      // buffers the response body

	mu       sync.Mutex
	settled  chan struct{} // closed when response or failure is set
	response *http.Response
	failure  error
}

func (c *conn) newCall() *call {
	x := &call{
		conn: c, admitted: make(chan bool, 1), settled: make(chan struct{}),
		responseSpool: c.hub.spools.newSpool(),
	}
	x.ctx, x.cancel = context.WithCancel(context.Background())
	return x
}

// buildRequest converts h to the worker protocol, and sets the call's kind, ID and message prefix. The kind
// follows from internal header fields, which only an edge can set.
func (x *call) buildRequest(h *upstream.RequestHeader) protocol.Request {
	r, internalHeader := protocol.NewRequest(h.Method, h.Target), http.Header{}
	if h.Fields != nil {
		h.Fields(func(name, value string) {
			if header.IsReserved(name) {
				internalHeader.Set(name, value)
			} else if name != "Expect" && !header.IsHopByHop(name) {
				r.Headers[name] = append(r.Headers[name], value)
			}
		})
	}
	// If the caller's host is not preserved, Host is the worker's address.
	if h.Host != "" && !strings.Contains(h.Host, "@") {
		r.Headers["Host"] = []string{h.Host}
	}
	if h.Length > 0 { // lets a handler detect a truncated body
		r.Headers["Content-Length"] = []string{strconv.FormatInt(h.Length, 10)}
	}
	x.method = h.Method
	x.id = internalHeader.Get(message.HeaderElementID)
	if x.id != "" {
		attempt, _ := strconv.Atoi(internalHeader.Get(message.HeaderTryNumber))
		x.kind, x.prefix = kindAsync, r.AsyncPrefix(x.id, attempt, internalHeader.Get(message.HeaderLastTry) == "true")
	} else if name, _ := url.QueryUnescape(internalHeader.Get(message.HeaderEvent)); name != "" {
		if x.conn.isExternal() {
			x.withheld = internalHeader.Get(message.HeaderEventPublic) != "true"
			removeCredentials(r)
		}
		x.kind, x.prefix = kindEvent, r.EventPrefix(newID(), name)
	} else {
		x.id = uuid.NewString()
	}
	return r
}

// Send implements upstream.Exchange. It waits for a concurrency slot. If the worker disconnects or drains in
// the meantime, Send reports that nothing was sent, so the call can go to another replica.
func (x *call) Send(h upstream.RequestHeader) (sent bool, err error) {
	x.sending.Lock()
	defer x.sending.Unlock()
	if x.ctx.Err() != nil {
		return false, errAborted
	}
	request := x.buildRequest(&h)
	if x.withheld {
		x.respondWithStatus(message.StatusEventWithheld)
		return true, nil
	}
	if x.kind != kindSync && (h.Length < 0 || x.prefix.MessageSize(h.Length) > x.conn.maxMessage) {
		x.respondWithStatus(http.StatusRequestEntityTooLarge) // the worker's client would close the connection
		return true, nil
	}
	if err := x.acquireSlot(); errors.Is(err, os.ErrDeadlineExceeded) {
		x.fail(err)
		return true, nil
	} else if err != nil {
		return false, err
	}
	inline := h.Length == 0 || h.Body != nil
	switch {
	case x.kind == kindSync:
		x.startSyncCall(request, h.Body, inline)
	case inline:
		x.sendMessage(h.Body, 0)
	}
	return true, nil
}

// acquireSlot waits until the call may be sent to the worker.
func (x *call) acquireSlot() (err error) {
	if !x.conn.enqueueCall(x) {
		return errNotAccepted
	}
	select {
	case ok := <-x.admitted:
		if ok {
			return nil
		}
		return errNotAccepted
	case <-x.ctx.Done():
		err = errAborted
	case <-x.deadlineChan():
		err = os.ErrDeadlineExceeded
	}
	x.conn.releaseCall(x)
	return err
}

// deadlineChan returns a channel that receives at the call's deadline, or nil if there is no deadline.
func (x *call) deadlineChan() <-chan time.Time {
	if x.deadline.IsZero() {
		return nil
	}
	return time.After(time.Until(x.deadline))
}

func (x *call) newFrame(t protocol.FrameType, payload []byte) outgoingMessage {
	f := protocol.Frame{Type: t, ID: x.id, Length: int64(len(payload))}
	return outgoingMessage{
		messageType: websocket.BinaryMessage, prefix: f.Append(make([]byte, 0, protocol.FrameHeaderSize)), body: payload,
	}
}

// startSyncCall sends the first frames of a sync call. If inline is set, body is complete and the request is
// ended too.
func (x *call) startSyncCall(request protocol.Request, body []byte, inline bool) {
	frames := append(make([]outgoingMessage, 0, 3), outgoingMessage{
		messageType: websocket.BinaryMessage, prefix: request.StartFrame(x.id),
	})
	body = append([]byte(nil), body...) // the caller reuses its buffer when the call ends
	for ; len(body) > 0; body = body[min(len(body), chunkSize):] {
		frames = append(frames, x.newFrame(protocol.RequestChunk, body[:min(len(body), chunkSize)]))
	}
	if inline {
		frames = append(frames, x.newFrame(protocol.RequestEnd, nil))
	}
	x.sent.Store(true)
	x.fullySent.Store(inline)
	x.conn.out.send(frames...)
}

// sendMessage sends an async call or an event as one text message. reserved is the number of bytes that body
// holds in Hub.largeBodies; they are released when the message has been written or added to the backlog.
func (x *call) sendMessage(body []byte, reserved int64) {
	x.sent.Store(true)
	x.fullySent.Store(true)
	if x.kind == kindEvent && x.offerToBacklog(body) {
		x.conn.hub.largeBodies.Release(reserved)
		return
	}
	x.conn.out.send(outgoingMessage{
		messageType: websocket.TextMessage, prefix: x.prefix, body: body, base64Body: true, ctx: x.ctx,
		onWritten: func(err error) {
			x.conn.hub.largeBodies.Release(reserved)
			if err != nil {
				x.fail(errDisconnected)
			} else if x.kind == kindEvent {
				x.respondWithStatus(message.StatusEventSent)
			}
		},
	})
}

// SendBody implements upstream.Exchange.
func (x *call) SendBody(body io.Reader, length int64) (readErr, writeErr error) {
	if x.isSettled() && !x.sent.Load() {
		return nil, errAborted
	}
	if x.kind == kindSync {
		return x.streamBody(body, length)
	}
	// Read the whole body first: a message that is cut short would break the connection.
	reserved := length
	if length <= protocol.MinMessageLimit {
		reserved = 0 // small bodies are bounded by the limits on concurrent attempts and events
	} else if err := x.conn.hub.largeBodies.Acquire(x.ctx, reserved); err != nil {
		return nil, errAborted
	}
	buffered := make([]byte, length)
	if _, err := io.ReadFull(body, buffered); err != nil {
		x.conn.hub.largeBodies.Release(reserved)
		return fmt.Errorf("reading the body: %w", err), nil
	}
	x.sendMessage(buffered, reserved)
	return nil, nil
}

// streamBody sends the body of a sync call. Only one chunk is queued at a time, so other calls are not
// starved.
func (x *call) streamBody(body io.Reader, length int64) (readErr, writeErr error) {
	buffer, written := chunkPool.Get().(*[chunkSize]byte), make(chan error, 1)
	for sent := int64(0); ; {
		n, err := body.Read(buffer[:])
		sent += int64(n)
		if n > 0 {
			chunk := x.newFrame(protocol.RequestChunk, buffer[:n])
			chunk.ctx, chunk.onWritten = x.ctx, func(err error) { written <- err }
			x.conn.out.send(chunk)
			select {
			case writeErr = <-written:
			case <-x.ctx.Done():
				writeErr = errAborted
			}
			if writeErr != nil {
				return nil, writeErr // do not recycle the buffer: the writer may still use it
			}
		}
		if err == nil {
			continue
		}
		chunkPool.Put(buffer)
		if err != io.EOF { //nolint:errorlint // readers do not wrap EOF
			return err, nil
		}
		if sent < length {
			return io.ErrUnexpectedEOF, nil
		}
		x.fullySent.Store(true)
		x.conn.out.send(x.newFrame(protocol.RequestEnd, nil))
		return nil, nil
	}
}

// settle sets the outcome of the call, a response or a failure. Only the first outcome counts, and settle
// reports whether this was the first.
func (x *call) settle(response *http.Response, failure error) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.isSettled() {
		return false
	}
	x.response, x.failure = response, failure
	close(x.settled)
	return true
}

func (x *call) isSettled() bool {
	select {
	case <-x.settled:
		return true
	default:
		return false
	}
}

// respondWithStatus settles the call with a response that has no body. It returns false if the call was
// already settled.
func (x *call) respondWithStatus(status int) bool {
	return x.settle(&http.Response{StatusCode: status, Header: http.Header{}, Body: http.NoBody}, nil)
}

// fail settles the call with err, or truncates its response body with err if the response has begun.
func (x *call) fail(err error) {
	x.settle(nil, err)
	x.responseSpool.closeWithError(err)
}

// SetResponseDeadline implements upstream.Exchange. The deadline applies to the response header. After that, the
// function's timeout limits each pause in the body.
func (x *call) SetResponseDeadline(_, deadline time.Time) error {
	x.deadline = deadline
	return nil
}

// Answer implements upstream.Exchange.
func (x *call) ReadResponse(func(*http.Response)) (*http.Response, error) {
	select {
	case <-x.settled:
	case <-x.deadlineChan():
		x.fail(os.ErrDeadlineExceeded)
	}
	if x.failure != nil {
		return nil, x.failure
	}
	if body, ok := x.response.Body.(*responseBody); ok && body.remaining < 0 {
		if n, endErr := x.responseSpool.unread(); endErr == io.EOF { //nolint:errorlint // the spool does not wrap EOF
			body.remaining, x.response.ContentLength = n, n
			x.response.Header.Set("Content-Length", strconv.FormatInt(n, 10))
		}
	}
	return x.response, nil
}

// Silent implements upstream.Exchange.
func (x *call) NothingReceived() bool { return !x.isSettled() || x.response == nil }

// Buffered implements upstream.Exchange.
func (x *call) Buffered() int {
	n, _ := x.responseSpool.unread()
	return int(min(n, spoolMemoryBytes))
}

// Detach implements upstream.Exchange. A worker never switches protocols.
func (*call) Detach() (net.Conn, []byte) { return nil, nil }

// Done implements upstream.Exchange.
func (x *call) Done(*http.Response) { x.endExchange(!x.fullySent.Load()) }

// Close implements upstream.Exchange.
func (x *call) Close() error {
	x.endExchange(true)
	return nil
}

// endExchange ends the call on the edge's side. It is idempotent. If sendCancel is set, a worker that is
// still handling a sync call is told to cancel it.
func (x *call) endExchange(sendCancel bool) {
	x.mu.Lock()
	alreadyEnded := x.ctx.Err() != nil
	x.cancel()
	x.mu.Unlock()
	if alreadyEnded {
		return
	}
	x.fail(errAborted)
	x.responseSpool.discard(errAborted)
	x.sending.Lock()
	defer x.sending.Unlock()
	x.conn.abandonCall(x, sendCancel)
}

// abandonCall frees the slot of a call that the edge has ended but the worker has not: immediately if nothing
// was sent to the worker, and otherwise after abandonedCallGrace.
func (c *conn) abandonCall(x *call, sendCancel bool) {
	if c.findCall(x.id, x.kind) != x {
		return
	}
	if !x.sent.Load() {
		c.releaseCall(x)
		return
	}
	if sendCancel && x.kind == kindSync {
		c.out.send(x.newFrame(protocol.Cancel, nil))
	}
	time.AfterFunc(abandonedCallGrace, func() { c.releaseCall(x) })
}
