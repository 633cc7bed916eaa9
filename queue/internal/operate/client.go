package operate

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	// requestTimeout bounds one status request to one node.
	requestTimeout = 1500 * time.Millisecond
	// retryInterval is the pause between two rounds of retryOnLeader's loop.
	retryInterval = 200 * time.Millisecond
	dialTimeout   = 500 * time.Millisecond
)

// errNoLeader means that none of the responding nodes is the leader.
var errNoLeader = errors.New("the cluster has no leader")

// clusterClient calls the AdminService of the queue nodes. Each kind of SlimFaas process, or role (edge,
// queue or scaler), authenticates with its own token. The client uses that of the queue role.
type clusterClient struct {
	httpClient *http.Client
	token      string
	scheme     string   // http:// or https://
	endpoints  []string // base URLs; grows as members are discovered
}

// newClient returns a client for inv, one run of a CLI command. The client calls the endpoints in --api, or
// else the configured members and the local node.
func (inv *invocation) newClient() (*clusterClient, error) {
	token, err := secretfile.Read(inv.secretsDir, "token-queue")
	const remedy = "set --secrets or QUEUE_SECRETS_DIR to the directory with the queue's token-queue"
	switch {
	case inv.secretsDir == "":
		return nil, errors.New("no secrets directory given: " + remedy)
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("no token in %s: %s", inv.secretsDir, remedy)
	case err != nil:
		return nil, err
	}
	tlsFiles, err := tlsconf.Open(inv.secretsDir, inv.log, rpc.RoleQueue)
	if err != nil {
		return nil, err
	}
	client := &clusterClient{token: token, scheme: "http://"}
	var tlsConfig *tls.Config
	if tlsFiles != nil {
		// The initial endpoints may be bare addresses, so the name of the node behind them is unknown. Check
		// the server's certificate for the name of the queue role instead, which every queue node's
		// certificate has.
		client.scheme, tlsConfig = "https://", tlsFiles.Client(tlsconf.Names(rpc.RoleQueue))
	}
	for endpoint := range strings.SplitSeq(inv.apiEndpoints, ",") {
		client.addEndpoint(endpoint)
	}
	if len(client.endpoints) == 0 {
		for _, m := range inv.Members {
			client.addEndpoint(m.APIAddress)
		}
		client.addEndpoint(localAddress(inv.APIListenAddress))
	}
	if len(client.endpoints) == 0 {
		return nil, usagef("no node address given: use --api or set QUEUE_MEMBERS")
	}
	var protocols http.Protocols
	protocols.SetHTTP2(tlsConfig != nil)
	protocols.SetUnencryptedHTTP2(tlsConfig == nil)
	client.httpClient = &http.Client{Transport: &http.Transport{
		Protocols:           &protocols,
		DialContext:         (&socket.Dialer{Dialer: net.Dialer{Timeout: dialTimeout}}).DialPeer,
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: requestTimeout,
	}}
	return client, nil
}

// addEndpoint adds an endpoint unless it is already known. The client's scheme replaces the endpoint's, so
// with certificates every node is called over TLS.
func (c *clusterClient) addEndpoint(endpoint string) {
	hostPort := stripScheme(strings.TrimSpace(endpoint))
	if hostPort == "" {
		return
	}
	endpoint = c.scheme + hostPort
	if !slices.Contains(c.endpoints, endpoint) {
		c.endpoints = append(c.endpoints, endpoint)
	}
}

// stripScheme returns the host:port of an endpoint.
func stripScheme(endpoint string) string {
	if _, rest, ok := strings.Cut(endpoint, "://"); ok {
		endpoint = rest
	}
	return strings.TrimRight(endpoint, "/")
}

// localAddress returns the address at which this machine reaches listenAddress, or "" if that is invalid.
func localAddress(listenAddress string) string {
	host, port, err := net.SplitHostPort(listenAddress)
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

func (c *clusterClient) adminClient(endpoint string) wireconnect.AdminServiceClient {
	return wireconnect.NewAdminServiceClient(c.httpClient, endpoint)
}

// newRequest wraps message in a request that carries the client's token.
func newRequest[T any](c *clusterClient, message *T) *connect.Request[T] {
	r := connect.NewRequest(message)
	r.Header().Set("Authorization", "Bearer "+c.token)
	return r
}

// nodeStatus is the result of querying one node.
type nodeStatus struct {
	endpoint string
	response *wire.NodeResponse // nil if err is set
	err      error

	isStopping       bool   // see rpc.HeaderStopping
	notStoringReason string // see rpc.HeaderNotStoring
	snapshotObstacle string // see rpc.HeaderSnapshotObstacle
}

// queryAllNodes queries every known endpoint, and then the members that the responses list.
func (c *clusterClient) queryAllNodes(ctx context.Context) []nodeStatus {
	var statuses []nodeStatus
	for queriedCount := 0; queriedCount < len(c.endpoints); {
		batch := make([]nodeStatus, len(c.endpoints)-queriedCount)
		var wg sync.WaitGroup
		for i, endpoint := range c.endpoints[queriedCount:] {
			wg.Go(func() { batch[i] = c.queryNode(ctx, endpoint) })
		}
		wg.Wait()
		queriedCount += len(batch)
		statuses = append(statuses, batch...)
		for _, status := range batch {
			for _, m := range status.response.GetCluster().GetMembers() {
				c.addEndpoint(m.GetApiAddress())
			}
		}
	}
	return statuses
}

func (c *clusterClient) queryNode(ctx context.Context, endpoint string) nodeStatus {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := c.adminClient(endpoint).Node(ctx, newRequest(c, &wire.NodeRequest{}))
	if err != nil {
		return nodeStatus{endpoint: endpoint, err: fmt.Errorf("querying %s: %w", endpoint, err)}
	}
	return nodeStatus{
		endpoint:         endpoint,
		response:         response.Msg,
		isStopping:       response.Header().Get(rpc.HeaderStopping) == "true",
		notStoringReason: response.Header().Get(rpc.HeaderNotStoring),
		snapshotObstacle: response.Header().Get(rpc.HeaderSnapshotObstacle),
	}
}

// findNode returns the status of the named node. Its response is nil if the node has not responded.
func findNode(statuses []nodeStatus, name string) nodeStatus {
	for _, status := range statuses {
		if status.response != nil && status.response.GetCluster().GetNode() == name {
			return status
		}
	}
	return nodeStatus{}
}

// findLeader returns the status of the leader. If several nodes claim leadership, the highest term wins.
func findLeader(statuses []nodeStatus) (leader nodeStatus, ok bool) {
	for _, status := range statuses {
		if status.response.GetLeading() &&
			(!ok || status.response.GetCluster().GetTerm() > leader.response.GetCluster().GetTerm()) {
			leader = status
			ok = true
		}
	}
	return leader, ok
}

// leaderStep performs the next action of an operation, given a client for the leader, the leader's own status
// response (which includes the membership) and the status of all nodes. It returns done when the operation is
// over, with or without an error.
type leaderStep func(
	ctx context.Context, leader wireconnect.AdminServiceClient, leaderInfo *wire.NodeResponse, statuses []nodeStatus,
) (done bool, err error)

// retryOnLeader runs step against the current leader until step reports done, an error is permanent, or ctx
// is done. Every step reads the state before it changes anything, so it is safe to repeat a step whose
// outcome is unknown.
func (c *clusterClient) retryOnLeader(ctx context.Context, step leaderStep) error {
	lastErr := errNoLeader
	for {
		statuses := c.queryAllNodes(ctx)
		leader, ok := findLeader(statuses)
		err := errNoLeader
		if ok {
			var done bool
			done, err = step(ctx, c.adminClient(leader.endpoint), leader.response, statuses)
			if done {
				return err
			}
		} else if permanentErr := findPermanentError(statuses); permanentErr != nil {
			return permanentErr
		}
		if err != nil {
			if isPermanent(err) {
				return err
			}
			if ctx.Err() == nil {
				lastErr = err
			}
		}
		if !notify.Sleep(ctx, retryInterval) {
			return fmt.Errorf("giving up (%w); last error: %w", ctx.Err(), lastErr)
		}
	}
}

// isPermanent reports whether retrying cannot fix err.
func isPermanent(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeFailedPrecondition, connect.CodeInvalidArgument, connect.CodeUnauthenticated,
		connect.CodePermissionDenied, connect.CodeUnimplemented:
		return true
	}
	return false
}

// findPermanentError returns a node's permanent error, such as a rejected token, if no node responded
// successfully. Otherwise it returns nil.
func findPermanentError(statuses []nodeStatus) error {
	var permanentErr error
	for _, status := range statuses {
		if status.err == nil {
			return nil
		}
		if isPermanent(status.err) {
			permanentErr = status.err
		}
	}
	return permanentErr
}

// findMember returns the named member from the leader's membership list, or nil if there is none.
func findMember(leaderInfo *wire.NodeResponse, name string) *wire.Member {
	for _, m := range leaderInfo.GetCluster().GetMembers() {
		if m.GetName() == name {
			return m
		}
	}
	return nil
}

func voterNames(leaderInfo *wire.NodeResponse) (names []string) {
	for _, m := range leaderInfo.GetCluster().GetMembers() {
		if m.GetVoter() {
			names = append(names, m.GetName())
		}
	}
	return names
}
