package worker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// testTimeout limits the wait for something that should happen immediately. Reaching it usually means a deadlock.
	testTimeout = testkit.Deadline
	// testSession is the ID of the test edge's session with the queue.
	testSession = 7
)

// fakeQueue accepts every registration. It also stands in for the scaler, by passing each change back to the hub as a
// record of the function table.
type fakeQueue struct {
	Queue // nil; the workers of these tests have no streams

	hub     *Hub
	results chan *wire.EndWorkerCallRequest // async results that the hub has sent directly to the queue

	mu      sync.Mutex
	workers map[string]*wire.Worker // registered workers, by ID
}

func (q *fakeQueue) ChangeWorkers(
	_ context.Context, req *wire.ChangeWorkersRequest,
) (*wire.ChangeWorkersResponse, error) {
	resp := &wire.ChangeWorkersResponse{}
	record := &wire.FunctionRecord{Name: "f", Kind: wire.KindWorker}
	q.mu.Lock()
	for _, id := range req.GetLeaves() {
		delete(q.workers, id)
	}
	for _, join := range req.GetJoins() {
		q.workers[join.GetWorker().GetId()] = join.GetWorker()
		resp.Verdicts = append(resp.Verdicts, wire.WorkerVerdict_WORKER_VERDICT_REGISTERED)
	}
	for id := range q.workers {
		// WorkerPlace identifies the edge that holds the worker's connection.
		replica := &wire.Replica{Instance: id, Worker: &wire.WorkerPlace{Session: testSession}}
		record.Replicas = append(record.Replicas, replica)
	}
	q.mu.Unlock()
	q.hub.OnRecordChanged(record)
	return resp, nil
}

func (q *fakeQueue) EndWorkerCall(ctx context.Context, result *wire.EndWorkerCallRequest) error {
	select {
	case q.results <- result:
	case <-ctx.Done():
	}
	return nil
}

func (q *fakeQueue) workerCount() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.workers)
}

func (q *fakeQueue) isUnresponsive(id string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.workers[id].GetSilent() // Silent means that the worker does not respond to pings
}

// testEdge is a Hub that accepts workers on a loopback port.
type testEdge struct {
	t     *testing.T
	hub   *Hub
	queue *fakeQueue
	url   string
}

// newTestEdge returns an edge that registers no workers until one of its start methods is called.
func newTestEdge(t *testing.T, drainTimeout time.Duration) *testEdge {
	queue := &fakeQueue{workers: map[string]*wire.Worker{}, results: make(chan *wire.EndWorkerCallRequest, 1024)}
	queue.hub = NewHub(Options{
		Queue:        queue,
		Session:      func() (uint64, bool) { return testSession, true },
		PeerAddress:  func(context.Context) (string, error) { return "", nil },
		ConnLimit:    quota.NewPool("workers", 1000, quota.Rule{Percent: 100}),
		DrainTimeout: drainTimeout,
		Log:          slog.New(slog.DiscardHandler),
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		queue.hub.Accept(w, r, Identity{})
	}))
	t.Cleanup(server.Close)
	return &testEdge{t: t, hub: queue.hub, queue: queue, url: "ws" + strings.TrimPrefix(server.URL, "http")}
}

// start runs the hub. stop begins its shutdown, and stopped is closed when Run has returned.
func (e *testEdge) start() (stop func(), stopped <-chan struct{}) {
	ctx, cancel := context.WithCancel(e.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.hub.Run(ctx)
	}()
	e.t.Cleanup(func() { mustReceive(e.t, "Run to return", done) })
	return cancel, done
}

// startWithoutMonitor registers workers but never checks their health, so that a test can do that with its own clock.
func (e *testEdge) startWithoutMonitor() {
	var loop sync.WaitGroup
	loop.Go(func() { e.hub.syncRegistrations(e.t.Context()) })
	e.t.Cleanup(loop.Wait)
}

// awaitNoLeaks waits until no connection, registration or backlog is left.
func (e *testEdge) awaitNoLeaks() {
	e.t.Helper()
	testkit.Eventually(e.t, testTimeout, "all connections are released", func() bool {
		return e.hub.ConnCount() == 0 && e.hub.ConnLimit.InUse() == 0
	})
	testkit.Eventually(e.t, testTimeout, "all workers are unregistered", func() bool {
		return e.queue.workerCount() == 0
	})
	testkit.Eventually(e.t, testTimeout, "all backlogs are empty", func() bool {
		return e.hub.backlogBytes.Load() == 0
	})
}

// fakeWorker is the client side of a worker connection. It ignores pings, and responds to a request only when the
// test calls respond.
type fakeWorker struct {
	ws       *websocket.Conn
	conn     *conn                   // the edge's side; set by awaitRegistration
	requests chan workerRequest      // closed when the connection ends
	bodyEnds chan protocol.FrameType // the frames that end the body of a sync call, as far as they fit
	readErr  error                   // why it ended; set before requests is closed
	writeMu  sync.Mutex
}

// workerRequest is a call or an event, as a fakeWorker has received it.
type workerRequest struct {
	kind     callKind
	id, path string
	body     string // empty for a sync call
}

// dialWorker connects a worker that handles up to slots calls at a time, and sends its registration.
func (e *testEdge) dialWorker(slots int) (*fakeWorker, error) {
	ws, _, err := websocket.DefaultDialer.DialContext(e.t.Context(), e.url, nil)
	if err != nil {
		return nil, fmt.Errorf("dialing the hub: %w", err)
	}
	e.t.Cleanup(func() { _ = ws.Close() })
	ws.SetPingHandler(func(string) error { return nil })
	w := &fakeWorker{ws: ws, requests: make(chan workerRequest, 1024), bodyEnds: make(chan protocol.FrameType, 1)}
	w.sendText(protocol.Register, `{"functionName":"f","configuration":{"numberParallelRequestPerPod":%d}}`, slots)
	return w, nil
}

// awaitRegistration reads the response to the registration, and then starts to receive requests.
func (w *fakeWorker) awaitRegistration(h *Hub) error {
	var reply struct{ Payload struct{ ConnectionID string } }
	_ = w.ws.SetReadDeadline(time.Now().Add(testTimeout))
	if err := w.ws.ReadJSON(&reply); err != nil {
		return fmt.Errorf("waiting for the registration: %w", err)
	}
	_ = w.ws.SetReadDeadline(time.Time{})
	w.conn = h.connByID(reply.Payload.ConnectionID)
	if w.conn == nil {
		return fmt.Errorf("the hub has no connection %q", reply.Payload.ConnectionID)
	}
	go w.readLoop()
	return nil
}

// mustConnectWorker returns a registered worker that handles up to slots calls at a time.
func (e *testEdge) mustConnectWorker(slots int) *fakeWorker {
	e.t.Helper()
	w, err := e.dialWorker(slots)
	if err == nil {
		err = w.awaitRegistration(e.hub)
	}
	if err != nil {
		e.t.Fatal(err)
	}
	return w
}

func (w *fakeWorker) readLoop() {
	defer close(w.requests)
	for {
		messageType, data, err := w.ws.ReadMessage()
		if err != nil {
			w.readErr = err
			_ = w.ws.Close()
			return
		}
		var request protocol.Request
		if messageType == websocket.BinaryMessage {
			frame := protocol.ParseFrame((*[protocol.FrameHeaderSize]byte)(data))
			if frame.Type == protocol.RequestStart {
				_ = json.Unmarshal(data[protocol.FrameHeaderSize:], &request)
				w.requests <- workerRequest{kind: kindSync, id: frame.ID, path: request.Path}
			}
			if frame.Type == protocol.RequestEnd || frame.Type == protocol.Cancel {
				select {
				case w.bodyEnds <- frame.Type:
				default:
				}
			}
			continue
		}
		m, _ := protocol.ParseMessage(data)
		_ = json.Unmarshal(m.Payload, &request)
		var content struct{ Body []byte }
		_ = json.Unmarshal(m.Payload, &content)
		kind := kindEvent
		if m.Type == protocol.AsyncCall {
			kind = kindAsync
		}
		w.requests <- workerRequest{kind, m.CorrelationID, request.Path, string(content.Body)}
	}
}

// respond completes a call with status. A sync call gets its own path as the response body. Events get no response.
func (w *fakeWorker) respond(r workerRequest, status int) {
	switch r.kind {
	case kindSync:
		w.sendFrame(protocol.ResponseStart, r.id, fmt.Sprintf(`{"statusCode":%d}`, status))
		w.sendFrame(protocol.ResponseChunk, r.id, r.path)
		w.sendFrame(protocol.ResponseEnd, r.id, "")
	case kindAsync:
		w.sendText(protocol.AsyncResult, `{"elementId":%q,"statusCode":%d}`, r.id, status)
	case kindEvent:
	}
}

// respondToAll responds with 200 to every request until the connection ends.
func (w *fakeWorker) respondToAll() {
	for r := range w.requests {
		w.respond(r, http.StatusOK)
	}
}

func (w *fakeWorker) sendText(t protocol.Type, payloadFormat string, args ...any) {
	w.send(websocket.TextMessage, fmt.Appendf(nil, `{"type":%d,"payload":%s}`, t, fmt.Sprintf(payloadFormat, args...)))
}

func (w *fakeWorker) sendFrame(t protocol.FrameType, id, payload string) {
	header := protocol.Frame{Type: t, ID: id, Length: int64(len(payload))}.Append(nil)
	w.send(websocket.BinaryMessage, append(header, payload...))
}

// send ignores errors, because several tests close the connection while the worker is writing.
func (w *fakeWorker) send(messageType int, data []byte) {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	_ = w.ws.WriteMessage(messageType, data)
}

// awaitCallCounts waits until the worker has the given numbers of active calls, which hold a concurrency
// slot, and of calls that wait for a slot.
func (w *fakeWorker) awaitCallCounts(t *testing.T, active, waiting int) {
	t.Helper()
	testkit.Eventually(t, testTimeout, fmt.Sprintf("%d calls hold a slot and %d wait", active, waiting), func() bool {
		w.conn.mu.Lock()
		defer w.conn.mu.Unlock()
		return len(w.conn.activeCalls) == active && len(w.conn.waitingCalls) == waiting
	})
}

// callResult is the outcome of a call, as its caller sees it.
type callResult struct {
	sent   bool // false if the call may safely go to another replica
	status int
	body   string
	err    error
}

// runCall sends ca as a request of the given kind for path, and reads the whole response.
func runCall(ca *call, kind callKind, path string) callResult {
	defer ca.Close()
	sent, err := ca.Send(upstream.RequestHeader{
		Method:      http.MethodPost,
		Target:      "/" + path,
		YieldFields: headerFieldsForKind(kind),
	})
	if err != nil {
		return callResult{sent: sent, err: err}
	}
	resp, err := ca.ReadResponse(nil) // ending the call frees the body
	if err != nil {
		return callResult{sent: sent, err: err}
	}
	body, err := io.ReadAll(resp.Body)
	return callResult{sent: sent, status: resp.StatusCode, body: string(body), err: err}
}

// headerFieldsForKind returns the internal header that marks a request as an async call or an event.
func headerFieldsForKind(kind callKind) func(yield func(name, value string)) {
	return func(yield func(name, value string)) {
		switch kind {
		case kindAsync:
			yield(storedrequest.HeaderCallID, uuid.NewV7().String())
		case kindEvent:
			yield(storedrequest.HeaderEvent, "news")
		case kindSync:
		}
	}
}

// startCall runs a call to the worker in the background.
func (w *fakeWorker) startCall(kind callKind, path string) <-chan callResult {
	result := make(chan callResult, 1)
	go func() { result <- runCall(w.conn.newCall(), kind, path) }()
	return result
}

func mustReceive[T any](t *testing.T, description string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(testTimeout):
		t.Fatalf("timed out waiting for %s", description)
		panic("unreachable")
	}
}

// mustFinish waits for wg, and fails the test instead of hanging if its goroutines are deadlocked.
func mustFinish(t *testing.T, description string, wg *sync.WaitGroup) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()
	mustReceive(t, description, done)
}
