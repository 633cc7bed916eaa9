package e2e

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

// One continuous load runs through routine operations: the function is scaled down and up, all its replicas
// are replaced, and the edges behind a plain TCP balancer are restarted in turn. No call may fail.
//
// Restart backoff limits the number of replacements here; `make e2e-kube-full` does 20 rollouts.
func TestChaosHundredThousandCalls(t *testing.T) {
	chaos := harness.NewChaos(t)
	if !chaos.IsFullSize {
		t.Skip("six minutes: each change has a small test of its own")
	}
	scaleRounds := chaos.ChooseSize(0, 20)
	replacements := chaos.ChooseSize(0, 5)
	edgeRestarts := chaos.ChooseSize(0, 20)
	minCalls := chaos.ChooseSize(0, 101_000)
	const perSecond, replicas = 300, 4
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 2, Functions: rec.FunctionsYAML(
		harness.Function{Name: "work", Annotations: map[string]string{"ReplicasMin": "1"}},
	)})
	b := harness.StartBalancer(t, c.URL(0)[len("http://"):], c.URL(1)[len("http://"):])
	client := &http.Client{
		Timeout: 30 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 2 * time.Second},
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

	type count struct {
		sent, failed int
		first        error
	}
	stop, done := make(chan struct{}), make(chan count, 1)
	var sent atomic.Int64
	var onlyGET atomic.Bool
	start := time.Now()
	go func() {
		var all count
		all.sent, all.failed, all.first = harness.CallAtRate(t.Context(), perSecond, stop, func() error {
			method := http.MethodGet
			if sent.Add(1)%2 == 0 && !onlyGET.Load() {
				method = http.MethodPost // clients do not retry a POST automatically
			}
			req, err := http.NewRequestWithContext(t.Context(), method, b.URL()+"/function/work/?ms=5", nil)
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
		done <- all
	}()
	for range scaleRounds {
		scale(replicas)
		scale(1)
	}
	scale(replicas)
	// A replica that is terminated behind the scaler's back closes its idle connections, possibly while a
	// request is being sent on one. The edge retries only idempotent requests, so send only GET here. When an
	// orchestrator stops a replica, it is drained first (see `make e2e-kube-full`).
	onlyGET.Store(true)
	for range replacements {
		for _, name := range c.Names("fn-work-") {
			before := c.PID(name)
			c.Signal(name, syscall.SIGTERM)
			c.Eventually(60*time.Second, name+" is replaced", func() error {
				if now := c.PID(name); now == before || c.Replicas("work") < replicas {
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
	if missing := time.Duration(minCalls)*time.Second/perSecond - time.Since(start); missing > 0 {
		harness.Sleep(missing)
	}
	close(stop)
	all := <-done
	t.Logf("figure changes: %d calls, %d failed, through %d times down and up, %d replacements of %d replicas, "+
		"%d edge restarts", all.sent, all.failed, scaleRounds, replacements, replicas, edgeRestarts)
	if all.failed > 0 {
		t.Errorf("%d of %d calls failed, the first: %v", all.failed, all.sent, all.first)
	}
	if cut := rec.InterruptedRequests(t, "work"); len(cut) > 0 {
		t.Errorf("%d calls were interrupted, the first: %+v", len(cut), cut[0])
	}
}
