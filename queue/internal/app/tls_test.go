package app

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/tlstest"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// writeCertificate writes a certificate for names, signed by ca and valid for an hour, to dir. The names are
// the holder's role ("queue", or "edge" for a proxy node) and, for a queue node, its node name.
func writeCertificate(t *testing.T, ca *tlsconf.Authority, dir string, names ...string) {
	t.Helper()
	if err := ca.Write(dir, nil, time.Now().Add(time.Hour), names...); err != nil {
		t.Fatal(err)
	}
}

// With certificates in place, every kind of connection between components (a link) uses TLS: Raft, the API
// and the message bus.
func TestCertificatesEnableTLSOnEveryLink(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	ca := tlstest.NewAuthority(t)
	c := newCluster(t, 3, tolerateStalls, func(config *Config) {
		dir := t.TempDir() // the shared secrets plus this node's own certificate
		if err := os.CopyFS(dir, os.DirFS(config.SecretsDir)); err != nil {
			t.Fatal(err)
		}
		writeCertificate(t, ca, dir, "queue", config.Name)
		config.SecretsDir = dir
	})
	leader := c.waitForLeader()
	for _, node := range c.nodes {
		c.eventually("routes to both others", func() bool { return len(node.busServer.ConnectedPeerNames()) == 2 })
	}
	edgeDir := t.TempDir()
	writeCertificate(t, ca, edgeDir, "edge")
	edgeCerts, err := tlsconf.Open(edgeDir, slog.New(slog.DiscardHandler), "edge")
	if err != nil {
		t.Fatal(err)
	}
	clientTLS := edgeCerts.Client(tlsconf.Names("queue"))
	var endpoints []string
	for _, m := range c.members {
		endpoints = append(endpoints, "https://"+m.APIAddress)
	}
	client := c.newEdgeClient(t, clientTLS, endpoints...)
	// Enqueue an async call of function "f" with the payload "x".
	if r, err := client.Do(t.Context(), acceptOp(newID(), "f", "x")); err != nil || r.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("enqueuing over TLS = %v, %v, want CODE_OK", r, err)
	}
	// The API rejects invalid credentials. All nodes share this code, so checking the leader is enough.
	address, _ := leader.Addr()
	for name, tc := range map[string]struct {
		scheme, tokenRole string
		config            *tls.Config
	}{
		"no TLS":         {"http://", "edge", nil},
		"no certificate": {"https://", "edge", &tls.Config{InsecureSkipVerify: true}},
		"edge certificate with the queue's token": {"https://", "queue", clientTLS},
		"edge certificate without a token":        {"https://", "", clientTLS},
	} {
		var protocols http.Protocols
		protocols.SetHTTP2(true)
		protocols.SetHTTP1(tc.config == nil)
		transport := &http.Transport{Protocols: &protocols, TLSClientConfig: tc.config.Clone()}
		t.Cleanup(transport.CloseIdleConnections)
		stub := wireconnect.NewQueueServiceClient(&http.Client{Transport: transport}, tc.scheme+address.String(),
			connect.WithInterceptors(bearerToken(c.tokens[tc.tokenRole])))
		if _, err := stub.Cluster(t.Context(), connect.NewRequest(&wire.ClusterRequest{})); err == nil {
			t.Errorf("%s: request succeeded, want an error", name)
		}
	}
}

func TestNonLoopbackListenerRequiresCertificates(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := &cluster{t: t, secretsDir: t.TempDir(), tokens: map[string]string{}}
		c.writeSecrets()
		config := Config{
			Node: Node{Name: "queue-0", DataDir: filepath.Join(t.TempDir(), "data"), SecretsDir: c.secretsDir},
			Log:  slog.New(slog.DiscardHandler),
			Listen: Listen{
				RaftAddress:   "127.0.0.1:0",
				APIAddress:    "0.0.0.0:0",
				BusAddress:    "127.0.0.1:0",
				RoutesAddress: "127.0.0.1:0",
				AdminAddress:  "127.0.0.1:0",
			},
		}
		if _, err := New(t.Context(), config); err == nil ||
			!strings.Contains(err.Error(), "API: refusing to serve internal traffic unencrypted") {
			t.Fatalf("refused with %v", err)
		}
		ca := tlstest.NewAuthority(t)
		writeCertificate(t, ca, c.secretsDir, "queue", "queue-7")
		if _, err := New(t.Context(), config); err == nil || !strings.Contains(err.Error(), `needs "queue-0"`) {
			t.Fatalf("refused with %v", err)
		}
		if _, err := os.Stat(config.DataDir); err == nil {
			t.Error("a node that was refused has made its data directory")
		}
		writeCertificate(t, ca, c.secretsDir, "queue", "queue-0")
		c.startNode(config)
	})
}

// Nodes accept the certificates of the current Raft members, even of those that are missing from the member
// list in their own Config.
func TestAcceptedCertificateNamesFollowMembership(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	ca := tlstest.NewAuthority(t)
	withCertificate := func(config *Config) {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(config.SecretsDir)); err != nil {
			t.Fatal(err)
		}
		writeCertificate(t, ca, dir, "queue", config.Name)
		config.SecretsDir = dir
	}
	c := newCluster(t, 1, tolerateStalls, withCertificate)
	c.waitForLeader()
	c.startJoiningNode("queue-1", tolerateStalls, withCertificate)
	c.startJoiningNode("queue-2", tolerateStalls, withCertificate)
	writeCertificate(t, ca, c.secretsDir, "queue") // mustRunCommand's CLI uses this certificate
	c.mustRunCommand("add", "queue-1", "queue-2")
	c.expectVoters("queue-0", "queue-1", "queue-2")
	for _, node := range c.nodes { // although queue-0 and queue-1 are not configured with queue-2
		c.eventually("routes to both others", func() bool { return len(node.busServer.ConnectedPeerNames()) == 2 })
	}
	c.mustRunCommand("transfer", "--to", "queue-2")
	edgeDir := t.TempDir()
	writeCertificate(t, ca, edgeDir, "edge")
	edgeCerts, err := tlsconf.Open(edgeDir, slog.New(slog.DiscardHandler), "edge")
	if err != nil {
		t.Fatal(err)
	}
	// The client must follow a redirect to a node that is not among its endpoints.
	client := c.newEdgeClient(t, edgeCerts.Client(tlsconf.Names("queue")), "https://"+c.members[0].APIAddress)
	if r, err := client.Do(t.Context(), acceptOp(newID(), "f", "x")); err != nil || r.GetCode() != wire.Code_CODE_OK {
		t.Fatalf("enqueuing through a redirect to queue-2 = %v, %v, want CODE_OK", r, err)
	}
	c.mustRunCommand("remove", "queue-2", "queue-1")
	c.eventually("names of members only", func() bool {
		return slices.Equal(c.nodes[0].memberNames(), []string{"queue-0"})
	})
}

// newEdgeClient returns a client with an edge's token. Like the nodes, it tolerates stalls: on a busy machine, its
// first handshakes can take longer than the default wait for a leader.
func (c *cluster) newEdgeClient(t *testing.T, config *tls.Config, endpoints ...string) *queueclient.Client {
	client := queueclient.New(queueclient.Options{
		Endpoints:  endpoints,
		Token:      c.tokens["edge"],
		Name:       "edge-0",
		TLS:        config,
		LeaderWait: testkit.Deadline,
		RPCTimeout: testkit.Deadline,
	})
	t.Cleanup(client.Close)
	return client
}
