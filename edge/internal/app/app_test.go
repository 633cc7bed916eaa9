package app_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func testOptions(t *testing.T) app.Options {
	t.Helper()
	unreachableAddr := unusedAddress(t)
	return app.Options{
		Name: "edge-0",
		Listen: app.Listen{
			PublicAddress:   "127.0.0.1:0",
			InternalAddress: "127.0.0.1:0",
			AdminAddress:    "127.0.0.1:0",
			PublicMetrics:   true,
		},
		Links: app.QueueLinks{
			QueueAPIURLs: []string{"http://" + unreachableAddr},
			BusURLs:      []string{"nats://" + unreachableAddr},
		},
		Access: app.Access{CorsAllowOrigin: "*"},
		Sync:   app.Sync{MaxBodyBytes: 1 << 20, MaxPendingPerFunction: 10, MaxPendingTotal: 10, MaxStalledBytes: 1 << 20},
		Async: app.Async{
			EnableDelivery:     true,
			MaxDeliveries:      10,
			MaxDeliveryBytes:   1 << 20,
			MaxBodyBytes:       1 << 20,
			MaxSubmissions:     10,
			MaxSubmissionBytes: 1 << 20,
			EventConcurrency:   10,
		},
		Drain: app.Drain{Timeout: time.Second},
	}
}

// unusedAddress returns a loopback address on which nothing listens.
func unusedAddress(t *testing.T) string {
	t.Helper()
	return testkit.FreeAddresses(t, 1)[0]
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	resp, err := testkit.Client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

// Without a queue node or a bus, an edge still starts, reports that it is not ready, and stops promptly.
func TestEdgeRunsWithoutQueue(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a, err := app.New(ctx, testOptions(t), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Listen(ctx); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(ctx) }()
	public, admin := "http://"+a.PublicAddr().String(), "http://"+a.AdminAddr().String()
	for url, want := range map[string]string{
		public + "/health":           "200 OK",
		public + "/ready":            "503 NOT_READY",
		admin + "/ready":             "503 NOT_READY",
		public + "/function/fib/x":   "503",
		public + "/status-functions": "200 []",
		public + "/metrics":          "404", // only for internal callers
		admin + "/metrics":           "200",
		public + "/nowhere":          "404",
	} {
		code, body := get(t, url)
		if got := fmt.Sprint(code, " ", body); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %.80s, want %s", url, got, want)
		}
	}
	if _, body := get(t, admin+"/metrics"); !strings.Contains(body, "slimfaas_edge_bus_connected 0") {
		t.Error("the edge's metrics are missing")
	}
	// An unfinished scrape must not turn the shutdown into a failure.
	scrape, err := net.Dial("tcp", a.AdminAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer scrape.Close()
	fmt.Fprint(scrape, "GET /metrics HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n")
	cancel()
	select {
	case err := <-runResult:
		if err != nil {
			t.Errorf("stopped with %v", err)
		}
	case <-time.After(testkit.Timeout(20 * time.Second)):
		t.Fatal("the edge does not stop")
	}
}

func TestStalledUploadIsDisconnectedOnEveryPort(t *testing.T) {
	t.Parallel()
	options := testOptions(t)
	options.Sync.CallerIdleTimeout = 50 * time.Millisecond
	workerAddress := unusedAddress(t)
	options.Listen.WebSocketAddress = workerAddress
	a, err := app.New(t.Context(), options, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	if err := a.Listen(t.Context()); err != nil {
		t.Fatal(err)
	}
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(t.Context()) }()
	t.Cleanup(func() { <-runResult })
	for port, address := range map[string]string{
		"public":   a.PublicAddr().String(),
		"internal": a.InternalAddr().String(),
		"admin":    a.AdminAddr().String(),
		"worker":   workerAddress,
	} {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
		fmt.Fprint(c, "POST /nowhere HTTP/1.1\r\nHost: localhost\r\nContent-Length: 200000\r\n\r\nabc")
		got, err := io.ReadAll(c)
		_ = c.Close()
		if want := "HTTP/1.1 4"; err != nil || !strings.HasPrefix(string(got), want) {
			t.Errorf("%s port: got %.40q, %v; want a refusal and the end of the connection", port, got, err)
		}
	}
}

// A header of up to twice the limit gets an error that names the limit and its setting, over HTTP/1 and
// HTTP/2.
func TestOversizedHeaderGets431(t *testing.T) {
	t.Parallel()
	options := testOptions(t)
	options.Listen.MaxHeaderBytes = 32 << 10
	options.Listen.MaxURIBytes = 16 << 10
	a, err := app.New(t.Context(), options, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	if err := a.Listen(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(ctx) }()
	for _, http2 := range []bool{false, true} {
		var protocols http.Protocols
		protocols.SetHTTP1(!http2)
		protocols.SetUnencryptedHTTP2(http2)
		client := &http.Client{Transport: &http.Transport{Protocols: &protocols}}
		for _, size := range []int{31 << 10, 33 << 10, 52 << 10, 64 << 10, 90 << 10} {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+a.PublicAddr().String()+"/health", nil)
			r.Header.Set("Authorization", strings.Repeat("x", size))
			response, err := client.Do(r)
			if err != nil {
				t.Fatalf("%d bytes, HTTP/2 %t: %v", size, http2, err)
			}
			body, _ := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if tooLarge := size > 32<<10; response.ProtoMajor == 2 != http2 || tooLarge != (response.StatusCode == 431) ||
				tooLarge != strings.Contains(string(body), "32768 header bytes (EDGE_MAX_HEADER_BYTES)") {
				t.Errorf("%d bytes, %s: %d %s", size, response.Proto, response.StatusCode, body)
			}
		}
		client.CloseIdleConnections()
	}
	cancel()
	if err := <-runResult; err != nil {
		t.Errorf("stopped with %v", err)
	}
}

func TestHeaderLimitSettings(t *testing.T) {
	t.Parallel()
	load := func(setting string) (app.Listen, []string, error) {
		var l app.Listen
		warnings, err := settings.Load("EDGE_", &l, []string{setting})
		return l, warnings, err
	}
	if l, warnings, err := load("Kestrel__Limits__MaxRequestHeadersTotalSize=131072"); err != nil ||
		l.MaxHeaderBytes != 64<<10 || len(warnings) != 1 {
		t.Errorf("an alias above the maximum: %d, %q, %v", l.MaxHeaderBytes, warnings, err)
	}
	if l, _, err := load("EDGE_MAX_HEADER_BYTES=64Ki"); err != nil || l.MaxHeaderBytes != 64<<10 {
		t.Errorf("EDGE_MAX_HEADER_BYTES=64Ki: MaxHeaderBytes = %d, %v; want 65536 and no error", l.MaxHeaderBytes, err)
	}
	if _, _, err := load("EDGE_MAX_HEADER_BYTES=65537"); err == nil || !strings.Contains(err.Error(), "65536") {
		t.Errorf("65537: %v", err)
	}
}

// Another process, such as a second edge on this machine, may hold the workers' address. The edge runs
// without that listener.
func TestEdgeStartsWhenWorkerAddressIsInUse(t *testing.T) {
	t.Parallel()
	occupyingListener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer occupyingListener.Close()
	options := testOptions(t)
	options.Listen.WebSocketAddress = occupyingListener.Addr().String()
	ctx, cancel := context.WithCancel(t.Context())
	var log strings.Builder
	a, err := app.New(ctx, options, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	if err := a.Listen(ctx); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), "EDGE_WEBSOCKET_ADDRESS") {
		t.Errorf("the log does not say what to do: %s", log.String())
	}
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(ctx) }()
	if code, _ := get(t, "http://"+a.PublicAddr().String()+"/health"); code != http.StatusOK {
		t.Errorf("it answers %d", code)
	}
	cancel()
	if err := <-runResult; err != nil {
		t.Errorf("stopped with %v", err)
	}
}

// With a certificate, the public port serves only TLS, with HTTP/1.1 or HTTP/2. The other listeners are
// unaffected.
func TestPublicListenerTLS(t *testing.T) {
	t.Parallel()
	ca, err := tlsconf.NewAuthority(time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	certificate, key, err := ca.Issue(time.Now().Add(time.Hour), "edge.example")
	if err != nil {
		t.Fatal(err)
	}
	options := testOptions(t)
	options.Listen.TLSCertFile = filepath.Join(t.TempDir(), "crt")
	options.Listen.TLSKeyFile = filepath.Join(t.TempDir(), "key")
	if err := errors.Join(os.WriteFile(options.Listen.TLSCertFile, certificate, 0o600),
		os.WriteFile(options.Listen.TLSKeyFile, key, 0o600)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	a, err := app.New(ctx, options, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	if err := a.Listen(ctx); err != nil {
		t.Fatal(err)
	}
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-runResult })
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.PEM())
	for _, useHTTP2 := range []bool{false, true} {
		transport := &http.Transport{
			TLSClientConfig:   &tls.Config{RootCAs: roots, ServerName: "edge.example", MinVersion: tls.VersionTLS12},
			ForceAttemptHTTP2: useHTTP2,
		}
		resp, err := (&http.Client{Transport: transport}).Get("https://" + a.PublicAddr().String() + "/health")
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		transport.CloseIdleConnections()
		if resp.StatusCode != 200 || (resp.ProtoMajor == 2) != useHTTP2 {
			t.Errorf("HTTP/2 %v: %s %s", useHTTP2, resp.Proto, resp.Status)
		}
	}
	if code, _ := get(t, "http://"+a.PublicAddr().String()+"/health"); code != 400 {
		t.Errorf("unencrypted: %d", code)
	}
	if code, _ := get(t, "http://"+a.InternalAddr().String()+"/health"); code != 200 {
		t.Errorf("internal: %d", code)
	}
}

// A web page can send a POST to the admin port of a laptop.
func TestStopRouteRequiresTheToken(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	options := testOptions(t)
	options.Listen.StackPort = int(netip.MustParseAddrPort(unusedAddress(t)).Port())
	options.Links.SecretsDir = t.TempDir()
	if err := keygen.EnsureSecrets(options.Links.SecretsDir); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a, err := app.New(ctx, options, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Listen(ctx); err != nil {
		t.Fatal(err)
	}
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(ctx) }()
	t.Cleanup(func() {
		<-runResult
		a.Close()
	})
	resp, err := testkit.Client.Post("http://"+a.AdminAddr().String()+wire.LocalPathStop, "text/plain",
		strings.NewReader(`{"wholeStack": true}`))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("POST without the token = %d, want 401", resp.StatusCode)
	}
	if status, _ := get(t, "http://"+a.PublicAddr().String()+"/health"); status != http.StatusOK {
		t.Errorf("the public port responds with %d afterwards, want 200", status)
	}
}
