package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// An edge is killed while it has hundreds of sync calls in flight and is accepting async calls. Every
// accepted call must be executed, and callers of the other edge must see no errors.
func TestChaosE12EdgeKilledUnderLoad(t *testing.T) {
	chaos := harness.NewChaos(t)
	killCount := chaos.ChooseSize(1, 5)
	concurrentCalls := chaos.ChooseSize(60, 500)
	callsPerSecond := chaos.ChooseSize(50, 100)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Edges:  2,
		Functions: rec.FunctionsYAML(
			harness.Function{Name: "work", Annotations: map[string]string{"ReplicasMin": "2", "NumberParallelRequest": "100"}},
		),
	})
	client := &http.Client{Timeout: testkit.Deadline, Transport: &http.Transport{MaxIdleConnsPerHost: concurrentCalls}}
	defer client.CloseIdleConnections()
	harness.WaitForReadyEverywhere(t, c, "work", 2)

	stop, otherEdgeErr := make(chan struct{}), make(chan error, 1)
	go func() {
		sent, failed, firstErr := harness.CallAtRate(t.Context(), callsPerSecond, stop, func() error {
			res, err := client.Get(c.URL(1) + "/function/work/?ms=10")
			if err != nil {
				return err
			}
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			return harness.CheckStatus(res.StatusCode, 200, body, err)
		})
		t.Logf("the other edge: %d calls, %d failed", sent, failed)
		if failed > 0 {
			otherEdgeErr <- fmt.Errorf("%d of %d calls to the other edge failed, the first: %w", failed, sent, firstErr)
			return
		}
		otherEdgeErr <- nil
	}()

	var mu sync.Mutex
	var acceptedIDs []string
	for kill := range killCount {
		var calls sync.WaitGroup
		var interruptedCount atomic.Int64
		hold := harness.NewHold(t)
		acceptedBeforeRound := len(acceptedIDs) // no goroutine is appending now
		for i := range concurrentCalls {
			calls.Go(func() { // in flight when the edge dies
				res, err := client.Get(c.URL(0) + "/function/work/?ms=0" + hold.Query())
				if err != nil {
					interruptedCount.Add(1)
					return
				}
				defer res.Body.Close()
				if _, err := io.Copy(io.Discard, res.Body); err != nil || res.StatusCode != http.StatusOK {
					interruptedCount.Add(1)
				}
			})
			calls.Go(func() {
				id := fmt.Sprintf("call-%d-%d-", kill, i)
				res, err := client.Post(c.URL(0)+"/async-function/work/?ms=20&id="+id, "text/plain", strings.NewReader("x"))
				if err != nil {
					return // the outcome is unknown
				}
				defer res.Body.Close()
				if res.StatusCode == http.StatusAccepted {
					mu.Lock()
					acceptedIDs = append(acceptedIDs, id)
					mu.Unlock()
				}
			})
		}
		c.Eventually(20*time.Second, "the calls are in flight", func() error {
			running, err := harness.SumEdgeMetric(c, "slimfaas_edge_in_flight")
			if err == nil && running < float64(concurrentCalls)*9/10 {
				err = fmt.Errorf("%.0f of %d are", running, concurrentCalls)
			}
			mu.Lock()
			defer mu.Unlock()
			if n := len(acceptedIDs) - acceptedBeforeRound; err == nil && n < concurrentCalls/2 {
				err = fmt.Errorf("%d async ones of %d are accepted", n, concurrentCalls)
			}
			return err
		})
		oldPID := c.PID("edge-0")
		c.Kill("edge-0")
		hold.Release()
		calls.Wait()
		t.Logf("kill %d: %d of %d sync calls were interrupted", kill+1, interruptedCount.Load(), concurrentCalls)
		harness.WaitForEdgeRestart(c, 0, oldPID)
	}
	close(stop)
	if err := <-otherEdgeErr; err != nil {
		t.Error(err)
	}
	c.Eventually(60*time.Second, "every accepted call is executed", func() error {
		finishedIDs := map[string]bool{}
		for _, r := range rec.All(t, "work") {
			if _, id, found := strings.Cut(r.URI, "id="); found && r.Phase == "end" && !r.Aborted {
				finishedIDs[id] = true
			}
		}
		missingCount := 0
		for _, id := range acceptedIDs {
			if !finishedIDs[id] {
				missingCount++
			}
		}
		if missingCount > 0 {
			return fmt.Errorf("%d of %d accepted calls were not executed", missingCount, len(acceptedIDs))
		}
		return nil
	})
	t.Logf("figure E12: %d kills, %d async calls accepted by the killed edge, all executed", killCount, len(acceptedIDs))
}
