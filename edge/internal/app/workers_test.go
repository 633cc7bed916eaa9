package app_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// startEdgeForWorkers runs an edge with address as EDGE_WEBSOCKET_ADDRESS, and the worker settings in
// environ.
func startEdgeForWorkers(t *testing.T, address string, environ ...string) {
	t.Helper()
	options := testOptions(t)
	options.Listen.WebSocketAddress = address
	environ = append(environ, "EDGE_WORKERS_OPEN=true", "EDGE_PEER_ADDRESS=none")
	if _, err := settings.Load("EDGE_", &options.Workers, environ); err != nil {
		t.Fatal(err)
	}
	runEdge(t, options)
}

// runEdge runs an edge until the test ends.
func runEdge(t *testing.T, options app.Options) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	a, err := app.New(ctx, options, slog.New(slog.DiscardHandler))
	if err == nil {
		err = a.Listen(ctx)
	}
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-runResult
		a.Close()
	})
}

// dialWebSocket opens a WebSocket that stays open until the test ends. It returns the response status, or 0
// if nothing is listening.
func dialWebSocket(t *testing.T, address string) (status int) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/ws", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{
		"Connection": {"Upgrade"}, "Upgrade": {"websocket"},
		"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="},
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return 0
	}
	t.Cleanup(func() { _ = response.Body.Close() })
	return response.StatusCode
}

func TestWebSocketPortAliasMovesOrDisablesListener(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	freeAddrs := testkit.FreeAddresses(t, 3)
	_, port, _ := net.SplitHostPort(freeAddrs[1])
	startEdgeForWorkers(t, freeAddrs[0], "SlimFaas__WebSocketPort="+port)
	startEdgeForWorkers(t, freeAddrs[2], "SlimFaas__WebSocketPort=0")
	for i, want := range []int{0, http.StatusSwitchingProtocols, 0} {
		if got := dialWebSocket(t, freeAddrs[i]); got != want {
			t.Errorf("address %d answers %d, want %d", i, got, want)
		}
	}
}

func TestWorkerOverLimitIsRefusedBeforeUpgrade(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	address := testkit.FreeAddresses(t, 1)[0]
	startEdgeForWorkers(t, address, "EDGE_MAX_WORKERS=1")
	for i, want := range []int{http.StatusSwitchingProtocols, http.StatusServiceUnavailable} {
		if got := dialWebSocket(t, address); got != want {
			t.Errorf("worker %d gets %d, want %d", i, got, want)
		}
	}
}

// Calls for a worker at another edge carry the callers' data and the edges' token.
func TestPeerListenerUsesInternalTLS(t *testing.T) {
	t.Parallel()
	secrets := t.TempDir()
	if err := errors.Join(keygen.EnsureSecrets(secrets), keygen.ProvisionProcess(secrets, "edge", "edge")); err != nil {
		t.Fatal(err)
	}
	options := testOptions(t)
	options.Workers.PeerAddress = unusedAddress(t)
	options.Links.SecretsDir = filepath.Join(secrets, "edge")
	files, err := tlsconf.Open(options.Links.SecretsDir, slog.New(slog.DiscardHandler), "edge")
	if err != nil {
		t.Fatal(err)
	}
	runEdge(t, options)
	dialer := tls.Dialer{Config: files.Client(tlsconf.Names("edge"))}
	conn, err := dialer.DialContext(t.Context(), "tcp", options.Workers.PeerAddress)
	if err != nil {
		t.Fatalf("handshake with the peer listener failed, want TLS with an edge's certificate: %v", err)
	}
	_ = conn.Close()
}
