package natsserver

import (
	"crypto/tls"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/slimfaas/slimfaas/queue/internal/tlstest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// issueCertificate returns TLS files with a certificate, signed by ca, for the given DNS names.
func issueCertificate(t *testing.T, ca *tlsconf.Authority, names ...string) *tlsconf.Files {
	t.Helper()
	dir := t.TempDir()
	// With a nil bundle of trusted CAs, the files trust only ca.
	if err := ca.Write(dir, nil, time.Now().Add(time.Hour), names...); err != nil {
		t.Fatal(err)
	}
	f, err := tlsconf.Open(dir, slog.New(slog.DiscardHandler), names...)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestRoutesAndClientsNeedTheRightCertificate(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	keys, ca := newKeyring(t), tlstest.NewAuthority(t)
	// These are the names that a peer's certificate may have. The Server, Client and Mesh methods of
	// tlsconf.Files each take such a list; Mesh returns a configuration for both dialing and listening.
	memberNames := tlsconf.Names("queue-0", "queue-1", "queue-2", "queue-3")
	clientNames := tlsconf.Names("edge", "scaler")
	routesAddresses := testkit.FreeAddresses(t, 5)
	var log logBuffer
	startNode := func(i int, name string, files *tlsconf.Files) *Server {
		t.Helper()
		s, err := Start(t.Context(), Config{
			Node:             name,
			ClientAddress:    "127.0.0.1:0",
			RoutesAddress:    routesAddresses[i],
			Peers:            slices.Delete(slices.Clone(routesAddresses), i, i+1),
			RoutesPassword:   "secret",
			Keys:             keys.publicKeys,
			ClientTLS:        files.Server(clientNames),
			RoutesTLS:        files.Mesh(memberNames),
			Log:              slog.New(slog.NewTextHandler(&log, nil)),
			handshakeTimeout: testkit.Deadline,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Stop)
		return s
	}
	first := startNode(0, "queue-0", issueCertificate(t, ca, "queue-0"))
	second := startNode(1, "queue-1", issueCertificate(t, ca, "queue-1"))
	// This node has the password, but not a member's certificate.
	nonMember := startNode(2, "queue-2", issueCertificate(t, ca, "edge"))
	nodeOfOtherCA := startNode(3, "queue-3", issueCertificate(t, tlstest.NewAuthority(t), "queue-3"))
	third := startNode(4, "queue-2", issueCertificate(t, ca, "queue-2"))
	waitForPeers := func(s *Server, peers ...string) {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, strings.Join(peers, " "), func() bool {
			return slices.Equal(s.ConnectedPeerNames(), peers)
		})
	}
	waitForPeers(first, "queue-1", "queue-2")
	waitForPeers(second, "queue-0", "queue-2")
	waitForPeers(third, "queue-0", "queue-1")
	for _, s := range []*Server{nonMember, nodeOfOtherCA} {
		if got := s.ConnectedPeerNames(); len(got) != 0 {
			t.Errorf("unauthorized node connected to %v", got)
		}
	}
	// nats-server warns "DO NOT USE IN PRODUCTION" when its built-in verification of routes is off. Our TLS
	// configuration verifies the peers itself, so that warning must be filtered out.
	if strings.Contains(log.String(), "DO NOT USE") {
		t.Error("the server's warning about its own verification was logged")
	}

	edge, _ := keys.connect(t, first.URL(), RoleEdge,
		nats.Secure(issueCertificate(t, ca, "edge").Client(tlsconf.Names("queue-0"))), nats.TLSHandshakeFirst())
	// Any subject to which an edge may publish would do.
	if err := edge.Publish(wire.SubjectWake, []byte("x")); err != nil {
		t.Error(err)
	}
	if err := edge.FlushTimeout(testkit.Deadline); err != nil {
		t.Error(err)
	}
	edgeAuth := nats.Nkey(keys.publicKeys[RoleEdge], keys.keyPairs[RoleEdge].Sign)
	for name, o := range map[string][]nats.Option{
		"no TLS":         {},
		"no certificate": {nats.Secure(&tls.Config{InsecureSkipVerify: true}), nats.TLSHandshakeFirst()},
		"a node as a client": {nats.Secure(issueCertificate(t, ca, "queue-1").Client(tlsconf.Names("queue-0"))),
			nats.TLSHandshakeFirst()},
		"different CA": {nats.Secure(issueCertificate(t, tlstest.NewAuthority(t),
			"edge").Client(tlsconf.Names("queue-0"))), nats.TLSHandshakeFirst()},
		"wrong server name": {nats.Secure(issueCertificate(t, ca, "edge").Client(tlsconf.Names("queue-9"))),
			nats.TLSHandshakeFirst()},
	} {
		c, err := nats.Connect(first.URL(), append(o, edgeAuth, nats.Timeout(time.Second))...)
		if err == nil {
			err = c.FlushTimeout(testkit.Deadline)
			c.Close()
		}
		if err == nil {
			t.Errorf("%s: connection was accepted", name)
		}
	}
	// The node's own client uses no socket, and needs no certificate.
	inProcess, _ := keys.connect(t, "", RoleQueue, nats.InProcessServer(first))
	if err := inProcess.FlushTimeout(testkit.Deadline); err != nil {
		t.Error(err)
	}
}
