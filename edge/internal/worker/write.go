package worker

import (
	"context"
	"encoding/base64"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

const (
	// replyDropQueueLength is the number of queued messages from which replies, such as those to a worker's
	// Ping messages, are dropped. It protects against a worker that keeps sending without reading.
	replyDropQueueLength = 1024
	// maxCloseReasonBytes is the maximum length of the reason in a close frame, in bytes.
	maxCloseReasonBytes = 123
	// blockedWriteThreshold is the duration from which a large write is assumed to have waited for the worker
	// to read.
	blockedWriteThreshold = 50 * time.Millisecond
)

// outgoingMessage is one WebSocket message for the worker. It consists of payload, followed by trailingBody
// if there is one. The two are separate so that a large request body need not be copied.
type outgoingMessage struct {
	messageType  int // a message type of package websocket
	payload      []byte
	trailingBody []byte
	// encodeBodyAsBase64 means that payload is the start of a JSON message (a protocol.MessagePrefix):
	// trailingBody is written in base64, followed by protocol.MessageSuffix.
	encodeBodyAsBase64 bool
	// ctx, if not nil, lets the writer skip the message once it is canceled.
	ctx context.Context
	// onWritten, if not nil, is called exactly once, when the writer no longer needs trailingBody.
	onWritten func(error)
}

// writer writes the messages of one connection in order, without making senders wait for the network. Its
// goroutine runs only while there is something to write, and messages that are queued together share one
// system call.
type writer struct {
	ws     *websocket.Conn
	socket *bufferedSocket

	mu                       sync.Mutex
	queue                    []outgoingMessage
	pendingPing, pendingPong *string // payloads of control frames, which bypass the queue; nil if none
	running                  bool    // the writing goroutine is running
	closed                   bool
}

// send queues messages so that no other message comes between them.
func (w *writer) send(messages ...outgoingMessage) {
	w.mu.Lock()
	closed := w.closed
	if !closed {
		w.queue = append(w.queue, messages...)
		w.startGoroutineLocked()
	}
	w.mu.Unlock()
	for _, m := range messages {
		if closed && m.onWritten != nil {
			m.onWritten(errDisconnected)
		}
	}
}

// sendReply queues the reply to a text message, or drops it if the queue is too long.
func (w *writer) sendReply(text []byte) {
	w.mu.Lock()
	isQueueFull := len(w.queue) >= replyDropQueueLength
	w.mu.Unlock()
	if !isQueueFull {
		w.send(outgoingMessage{messageType: websocket.TextMessage, payload: text})
	}
}

// sendControl schedules a ping or a pong, which is written before the next chunk of any message.
func (w *writer) sendControl(messageType int, data string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if messageType == websocket.PingMessage {
		w.pendingPing = &data
	} else {
		w.pendingPong = &data
	}
	w.startGoroutineLocked()
}

// close makes the writer reject further messages. It queues a close frame with the WebSocket close code and
// reason unless code is 0, and closes the socket after closeLingerTimeout.
func (w *writer) close(code int, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if code != 0 {
		frame := websocket.FormatCloseMessage(code, truncate.Prefix(reason, maxCloseReasonBytes))
		w.queue = append(w.queue, outgoingMessage{messageType: websocket.CloseMessage, payload: frame})
		w.startGoroutineLocked()
	}
	time.AfterFunc(closeLingerTimeout, func() { _ = w.socket.Close() })
}

// startGoroutineLocked starts the writing goroutine unless it is running. w.mu must be held.
func (w *writer) startGoroutineLocked() {
	if !w.running {
		w.running = true
		go w.run()
	}
}

func (w *writer) run() {
	for {
		w.mu.Lock()
		batch := w.queue
		w.queue = nil
		if len(batch) == 0 && w.pendingPing == nil && w.pendingPong == nil {
			w.running = false
			w.mu.Unlock()
			return
		}
		w.mu.Unlock()
		w.socket.startBuffering()
		w.writeControlFrames()
		writeErrs := make([]error, len(batch))
		for i := range batch {
			writeErrs[i] = w.writeMessage(&batch[i])
		}
		flushErr := w.socket.flush()
		if flushErr != nil {
			_ = w.socket.Close() // makes the reader fail, which cleans up the connection
		}
		for i, m := range batch {
			if writeErrs[i] == nil {
				writeErrs[i] = flushErr
			}
			if m.onWritten != nil {
				m.onWritten(writeErrs[i])
			}
			if m.messageType == websocket.CloseMessage {
				w.socket.closeWrite()
			}
		}
	}
}

// writeControlFrames writes the pending ping and pong. If that fails, the next write reports the error.
func (w *writer) writeControlFrames() {
	w.mu.Lock()
	ping, pong := w.pendingPing, w.pendingPong
	w.pendingPing = nil
	w.pendingPong = nil
	w.mu.Unlock()
	if pong != nil {
		_ = w.ws.WriteControl(websocket.PongMessage, []byte(*pong), time.Time{})
	}
	if ping != nil {
		_ = w.ws.WriteControl(websocket.PingMessage, nil, time.Time{})
	}
}

// writeMessage writes one message. A large message is fragmented, with control frames between the fragments.
func (w *writer) writeMessage(m *outgoingMessage) error {
	if m.ctx != nil && m.ctx.Err() != nil {
		return m.ctx.Err()
	}
	if m.messageType == websocket.CloseMessage {
		return w.ws.WriteControl(m.messageType, m.payload, time.Time{})
	}
	message, err := w.ws.NextWriter(m.messageType)
	if err != nil {
		return err
	}
	_, _ = message.Write(m.payload) // the library keeps the first error for Close
	body := message
	if m.encodeBodyAsBase64 {
		body = base64.NewEncoder(base64.StdEncoding, message)
	}
	for unwritten := m.trailingBody; len(unwritten) > 0 && err == nil; unwritten = unwritten[min(len(unwritten),
		chunkSize):] {
		_, err = body.Write(unwritten[:min(len(unwritten), chunkSize)])
		w.writeControlFrames()
	}
	if m.encodeBodyAsBase64 {
		_ = body.Close()
		_, _ = io.WriteString(message, protocol.MessageSuffix)
	}
	return message.Close()
}

// bufferedSocket is a connection that coalesces the writes between startBuffering and flush.
type bufferedSocket struct {
	net.Conn
	// peerMadeProgress is set when a write blocked and then completed, so the worker must have read. On a
	// slow link this shows that the worker is alive while a ping is still in transit.
	peerMadeProgress atomic.Bool

	mu            sync.Mutex       // held during writes to Conn
	buf           *[chunkSize]byte // nil unless buffering
	bufferedBytes int              // bytes used in buf
	err           error            // first write error
}

// startBuffering buffers the following writes until flush.
func (s *bufferedSocket) startBuffering() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buf = chunkPool.Get().(*[chunkSize]byte)
}

func (s *bufferedSocket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bufferedBytes+len(p) > chunkSize {
		s.flushLocked()
	}
	switch {
	case s.err != nil:
	case s.buf != nil && len(p) <= chunkSize:
		s.bufferedBytes += copy(s.buf[s.bufferedBytes:], p)
	default:
		s.writeThrough(p)
	}
	if s.err != nil {
		return 0, s.err
	}
	return len(p), nil
}

// writeThrough writes p directly to the connection. s.mu must be held.
func (s *bufferedSocket) writeThrough(p []byte) {
	startedAt := time.Now()
	_, s.err = s.Conn.Write(p)
	if s.err == nil && len(p) >= chunkSize/2 && time.Since(startedAt) >= blockedWriteThreshold {
		s.peerMadeProgress.Store(true)
	}
}

// flushLocked writes the buffered bytes. s.mu must be held.
func (s *bufferedSocket) flushLocked() {
	if s.bufferedBytes > 0 && s.err == nil {
		s.writeThrough(s.buf[:s.bufferedBytes])
	}
	s.bufferedBytes = 0
}

// flush writes the buffered bytes and stops buffering.
func (s *bufferedSocket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushLocked()
	chunkPool.Put(s.buf)
	s.buf = nil
	return s.err
}

// closeWrite half-closes the connection. The Python client waits for that before it reconnects.
func (s *bufferedSocket) closeWrite() {
	if halfCloser, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		_ = halfCloser.CloseWrite() // the socket is closed after closeLingerTimeout in any case
	}
}
