package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A function's only replica is down for a second while it is still listed as ready. No byte of a call can
// have been sent, so calls wait for it. If a ready replica refuses connections for ten seconds, something
// else is wrong, such as the port, and calls fail immediately.
func TestCallsWaitForReplicaThatRefusesConnections(t *testing.T) {
	functionServer := &http.Server{
		ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(
			w http.ResponseWriter, r *http.Request,
		) {
			_, _ = io.Copy(w, r.Body)
		}),
	}
	address := testkit.FreeAddresses(t, 1)[0]
	wrongPort := strconv.Itoa(cluster.ReservePortRange(t, 1))
	t.Cleanup(func() { _ = functionServer.Close() })
	healthyServer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(healthyServer.Close)
	runOnSharedCluster(t, []harness.Function{
		{Name: "back", DebugURL: "http://" + address},
		{Name: "gone", DebugURL: healthyServer.URL, Annotations: map[string]string{"Port": wrongPort}},
	}, func(c *cluster.Cluster, _ harness.Records) {
		start := time.Now()
		time.AfterFunc(time.Second, func() {
			if reopenedListener, err := net.Listen("tcp", address); err != nil {
				t.Error(err)
			} else {
				_ = functionServer.Serve(reopenedListener)
			}
		})
		if status, body, err := c.Do(0, "POST", "/function/back/x", nil, []byte("hello")); err != nil || status != 200 ||
			string(body) != "hello" {
			t.Errorf("a call while the replica was away: %d %s, %v", status, body, err)
		}
		elapsed := time.Since(start)
		testkit.CheckDuration(t, "call_to_returning_replica", elapsed, 5*time.Second)
		if elapsed < 500*time.Millisecond {
			t.Errorf("it was away for a second, and the call took %v", elapsed)
		}
		status, body, err := c.Do(0, "GET", "/function/gone/x", http.Header{"Prefer": {"wait=5"}}, nil)
		if err != nil || status != 503 || !strings.Contains(string(body), "refuses connections on port "+wrongPort+
			": if the application listens on another port, set SlimFaas/Port") {
			t.Errorf("a wrong port, after five seconds: %d %s, %v", status, body, err)
		}
		c.Eventually(20*time.Second, "the wrong port is explained", func() error {
			status, body, err := c.Get(0, "/explain/gone")
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				return err
			}
			if !strings.Contains(string(body), "refuses connections on port "+wrongPort) {
				return fmt.Errorf("%w: %s", harness.ErrConditionNotMet, body)
			}
			return nil
		})
		if status, body, err := c.Get(0, "/function/gone/x"); err != nil || status != 503 ||
			!strings.Contains(string(body), "urn:slimfaas:unreachable") {
			t.Errorf("a wrong port: %d %s, %v", status, body, err)
		}
		start = time.Now()
		if status, body, err := c.Get(0, "/function/gone/x"); err != nil || status != 503 {
			t.Errorf("after the replica is known to be unreachable: %d %s, %v, after %v", status, body, err, time.Since(start))
		}
		testkit.CheckDuration(t, "call_to_unreachable_replica", time.Since(start), time.Second)
	})
}
