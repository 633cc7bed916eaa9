package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Two edges behind a balancer are restarted in turn, several times. No call may fail or be interrupted. A stopping edge
// first accepts the connections in its backlog, because closing the listener would reset them. This is fault E13.
func TestChaosEdgeRollingRestart(t *testing.T) {
	parallelAfterSharedCluster(t)
	rounds, callsPerSecond, restartInterval := 3, 100, 500*time.Millisecond
	if os.Getenv("SLIMFAAS_FULL") != "" {
		// These make at least 10,000 calls.
		rounds = 20
		callsPerSecond = 200
		restartInterval = 2500 * time.Millisecond
	}
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     2,
		Functions: rec.FunctionsYAML(harness.Function{Name: "work", Annotations: map[string]string{"ReplicasMin": "2"}}),
	})
	harness.WaitForReadyEverywhere(t, c, "work", 2)
	balancer := harness.StartBalancer(t, c.URL(0)[len("http://"):], c.URL(1)[len("http://"):])
	client := &http.Client{
		Timeout:   testkit.Deadline,
		Transport: &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 2 * time.Second},
	}
	defer client.CloseIdleConnections()
	call := func() error {
		res, err := client.Get(balancer.URL() + "/function/work/?ms=20")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		return harness.CheckStatus(res.StatusCode, 200, body, err)
	}
	stop, loadErr := make(chan struct{}), make(chan error, 1)
	go func() {
		sent, failed, firstErr := harness.CallAtRate(t.Context(), callsPerSecond, stop, call)
		t.Logf("%d calls, %d failed", sent, failed)
		if failed > 0 {
			loadErr <- fmt.Errorf("%d of %d calls failed, the first: %w", failed, sent, firstErr)
			return
		}
		loadErr <- nil
	}()
	for round := range rounds {
		harness.RestartEdge(c, round%2)
		harness.Sleep(restartInterval)
	}
	close(stop)
	if err := <-loadErr; err != nil {
		t.Error(err)
	}
	if interrupted := rec.InterruptedRequests(t, "work"); len(interrupted) > 0 {
		t.Errorf("%d calls were interrupted, the first: %+v", len(interrupted), interrupted[0])
	}
}
