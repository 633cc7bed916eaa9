// Package dialin is a worker for tests. It behaves as the original's WebSocket clients do, with their faults: it takes
// a refusal for good, leaves at a message over its limit, and loses a result together with the call's connection.
package dialin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
)

// Config says how a worker behaves.
type Config struct {
	// URL is asked before each connection.
	URL  func() string
	Name string
	// Configuration is the member of the registration, as JSON; empty: there is none.
	Configuration string
	// MaxMessage is the largest message that the worker takes; 0: 1 MiB, as in older Python clients.
	MaxMessage int64
	// Pause is the time before the next connection, unless the last one ended with 1000 or 1001. Real clients wait 5 s.
	Pause time.Duration
	// From is the worker's own address; nil: any.
	From net.IP
	// The handlers run in goroutines of their own. Without a handler, calls get 500. Async sends nothing for 202.
	Async func(Call) (status int)
	Event func(Call)
	Sync  func(*Exchange)
}

// Call is an async call, an event, or the head of a sync call.
type Call struct {
	ElementID, EventName, Method, Path, Query string
	Headers                                   map[string][]string
	Body                                      []byte
	IsLastTry                                 bool
	TryNumber                                 int
}

// History is what has happened to a worker.
type History struct {
	Registered int             // how often
	Connected  bool            // and registered, now
	URL        string          // of the last registration
	Refusal    string          // ends the worker
	Closes     []int           // the code of each connection that has ended; 1006: there was no close frame
	Gaps       []time.Duration // from each close with 1001 to the next registration
	Pongs      int
	Faults     []string // what the edge did that breaks a real client
}

// Worker connects again and again, until it is refused or stopped.
type Worker struct {
	Config
	// Blocked stops the worker from reading while somebody holds it, as a handler does that blocks its process.
	Blocked sync.Mutex

	link atomic.Pointer[link]
	stop context.CancelFunc
	done chan struct{}

	mu      sync.Mutex
	history History
	left    time.Time // of the last close with 1001
}

// link is one connection.
type link struct {
	*websocket.Conn
	writing sync.Mutex
}

func (l *link) send(kind int, message []byte) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	return l.WriteMessage(kind, message)
}

func (l *link) text(kind int, id, payload string) error {
	return l.send(websocket.TextMessage,
		fmt.Appendf(nil, `{"type":%d,"correlationId":%q,"payload":%s}`, kind, id, payload))
}

func (l *link) result(id string, status int) error {
	return l.text(3, id, fmt.Sprintf(`{"elementId":%q,"statusCode":%d}`, id, status))
}

// Start starts a worker. End it with Stop.
func Start(c Config) *Worker {
	ctx, stop := context.WithCancel(context.Background())
	w := &Worker{Config: c, stop: stop, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		for ctx.Err() == nil && w.History().Refusal == "" {
			if code := w.connect(ctx); code == websocket.CloseNormalClosure || code == websocket.CloseGoingAway {
				continue
			}
			select {
			case <-time.After(c.Pause):
			case <-ctx.Done():
			}
		}
	}()
	return w
}

// Stop closes the connection with 1000, and ends the worker.
func (w *Worker) Stop() {
	w.stop()
	<-w.done
}

// Drop closes the connection without a close frame. The worker comes back.
func (w *Worker) Drop() {
	if l := w.link.Load(); l != nil {
		_ = l.Close()
	}
}

// Socket is the TCP connection of this moment.
func (w *Worker) Socket() *net.TCPConn { return w.link.Load().NetConn().(*net.TCPConn) }

// Send writes a message on the connection of this moment.
func (w *Worker) Send(kind int, message []byte) error { return w.link.Load().send(kind, message) }

// Callback sends the result of an async call on the connection of this moment.
func (w *Worker) Callback(id string, status int) error { return w.link.Load().result(id, status) }

// History so far.
func (w *Worker) History() History {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.history
}

func (w *Worker) note(change func(*History)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.history)
}

func (w *Worker) fault(format string, args ...any) {
	w.note(func(h *History) { h.Faults = append(h.Faults, fmt.Sprintf(format, args...)) })
}

var buffers sync.Pool

// connect serves one connection, and returns the code of its end.
func (w *Worker) connect(ctx context.Context) (code int) {
	url := w.URL()
	dialer := websocket.Dialer{
		NetDialContext:   (&net.Dialer{LocalAddr: &net.TCPAddr{IP: w.From}}).DialContext,
		HandshakeTimeout: 10 * time.Second, WriteBufferPool: &buffers,
	}
	ws, _, err := dialer.DialContext(ctx, url, nil) //nolint:bodyclose // the WebSocket library closes the body
	if err != nil {
		return 0
	}
	defer func() { _ = ws.Close() }()
	defer context.AfterFunc(ctx, func() {
		bye := websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")
		_ = ws.WriteControl(websocket.CloseMessage, bye, time.Now().Add(time.Second))
		_ = ws.Close()
	})()
	ws.SetReadLimit(max(w.MaxMessage, 1<<20))
	ws.SetCloseHandler(func(int, string) error { return nil }) // .NET answers no close frame
	pong := ws.PingHandler()
	ws.SetPingHandler(func(data string) error {
		w.unblocked()
		return pong(data)
	})
	l := &link{Conn: ws}
	w.link.Store(l)
	err = w.serve(l, url)
	code = websocket.CloseAbnormalClosure
	if closed, ok := errors.AsType[*websocket.CloseError](err); ok {
		code = closed.Code
	} else if errors.Is(err, websocket.ErrReadLimit) {
		w.fault("a message was too large")
	}
	w.note(func(h *History) {
		h.Connected, h.Closes = false, append(h.Closes, code)
		if code == websocket.CloseGoingAway {
			w.left = time.Now()
		}
	})
	return code
}

func (w *Worker) unblocked() {
	w.Blocked.Lock()
	defer w.Blocked.Unlock()
}

type envelope struct {
	Type    int
	Payload struct {
		Call
		Success             bool
		Error, ConnectionID string
	}
}

func (w *Worker) serve(l *link, url string) error {
	payload := fmt.Sprintf(`{"functionName":%q}`, w.Name)
	if w.Configuration != "" {
		payload = fmt.Sprintf(`{"functionName":%q,"configuration":%s}`, w.Name, w.Configuration)
	}
	exchanges, registered := map[string]*Exchange{}, false
	defer func() {
		for _, x := range exchanges {
			x.feed(nil)
		}
	}()
	_ = l.text(0, "c1", payload) // the read tells of a failure
	for {
		kind, message, err := l.ReadMessage()
		if err != nil {
			return err
		}
		w.unblocked()
		m := envelope{Type: -1}
		if kind == websocket.TextMessage {
			if err := json.Unmarshal(message, &m); err != nil {
				w.fault("no JSON: %v", err)
			}
		}
		switch {
		case !registered && m.Type != 1:
			w.fault("a message came before the answer to the registration")
		case !registered && !m.Payload.Success:
			w.note(func(h *History) { h.Refusal = m.Payload.Error })
			return nil
		case !registered:
			registered = true
			w.registered(url, m.Payload.ConnectionID)
		case kind == websocket.BinaryMessage:
			w.frame(message, exchanges)
		default:
			w.text(l, &m)
		}
	}
}

func (w *Worker) registered(url, id string) {
	if len(id) != 32 {
		w.fault("the connectionId is %q", id)
	}
	w.note(func(h *History) {
		h.Registered, h.Connected, h.URL = h.Registered+1, true, url
		if !w.left.IsZero() {
			h.Gaps, w.left = append(h.Gaps, time.Since(w.left)), time.Time{}
		}
	})
}

func (w *Worker) text(l *link, m *envelope) {
	call := m.Payload.Call
	switch m.Type {
	case 2:
		if call.ElementID == "" || call.Method == "" || call.Headers == nil {
			w.fault("an async call lacks a member: %+v", call)
		}
		go func() {
			status := 500
			if w.Async != nil {
				status = w.Async(call)
			}
			if status != 202 {
				_ = l.result(call.ElementID, status) // lost with the connection
			}
		}()
	case 4:
		if w.Event != nil {
			go w.Event(call)
		}
	case 6:
		w.note(func(h *History) { h.Pongs++ })
	}
}
