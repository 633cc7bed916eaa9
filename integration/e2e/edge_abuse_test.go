package e2e

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// One external caller tries to exhaust each resource of an edge in turn, and other callers must be
// unaffected. The limits are small so that any machine reaches them; what matters is that one caller can hold
// only a share of each.
func TestPerCallerLimitsProtectOtherCallers(t *testing.T) {
	const abuserIP, otherCallerIP = "127.0.0.66", "127.0.0.77" // both count as external here
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			return
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(io.Discard, conn)
	}))
	defer app.Close()
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env: []string{
			"EDGE_INTERNAL_CIDRS=127.0.0.1/32", "EDGE_MAX_CONNECTIONS=200", "EDGE_MAX_UPGRADED=40", "EDGE_MAX_POLLS=40",
			"EDGE_PARKED_PER_FUNCTION=40", "EDGE_PARKED_TOTAL=60", "EDGE_ASYNC_TAKING=40", "EDGE_ASYNC_TAKING_BYTES=16777216",
		},
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "app", DebugURL: app.URL, Annotations: map[string]string{"SubscribeEvents": "news"}},
			harness.Function{Name: "never", Env: map[string]string{"START_DELAY_MS": "3600000"}},
		),
	})
	harness.WaitForReadyReplicas(c, "app", 1) // the calls below do not wait for it
	address := strings.TrimPrefix(c.URL(0), "http://")
	for _, attack := range []struct {
		name      string
		connCount int
		payload   string
	}{
		{"silent connections", 300, ""},
		{"keep-alive connections", 300, "GET /health HTTP/1.1\r\nHost: e\r\n\r\n"},
		{"WebSockets", 80, "GET /function/app/ws HTTP/1.1\r\nHost: e\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"},
		{"long polls", 80, "GET /async-calls/" + submitDelayedCall(t, c, abuserIP) + "?wait=60s HTTP/1.1\r\nHost: e\r\n\r\n"},
		{"pending requests", 80, "GET /function/never/x HTTP/1.1\r\nHost: e\r\n\r\n"},
		{"slow bodies", 80, "POST /async-function/app/x HTTP/1.1\r\nHost: e\r\nContent-Length: 1048576\r\n\r\nx"},
	} {
		t.Run(attack.name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var connections sync.WaitGroup
			defer connections.Wait()
			defer stop()
			for range attack.connCount {
				connections.Go(func() { holdConnection(ctx, abuserIP, address, attack.payload) })
			}
			deadline := time.Now().Add(time.Second)
			if os.Getenv("SLIMFAAS_FULL") == "1" {
				deadline = time.Now().Add(time.Minute)
			}
			client := clientFrom(otherCallerIP)
			defer client.CloseIdleConnections()
			var maxLatency time.Duration
			for calls := 0; time.Now().Before(deadline) || calls < 10; calls++ {
				for _, call := range []struct {
					method, path string
					status       int
					wantBody     string
				}{
					{"GET", "/function/app/x", 200, ""}, {"POST", "/async-function/app/x", 202, ""},
					{"POST", "/publish-event/news/x", 204, ""},
					// the function never starts, and the caller sent Prefer: wait=0
					{"GET", "/function/never/x", 503, "urn:slimfaas:no-replica"},
				} {
					start := time.Now()
					status, body, err := sendNoWait(t.Context(), client, call.method, c.URL(0)+call.path)
					elapsed := time.Since(start)
					maxLatency = max(maxLatency, elapsed)
					if err != nil || status != call.status || !strings.Contains(body, call.wantBody) {
						t.Fatalf("call %d, %s %s: %d %s, %v, after %v", calls, call.method, call.path, status, body, err, elapsed)
					}
				}
			}
			testkit.CheckDuration(t, "slowest_call_of_another_caller", maxLatency, time.Second)
		})
	}
}

// clientFrom returns a client with the given source address. It opens a new connection for each request, like
// a stream of occasional visitors.
func clientFrom(address string) *http.Client {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}, Timeout: testkit.Deadline}
	return &http.Client{
		Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true},
		Timeout:   testkit.Deadline,
	}
}

func sendNoWait(ctx context.Context, client *http.Client, method, url string) (status int, body string, err error) {
	return sendNoWaitWithKey(ctx, client, method, url, "")
}

// sendNoWaitWithKey sends a request with Prefer: wait=0, and with the API key unless that is empty.
func sendNoWaitWithKey(
	ctx context.Context, client *http.Client, method, url, key string,
) (status int, body string, err error) {
	request, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return 0, "", err
	}
	request.Header.Set("Prefer", "wait=0")
	if key != "" {
		request.Header.Set("SlimFaas-Api-Key", key)
	}
	resp, err := client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(respBody), err
}

// holdConnection connects from address, sends data, and keeps the connection open until ctx is done. It
// reconnects whenever the edge closes the connection.
func holdConnection(ctx context.Context, address, edgeAddr, send string) {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}, Timeout: testkit.Deadline}
	for ctx.Err() == nil {
		conn, err := dialer.DialContext(ctx, "tcp", edgeAddr)
		if err != nil {
			return
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		_, _ = io.WriteString(conn, send)
		_, _ = io.Copy(io.Discard, conn)
		stop()
		_ = conn.Close()
		select {
		case <-ctx.Done():
		case <-time.After(50 * time.Millisecond): // do not saturate the test machine
		}
	}
}

// submitDelayedCall submits an async call with a delay of one hour from address, and returns its id.
func submitDelayedCall(t *testing.T, c *cluster.Cluster, address string) string {
	t.Helper()
	client := clientFrom(address)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.URL(0)+"/async-function/app/x", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("SlimFaas-Delay", "1h")
	resp, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	id := resp.Header.Get("SlimFaas-Element-Id")
	if resp.StatusCode != http.StatusAccepted || id == "" {
		t.Fatalf("delayed call = %s with the ID %q, want 202 with an ID", resp.Status, id)
	}
	return id
}
