package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

// This is fault E13. Two edges behind a balancer are restarted in turn, several times. No call may fail or be
// interrupted.
func TestChaosEdgeRollingRestart(t *testing.T) {
	rounds, perSecond, pause := 3, 100, 500*time.Millisecond
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds, perSecond, pause = 20, 200, 2500*time.Millisecond // at least 10,000 calls
	}
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 2,
		Functions: rec.FunctionsYAML(harness.Function{Name: "work", Annotations: map[string]string{"ReplicasMin": "2"}}),
	})
	b := harness.StartBalancer(t, c.URL(0)[len("http://"):], c.URL(1)[len("http://"):])
	client := &http.Client{
		Timeout: 30 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 2 * time.Second},
	}
	defer client.CloseIdleConnections()
	call := func() error {
		res, err := client.Get(b.URL() + "/function/work/?ms=20")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		return harness.CheckStatus(res.StatusCode, 200, body, err)
	}
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		sent, failed, first := harness.CallAtRate(t.Context(), perSecond, stop, call)
		t.Logf("%d calls, %d failed", sent, failed)
		if failed > 0 {
			done <- fmt.Errorf("%d of %d calls failed, the first: %w", failed, sent, first)
			return
		}
		done <- nil
	}()
	for round := range rounds {
		harness.RestartEdge(c, round%2)
		harness.Sleep(pause)
	}
	close(stop)
	if err := <-done; err != nil {
		t.Error(err)
	}
	if cut := rec.InterruptedRequests(t, "work"); len(cut) > 0 {
		t.Errorf("%d calls were interrupted, the first: %+v", len(cut), cut[0])
	}
}
