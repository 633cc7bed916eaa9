//go:build timing

package timing

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func checkEdgeMemory(t *testing.T, scenario string, gotMiB, limitMiB float64) {
	t.Helper()
	t.Logf("figure memory %s %.0f MiB (want ≤ %.0f)", scenario, gotMiB, limitMiB)
	if gotMiB > limitMiB {
		t.Errorf("%s: the edge has %.0f MiB, want ≤ %.0f", scenario, gotMiB, limitMiB)
	}
}

func TestTimingMemoryOfPendingRequests(t *testing.T) {
	const pendingCount = 10_000
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Env:       []string{"EDGE_PARKED_PER_FUNCTION=20000", "EDGE_PARKED_TOTAL=20000", "EDGE_MAX_CONNECTIONS=20000"},
		Functions: rec.FunctionsYAML(harness.Function{Name: "late", Env: map[string]string{"START_DELAY_MS": "3600000"}}),
	})
	harness.OpenConnections(t, c, pendingCount,
		"GET /function/late/ HTTP/1.1\r\nHost: e\r\nUser-Agent: test\r\nAccept: */*\r\n\r\n")
	c.Eventually(60*time.Second, "all requests are pending", func() error {
		if n, err := harness.SumEdgeMetric(c, "slimfaas_edge_parked"); err != nil || n < pendingCount {
			return fmt.Errorf("%v are, %w", n, err)
		}
		return nil
	})
	checkEdgeMemory(t, "10,000 parked requests", harness.ResidentMiB(t, c.PID("edge-0")), 250)
}

func TestTimingMemoryOfWebSockets(t *testing.T) {
	const socketCount = 5000
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			return // a health check
		}
		conn, in, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(conn, in)
	}))
	t.Cleanup(function.Close)
	c := cluster.Start(t, cluster.Options{
		// Handshakes wait in the edge while the function's accept backlog is full.
		Env:       []string{"EDGE_PARKED_PER_FUNCTION=20000", "EDGE_PARKED_TOTAL=20000", "EDGE_MAX_CONNECTIONS=20000"},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "sockets", DebugURL: function.URL}),
	})
	for i, conn := range harness.OpenConnections(t, c, socketCount,
		"GET /function/sockets/ HTTP/1.1\r\nHost: e\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n") {
		_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
		line, err := bufio.NewReaderSize(conn, 16).ReadString('\n')
		if err != nil || !strings.Contains(line, "101") {
			t.Fatalf("status line of socket %d = %q, %v, want 101", i, line, err)
		}
	}
	checkEdgeMemory(t, "5,000 open WebSockets", harness.ResidentMiB(t, c.PID("edge-0")), 250)
}

func TestTimingMemoryOfIdleFunctions(t *testing.T) {
	const functionCount = 1000
	rec := harness.NewRecords(t)
	functions := make([]harness.Function, functionCount)
	for i := range functions {
		functions[i] = harness.Function{Name: fmt.Sprintf("idle%d", i)}
	}
	c := cluster.Start(t, cluster.Options{Ports: functionCount, Functions: rec.FunctionsYAML(functions...)})
	c.Eventually(30*time.Second, "the edge knows all functions", func() error {
		if n, err := harness.SumEdgeMetric(c, "slimfaas_edge_functions"); err != nil || n < functionCount {
			return fmt.Errorf("%v, %w", n, err)
		}
		return nil
	})
	harness.Sleep(5 * time.Second) // idle
	checkEdgeMemory(t, "1,000 idle functions", harness.ResidentMiB(t, c.PID("edge-0")), 40)
}
