// Package dialin implements a worker for tests. A worker is a function that dials in to an edge (the SlimFaas
// proxy) over a WebSocket instead of listening on a port.
//
// The worker imitates the WebSocket clients of SlimFaas for .NET, including their weaknesses: it gives up
// permanently after a rejected registration, disconnects when a message exceeds its size limit, and loses a
// call's result if the call's connection is lost.
package dialin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
)

// Config configures a worker.
type Config struct {
	// URL returns the address to dial. It is called before each connection.
	URL func() string
	// Name is the function name under which the worker registers.
	Name string
	// Configuration is the JSON value of the registration's "configuration" field. If empty, the field is
	// omitted.
	Configuration string
	// MaxMessage is the size limit for received messages, in bytes. Any value below 1 MiB, including 0, means
	// 1 MiB, the limit of older Python clients.
	MaxMessage int64
	// Pause is the delay before reconnecting; real clients wait 5 s. There is no delay after the WebSocket
	// close codes 1000 (normal closure) and 1001 (going away). Until the first registration, which an edge may
	// defer, the delay is at most 5 s.
	Pause time.Duration
	// From is the local address to dial from; nil means any.
	From net.IP
	// Async handles async calls, Event published events, and Sync synchronous HTTP calls, each in a new
	// goroutine. Without a handler, a call fails with 500. Async returns the call's result as an HTTP status;
	// 202 defers the result until the test sends it with Worker.Callback.
	Async func(Call) (status int)
	Event func(Call)
	Sync  func(*Exchange)
}

// Call is an async call, an event, or the request line and header of a sync call. ElementID is the id of an
// async call. TryNumber counts its delivery attempts, and IsLastTry is set on the final one. An async call
// that delivers a stream message has StreamName and MessageID.
type Call struct {
	ElementID, EventName, Method, Path, Query string
	StreamName, MessageID                     string
	Headers                                   map[string][]string
	Body                                      []byte
	IsLastTry                                 bool
	TryNumber                                 int
}

// History summarizes what has happened to a worker so far.
type History struct {
	Registered int             // number of successful registrations
	Connected  bool            // currently connected and registered
	URL        string          // URL of the last registration
	Refusal    string          // error of a rejected registration, which stops the worker
	Closes     []int           // close code of each finished connection; 1006 means no close frame
	Gaps       []time.Duration // time from each close with 1001 (going away) to the next registration
	Pongs      int             // number of JSON pong messages received
	Faults     []string        // protocol violations by the edge that would break a real client
}

// Worker is a running worker. It reconnects until its registration is rejected or it is stopped.
type Worker struct {
	Config
	// Blocked is a mutex that a test holds to make the worker stop reading messages and answering WebSocket
	// pings. This simulates a handler that blocks its whole process.
	Blocked sync.Mutex

	conn   atomic.Pointer[wsConn]
	cancel context.CancelFunc
	done   chan struct{}

	mu          sync.Mutex
	history     History
	goingAwayAt time.Time // time of the last close with code 1001
}

// wsConn is a WebSocket connection whose writes are serialized.
type wsConn struct {
	*websocket.Conn
	writeMu sync.Mutex
}

func (c *wsConn) send(messageType int, message []byte) error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.WriteMessage(messageType, message)
}

func (c *wsConn) sendEnvelope(envelopeType int, correlationID, payload string) error {
	return c.send(websocket.TextMessage,
		fmt.Appendf(nil, `{"type":%d,"correlationId":%q,"payload":%s}`, envelopeType, correlationID, payload))
}

func (c *wsConn) sendResult(callID string, status int) error {
	const typeAsyncResult = 3
	return c.sendEnvelope(typeAsyncResult, callID, fmt.Sprintf(`{"elementId":%q,"statusCode":%d}`, callID, status))
}

// Start starts a worker. The caller must call Stop.
func Start(c Config) *Worker {
	ctx, stop := context.WithCancel(context.Background())
	w := &Worker{Config: c, cancel: stop, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		for ctx.Err() == nil && w.History().Refusal == "" {
			if closeCode := w.connectAndServe(ctx); closeCode == websocket.CloseNormalClosure ||
				closeCode == websocket.CloseGoingAway {
				continue
			}
			pause := c.Pause
			if w.History().Registered == 0 {
				pause = min(pause, 5*time.Second)
			}
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	}()
	return w
}

// Stop closes the connection with code 1000 and waits for the worker to exit.
func (w *Worker) Stop() {
	w.cancel()
	<-w.done
}

// Drop closes the connection without a close frame. The worker then reconnects.
func (w *Worker) Drop() {
	if conn := w.conn.Load(); conn != nil {
		_ = conn.Close()
	}
}

// Socket returns the current TCP connection.
func (w *Worker) Socket() *net.TCPConn { return w.conn.Load().NetConn().(*net.TCPConn) }

// Send writes a WebSocket message on the current connection.
func (w *Worker) Send(messageType int, message []byte) error {
	return w.conn.Load().send(messageType, message)
}

// Callback sends the result of an async call on the current connection.
func (w *Worker) Callback(callID string, status int) error {
	return w.conn.Load().sendResult(callID, status)
}

// History returns a snapshot of the worker's history.
func (w *Worker) History() History {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.history
}

func (w *Worker) updateHistory(update func(*History)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	update(&w.history)
}

func (w *Worker) recordProtocolViolation(format string, args ...any) {
	w.updateHistory(func(h *History) { h.Faults = append(h.Faults, fmt.Sprintf(format, args...)) })
}

var writeBufferPool sync.Pool

// connectAndServe dials and serves one connection. It returns the close code, or 0 if the dial failed.
func (w *Worker) connectAndServe(ctx context.Context) (closeCode int) {
	url := w.URL()
	dialer := websocket.Dialer{
		NetDialContext:   (&net.Dialer{LocalAddr: &net.TCPAddr{IP: w.From}}).DialContext,
		HandshakeTimeout: 10 * time.Second,
		WriteBufferPool:  &writeBufferPool,
	}
	ws, _, err := dialer.DialContext(ctx, url, nil) // the WebSocket library closes the body
	if err != nil {
		return 0
	}
	defer func() { _ = ws.Close() }()
	defer context.AfterFunc(ctx, func() {
		closeFrame := websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")
		_ = ws.WriteControl(websocket.CloseMessage, closeFrame, time.Now().Add(time.Second))
		_ = ws.Close()
	})()
	ws.SetReadLimit(max(w.MaxMessage, 1<<20))
	ws.SetCloseHandler(func(int, string) error { return nil }) // the .NET client does not echo close frames
	sendPong := ws.PingHandler()
	ws.SetPingHandler(func(data string) error {
		w.waitUntilUnblocked()
		return sendPong(data)
	})
	conn := &wsConn{Conn: ws}
	w.conn.Store(conn)
	err = w.registerAndServe(conn, url)
	closeCode = websocket.CloseAbnormalClosure
	if closeErr, ok := errors.AsType[*websocket.CloseError](err); ok {
		closeCode = closeErr.Code
	} else if errors.Is(err, websocket.ErrReadLimit) {
		w.recordProtocolViolation("a message was too large")
	}
	w.updateHistory(func(h *History) {
		h.Connected, h.Closes = false, append(h.Closes, closeCode)
		if closeCode == websocket.CloseGoingAway {
			w.goingAwayAt = time.Now()
		}
	})
	return closeCode
}

func (w *Worker) waitUntilUnblocked() {
	w.Blocked.Lock()
	defer w.Blocked.Unlock()
}

// envelope is a JSON message from the edge. Type is 1 for the response to a registration, 2 for an async
// call, 4 for an event and 6 for a pong. The worker itself sends 0 to register and 3 for the result of an
// async call.
type envelope struct {
	Type    int
	Payload struct {
		Call
		Success             bool
		Error, ConnectionID string
		Capabilities        []string
	}
}

func (w *Worker) registerAndServe(conn *wsConn, url string) error {
	payload := fmt.Sprintf(`{"functionName":%q}`, w.Name)
	if w.Configuration != "" {
		payload = fmt.Sprintf(`{"functionName":%q,"configuration":%s}`, w.Name, w.Configuration)
	}
	exchanges, isRegistered := map[string]*Exchange{}, false
	defer func() {
		for _, exchange := range exchanges {
			// A nil chunk ends the request body, so the handler reads io.EOF although the connection was
			// lost.
			exchange.appendBody(nil)
		}
	}()
	_ = conn.sendEnvelope(0, "c1", payload) // register; a failure shows up in the next read
	for {
		messageType, message, err := conn.ReadMessage()
		if err != nil {
			return err
		}
		w.waitUntilUnblocked()
		msg := envelope{Type: -1}
		if messageType == websocket.TextMessage {
			if err := json.Unmarshal(message, &msg); err != nil {
				w.recordProtocolViolation("invalid JSON: %v", err)
			}
		}
		switch {
		case !isRegistered && msg.Type != 1:
			w.recordProtocolViolation("a message arrived before the response to the registration")
		case !isRegistered && !msg.Payload.Success:
			w.updateHistory(func(h *History) { h.Refusal = msg.Payload.Error })
			return nil
		case !isRegistered && w.hasStreams() && !slices.Contains(msg.Payload.Capabilities, "streams-v1"):
			w.updateHistory(func(h *History) { h.Refusal = "the edge does not support streams-v1" })
			return nil
		case !isRegistered:
			isRegistered = true
			w.recordRegistration(url, msg.Payload.ConnectionID)
		case messageType == websocket.BinaryMessage:
			w.handleSyncCallMessage(message, exchanges)
		default:
			w.handleEnvelope(conn, &msg)
		}
	}
}

// hasStreams reports whether the worker's configuration subscribes to a stream.
func (w *Worker) hasStreams() bool {
	var configuration struct{ SubscribeStreams []json.RawMessage }
	return json.Unmarshal([]byte(w.Configuration), &configuration) == nil && len(configuration.SubscribeStreams) > 0
}

func (w *Worker) recordRegistration(url, connectionID string) {
	if len(connectionID) != 32 {
		w.recordProtocolViolation("the connectionId is %q", connectionID)
	}
	w.updateHistory(func(h *History) {
		h.Registered = h.Registered + 1
		h.Connected = true
		h.URL = url
		if !w.goingAwayAt.IsZero() {
			h.Gaps, w.goingAwayAt = append(h.Gaps, time.Since(w.goingAwayAt)), time.Time{}
		}
	})
}

func (w *Worker) handleEnvelope(conn *wsConn, msg *envelope) {
	call := msg.Payload.Call
	switch msg.Type {
	case 2: // async call
		if call.ElementID == "" || call.Method == "" || call.Headers == nil {
			w.recordProtocolViolation("an async call lacks a field: %+v", call)
		}
		isStreamMessage := call.StreamName != ""
		if isStreamMessage != (call.MessageID != "") || isStreamMessage != strings.HasPrefix(call.ElementID, "stream_") {
			w.recordProtocolViolation("a stream message lacks a field: %q %q %q",
				call.ElementID, call.StreamName, call.MessageID)
		}
		go func() {
			status := 500
			if w.Async != nil {
				status = w.Async(call)
			}
			if status != 202 || isStreamMessage { // clients report a 202 only for stream messages
				_ = conn.sendResult(call.ElementID, status) // the result is lost if the connection is gone
			}
		}()
	case 4: // event
		if w.Event != nil {
			go w.Event(call)
		}
	case 6: // pong
		w.updateHistory(func(h *History) { h.Pongs++ })
	}
}
