package e2e

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// One continuous load runs through routine operations: the function is scaled down and up, all its replicas
// are replaced, and the edges behind a TCP balancer are restarted in turn. No call may fail.
//
// Restart backoff limits the number of replacements here; `make e2e-kube-full` does 20 rollouts.
func TestChaosHundredThousandCalls(t *testing.T) {
	chaos := harness.NewChaos(t)
	if !chaos.IsFullSize {
		t.Skip("six minutes: each change has a small test of its own")
	}
	parallelAfterSharedCluster(t)
	scaleRounds := chaos.ChooseSize(0, 20)
	replacements := chaos.ChooseSize(0, 5)
	edgeRestarts := chaos.ChooseSize(0, 20)
	minCalls := chaos.ChooseSize(0, 101_000)
	const callsPerSecond, replicas = 300, 4
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Edges:  2,
		// As docs/operations/scale-the-edges.md advises. Without a delay, an edge may close an idle connection while a
		// POST is on its way.
		Env: []string{"EDGE_DRAIN_DELAY=5s"},
		Functions: rec.FunctionsYAML(
			harness.Function{Name: "work", Annotations: map[string]string{"ReplicasMin": "1"}},
		),
	})
	balancer := harness.StartBalancer(t, c.URL(0)[len("http://"):], c.URL(1)[len("http://"):])
	balancer.CheckReadiness(t)
	client := &http.Client{
		Timeout:   30 * time.Second,
		Transport: &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 2 * time.Second},
	}
	defer client.CloseIdleConnections()
	harness.WaitForReadyReplicas(c, "work", 1)
	scale := func(replicas int) {
		t.Helper()
		status, body, err := c.Do(0, http.MethodPut, "/scale/work", http.Header{"Content-Type": {"application/json"}},
			fmt.Appendf(nil, `{"Replicas":%d,"ForSeconds":3600}`, replicas))
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Error(err)
		}
		harness.WaitForReadyReplicas(c, "work", replicas)
	}

	type loadResult struct {
		sent, failed int
		firstErr     error
	}
	stop, done := make(chan struct{}), make(chan loadResult, 1)
	var sent atomic.Int64
	var onlyGET atomic.Bool
	start := time.Now()
	go func() {
		var result loadResult
		result.sent, result.failed, result.firstErr = harness.CallAtRate(t.Context(), callsPerSecond, stop, func() error {
			method := http.MethodGet
			if sent.Add(1)%2 == 0 && !onlyGET.Load() {
				method = http.MethodPost // clients do not retry a POST automatically
			}
			req, err := http.NewRequestWithContext(t.Context(), method, balancer.URL()+"/function/work/?ms=5", nil)
			if err != nil {
				return err
			}
			res, err := client.Do(req)
			if err != nil {
				return err
			}
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			return harness.CheckStatus(res.StatusCode, 200, body, err)
		})
		done <- result
	}()
	for range scaleRounds {
		scale(replicas)
		scale(1)
	}
	scale(replicas)
	// A replica that is terminated without the scaler's knowledge closes its idle connections, possibly while
	// a request is being sent on one. The edge retries only idempotent requests, so send only GET here. When
	// an orchestrator stops a replica, it is drained first (see `make e2e-kube-full`).
	onlyGET.Store(true)
	for range replacements {
		for _, name := range c.Names("fn-work-") {
			oldPID := c.PID(name)
			c.Signal(name, syscall.SIGTERM)
			c.Eventually(60*time.Second, name+" is replaced", func() error {
				if currentPID := c.PID(name); currentPID == oldPID || c.Replicas("work") < replicas {
					return harness.ErrConditionNotMet
				}
				return nil
			})
		}
		harness.WaitForReadyReplicas(c, "work", replicas)
	}
	onlyGET.Store(false)
	for i := range edgeRestarts {
		harness.RestartEdge(c, i%2)
	}
	if remainingTime := time.Duration(minCalls)*time.Second/callsPerSecond - time.Since(start); remainingTime > 0 {
		harness.Sleep(remainingTime)
	}
	close(stop)
	result := <-done
	t.Logf("figure changes: %d calls, %d failed, through %d times down and up, %d replacements of %d replicas, "+
		"%d edge restarts", result.sent, result.failed, scaleRounds, replacements, replicas, edgeRestarts)
	if result.failed > 0 {
		t.Errorf("%d of %d calls failed, the first: %v", result.failed, result.sent, result.firstErr)
	}
	if interrupted := rec.InterruptedRequests(t, "work"); len(interrupted) > 0 {
		t.Errorf("%d calls were interrupted, the first: %+v", len(interrupted), interrupted[0])
	}
}
