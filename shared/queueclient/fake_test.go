package queueclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/deliverconn"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// token is the bearer token that the fake nodes require.
const token = "the-token"

// fakeCluster is a fake queue cluster. Its nodes share one log of committed operations, and at most one of
// them is the leader.
type fakeCluster struct {
	nodes []*fakeNode
	tls   *tls.Config // nil: unencrypted
	// isPreviousRelease makes the nodes serve delivery streams only as the Deliver RPC.
	isPreviousRelease bool

	mu              sync.Mutex // guards the fields below
	leader          *fakeNode  // nil if there is no leader
	commitCountByID map[string]int
	raftIndex       uint64
}

// fakeNode is one node behind a fault-injecting proxy. Like a real node, it serves HTTP/1.1 and HTTP/2.
type fakeNode struct {
	wireconnect.UnimplementedQueueServiceHandler
	wireconnect.UnimplementedTableServiceHandler
	name    string
	cluster *fakeCluster
	proxy   *testkit.Proxy
	// onSubmit, if set, intercepts Submit on the leader. If done is false, the batch is then committed as
	// usual.
	onSubmit func(ctx context.Context, r *wire.SubmitRequest) (resp *wire.SubmitResponse, err error, done bool)
	// onAsk handles the Ask RPC, a forwarded operator request, on the leader.
	onAsk func() (*wire.AskResponse, error)
	// onReadPayload handles ReadPayload on the leader.
	onReadPayload func(ctx context.Context, r *wire.ReadPayloadRequest, send func([]byte) error) error
	// tablePages is the function table that Pull sends. If it is nil, Pull fails as on a node that has no
	// copy yet.
	tablePages []*wire.PullResponse

	mu                sync.Mutex // guards the fields below
	reportedLeader    string     // the leader address that it names as a follower, if useReportedLeader is set
	useReportedLeader bool
	batches           [][]*wire.Op
	// discardBatches keeps Submit from recording its operations in batches.
	discardBatches        bool
	inFlight, maxInFlight int // concurrent Submit calls, now and at the peak
	notLeaderCount        int // NotLeader errors returned
}

// newCluster starts a cluster of size nodes, the first of which is the leader.
func newCluster(t testing.TB, size int, configure ...func(*fakeCluster)) *fakeCluster {
	c := &fakeCluster{commitCountByID: map[string]int{}}
	for _, f := range configure {
		f(c)
	}
	for i := range size {
		n := &fakeNode{name: fmt.Sprintf("queue-%d", i), cluster: c}
		c.nodes = append(c.nodes, n)
		n.startServer(t)
	}
	c.leader = c.nodes[0]
	return c
}

func (n *fakeNode) startServer(t testing.TB) {
	mux := http.NewServeMux()
	mux.Handle(wireconnect.NewQueueServiceHandler(n))
	mux.Handle(wireconnect.NewAskServiceHandler(n))
	mux.Handle(wireconnect.NewTableServiceHandler(n))
	if !n.cluster.isPreviousRelease {
		mux.HandleFunc(deliverconn.Path, n.serveDeliveryStream)
	}
	address := serveHTTP2(t, n.cluster.tls, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	})
	n.proxy = testkit.NewProxy(t, address)
}

// serveHTTP2 serves handler until the test ends, and returns its host:port. tlsConfig may be nil.
func serveHTTP2(t testing.TB, tlsConfig *tls.Config, handler http.HandlerFunc) string {
	l, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var p http.Protocols
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(tlsConfig == nil)
	p.SetHTTP2(tlsConfig != nil)
	server := &http.Server{
		Protocols: &p,
		TLSConfig: tlsConfig.Clone(),
		ErrorLog:  log.New(io.Discard, "", 0),
		Handler:   handler,
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		if tlsConfig != nil {
			_ = server.ServeTLS(l, "", "")
		} else {
			_ = server.Serve(l)
		}
	})
	t.Cleanup(func() {
		_ = server.Close()
		serving.Wait()
	})
	return l.Addr().String()
}

func (c *fakeCluster) setLeader(n *fakeNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = n
}

// shortLeaderWait is a client option for tests in which no leader appears.
func shortLeaderWait(o *Options) { o.LeaderWait = 300 * time.Millisecond }

// newClient returns a client of all nodes.
func (c *fakeCluster) newClient(t testing.TB, configure ...func(*Options)) *Client {
	o := Options{Token: token}
	for _, n := range c.nodes {
		o.Endpoints = append(o.Endpoints, "http://"+n.proxy.Addr())
	}
	for _, f := range configure {
		f(&o)
	}
	client := New(o)
	t.Cleanup(client.Close)
	return client
}

func (c *fakeCluster) isCommitted(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.commitCountByID[id] > 0
}

func (n *fakeNode) notLeaderError() error {
	n.cluster.mu.Lock()
	leader := n.cluster.leader
	n.cluster.mu.Unlock()
	detail := &wire.NotLeader{}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.notLeaderCount++
	switch {
	case n.useReportedLeader:
		detail.LeaderApi = n.reportedLeader
	case leader != nil:
		detail.LeaderName, detail.LeaderApi = leader.name, leader.proxy.Addr()
	}
	err := connect.NewError(connect.CodeUnavailable, errors.New("not the leader"))
	if d, e := connect.NewErrorDetail(detail); e == nil {
		err.AddDetail(d)
	}
	return err
}

func (n *fakeNode) isLeader() bool {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	return n.cluster.leader == n
}

// opID returns the key of an operation in the fake log.
func opID(op *wire.Op) string {
	switch {
	case op.GetAccept() != nil:
		return string(op.GetAccept().Id)
	case op.GetCancel() != nil:
		return string(op.GetCancel().Id)
	}
	return ""
}

// commit applies a batch as the state machine would.
func (n *fakeNode) commit(r *wire.SubmitRequest) *wire.SubmitResponse {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	n.cluster.raftIndex++
	resp := &wire.SubmitResponse{}
	for _, op := range r.Ops {
		result := &wire.OpResult{Code: wire.Code_CODE_OK, Index: n.cluster.raftIndex}
		if id := opID(op); id != "" {
			result.Repeated = n.cluster.commitCountByID[id] > 0
			n.cluster.commitCountByID[id]++
		}
		resp.Results = append(resp.Results, result)
	}
	return resp
}

// respondWithCode returns a response in which every operation of r has the given result code.
func respondWithCode(r *wire.SubmitRequest, code wire.Code) *wire.SubmitResponse {
	resp := &wire.SubmitResponse{}
	for range r.Ops {
		resp.Results = append(resp.Results, &wire.OpResult{Code: code, Detail: "injected by the test"})
	}
	return resp
}

func (n *fakeNode) Submit(
	ctx context.Context, r *connect.Request[wire.SubmitRequest],
) (*connect.Response[wire.SubmitResponse], error) {
	n.mu.Lock()
	if !n.discardBatches {
		n.batches = append(n.batches, r.Msg.Ops)
	}
	n.inFlight++
	n.maxInFlight = max(n.maxInFlight, n.inFlight)
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		n.inFlight--
		n.mu.Unlock()
	}()
	if !n.isLeader() {
		return nil, n.notLeaderError()
	}
	if n.onSubmit != nil {
		if resp, err, done := n.onSubmit(ctx, r.Msg); done {
			return connect.NewResponse(resp), err
		}
	}
	return connect.NewResponse(n.commit(r.Msg)), nil
}

func (n *fakeNode) Cluster(
	context.Context, *connect.Request[wire.ClusterRequest],
) (*connect.Response[wire.ClusterResponse], error) {
	n.cluster.mu.Lock()
	leader := n.cluster.leader
	n.cluster.mu.Unlock()
	resp := &wire.ClusterResponse{Node: n.name}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case leader == n:
		resp.Leader, resp.LeaderApi = n.name, n.proxy.Addr()
	case n.useReportedLeader && n.reportedLeader != "":
		resp.Leader = "somebody"
		resp.LeaderApi = n.reportedLeader
	case !n.useReportedLeader && leader != nil:
		resp.Leader, resp.LeaderApi = leader.name, leader.proxy.Addr()
	}
	return connect.NewResponse(resp), nil
}

func (n *fakeNode) GetCall(
	_ context.Context, r *connect.Request[wire.GetCallRequest],
) (*connect.Response[wire.GetCallResponse], error) {
	if !n.isLeader() {
		return nil, n.notLeaderError()
	}
	if !n.cluster.isCommitted(string(r.Msg.Id)) {
		return connect.NewResponse(&wire.GetCallResponse{}), nil
	}
	return connect.NewResponse(&wire.GetCallResponse{Call: &wire.Call{Id: r.Msg.Id}}), nil
}

func (n *fakeNode) Ask(
	context.Context, *connect.Request[wire.AskRequest],
) (*connect.Response[wire.AskResponse], error) {
	if !n.isLeader() {
		return nil, n.notLeaderError()
	}
	resp, err := n.onAsk()
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(resp), nil
}

// helloResponse returns the first message of a delivery stream.
func (n *fakeNode) helloResponse() *wire.DeliverDown {
	if n.isLeader() {
		return &wire.DeliverDown{Down: &wire.DeliverDown_Welcome{Welcome: &wire.Welcome{Session: 7, Node: n.name}}}
	}
	notLeader, _ := asNotLeader(n.notLeaderError())
	return &wire.DeliverDown{Down: &wire.DeliverDown_NotLeader{NotLeader: notLeader}}
}

func (n *fakeNode) serveDeliveryStream(w http.ResponseWriter, r *http.Request) {
	conn, err := deliverconn.Accept(w, r, time.Hour)
	if err != nil {
		return
	}
	defer conn.Close()
	for conn.Receive(&wire.DeliverUp{}) == nil {
		_ = errors.Join(conn.Send(n.helloResponse()), conn.Flush()) // Receive reports a broken stream
	}
}

func (n *fakeNode) Deliver(ctx context.Context, s *connect.BidiStream[wire.DeliverUp, wire.DeliverDown]) error {
	if !n.cluster.isPreviousRelease {
		return errors.New("the client uses the Deliver RPC, want the upgraded connection")
	}
	if _, err := s.Receive(); err != nil {
		return err
	}
	if err := s.Send(n.helloResponse()); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

func (n *fakeNode) Pull(
	_ context.Context, _ *connect.Request[wire.PullRequest], s *connect.ServerStream[wire.PullResponse],
) error {
	if n.tablePages == nil {
		return connect.NewError(connect.CodeUnavailable, errors.New("not synced"))
	}
	for _, p := range n.tablePages {
		if err := s.Send(p); err != nil {
			return err
		}
	}
	return nil
}

// acceptOp returns an operation that enqueues an async call with the given ID.
func acceptOp(id string) *wire.Op {
	return &wire.Op{
		Op: &wire.Op_Accept{Accept: &wire.Accept{Id: []byte(id), Function: "f", Payload: []byte("x"), Size: 1}},
	}
}

func cancelOp(id string) *wire.Op {
	return &wire.Op{Op: &wire.Op_Cancel{Cancel: &wire.Cancel{Id: []byte(id)}}}
}

// timeoutCtx returns a context that expires after d.
func timeoutCtx(t *testing.T, d time.Duration) context.Context {
	ctx, stop := context.WithTimeout(t.Context(), d)
	t.Cleanup(stop)
	return ctx
}

// TestMain fails the run if goroutines of this package have leaked.
func TestMain(m *testing.M) {
	code := m.Run()
	leakedStacks := func() []string {
		stacks := make([]byte, 4<<20)
		found := map[string]int{}
		for g := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			if strings.Contains(g, "shared/queueclient.") && !strings.Contains(g, "TestMain") ||
				strings.Contains(g, "http2ClientConn).readLoop") {
				found[g]++
			}
		}
		return slices.Sorted(maps.Keys(found))
	}
	if code == 0 {
		err := testkit.Await(context.Background(), 5*time.Second, 10*time.Millisecond, func() error {
			if stacks := leakedStacks(); len(stacks) > 0 {
				return fmt.Errorf("leaked goroutines:\n%s", strings.Join(stacks, "\n\n"))
			}
			return nil
		})
		if err != nil {
			fmt.Println(err)
			code = 1
		}
	}
	os.Exit(code)
}

// blockBatchesUntil blocks every Submit until release is closed, and then commits it.
func (n *fakeNode) blockBatchesUntil(release <-chan struct{}) {
	n.onSubmit = func(context.Context, *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
		<-release
		return nil, nil, false
	}
}
