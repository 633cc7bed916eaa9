package worker

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// registerWithin is how long a new connection may take to send its registration.
	registerWithin = 10 * time.Second
	// maxBinary is the largest binary message of a worker, in bytes. Such a message is never in memory as a whole.
	maxBinary = 512 << 20
	// piece is how much of a body is read or written at a time, in bytes.
	piece = 32 << 10
)

var pieces = sync.Pool{New: func() any { return new([piece]byte) }}

// fault is why this edge closes a connection.
type fault struct {
	code   int
	reason string
}

func (f fault) Error() string { return fmt.Sprintf("closed with %d: %s", f.code, f.reason) }

// read handles messages until the connection ends, or must be closed.
func (c *conn) read() error {
	c.ws.SetReadLimit(protocol.MaxText)
	c.ws.SetPongHandler(func(string) error { c.hear(); return nil })
	c.ws.SetPingHandler(func(data string) error {
		c.hear()
		c.out.control(websocket.PongMessage, data)
		return nil
	})
	_ = c.ws.SetReadDeadline(time.Now().Add(registerWithin)) // fails on a closed connection, as the read does
	for {
		kind, r, err := c.ws.NextReader()
		if err == nil {
			c.hear()
			if kind == websocket.TextMessage {
				err = c.text(r)
			} else {
				err = c.binary(r)
			}
		}
		switch late, _ := errors.AsType[net.Error](err); {
		case err == nil:
		case errors.Is(err, websocket.ErrReadLimit):
			return fault{websocket.CloseMessageTooBig, "a message is too large"}
		case late != nil && late.Timeout() && c.function == nil:
			return fault{websocket.ClosePolicyViolation, "no registration came within 10 s"}
		default:
			return err
		}
	}
}

func (c *conn) text(r io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(r, protocol.MaxText+1))
	if err != nil {
		return fmt.Errorf("reading a message: %w", err)
	}
	if len(text) > protocol.MaxText {
		return fault{websocket.CloseMessageTooBig, "a text message has at most 64 KiB"}
	}
	m, err := protocol.ReadMessage(text)
	switch {
	case err != nil:
		return fault{websocket.CloseInvalidFramePayloadData, err.Error()}
	case m.Type == protocol.Register && c.function == nil:
		return c.register(m)
	case c.function == nil: // nothing may be sent before the answer to the registration
	case m.Type == protocol.Register:
		c.out.reply(m.Refuse(protocol.Twice))
	case m.Type == protocol.Ping:
		c.out.reply(m.Pong())
	case m.Type == protocol.AsyncResult:
		c.result(m)
	}
	return nil
}

// register answers the first registration, when the queue has decided.
func (c *conn) register(m protocol.Message) error {
	var refusal, notNow string
	r, err := protocol.ReadRegistration(m.Payload)
	if err != nil {
		refusal = err.Error()
	} else {
		refusal, notNow = c.admit(r)
	}
	switch {
	case refusal != "":
		c.hub.Log.Info("a worker was refused", "reason", refusal)
		c.out.reply(m.Refuse(refusal))
		return fault{websocket.ClosePolicyViolation, "the registration was refused"}
	case notNow != "":
		c.hub.Log.Info("a worker was told to try again", "fn", r.Name, "reason", notNow)
		return fault{websocket.CloseTryAgainLater, notNow}
	}
	for _, warning := range r.Warnings {
		c.hub.Log.Warn("a part of a worker's configuration is not used", "fn", r.Name, "warning", warning)
	}
	c.hub.Log.Info("a worker has registered", "fn", r.Name, "replica", wire.WorkerName(c.id),
		"holder", c.who.Holder, "external", c.isExternal())
	c.ws.SetReadLimit(maxBinary)
	_ = c.ws.SetReadDeadline(time.Time{}) // fails on a closed connection, as the next read does
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase == arriving {
		c.out.reply(m.Accept(c.id))
		c.phase = working
		c.move()
	}
	return nil
}

// result gives the result of an async call to the attempt that waits for it, or else to the queue.
func (c *conn) result(m protocol.Message) {
	id, status, ok := m.Result()
	if !ok {
		return
	}
	x := c.find(id, async)
	if x == nil || !x.answer(status) {
		c.handIn(id, status)
	}
	if x != nil {
		c.free(x)
	}
}

// binary handles one frame of a sync call. The payload goes on as it comes.
func (c *conn) binary(r io.Reader) error {
	var head [protocol.FrameHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil //nolint:nilerr // the frame is too short; the next read reports a broken connection
	}
	f := protocol.ReadFrame(&head)
	if f.Length > maxBinary || f.Type == protocol.AnswerStart && f.Length > protocol.MaxText {
		return fault{websocket.CloseMessageTooBig, "a frame is too large"}
	}
	x := c.find(f.ID, synchronous)
	var start []byte
	err := c.payload(r, f.Length, func(p []byte) {
		switch {
		case x == nil:
		case f.Type == protocol.AnswerStart:
			start = append(start, p...)
		case f.Type == protocol.AnswerChunk:
			x.body.write(c.life, p, c.hasOtherCalls)
		}
	})
	switch {
	case err != nil || x == nil:
	case f.Type == protocol.AnswerStart:
		x.begin(start)
	case f.Type == protocol.AnswerEnd:
		x.body.end(io.EOF)
		x.fail(errNoAnswer)
		c.free(x)
	case f.Type == protocol.Cancel:
		x.fail(errGaveUp)
		c.free(x)
	}
	return err
}

// payload hands so many bytes of a message to take, piece by piece.
func (c *conn) payload(r io.Reader, length int64, take func([]byte)) error {
	buffer := pieces.Get().(*[piece]byte)
	defer pieces.Put(buffer)
	for length > 0 {
		n, err := r.Read(buffer[:min(length, piece)])
		length -= int64(n)
		if n > 0 {
			c.hear()
			take(buffer[:n])
		}
		if errors.Is(err, io.EOF) && length > 0 {
			return fault{websocket.CloseInvalidFramePayloadData, "a frame is shorter than its length says"}
		}
		if err != nil && length > 0 {
			return fmt.Errorf("reading a frame: %w", err)
		}
	}
	return nil
}
