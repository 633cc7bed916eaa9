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
)

const (
	// maxReplies is how many messages may wait before replies are dropped: the worker asks, and does not read.
	maxReplies = 1024
	// maxReason is the longest reason of a close frame, in bytes.
	maxReason = 123
	// blockedWrite is from which duration a large write counts as having waited for the worker.
	blockedWrite = 50 * time.Millisecond
)

// outgoing is one message for the worker.
type outgoing struct {
	kind int // of package websocket
	head []byte
	body []byte
	// encoded says that head is a protocol.Opening, so the body is written in base64.
	encoded bool
	// wanted ends when the message need not be written any more; nil: it must be.
	wanted context.Context
	// written is called once, when the body is not needed any more. It may be nil.
	written func(error)
}

// writer writes the messages of one connection in order. Nobody who hands in a message waits for the network. A
// goroutine runs only while there is something to write, and messages that wait together leave in one system call.
type writer struct {
	ws     *websocket.Conn
	socket *socket

	mu         sync.Mutex
	queue      []outgoing
	ping, pong *string // control frames that pass the queue; nil: none is due
	running    bool
	closed     bool
}

// send queues messages, which stay together.
func (w *writer) send(all ...outgoing) {
	w.mu.Lock()
	closed := w.closed
	if !closed {
		w.queue = append(w.queue, all...)
		w.start()
	}
	w.mu.Unlock()
	for _, m := range all {
		if closed && m.written != nil {
			m.written(errGone)
		}
	}
}

// reply queues the answer to a text message.
func (w *writer) reply(text []byte) {
	w.mu.Lock()
	full := len(w.queue) >= maxReplies
	w.mu.Unlock()
	if !full {
		w.send(outgoing{kind: websocket.TextMessage, head: text})
	}
}

// control has a ping or a pong written before the next piece of any message.
func (w *writer) control(kind int, data string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if kind == websocket.PingMessage {
		w.ping = &data
	} else {
		w.pong = &data
	}
	w.start()
}

// close takes no more messages, writes a close frame behind the others unless code is 0, and closes the socket soon.
func (w *writer) close(code int, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if code != 0 {
		frame := websocket.FormatCloseMessage(code, reason[:min(len(reason), maxReason)])
		w.queue = append(w.queue, outgoing{kind: websocket.CloseMessage, head: frame})
		w.start()
	}
	time.AfterFunc(linger, func() { _ = w.socket.Close() })
}

// start makes sure that the goroutine runs. The caller holds mu.
func (w *writer) start() {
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
		if len(batch) == 0 && w.ping == nil && w.pong == nil {
			w.running = false
			w.mu.Unlock()
			return
		}
		w.mu.Unlock()
		w.socket.hold()
		w.controls()
		failures := make([]error, len(batch))
		for i := range batch {
			failures[i] = w.write(&batch[i])
		}
		flushed := w.socket.flush()
		if flushed != nil {
			_ = w.socket.Close() // the reader ends the connection
		}
		for i, m := range batch {
			if failures[i] == nil {
				failures[i] = flushed
			}
			if m.written != nil {
				m.written(failures[i])
			}
			if m.kind == websocket.CloseMessage {
				w.socket.closeWrite()
			}
		}
	}
}

// controls writes the control frames that are due. The next write reports their failure.
func (w *writer) controls() {
	w.mu.Lock()
	ping, pong := w.ping, w.pong
	w.ping, w.pong = nil, nil
	w.mu.Unlock()
	if pong != nil {
		_ = w.ws.WriteControl(websocket.PongMessage, []byte(*pong), time.Time{})
	}
	if ping != nil {
		_ = w.ws.WriteControl(websocket.PingMessage, nil, time.Time{})
	}
}

// write writes one message. A large message goes in fragments, and control frames pass between these.
//
//nolint:wrapcheck // the call names the step
func (w *writer) write(m *outgoing) error {
	if m.wanted != nil && m.wanted.Err() != nil {
		return m.wanted.Err()
	}
	if m.kind == websocket.CloseMessage {
		return w.ws.WriteControl(m.kind, m.head, time.Time{})
	}
	message, err := w.ws.NextWriter(m.kind)
	if err != nil {
		return err
	}
	_, _ = message.Write(m.head) // the library keeps the first error for Close
	body := message
	if m.encoded {
		body = base64.NewEncoder(base64.StdEncoding, message)
	}
	for rest := m.body; len(rest) > 0 && err == nil; rest = rest[min(len(rest), piece):] {
		_, err = body.Write(rest[:min(len(rest), piece)])
		w.controls()
	}
	if m.encoded {
		_ = body.Close()
		_, _ = io.WriteString(message, protocol.Closing)
	}
	return message.Close()
}

// socket is a connection that can gather what is written.
type socket struct {
	net.Conn
	// drained is set when a write had to wait for the worker, and the worker has read. On a slow link that shows that
	// the worker lives, while a ping is still on its way.
	drained atomic.Bool

	mu     sync.Mutex // held while the connection is written
	held   *[piece]byte
	filled int
	failed error
}

// hold gathers what is written, until flush.
func (s *socket) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = pieces.Get().(*[piece]byte)
}

func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filled+len(p) > piece {
		s.empty()
	}
	switch {
	case s.failed != nil:
	case s.held != nil && len(p) <= piece:
		s.filled += copy(s.held[s.filled:], p)
	default:
		s.writeThrough(p)
	}
	if s.failed != nil {
		return 0, s.failed
	}
	return len(p), nil
}

// writeThrough writes to the connection. The caller holds mu.
func (s *socket) writeThrough(p []byte) {
	began := time.Now()
	_, s.failed = s.Conn.Write(p)
	if s.failed == nil && len(p) >= piece/2 && time.Since(began) >= blockedWrite {
		s.drained.Store(true)
	}
}

// empty writes what has gathered. The caller holds mu.
func (s *socket) empty() {
	if s.filled > 0 && s.failed == nil {
		s.writeThrough(s.held[:s.filled])
	}
	s.filled = 0
}

// flush ends hold.
func (s *socket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.empty()
	pieces.Put(s.held)
	s.held = nil
	return s.failed
}

// closeWrite tells the worker that nothing more comes. Python's client waits for that before it connects again.
func (s *socket) closeWrite() {
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // the socket is closed after linger in any case
	}
}
