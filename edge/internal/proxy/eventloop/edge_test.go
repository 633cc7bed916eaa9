package eventloop_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// testEdge extends a test edge with the client helpers of these tests.
type testEdge struct {
	*edgetest.Edge
	usesTLS bool
}

// startEdge starts an edge in front of the replicas at the given addresses.
func startEdge(t testing.TB, config edgetest.Config, replicaAddrs ...string) *testEdge {
	t.Helper()
	return &testEdge{Edge: edgetest.Start(t, config, replicaAddrs...)}
}

// startDefaultEdge is startEdge with the default options. useFastPath enables the edge's own HTTP/1 parser
// and its event loop.
func startDefaultEdge(t testing.TB, useFastPath bool, replicaAddrs ...string) *testEdge {
	t.Helper()
	return startEdge(t, edgetest.Config{FastPath: useFastPath}, replicaAddrs...)
}

// startTLSEdge is startEdge with TLS. The cryptography is the cheapest available, because fuzz tests make a
// handshake for each input.
func startTLSEdge(t testing.TB, config edgetest.Config, replicaAddrs ...string) *testEdge {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	certificate, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	config.ConfigureServer = func(o *httpserver.Options) {
		o.TLS = &tls.Config{
			Certificates:           []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}},
			CurvePreferences:       []tls.CurveID{tls.X25519},
			SessionTicketsDisabled: true,
		}
	}
	e := startEdge(t, config, replicaAddrs...)
	e.usesTLS = true
	return e
}

// dialWith connects to the edge, with TLS if the edge uses it. closeConn resets the connection, because an hour
// of fuzzing would otherwise use up the ports.
func (e *testEdge) dialWith(t testing.TB, dialer *net.Dialer) (c net.Conn, closeConn func()) {
	t.Helper()
	socket, err := dialer.DialContext(t.Context(), "tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = socket.SetDeadline(time.Now().Add(time.Minute))
	closeConn = func() {
		_ = socket.(*net.TCPConn).SetLinger(0)
		_ = socket.Close()
	}
	if !e.usesTLS {
		return socket, closeConn
	}
	secure := tls.Client(socket, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	if err := secure.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return secure, closeConn
}
