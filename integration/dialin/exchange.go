package dialin

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/gorilla/websocket"
)

// Exchange is a sync call. The handler reads the request's body from it, and writes the answer's body to it.
type Exchange struct {
	Call
	// Cancelled is closed when the edge has cancelled the call.
	Cancelled chan struct{}
	// Mute leaves out the end of the answer, as older clients do after a failure.
	Mute bool

	worker  *Worker
	id      string
	started bool

	mu     sync.Mutex
	more   *sync.Cond
	chunks [][]byte
	ended  bool
}

// Frame makes a binary message.
func Frame(kind byte, id string, payload []byte) []byte {
	frame := fmt.Appendf(append(make([]byte, 0, 42+len(payload)), kind), "%-36s\x00", id)
	if kind == 0x22 {
		frame[37] = 1
	}
	//nolint:gosec // the frames of tests are small
	return append(binary.BigEndian.AppendUint32(frame, uint32(len(payload))), payload...)
}

func (w *Worker) frame(message []byte, exchanges map[string]*Exchange) {
	if len(message) < 42 || int(binary.BigEndian.Uint32(message[38:])) != len(message)-42 ||
		(message[0] == 0x12) != (message[37] == 1) {
		w.fault("a wrong frame: %.50q", message)
		return
	}
	id, payload := string(message[1:37]), message[42:]
	switch x := exchanges[id]; {
	case message[0] == 0x10:
		x = &Exchange{worker: w, id: id, Cancelled: make(chan struct{})}
		x.more, exchanges[id] = sync.NewCond(&x.mu), x
		if err := json.Unmarshal(payload, &x.Call); err != nil {
			w.fault("the start of a call is no JSON: %v", err)
		}
		go x.run()
	case x == nil:
	case message[0] == 0x11:
		x.feed(payload)
	case message[0] == 0x30:
		close(x.Cancelled)
		delete(exchanges, id)
		x.feed(nil)
	default:
		x.feed(nil)
		if x.Path != "wait" { // only such a call is remembered for its cancel
			delete(exchanges, id)
		}
	}
}

func (x *Exchange) run() {
	if x.worker.Sync == nil {
		x.Start(500, "{}")
	} else {
		x.worker.Sync(x)
	}
	if !x.Mute {
		x.Start(200, "{}")
		_ = x.Send(0x22, nil)
	}
}

// feed adds to the body; nil ends the body. A cancel and a lost connection look like a normal end.
func (x *Exchange) feed(chunk []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ended = chunk == nil
	if !x.ended {
		x.chunks = append(x.chunks, chunk)
	}
	x.more.Signal()
}

func (x *Exchange) Read(p []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for len(x.chunks) == 0 {
		if x.ended {
			return 0, io.EOF
		}
		x.more.Wait()
	}
	n := copy(p, x.chunks[0])
	x.chunks[0] = x.chunks[0][n:]
	if len(x.chunks[0]) == 0 {
		x.chunks[0], x.chunks = nil, x.chunks[1:]
	}
	return n, nil
}

// Send writes a frame of this call on the worker's connection of this moment, which may be a new one.
func (x *Exchange) Send(kind byte, payload []byte) error {
	return x.worker.Send(websocket.BinaryMessage, Frame(kind, x.id, payload))
}

// Start sends the status and the headers, which are JSON. Only the first Start counts.
func (x *Exchange) Start(status int, headers string) {
	if !x.started {
		x.started = true
		_ = x.Send(0x20, fmt.Appendf(nil, `{"statusCode":%d,"headers":%s}`, status, headers))
	}
}

// Write sends p as one message, however large p is.
func (x *Exchange) Write(p []byte) (int, error) {
	x.Start(200, "{}")
	return len(p), x.Send(0x21, p)
}
