package app

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/nats-io/nkeys"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/deliverconn"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// cluster is a set of in-process queue nodes with real Raft, disks, message bus and RPC. There is no scaler to publish
// the function table, so tests fill it directly.
//
// Most tests run it under testkit.Simulate. There the network and the disk take no time, and the nodes' bus servers
// have no routes to each other.
type cluster struct {
	t *testing.T
	// An element of nodes is nil once stopNode has stopped that node.
	nodes []*testNode
	// tokens holds the RPC bearer tokens by role.
	tokens               map[string]string
	secretsDir           string
	members              []Member
	functionTableVersion uint64
}

// testNode is a started queue node.
type testNode struct {
	*App
	config Config
	cancel context.CancelFunc
	runErr chan error
}

func newCluster(t *testing.T, size int, configure ...func(*Config)) *cluster {
	t.Helper()
	c := &cluster{t: t, secretsDir: t.TempDir(), tokens: map[string]string{}}
	c.writeSecrets()
	for i := range size {
		addresses := testkit.FreeAddresses(t, 3)
		c.members = append(c.members, Member{
			Name:          "queue-" + string(rune('0'+i)),
			RaftAddress:   addresses[0],
			APIAddress:    addresses[1],
			RoutesAddress: addresses[2],
		})
	}
	for _, m := range c.members {
		config := Config{
			Node: Node{Name: m.Name, DataDir: t.TempDir(), Members: c.members, SecretsDir: c.secretsDir},
			Listen: Listen{
				RaftAddress:   m.RaftAddress,
				APIAddress:    m.APIAddress,
				RoutesAddress: m.RoutesAddress,
				BusAddress:    "127.0.0.1:0",
				AdminAddress:  "127.0.0.1:0",
			},
			Log: testLog(t),
		}
		for _, f := range configure {
			f(&config)
		}
		c.nodes = append(c.nodes, c.startNode(config))
	}
	return c
}

// tolerateStalls configures a node that runs in real time. With the defaults, a leader that is starved of CPU or
// waits for a busy disk steps down in the middle of a test.
func tolerateStalls(config *Config) {
	config.ElectionTimeout = 2 * time.Second
	config.WriteTimeout = testkit.Deadline
}

// timerSlack is how far an event may be from its due time in virtual time. The queue stores whole milliseconds, and
// cluster.eventually polls.
const timerSlack = 5 * time.Millisecond

// expectElapsed checks that want has passed since start, in virtual time.
func expectElapsed(t *testing.T, event string, start time.Time, want time.Duration) {
	t.Helper()
	if elapsed := time.Since(start); (elapsed - want).Abs() > timerSlack {
		t.Errorf("%s came after %s, want %s", event, elapsed, want)
	}
}

func testLog(t testing.TB) *slog.Logger {
	if os.Getenv("QUEUE_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	return testkit.Log(t)
}

func (c *cluster) startNode(config Config) *testNode {
	c.t.Helper()
	a, err := New(c.t.Context(), config)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	node := &testNode{App: a, config: config, cancel: stop, runErr: make(chan error, 1)}
	go func() { node.runErr <- a.Run(ctx) }()
	c.t.Cleanup(func() { node.shutdown(c.t) })
	return node
}

func (n *testNode) shutdown(t *testing.T) {
	n.cancel()
	select {
	case err := <-n.runErr:
		if err != nil {
			t.Errorf("%s ended with: %v", n.config.Name, err)
		}
		// Let a second shutdown, from the test's cleanup, return at once.
		n.runErr <- nil
	case <-time.After(testkit.Deadline):
		t.Errorf("%s does not stop", n.config.Name)
	}
}

func (c *cluster) writeSecrets() {
	c.t.Helper()
	write := func(name, value string) {
		if err := os.WriteFile(filepath.Join(c.secretsDir, name), []byte(value), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	for _, role := range []string{"edge", "queue", "scaler"} {
		pair, err := nkeys.CreateUser()
		if err != nil {
			c.t.Fatal(err)
		}
		seed, _ := pair.Seed()
		public, _ := pair.PublicKey()
		write("bus-"+role+".seed", string(seed))
		write("bus-"+role+".pub", public)
		var token [16]byte
		_, _ = rand.Read(token[:])
		c.tokens[role] = hex.EncodeToString(token[:])
		write("token-"+role, c.tokens[role]+"\n")
	}
	// The bus servers of the nodes authenticate to each other with this password.
	write("routes.password", "between nodes")
}

func (c *cluster) eventually(description string, condition func() bool) {
	c.t.Helper()
	err := testkit.Await(c.t.Context(), 20*time.Second, 2*time.Millisecond, func() error {
		if !condition() {
			return errors.New("condition not met")
		}
		return nil
	})
	if err != nil {
		c.t.Fatalf("timed out waiting for: %s", description)
	}
}

// waitForLeader returns the leader once it is ready and dispatching.
func (c *cluster) waitForLeader() *testNode {
	c.t.Helper()
	var leader *testNode
	c.eventually("a leader", func() bool {
		for _, node := range c.nodes {
			if node != nil && node.dispatcher.Stats().Leading && node.checkReady() == nil {
				leader = node
				return true
			}
		}
		return false
	})
	return leader
}

// putFunction adds or replaces a function with the given ready replicas in every node's function table.
// configure, if not nil, edits the default specification.
func (c *cluster) putFunction(name string, configure func(*function.Specification), replicas ...string) {
	c.t.Helper()
	c.functionTableVersion++
	spec := function.Default()
	if configure != nil {
		configure(&spec)
	}
	for _, node := range c.nodes {
		if node == nil {
			continue
		}
		record := &wire.FunctionRecord{
			Name:            name,
			Version:         &wire.Version{Epoch: 1, Seq: c.functionTableVersion},
			Specification:   function.Encode(spec),
			DesiredReplicas: int32(len(replicas)),
			ListsStreams:    true,
		}
		for _, name := range replicas {
			record.Replicas = append(record.Replicas, &wire.Replica{
				Name:  name,
				Host:  "127.0.0.1",
				Ports: []uint32{1},
				State: wire.ReplicaState_REPLICA_STATE_READY,
			})
		}
		node.functionTable.Apply(record)
		node.functionTable.MarkSynced()
	}
}

// clientAs returns a client for node that authenticates as role.
func (c *cluster) clientAs(role string, node *testNode) wireconnect.QueueServiceClient {
	address, _ := node.Addr()
	return wireconnect.NewQueueServiceClient(c.newHTTPClient(), "http://"+address.String(),
		connect.WithInterceptors(bearerToken(c.tokens[role])))
}

func (c *cluster) newHTTPClient() *http.Client {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &protocols, DialContext: (&socket.Dialer{}).DialContext}
	c.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// bearerToken is an interceptor that adds an Authorization header.
type bearerToken string

func (b bearerToken) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
		r.Header().Set("Authorization", "Bearer "+string(b))
		return next(ctx, r)
	}
}

func (b bearerToken) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, s connect.Spec) connect.StreamingClientConn {
		conn := next(ctx, s)
		conn.RequestHeader().Set("Authorization", "Bearer "+string(b))
		return conn
	}
}

func (bearerToken) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

func newID() []byte {
	id := make([]byte, 16)
	_, _ = rand.Read(id)
	id[6] = id[6]&0x0f | 0x70 // UUID version 7, as edges assign; version 8 marks a stream delivery
	return id
}

// submit sends ops to the queue in one request, and returns one result for each.
func (c *cluster) submit(client wireconnect.QueueServiceClient, ops ...*wire.Op) []*wire.OpResult {
	c.t.Helper()
	resp, err := client.Submit(c.t.Context(), connect.NewRequest(&wire.SubmitRequest{Ops: ops}))
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.Msg.GetResults()
}

// acceptOp returns the operation that enqueues an async call.
func acceptOp(id []byte, function, payload string) *wire.Op {
	return &wire.Op{
		Op: &wire.Op_Accept{
			Accept: &wire.Accept{Id: id, Function: function, Payload: []byte(payload), Size: uint64(len(payload))},
		},
	}
}

// callbackOp returns the operation that reports the result of a call after the function responded with 202.
func callbackOp(id []byte, function string, success bool) *wire.Op {
	return &wire.Op{Op: &wire.Op_Callback{Callback: &wire.Callback{Id: id, Function: function, Success: success}}}
}

// submitCall enqueues an async call, checks that the result has a Raft log index, and returns the call's ID.
func (c *cluster) submitCall(client wireconnect.QueueServiceClient, function string) []byte {
	c.t.Helper()
	id := newID()
	if r := c.submit(client, acceptOp(id, function, "payload of "+hex.EncodeToString(id)))[0]; r.GetCode() !=
		wire.Code_CODE_OK || r.GetIndex() == 0 {
		c.t.Fatalf("result of accepting a call = %v, want CODE_OK and a log index", r)
	}
	return id
}

// getCall returns the call with this ID, after waiting up to wait for it to finish.
func (c *cluster) getCall(client wireconnect.QueueServiceClient, id []byte, wait time.Duration) *wire.Call {
	c.t.Helper()
	resp, err := client.GetCall(c.t.Context(),
		connect.NewRequest(&wire.GetCallRequest{Id: id, WaitMs: uint64(wait.Milliseconds())}))
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.Msg.GetCall()
}

// waitForFinalState waits until a call has finished, and checks its state and number of attempts.
func (c *cluster) waitForFinalState(
	client wireconnect.QueueServiceClient, id []byte, state wire.CallState, attempts uint32,
) *wire.Call {
	c.t.Helper()
	call := c.getCall(client, id, 20*time.Second)
	if call.GetState() != state || call.GetTries() != attempts {
		c.t.Fatalf("call ended as %s after %d attempts, want %s after %d: %v",
			call.GetState(), call.GetTries(), state, attempts, call)
	}
	return call
}

// fakeEdge stands in for an edge on the stream that delivers async calls. It receives grants and sends back results. A
// grant tells the edge to make one attempt of a call, and its fence (fencing token) identifies that attempt. DeliverUp
// is any message to the queue, and DeliverDown any message from it.
type fakeEdge struct {
	c        *cluster
	sendMu   sync.Mutex
	stream   *deliverconn.Conn
	received chan *wire.DeliverDown
	welcome  *wire.Welcome
	cancel   context.CancelFunc
}

// attachEdge opens a delivery stream to node. incarnation identifies one start of the edge process, and
// capacity is how many attempts it accepts at once. runningAttempts are those still in progress from an
// earlier stream, which the protocol calls held.
//
// The queue expires the session of a silent edge, so the edge sends heartbeats until the test ends or
// fakeEdge.cancel is called.
func (c *cluster) attachEdge(
	node *testNode, name, incarnation string, capacity uint32, runningAttempts ...*wire.Held,
) *fakeEdge {
	c.t.Helper()
	edge := c.tryAttachEdge(node, name, incarnation, capacity, runningAttempts...)
	if edge == nil {
		c.t.Fatalf("%s does not lead", node.config.Name)
	}
	return edge
}

// tryAttachEdge is like attachEdge but returns nil if node is not the leader.
func (c *cluster) tryAttachEdge(
	node *testNode, name, incarnation string, capacity uint32, runningAttempts ...*wire.Held,
) *fakeEdge {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	stream, err := c.openDeliveryStream("edge", node)
	if err != nil {
		c.t.Fatal(err)
	}
	context.AfterFunc(ctx, func() { _ = stream.Close() })
	edge := &fakeEdge{
		c:        c,
		stream:   stream,
		received: make(chan *wire.DeliverDown, 4096),
		cancel:   cancel,
	}
	c.t.Cleanup(cancel)
	edge.send(&wire.DeliverUp{Up: &wire.DeliverUp_Hello{Hello: &wire.Hello{
		Name:            name,
		Incarnation:     incarnation,
		Capacity:        &wire.Capacity{MaxHeld: capacity},
		Held:            runningAttempts,
		SupportsStreams: true,
	}}})
	go func() {
		defer close(edge.received)
		for {
			msg := &wire.DeliverDown{}
			if stream.Receive(msg) != nil {
				return
			}
			edge.received <- msg
		}
	}()
	first := edge.nextMessage("welcome")
	edge.welcome = first.GetWelcome()
	if edge.welcome == nil {
		if first.GetNotLeader() == nil {
			c.t.Fatalf("first message is %v, want Welcome or NotLeader", first)
		}
		cancel()
		return nil
	}
	edge.startHeartbeats(ctx)
	return edge
}

// attachEdgeToLeader attaches an edge to the current leader. It retries, because leadership may be changing.
func (c *cluster) attachEdgeToLeader(
	name, incarnation string, capacity uint32, runningAttempts ...*wire.Held,
) (*testNode, *fakeEdge) {
	c.t.Helper()
	var leader *testNode
	var edge *fakeEdge
	c.eventually("attached to the leader", func() bool {
		leader = c.waitForLeader()
		edge = c.tryAttachEdge(leader, name, incarnation, capacity, runningAttempts...)
		return edge != nil
	})
	return leader, edge
}

func (e *fakeEdge) send(msg *wire.DeliverUp) {
	e.c.t.Helper()
	if err := e.trySend(msg); err != nil {
		e.c.t.Fatal(err)
	}
}

func (e *fakeEdge) trySend(msg *wire.DeliverUp) error {
	e.sendMu.Lock()
	defer e.sendMu.Unlock()
	return errors.Join(e.stream.Send(msg), e.stream.Flush())
}

// openDeliveryStream opens a stream with the token of a role.
func (c *cluster) openDeliveryStream(role string, node *testNode) (*deliverconn.Conn, error) {
	address, _ := node.Addr()
	conn, err := (&socket.Dialer{}).Dial("tcp", address.String())
	if err != nil {
		return nil, err
	}
	c.t.Cleanup(func() { _ = conn.Close() })
	return deliverconn.Open(conn, address.String(), c.tokens[role], time.Hour)
}

// nextMessage returns the next message from the queue. description names the expected message if none
// arrives.
func (e *fakeEdge) nextMessage(description string) *wire.DeliverDown {
	e.c.t.Helper()
	return e.awaitMessage(description, func(*wire.DeliverDown) bool { return true })
}

// awaitMessage returns the next message that matches, and skips the others.
func (e *fakeEdge) awaitMessage(description string, matches func(*wire.DeliverDown) bool) *wire.DeliverDown {
	e.c.t.Helper()
	for timeout := time.After(15 * time.Second); ; {
		select {
		case msg, ok := <-e.received:
			if !ok {
				e.c.t.Fatalf("stream ended instead of: %s", description)
			}
			if matches(msg) {
				return msg
			}
		case <-timeout:
			e.c.t.Fatalf("timed out waiting for: %s", description)
		}
	}
}

// nextGrant returns the next grant and skips other messages.
func (e *fakeEdge) nextGrant() *wire.Grant {
	e.c.t.Helper()
	return e.awaitMessage("grant", func(msg *wire.DeliverDown) bool { return msg.GetGrant() != nil }).GetGrant()
}

func (e *fakeEdge) expectNoGrant(description string, duration time.Duration) {
	e.c.t.Helper()
	for timer := time.After(duration); ; {
		select {
		case msg, ok := <-e.received:
			if !ok {
				e.c.t.Fatalf("stream ended while checking for: %s", description)
			}
			if msg.GetGrant() != nil {
				e.c.t.Fatalf("%s: the edge received %v, want no grant", description, msg)
			}
		case <-timer:
			return
		}
	}
}

func (e *fakeEdge) sendResult(grant *wire.Grant, outcome wire.TryOutcome, status uint32) {
	e.c.t.Helper()
	e.send(&wire.DeliverUp{
		Up: &wire.DeliverUp_Result{
			Result: &wire.TryResult{Id: grant.GetId(), Fence: grant.GetFence(), Outcome: outcome, Status: status},
		},
	})
}

// respond reports that the function responded to the granted attempt with an HTTP status.
func (e *fakeEdge) respond(grant *wire.Grant, status uint32) {
	e.c.t.Helper()
	e.sendResult(grant, wire.TryOutcome_TRY_OUTCOME_ANSWERED, status)
}

// expectAck waits until the queue acknowledges the result of the granted attempt, and checks the code.
func (e *fakeEdge) expectAck(grant *wire.Grant, code wire.Code) {
	e.c.t.Helper()
	ack := e.awaitMessage("acknowledgement", func(msg *wire.DeliverDown) bool {
		ack := msg.GetResultAck()
		return bytes.Equal(ack.GetId(), grant.GetId()) && ack.GetFence() == grant.GetFence()
	}).GetResultAck()
	if ack.GetCode() != code {
		e.c.t.Fatalf("acknowledged with %s, want %s", ack.GetCode(), code)
	}
}

// sendRunningAttempts sends a heartbeat with the full list of attempts that the edge is running. Listed marks
// the heartbeat as one that includes this list.
func (e *fakeEdge) sendRunningAttempts(runningAttempts ...*wire.Held) {
	e.c.t.Helper()
	e.send(&wire.DeliverUp{
		Up: &wire.DeliverUp_Heartbeat{
			Heartbeat: &wire.HeldHeartbeat{Count: uint32(len(runningAttempts)), Listed: true, Held: runningAttempts},
		},
	})
}

// startHeartbeats sends a heartbeat every second until ctx is done, at the latest when the test ends. These
// heartbeats carry no list of running attempts.
func (e *fakeEdge) startHeartbeats(ctx context.Context) {
	var wg sync.WaitGroup
	e.c.t.Cleanup(func() { e.cancel(); wg.Wait() })
	wg.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				_ = e.trySend(&wire.DeliverUp{Up: &wire.DeliverUp_Heartbeat{Heartbeat: &wire.HeldHeartbeat{}}})
			case <-ctx.Done():
				return
			}
		}
	})
}

func (n *testNode) scrapeMetrics(t *testing.T) string {
	t.Helper()
	_, admin := n.Addr()
	resp, err := testkit.Client.Get("http://" + admin.String() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}
