package integration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// The call that wakes a function must succeed however the function reports its health: it may be healthy two
// seconds before its routes work, redirect to a login page, or have no health path. A browser sees the
// waiting page until the routes work.
func TestColdCallSucceedsWithEveryHealthCheckType(t *testing.T) {
	slowRoutes := map[string]string{"ROUTES_DELAY_MS": "2000"}
	functions := []Function{
		{name: "texted", env: slowRoutes, health: "contains: routes are up"},
		{name: "counted", env: slowRoutes, health: "successThreshold: 4, periodSeconds: 1"},
		{name: "redirects", health: `path: "/?status=302"`},
		{name: "tcponly", health: "tcp: true"},
		{name: "unasked", health: "none: true"},
	}
	page := Function{name: "lateroutes", env: slowRoutes, annotations: map[string]string{"WaitingPage": "true"}}
	runOnSharedCluster(t, append(functions, page), func(c *cluster.Cluster, _ Records) {
		var calls sync.WaitGroup
		for _, f := range functions {
			calls.Go(func() {
				if status, body, err := c.Get(0, "/function/"+f.name+"/x"); err != nil || status != 200 {
					t.Errorf("%s: %d %s, %v", f.name, status, body, err)
				}
			})
		}
		c.Eventually(20*time.Second, "a browser gets the page", func() error {
			status, body, err := c.Do(0, "GET", "/function/lateroutes/x", http.Header{"Accept": {"text/html"}}, nil)
			if status == 404 {
				t.Errorf("a browser sees that the routes are not up yet")
			}
			if err != nil || status != 200 {
				return fmt.Errorf("%d %s, %w", status, body, err)
			}
			return nil
		})
		calls.Wait()
	})
}

// While a dependency is briefly unhealthy, calls to the function that needs it wait instead of failing.
func TestCallsWaitForUnreadyDependency(t *testing.T) {
	var down atomic.Bool
	database := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(database.Close)
	runOnSharedCluster(t, []Function{
		{name: "needy", annotations: map[string]string{"DependsOn": "needed", "ReplicasMin": "1"}}, {name: "needed", debugURL: database.URL},
	}, func(c *cluster.Cluster, _ Records) {
		waitForReadyReplicas(c, "needy", 1)
		down.Store(true)
		c.Eventually(20*time.Second, "calls wait", func() error {
			status, body, err := c.Do(0, "GET", "/function/needy/x", http.Header{"Prefer": {"wait=0"}}, nil)
			if err != nil || status != 503 || !strings.Contains(string(body), "It depends on needed, not ready yet") {
				return fmt.Errorf("%d %s, %w", status, body, err)
			}
			return nil
		})
		time.AfterFunc(time.Second, func() { down.Store(false) })
		start := time.Now()
		if status, body, err := c.Get(0, "/function/needy/x"); err != nil || status != 200 || time.Since(start) < 500*time.Millisecond {
			t.Errorf("a call meanwhile: %d %s, %v, after %v", status, body, err, time.Since(start))
		}
	})
}

// A stream without traffic keeps its function awake only for StreamIdleTimeout.
func TestIdleStreamDoesNotKeepFunctionAwake(t *testing.T) {
	runOnSharedCluster(t, []Function{
		{name: "silent", annotations: map[string]string{"StreamIdleTimeout": "2s", "TimeoutSecondBeforeSetReplicasMin": "1"}},
	}, func(c *cluster.Cluster, _ Records) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URL(0)+"/function/silent/x?stream=2&every=600000", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		c.Eventually(90*time.Second, "it sleeps with an open stream", checkAsleep(c, "silent"))
	})
}

// callHonoringRetryAfter calls a function that takes longer to start than its idle timeout, and retries as
// Retry-After advises. The function's first start must serve the call, and the function must then stay awake
// for idle.
func callHonoringRetryAfter(t *testing.T, c *cluster.Cluster, name string, idle time.Duration) {
	t.Helper()
	start := time.Now()
	for {
		status, respHeader, body, err := c.Send(0, "GET", "/function/"+name+"/x", http.Header{"Prefer": {"wait=1"}}, nil)
		if err == nil && status == 200 {
			break
		}
		seconds, _ := strconv.Atoi(respHeader.Get("Retry-After"))
		if err != nil || status != 503 || seconds < 1 || time.Since(start) > time.Minute {
			t.Errorf("%s after %v: %d %s, %v", name, time.Since(start), status, body, err)
			return
		}
		Sleep(time.Duration(seconds) * time.Second)
	}
	succeededAt := time.Now()
	c.Eventually(idle+20*time.Second, "it sleeps after its idle time", checkAsleep(c, name))
	if slept := time.Since(succeededAt); slept < idle {
		t.Errorf("%s slept %v after its last call", name, slept)
	}
	t.Logf("%s: returned after %v, asleep %v later", name, succeededAt.Sub(start).Round(time.Second/10), time.Since(succeededAt).Round(time.Second/10))
}
