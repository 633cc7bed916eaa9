package e2e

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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The call that wakes a function must succeed however the function reports its health: it may be healthy two
// seconds before its routes work, redirect to a login page, or have no health path. A browser sees the
// waiting page until the routes work.
func TestColdCallSucceedsWithEveryHealthCheckType(t *testing.T) {
	slowRoutesEnv := map[string]string{"ROUTES_DELAY_MS": "2000"}
	functions := []harness.Function{
		{Name: "texted", Env: slowRoutesEnv, HealthCheckYAML: "contains: routes are up"},
		{Name: "counted", Env: slowRoutesEnv, HealthCheckYAML: "successThreshold: 4, periodSeconds: 1"},
		{Name: "redirects", HealthCheckYAML: `path: "/?status=302"`},
		{Name: "tcponly", HealthCheckYAML: "tcp: true"},
		{Name: "unasked", HealthCheckYAML: "none: true"},
	}
	waitingPageFunction := harness.Function{
		Name:        "lateroutes",
		Env:         slowRoutesEnv,
		Annotations: map[string]string{"WaitingPage": "true"},
	}
	runOnSharedCluster(t, append(functions, waitingPageFunction), func(c *cluster.Cluster, _ harness.Records) {
		var calls sync.WaitGroup
		for _, f := range functions {
			calls.Go(func() {
				if status, body, err := c.Get(0, "/function/"+f.Name+"/x"); err != nil || status != 200 {
					t.Errorf("GET /function/%s/x = %d %s, %v, want 200", f.Name, status, body, err)
				}
			})
		}
		c.Eventually(20*time.Second, "a browser gets the page", func() error {
			status, body, err := c.Do(0, "GET", "/function/lateroutes/x", http.Header{"Sec-Fetch-Mode": {"navigate"}}, nil)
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
	var isDown atomic.Bool
	database := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if isDown.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(database.Close)
	runOnSharedCluster(t, []harness.Function{
		{Name: "needy", Annotations: map[string]string{"DependsOn": "needed", "ReplicasMin": "1"}},
		{Name: "needed", DebugURL: database.URL},
	}, func(c *cluster.Cluster, _ harness.Records) {
		harness.WaitForReadyReplicas(c, "needy", 1)
		isDown.Store(true)
		c.Eventually(20*time.Second, "calls wait", func() error {
			status, body, err := c.Do(0, "GET", "/function/needy/x", http.Header{"Prefer": {"wait=0"}}, nil)
			if err != nil || status != 503 || !strings.Contains(string(body), "It depends on needed (not ready yet)") {
				return fmt.Errorf("%d %s, %w", status, body, err)
			}
			return nil
		})
		result := make(chan error, 1)
		go func() {
			status, body, err := c.Get(0, "/function/needy/x")
			result <- harness.CheckStatus(status, 200, body, err)
		}()
		c.Eventually(20*time.Second, "a call is waiting", func() error {
			if edgeMetric(c, `slimfaas_edge_parked{function="needy"}`) == 0 {
				return harness.ErrConditionNotMet
			}
			return nil
		})
		testkit.Consistently(t, time.Second, "the call keeps waiting", func() bool { return len(result) == 0 })
		isDown.Store(false)
		harness.Must(t, harness.Receive(t, result))
	})
}

// A stream without traffic keeps its function awake only for StreamIdleTimeout.
func TestIdleStreamDoesNotKeepFunctionAwake(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "silent", Annotations: map[string]string{"StreamIdleTimeout": "2s", "TimeoutSecondBeforeSetReplicasMin": "1"}},
	}, func(c *cluster.Cluster, _ harness.Records) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
			c.URL(0)+"/function/silent/x?stream=2&every=600000", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		c.Eventually(90*time.Second, "it sleeps with an open stream", harness.AsleepCondition(c, "silent"))
	})
}

// callHonoringRetryAfter calls a function that takes longer to start than its idle timeout, and retries as
// Retry-After advises. The function's first start must serve the call, and the function must then stay awake
// for idleTimeout.
func callHonoringRetryAfter(t *testing.T, c *cluster.Cluster, name string, idleTimeout time.Duration) {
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
		harness.Sleep(time.Duration(seconds) * time.Second)
	}
	succeededAt := time.Now()
	c.Eventually(idleTimeout+20*time.Second, "it sleeps after its idle time", harness.AsleepCondition(c, name))
	if timeUntilSleep := time.Since(succeededAt); timeUntilSleep < idleTimeout {
		t.Errorf("%s slept %v after its last call", name, timeUntilSleep)
	}
	t.Logf("%s: succeeded after %v, asleep %v later", name, succeededAt.Sub(start).Round(time.Second/10),
		time.Since(succeededAt).Round(time.Second/10))
}

// Fifty calls wake functions whose health check passes two seconds before their routes work. No call may be
// lost.
func TestChaosColdCalls(t *testing.T) {
	chaos := harness.NewChaos(t)
	if !chaos.IsFullSize {
		t.Skip("runs with make chaos")
	}
	parallelAfterSharedCluster(t)
	const functionCount = 10
	slowRoutesEnv := map[string]string{"ROUTES_DELAY_MS": "2000"}
	shortIdle := map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}
	allFunctions := []harness.Function{{
		Name: "slow", Env: map[string]string{"START_DELAY_MS": "12000"},
		Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "3"},
	}}
	for i := range functionCount {
		health := "contains: routes are up"
		if i%2 == 1 {
			health = "successThreshold: 4, periodSeconds: 1"
		}
		allFunctions = append(allFunctions, harness.Function{
			Name:            fmt.Sprintf("late-%d", i),
			Env:             slowRoutesEnv,
			Annotations:     shortIdle,
			HealthCheckYAML: health,
		})
	}
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: harness.NewRecords(t).FunctionsYAML(allFunctions...)})
	var callers sync.WaitGroup
	for i := range functionCount {
		callers.Go(func() {
			for round := range chaos.ChooseSize(1, 5) {
				name := fmt.Sprintf("late-%d", i)
				c.Eventually(time.Minute, "it sleeps", harness.AsleepCondition(c, name))
				if status, body, err := c.Get(0, "/function/"+name+"/x"); err != nil || status != 200 {
					t.Errorf("round %d: GET /function/%s/x = %d %s, %v, want 200", round, name, status, body, err)
				}
			}
		})
	}
	callers.Go(func() { callHonoringRetryAfter(t, c, "slow", 3*time.Second) })
	callers.Wait()
}
