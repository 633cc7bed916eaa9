package async

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/deliverconn"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// testTimeout limits the wait for something that should happen immediately.
const testTimeout = testkit.Deadline

// fakeQueue is a queue leader that the test controls.
type fakeQueue struct {
	wireconnect.UnimplementedQueueServiceHandler
	t       *testing.T
	url     string
	server  *httptest.Server
	streams chan *fakeStream
	submit  func(*wire.Op) (*wire.OpResult, error) // an error fails the whole RPC
	// readPayload serves a stored body by passing its chunks to the callback.
	readPayload func(*wire.ReadPayloadRequest, func([]byte) error) error
}

// fakeStream is the leader's end of one delivery stream, on which it assigns attempts to the edge.
type fakeStream struct {
	t                   *testing.T
	hello               *wire.Hello
	fromEdge            chan *wire.DeliverUp
	mu                  sync.Mutex // serializes Send, and prevents it after the handler has returned
	handlerReturned     bool
	conn                *deliverconn.Conn
	disconnectRequested chan struct{}
	disconnectOnce      sync.Once
	// edgeClosed is closed when the edge has closed its end of the stream.
	edgeClosed chan struct{}
}

func newFakeQueue(t *testing.T) *fakeQueue {
	q := &fakeQueue{t: t, streams: make(chan *fakeStream, 8)}
	q.submit = func(*wire.Op) (*wire.OpResult, error) { return &wire.OpResult{Code: wire.Code_CODE_OK, Index: 1}, nil }
	mux := http.NewServeMux()
	mux.Handle(wireconnect.NewQueueServiceHandler(q))
	mux.HandleFunc(deliverconn.Path, q.serveDeliveryStream)
	q.server = startServer(t, mux)
	q.url = q.server.URL
	t.Cleanup(q.server.CloseClientConnections)
	return q
}

func (q *fakeQueue) newClient() *queueclient.Client {
	c := queueclient.New(queueclient.Options{Endpoints: []string{q.url}, Token: "t", Name: "edge-0", Log: discardLogger()})
	q.t.Cleanup(c.Close)
	return c
}

func (q *fakeQueue) Cluster(
	context.Context, *connect.Request[wire.ClusterRequest],
) (*connect.Response[wire.ClusterResponse], error) {
	return connect.NewResponse(&wire.ClusterResponse{
		Node:      "queue-0",
		Leader:    "queue-0",
		LeaderApi: q.server.Listener.Addr().String(),
	}), nil
}

func (q *fakeQueue) Submit(
	_ context.Context, r *connect.Request[wire.SubmitRequest],
) (*connect.Response[wire.SubmitResponse], error) {
	resp := &wire.SubmitResponse{}
	for _, op := range r.Msg.GetOps() {
		result, err := q.submit(op)
		if err != nil {
			return nil, err
		}
		resp.Results = append(resp.Results, result)
	}
	return connect.NewResponse(resp), nil
}

func (q *fakeQueue) ReadPayload(
	_ context.Context, r *connect.Request[wire.ReadPayloadRequest], s *connect.ServerStream[wire.ReadPayloadResponse],
) error {
	return q.readPayload(r.Msg, func(data []byte) error { return s.Send(&wire.ReadPayloadResponse{Data: data}) })
}

func (q *fakeQueue) serveDeliveryStream(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	conn, err := deliverconn.Accept(w, r, time.Hour)
	if err != nil {
		return
	}
	defer conn.Close()
	firstMessage := &wire.DeliverUp{}
	if conn.Receive(firstMessage) != nil {
		return
	}
	s := &fakeStream{
		t:                   q.t,
		hello:               firstMessage.GetHello(),
		fromEdge:            make(chan *wire.DeliverUp, 1024),
		conn:                conn,
		disconnectRequested: make(chan struct{}),
		edgeClosed:          make(chan struct{}),
	}
	q.streams <- s
	var reader sync.WaitGroup
	reader.Go(func() {
		defer close(s.edgeClosed)
		for {
			up := &wire.DeliverUp{}
			if conn.Receive(up) != nil {
				return
			}
			if up.GetHeartbeat() != nil {
				_ = s.send(&wire.DeliverDown{}) // the next Receive reports a broken stream
			}
			select {
			case s.fromEdge <- up:
			case <-ctx.Done():
				return
			}
		}
	})
	select {
	case <-s.disconnectRequested:
	case <-ctx.Done():
	case <-s.edgeClosed:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handlerReturned = true
}

// nextStream waits for the edge to open a stream.
func (q *fakeQueue) nextStream() *fakeStream {
	q.t.Helper()
	select {
	case s := <-q.streams:
		q.t.Cleanup(s.closeStream)
		return s
	case <-time.After(testTimeout):
		q.t.Fatal("the edge opened no stream")
		return nil
	}
}

// sendWelcome completes the handshake: it responds to the edge's first message, the hello, with the session
// ID.
func (s *fakeStream) sendWelcome(session uint64) *fakeStream {
	s.sendMessage(&wire.DeliverDown{
		Down: &wire.DeliverDown_Welcome{Welcome: &wire.Welcome{Session: session, TtlMs: 4000, Node: "queue-0"}},
	})
	return s
}

func (s *fakeStream) sendMessage(m *wire.DeliverDown) {
	s.t.Helper()
	if err := s.send(m); err != nil {
		s.t.Errorf("sending down: %v", err)
	}
}

func (s *fakeStream) send(m *wire.DeliverDown) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handlerReturned {
		return nil // the stream is closed
	}
	return errors.Join(s.conn.Send(m), s.conn.Flush())
}

func (s *fakeStream) closeStream() { s.disconnectOnce.Do(func() { close(s.disconnectRequested) }) }

func (s *fakeStream) sendAck(r *wire.TryResult, code wire.Code) {
	s.sendMessage(&wire.DeliverDown{
		Down: &wire.DeliverDown_ResultAck{ResultAck: &wire.ResultAck{Id: r.GetId(), Fence: r.GetFence(), Code: code}},
	})
}

func (s *fakeStream) sendGrant(g *wire.Grant) {
	s.sendMessage(&wire.DeliverDown{Down: &wire.DeliverDown_Grant{Grant: g}})
}

// awaitMessage discards messages from the edge until extract accepts one, and returns the extracted value.
func awaitMessage[T any](s *fakeStream, description string, extract func(*wire.DeliverUp) (T, bool)) T {
	s.t.Helper()
	timeout := time.After(testTimeout)
	for {
		select {
		case up := <-s.fromEdge:
			if got, ok := extract(up); ok {
				return got
			}
		case <-timeout:
			s.t.Fatalf("the edge sent no %s", description)
		}
	}
}

func (s *fakeStream) awaitResult() *wire.TryResult {
	s.t.Helper()
	return awaitMessage(s, "result", func(up *wire.DeliverUp) (*wire.TryResult, bool) {
		return up.GetResult(), up.GetResult() != nil
	})
}

func (s *fakeStream) awaitHeartbeat(matches func(*wire.HeldHeartbeat) bool) *wire.HeldHeartbeat {
	s.t.Helper()
	return awaitMessage(s, "heartbeat as expected", func(up *wire.DeliverUp) (*wire.HeldHeartbeat, bool) {
		return up.GetHeartbeat(), up.GetHeartbeat() != nil && matches(up.GetHeartbeat())
	})
}

func (s *fakeStream) awaitCapacity() uint32 {
	s.t.Helper()
	return awaitMessage(s, "capacity", func(up *wire.DeliverUp) (uint32, bool) {
		return up.GetCapacity().GetMaxHeld(), up.GetCapacity() != nil
	})
}

// testEdge is a Deliverer that runs against a fakeQueue.
type testEdge struct {
	*Deliverer
	queue             *fakeQueue
	replicas          *replica.Set
	stop              context.CancelFunc
	stopped           chan struct{}
	lastRecordVersion uint64
}

func startEdge(t *testing.T, q *fakeQueue, overrides ...func(*Options)) *testEdge {
	client := q.newClient()
	set := replica.NewSet(loadreport.NewTracker())
	pool := upstream.New()
	t.Cleanup(pool.Close)
	o := Options{
		EdgeName:        "edge-0",
		Address:         "127.0.0.1:1",
		MaxAttempts:     8,
		MaxPayloadBytes: 64 << 20,
		DrainTimeout:    func() time.Duration { return testTimeout },
		Replicas:        set,
		Transport:       pool,
		Log:             discardLogger(),
		OpenStream:      func(ctx context.Context) (Stream, string, error) { return client.Deliver(ctx) },
		Queue:           client,
		ReadBody: func(ctx context.Context, id []byte, fence, size uint64) ChunkReader {
			return client.ReadBody(ctx, id, fence, size)
		},
	}
	for _, f := range overrides {
		f(&o)
	}
	e := &testEdge{Deliverer: New(o), queue: q, replicas: set, stopped: make(chan struct{})}
	ctx, stop := context.WithCancel(t.Context())
	e.stop = stop
	go func() {
		defer close(e.stopped)
		if err := e.Run(ctx); err != nil {
			t.Errorf("run: %v", err)
		}
	}()
	t.Cleanup(func() {
		stop()
		select {
		case <-e.stopped:
		case <-time.After(3 * testTimeout):
			t.Error("the deliverer did not stop")
		}
	})
	return e
}

// startReplica serves handler as "r", the only replica of function "f".
func (e *testEdge) startReplica(handler http.HandlerFunc) {
	server := startServer(e.queue.t, handler)
	e.setReplica(server.Listener.Addr().String(), wire.ReplicaState_REPLICA_STATE_READY)
}

func (e *testEdge) setReplica(address string, state wire.ReplicaState) {
	e.lastRecordVersion++
	host, port, _ := net.SplitHostPort(address)
	portNumber, _ := strconv.Atoi(port)
	e.replicas.Apply(&wire.FunctionRecord{
		Name:            "f",
		Version:         &wire.Version{Epoch: 1, Seq: e.lastRecordVersion},
		DesiredReplicas: 1,
		Replicas:        []*wire.Replica{{Name: "r", Instance: "1", Host: host, Ports: []uint32{uint32(portNumber)}, State: state}},
	}, &function.Specification{})
	e.OnFunctionChanged("f")
}

func discardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

// newGrant returns the message that assigns the first of three attempts of a new call to the edge. The call
// is for function "f", and fence is the attempt's fencing token.
func newGrant(t *testing.T, fence uint64, request *wire.StoredRequest) *wire.Grant {
	t.Helper()
	id := callid.New()
	payload, err := proto.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	return &wire.Grant{
		Id:         id[:],
		Function:   "f",
		Fence:      fence,
		Replica:    "r",
		DeadlineMs: 60_000,
		TryNumber:  1,
		MaxTries:   3,
		Payload:    payload,
		Size:       uint64(len(payload)),
	}
}

func postRequest(path string) *wire.StoredRequest {
	return &wire.StoredRequest{Method: "POST", Path: path, Body: []byte("body")}
}

func grantCallID(g *wire.Grant) string { return callid.ID(g.GetId()).String() }

func checkResult(
	t *testing.T, got *wire.TryResult, g *wire.Grant, outcome wire.TryOutcome, status uint32, reason string,
) {
	t.Helper()
	want := &wire.TryResult{Id: g.GetId(), Fence: g.GetFence(), Outcome: outcome, Status: status, Error: reason}
	want.ReplicaIsStarting = status == http.StatusNotFound // the tests' replicas have just started
	if !proto.Equal(got, want) {
		t.Errorf("result %v\n  want %v", got, want)
	}
}

const (
	outcomeResponded  = wire.TryOutcome_TRY_OUTCOME_ANSWERED
	outcomeNoResponse = wire.TryOutcome_TRY_OUTCOME_NO_ANSWER
	outcomeReleased   = wire.TryOutcome_TRY_OUTCOME_RELEASED // nothing was sent; the attempt is given back to the queue
)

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

var errFake = fmt.Errorf("injected failure")

// startServer serves handler until the test ends. Unlike httptest.NewServer, it works in a simulated test.
func startServer(t *testing.T, handler http.Handler) *httptest.Server {
	t.Helper()
	listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Config.Protocols = &http.Protocols{}
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return server
}
