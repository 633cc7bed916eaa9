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
	// registrationTimeout is how long a new connection may take to send its registration.
	registrationTimeout = 10 * time.Second
	// maxBinaryMessageBytes is the size limit of a worker's binary messages, in bytes. They are streamed, never
	// buffered whole.
	maxBinaryMessageBytes = 512 << 20
	// chunkSize is how many bytes of a body are read or written at a time.
	chunkSize = 32 << 10
)

var chunkPool = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// closeError makes this edge close the connection with the given WebSocket close code and reason.
type closeError struct {
	code   int
	reason string
}

func (e closeError) Error() string { return fmt.Sprintf("closed with %d: %s", e.code, e.reason) }

// readLoop handles messages until the connection fails or must be closed.
func (c *conn) readLoop() error {
	c.ws.SetReadLimit(protocol.MaxTextSize)
	c.ws.SetPongHandler(func(string) error { c.recordActivity(); return nil })
	c.ws.SetPingHandler(func(data string) error {
		c.recordActivity()
		c.writer.sendControl(websocket.PongMessage, data)
		return nil
	})
	_ = c.ws.SetReadDeadline(time.Now().Add(registrationTimeout)) // fails on a closed connection, as the read does
	for {
		messageType, r, err := c.ws.NextReader()
		if err == nil {
			c.recordActivity()
			if messageType == websocket.TextMessage {
				err = c.handleText(r)
			} else {
				err = c.handleBinary(r)
			}
		}
		switch netErr, _ := errors.AsType[net.Error](err); {
		case err == nil:
		case errors.Is(err, websocket.ErrReadLimit):
			return closeError{websocket.CloseMessageTooBig, "message too large"}
		case netErr != nil && netErr.Timeout() && c.function == nil:
			return closeError{websocket.ClosePolicyViolation, "no registration received within 10s"}
		default:
			return err
		}
	}
}

func (c *conn) handleText(r io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(r, protocol.MaxTextSize+1))
	if err != nil {
		return fmt.Errorf("reading a message: %w", err)
	}
	if len(text) > protocol.MaxTextSize {
		return closeError{websocket.CloseMessageTooBig, "text message exceeds 64 KiB"}
	}
	m, err := protocol.ParseMessage(text)
	switch {
	case err != nil:
		return closeError{websocket.CloseInvalidFramePayloadData, err.Error()}
	case m.Type == protocol.Register && c.function == nil:
		return c.handleRegister(m)
	case c.function == nil: // ignored: nothing may be sent before the response to the registration
	case m.Type == protocol.Register:
		c.writer.sendReply(m.RefuseReply(protocol.RefusalAlreadyRegistered))
	case m.Type == protocol.Ping:
		c.writer.sendReply(m.PongReply())
	case m.Type == protocol.AsyncResult:
		c.handleAsyncResult(m)
	}
	return nil
}

// handleRegister processes the connection's first registration, and responds once the queue has decided.
func (c *conn) handleRegister(m protocol.Message) error {
	var permanentRefusal, retryReason string
	registration, err := protocol.ParseRegistration(m.Payload)
	if err != nil {
		permanentRefusal = err.Error()
	} else {
		permanentRefusal, retryReason = c.register(registration)
	}
	switch {
	case permanentRefusal != "":
		c.hub.Log.Info("worker registration refused", "reason", permanentRefusal)
		c.writer.sendReply(m.RefuseReply(permanentRefusal))
		return closeError{websocket.ClosePolicyViolation, "registration refused"}
	case retryReason != "":
		c.hub.Log.Info("worker registration deferred; the worker must retry", "fn", registration.Name, "reason", retryReason)
		return closeError{websocket.CloseTryAgainLater, retryReason}
	}
	for _, warning := range registration.Warnings {
		c.hub.Log.Warn("part of the worker configuration is ignored", "fn", registration.Name, "warning", warning)
	}
	c.hub.Log.Info("worker registered", "fn", registration.Name, "replica", wire.WorkerName(c.id),
		"holder", c.identity.KeyOwner, "external", c.isExternal())
	c.ws.SetReadLimit(maxBinaryMessageBytes)
	_ = c.ws.SetReadDeadline(time.Time{}) // fails on a closed connection, as the next read does
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase == phaseRegistering {
		c.writer.sendReply(m.AcceptReply(c.id))
		c.phase = phaseActive
		c.dispatchWaitingCallsLocked()
	}
	return nil
}

// handleAsyncResult passes the result of an async call to the attempt that waits for it. If there is no such
// attempt, for example because the worker has reconnected, it sends the result directly to the queue.
func (c *conn) handleAsyncResult(m protocol.Message) {
	id, status, ok := m.ParseResult()
	if !ok {
		return
	}
	ca := c.findCall(id, kindAsync)
	if ca == nil || !ca.respondWithStatus(status) {
		c.submitResult(id, status)
	}
	if ca != nil {
		c.releaseCall(ca)
	}
}

// handleBinary handles one frame of a sync call's response. Body bytes are passed on as they arrive.
func (c *conn) handleBinary(r io.Reader) error {
	var header [protocol.FrameHeaderSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil // the frame is too short; the next read reports a broken connection
	}
	frame := protocol.ParseFrame(&header)
	if frame.Length > maxBinaryMessageBytes ||
		(frame.Type == protocol.ResponseStart && frame.Length > protocol.MaxTextSize) {
		return closeError{websocket.CloseMessageTooBig, "frame too large"}
	}
	ca := c.findCall(frame.ID, kindSync)
	var responseHeaderJSON []byte
	err := c.readPayload(r, frame.Length, func(p []byte) {
		switch {
		case ca == nil:
		case frame.Type == protocol.ResponseStart:
			responseHeaderJSON = append(responseHeaderJSON, p...)
		case frame.Type == protocol.ResponseChunk:
			ca.responseSpool.write(c.ctx, p, c.hasOtherCalls)
		}
	})
	switch {
	case err != nil || ca == nil:
	case frame.Type == protocol.ResponseStart:
		ca.startResponse(responseHeaderJSON)
	case frame.Type == protocol.ResponseEnd:
		ca.responseSpool.closeWithError(io.EOF)
		// This has no effect if the worker has sent a response header.
		ca.fail(errNoResponse)
		c.releaseCall(ca)
	case frame.Type == protocol.Cancel:
		ca.fail(errWorkerCanceled)
		c.releaseCall(ca)
	}
	return err
}

// readPayload reads length bytes from r and passes them to consume in chunks.
func (c *conn) readPayload(r io.Reader, length int64, consume func([]byte)) error {
	buffer := chunkPool.Get().(*[chunkSize]byte)
	defer chunkPool.Put(buffer)
	for length > 0 {
		n, err := r.Read(buffer[:min(length, chunkSize)])
		length -= int64(n)
		if n > 0 {
			c.recordActivity()
			consume(buffer[:n])
		}
		if errors.Is(err, io.EOF) && length > 0 {
			return closeError{websocket.CloseInvalidFramePayloadData, "frame is shorter than its declared length"}
		}
		if err != nil && length > 0 {
			return fmt.Errorf("reading a frame: %w", err)
		}
	}
	return nil
}
