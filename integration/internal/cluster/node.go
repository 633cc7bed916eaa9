package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// Node is an RPC client for a single queue node, that is, one member of the Raft cluster that stores async
// calls. It neither redirects requests to the Raft leader nor retries, so a test can check what that
// particular node returns. Its errors are transport errors or an *RPCError.
type Node struct {
	Name       string
	url        string
	token      string
	httpClient *http.Client
}

// RPCError is an error response from a queue node.
type RPCError struct {
	Status        int
	Code, Message string
}

func (e *RPCError) Error() string { return fmt.Sprintf("%d %s: %s", e.Status, e.Code, e.Message) }

// Node returns a client for the named queue node, which does not have to be running.
func (c *Cluster) Node(name string) *Node {
	c.t.Helper()
	// Use one connection per request. A connection that was open while the node was paused would delay the
	// next request.
	dialer := &net.Dialer{Timeout: testkit.Deadline}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: dialer.DialContext}
	return &Node{Name: name, url: c.apiURL(name), token: c.Token("edge"), httpClient: &http.Client{Transport: transport}}
}

func (c *Cluster) apiURL(node string) string {
	return fmt.Sprintf("http://127.0.0.1:%d", c.Ports()[node]["api"])
}

// Token returns the bearer token of a role, such as "edge", from the stack's secrets directory.
func (c *Cluster) Token(role string) string {
	c.t.Helper()
	raw, err := os.ReadFile(filepath.Join(c.State, "secrets", "token-"+role))
	if err != nil {
		c.t.Fatalf("reading the token of %s: %v", role, err)
	}
	return strings.TrimSpace(string(raw))
}

// Queues returns the names of all queue nodes, including those that are not running.
func (c *Cluster) Queues() []string {
	names := make([]string, c.opts.Queues)
	for i := range names {
		names[i] = fmt.Sprintf("queue-%d", i)
	}
	return names
}

// Client returns a client for the whole queue, like the one that the edges use. Unlike Node, it finds the Raft leader
// and retries. It is closed when the test ends.
//
// A busy machine can cause an election at any time, so by default the client waits for a leader for
// testkit.Timeout(queueclient.LeaderWait).
func (c *Cluster) Client(opts queueclient.Options) *queueclient.Client {
	c.t.Helper()
	opts.LeaderWait = cmp.Or(opts.LeaderWait, testkit.Timeout(queueclient.LeaderWait))
	for _, name := range c.Queues() {
		opts.Endpoints = append(opts.Endpoints, c.apiURL(name))
	}
	opts.Token = c.Token("edge")
	client := queueclient.New(opts)
	c.t.Cleanup(client.Close)
	return client
}

// Submit asks this node to apply one write operation, such as enqueuing a call, through Raft.
func (n *Node) Submit(ctx context.Context, op *wire.Op) (*wire.OpResult, error) {
	var resp wire.SubmitResponse
	if err := n.invokeRPC(ctx, wireconnect.QueueServiceSubmitProcedure, &wire.SubmitRequest{Ops: []*wire.Op{op}},
		&resp); err != nil {
		return nil, err
	}
	if len(resp.GetResults()) != 1 {
		return nil, fmt.Errorf("%s gave %d results for one operation", n.Name, len(resp.GetResults()))
	}
	return resp.GetResults()[0], nil
}

// GetCall reads an async call from this node. It returns nil if the node reports that the call does not
// exist.
func (n *Node) GetCall(ctx context.Context, id []byte) (*wire.Call, error) {
	var resp wire.GetCallResponse
	err := n.invokeRPC(ctx, wireconnect.QueueServiceGetCallProcedure, &wire.GetCallRequest{Id: id}, &resp)
	return resp.GetCall(), err
}

// Cluster returns the cluster status (leader, term and members) as this node knows it.
func (n *Node) Cluster(ctx context.Context) (*wire.ClusterResponse, error) {
	var resp wire.ClusterResponse
	err := n.invokeRPC(ctx, wireconnect.QueueServiceClusterProcedure, &wire.ClusterRequest{}, &resp)
	return &resp, err
}

func (n *Node) invokeRPC(ctx context.Context, procedure string, request, response proto.Message) error {
	body, err := proto.Marshal(request)
	if err != nil {
		return fmt.Errorf("encoding a request: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.url+procedure, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/proto")
	req.Header.Set("Authorization", "Bearer "+n.token)
	res, err := n.httpClient.Do(req)
	if err != nil {
		return fmt.Errorf("calling %s: %w", n.Name, err)
	}
	defer res.Body.Close()
	respBody, err := io.ReadAll(res.Body)
	if err != nil {
		return fmt.Errorf("reading the response of %s: %w", n.Name, err)
	}
	if res.StatusCode != http.StatusOK {
		rpcErr := &RPCError{Status: res.StatusCode}
		_ = json.Unmarshal(respBody, rpcErr) // if the body is not JSON, only the status is set
		return rpcErr
	}
	return proto.Unmarshal(respBody, response)
}

// Counters returns each queue node's counts of async calls, parsed from its metrics. The nodes are read one
// after the other, so they may have applied different Raft indexes. With Options.NoRestart, nodes that are
// not running are skipped.
func (c *Cluster) Counters() ([]history.Counters, error) {
	var nodeCounters []history.Counters
	for _, name := range c.Queues() {
		if c.opts.NoRestart && c.PID(name) == 0 {
			continue
		}
		res, err := Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()[name]["admin"]))
		if err != nil {
			return nil, err
		}
		counters, err := history.ParseCounters(name, res.Body)
		_ = res.Body.Close()
		if err != nil {
			return nil, err
		}
		nodeCounters = append(nodeCounters, counters)
	}
	return nodeCounters, nil
}

// WaitForAgreement waits until all queue nodes are running, follow the same Raft leader, and have the same
// state at the same applied Raft index. It returns their counts of async calls.
func (c *Cluster) WaitForAgreement(timeout time.Duration) []history.Counters {
	c.t.Helper()
	var nodeCounters []history.Counters
	c.Eventually(timeout, "all nodes agree at one index", func() error {
		if _, err := c.LeaderView(); err != nil {
			return err
		}
		var err error
		nodeCounters, err = c.Counters()
		if err != nil {
			return err
		}
		return history.CheckAgreement(nodeCounters)
	})
	return nodeCounters
}

// LeaderView returns the cluster status that the Raft leader reports. It returns an error unless all queue
// nodes are running and report the same leader and term.
func (c *Cluster) LeaderView() (*wire.ClusterResponse, error) {
	var leaderStatus *wire.ClusterResponse
	for _, name := range c.Queues() {
		if c.PID(name) == 0 {
			return nil, fmt.Errorf("%s is not running", name)
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		nodeStatus, err := c.Node(name).Cluster(ctx)
		cancel()
		switch {
		case err != nil:
			return nil, err
		case nodeStatus.GetLeader() == "":
			return nil, fmt.Errorf("%s knows no leader", name)
		case leaderStatus != nil &&
			(nodeStatus.GetLeader() != leaderStatus.GetLeader() || nodeStatus.GetTerm() != leaderStatus.GetTerm()):
			return nil, fmt.Errorf("%s follows %s in term %d, %s follows %s in term %d",
				nodeStatus.GetNode(), nodeStatus.GetLeader(), nodeStatus.GetTerm(), leaderStatus.GetNode(),
				leaderStatus.GetLeader(),
				leaderStatus.GetTerm())
		case leaderStatus == nil || nodeStatus.GetNode() == nodeStatus.GetLeader():
			leaderStatus = nodeStatus
		}
	}
	return leaderStatus, nil
}
