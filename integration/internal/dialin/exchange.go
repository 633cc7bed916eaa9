package dialin

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/gorilla/websocket"
)

// Exchange is a synchronous HTTP call in progress on a worker's WebSocket. The handler reads the request body
// from it and writes the response body to it.
type Exchange struct {
	Call
	// Cancelled is closed when the edge has cancelled the call.
	Cancelled chan struct{}
	// Mute, if set by the handler, leaves the response unfinished: the frame that ends it is not sent. This
	// imitates older client libraries, which omit that frame after a handler has failed.
	Mute bool

	worker          *Worker
	callID          string
	responseStarted bool

	mu          sync.Mutex
	bodyChanged *sync.Cond
	chunks      [][]byte
	bodyEnded   bool
}

// Frame encodes a binary message: the frame type, a call id of 36 bytes, a byte that is 1 in the last frame
// of a body, the payload's length in 4 bytes, and the payload. The types 0x10, 0x11 and 0x12 are the start, a
// chunk and the end of a request; 0x20, 0x21 and 0x22 are the same for a response; 0x30 cancels the call.
func Frame(frameType byte, callID string, payload []byte) []byte {
	frame := fmt.Appendf(append(make([]byte, 0, 42+len(payload)), frameType), "%-36s\x00", callID)
	if frameType == 0x22 {
		frame[37] = 1
	}
	// Test payloads are small, so the length fits in a uint32.
	return append(binary.BigEndian.AppendUint32(frame, uint32(len(payload))), payload...)
}

// handleSyncCallMessage handles a binary message from the edge, which carries one part of a sync call in the
// format of Frame. exchanges holds the calls in progress, by id.
func (w *Worker) handleSyncCallMessage(message []byte, exchanges map[string]*Exchange) {
	if len(message) < 42 || int(binary.BigEndian.Uint32(message[38:])) != len(message)-42 ||
		(message[0] == 0x12) != (message[37] == 1) {
		w.recordProtocolViolation("invalid frame: %.50q", message)
		return
	}
	id, payload := string(message[1:37]), message[42:]
	switch x := exchanges[id]; {
	case message[0] == 0x10: // start of a request
		x = &Exchange{worker: w, callID: id, Cancelled: make(chan struct{})}
		x.bodyChanged, exchanges[id] = sync.NewCond(&x.mu), x
		if err := json.Unmarshal(payload, &x.Call); err != nil {
			w.recordProtocolViolation("invalid JSON in the start frame of a call: %v", err)
		}
		go x.runHandler()
	case x == nil: // unknown or finished call
	case message[0] == 0x11: // chunk of the request body
		x.appendBody(payload)
	case message[0] == 0x30: // cancellation
		close(x.Cancelled)
		delete(exchanges, id)
		x.appendBody(nil)
	default: // end of the request
		x.appendBody(nil)
		if x.Path != "wait" { // keep calls to the path "wait": tests cancel those later
			delete(exchanges, id)
		}
	}
}

func (x *Exchange) runHandler() {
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

// appendBody adds a chunk to the request body; nil ends the body. To the handler, a cancellation or a lost
// connection looks like a normal end.
func (x *Exchange) appendBody(chunk []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.bodyEnded = chunk == nil
	if !x.bodyEnded {
		x.chunks = append(x.chunks, chunk)
	}
	x.bodyChanged.Signal()
}

func (x *Exchange) Read(p []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for len(x.chunks) == 0 {
		if x.bodyEnded {
			return 0, io.EOF
		}
		x.bodyChanged.Wait()
	}
	n := copy(p, x.chunks[0])
	x.chunks[0] = x.chunks[0][n:]
	if len(x.chunks[0]) == 0 {
		x.chunks[0], x.chunks = nil, x.chunks[1:]
	}
	return n, nil
}

// Send writes a frame for this call on the worker's current connection. If the worker has reconnected, that
// is not the connection on which the call arrived.
func (x *Exchange) Send(frameType byte, payload []byte) error {
	return x.worker.Send(websocket.BinaryMessage, Frame(frameType, x.callID, payload))
}

// Start sends the response's status and its headers, given as JSON. Calls after the first do nothing.
func (x *Exchange) Start(status int, headers string) {
	if !x.responseStarted {
		x.responseStarted = true
		_ = x.Send(0x20, fmt.Appendf(nil, `{"statusCode":%d,"headers":%s}`, status, headers))
	}
}

// Write sends p as a single message, regardless of its size.
func (x *Exchange) Write(p []byte) (int, error) {
	x.Start(200, "{}")
	return len(p), x.Send(0x21, p)
}
