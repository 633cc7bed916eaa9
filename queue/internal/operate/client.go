package operate

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/secret"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

const (
	// requestTimeout bounds one status request to one node.
	requestTimeout = 1500 * time.Millisecond
	// retryInterval is the pause between two attempts.
	retryInterval = 200 * time.Millisecond
	dialTimeout   = 500 * time.Millisecond
)

// errNoLeader means that none of the responding nodes is the leader.
var errNoLeader = errors.New("no node leads")

// clusterClient calls the AdminService of the queue nodes. It authenticates with the token of the queue role.
type clusterClient struct {
	http      *http.Client
	token     string
	scheme    string   // http:// or https://
	endpoints []string // base URLs; grows as members are discovered
}

func (i *invocation) newClient() (*clusterClient, error) {
	token, err := secret.Read(i.secretsDir, "token-queue")
	if err != nil {
		return nil, err
	}
	files, err := tlsconf.Open(i.secretsDir, i.log, rpc.RoleQueue)
	if err != nil {
		return nil, err
	}
	out := &clusterClient{token: token, scheme: "http://"}
	var tlsConfig *tls.Config
	if files != nil {
		// Verify the role instead of a member name, because the initial endpoints may be bare addresses.
		out.scheme, tlsConfig = "https://", files.Client(tlsconf.Names(rpc.RoleQueue))
	}
	for _, e := range strings.Split(i.apiEndpoints, ",") {
		out.addEndpoint(e)
	}
	if len(out.endpoints) == 0 {
		for _, m := range i.Members {
			out.addEndpoint(m.APIAddress)
		}
		out.addEndpoint(localAddress(i.API))
	}
	if len(out.endpoints) == 0 {
		return nil, usagef("no API is known: give --api or set QUEUE_MEMBERS")
	}
	var protocols http.Protocols
	protocols.SetHTTP2(tlsConfig != nil)
	protocols.SetUnencryptedHTTP2(tlsConfig == nil)
	out.http = &http.Client{Transport: &http.Transport{
		Protocols: &protocols, DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig: tlsConfig, TLSHandshakeTimeout: requestTimeout,
	}}
	return out, nil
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

// localAddress returns the address at which this machine reaches a listen address, or "" if listen is
// invalid.
func localAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

func (c *clusterClient) adminClient(endpoint string) wireconnect.AdminServiceClient {
	return wireconnect.NewAdminServiceClient(c.http, endpoint)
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
	node     *wire.NodeResponse // nil if err is set
	err      error
}

// queryAllNodes queries every known endpoint, and then the members that the responses list.
func (c *clusterClient) queryAllNodes(ctx context.Context) []nodeStatus {
	var all []nodeStatus
	for queried := 0; queried < len(c.endpoints); {
		round := make([]nodeStatus, len(c.endpoints)-queried)
		var wg sync.WaitGroup
		for i, endpoint := range c.endpoints[queried:] {
			wg.Go(func() { round[i] = c.queryNode(ctx, endpoint) })
		}
		wg.Wait()
		queried += len(round)
		all = append(all, round...)
		for _, a := range round {
			for _, m := range a.node.GetCluster().GetMembers() {
				c.addEndpoint(m.GetApiAddress())
			}
		}
	}
	return all
}

func (c *clusterClient) queryNode(ctx context.Context, endpoint string) nodeStatus {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := c.adminClient(endpoint).Node(ctx, newRequest(c, &wire.NodeRequest{}))
	if err != nil {
		return nodeStatus{endpoint: endpoint, err: fmt.Errorf("asking %s: %w", endpoint, err)}
	}
	return nodeStatus{endpoint: endpoint, node: response.Msg}
}

// findLeader returns the status of the leader. If several nodes claim leadership, the highest term wins.
func findLeader(all []nodeStatus) (best nodeStatus, ok bool) {
	for _, a := range all {
		if a.node.GetLeading() && (!ok || a.node.GetCluster().GetTerm() > best.node.GetCluster().GetTerm()) {
			best, ok = a, true
		}
	}
	return best, ok
}

// leaderStep performs the next action of an operation, given a client for the leader, the leader's view of
// the cluster and the status of all nodes. It returns done when the operation is over, with or without an
// error.
type leaderStep func(
	ctx context.Context, leader wireconnect.AdminServiceClient, view *wire.NodeResponse, all []nodeStatus,
) (done bool, err error)

// retryOnLeader runs s against the current leader until s is done, an error is permanent, or ctx is done.
// Every step reads the state before it changes anything, so it is safe to repeat a step whose outcome is
// unknown.
func (c *clusterClient) retryOnLeader(ctx context.Context, s leaderStep) error {
	last := errNoLeader
	for {
		all := c.queryAllNodes(ctx)
		leader, ok := findLeader(all)
		err := errNoLeader
		if ok {
			var done bool
			done, err = s(ctx, c.adminClient(leader.endpoint), leader.node, all)
			if done {
				return err
			}
		} else if refused := permanentError(all); refused != nil {
			return refused
		}
		if err != nil {
			if isPermanent(err) {
				return err
			}
			if ctx.Err() == nil {
				last = err
			}
		}
		if !notify.Pause(ctx, retryInterval) {
			return fmt.Errorf("giving up (%w); last: %w", ctx.Err(), last)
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

// permanentError returns a node's permanent error, such as a rejected token, if no node responded
// successfully. Otherwise it returns nil.
func permanentError(all []nodeStatus) error {
	var refused error
	for _, a := range all {
		if a.err == nil {
			return nil
		}
		if isPermanent(a.err) {
			refused = a.err
		}
	}
	return refused
}

func findMember(view *wire.NodeResponse, name string) *wire.Member {
	for _, m := range view.GetCluster().GetMembers() {
		if m.GetName() == name {
			return m
		}
	}
	return nil
}

func voterNames(view *wire.NodeResponse) (names []string) {
	for _, m := range view.GetCluster().GetMembers() {
		if m.GetVoter() {
			names = append(names, m.GetName())
		}
	}
	return names
}
