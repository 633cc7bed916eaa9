package e2e

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A thousand calls reach a sleeping function through two edges. Then calls continue while the queue node that
// hands out concurrency slots is killed and restarts, and while an edge that holds slots is killed. The
// function's concurrency limit must never be exceeded.
func TestSyncCallsStayWithinConcurrencyLimits(t *testing.T) {
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Edges:  2,
		Functions: rec.FunctionsYAML(
			harness.Function{
				Name:        "cold",
				Env:         map[string]string{"START_DELAY_MS": "1000"},
				Annotations: map[string]string{"NumberParallelRequestPerPodSync": "10"},
			},
			harness.Function{
				Name: "few",
				Annotations: map[string]string{
					"NumberParallelRequestSync": "3", "ReplicasMin": "2", "ReplicasAtStart": "2",
				},
			},
		),
	})
	var calls sync.WaitGroup
	coldHold := harness.NewHold(t) // short calls alone need not reach the limit
	for i := range 1000 {
		calls.Go(func() {
			status, body, err := c.Get(i%2, "/function/cold/?ms=10"+coldHold.Query())
			if harness.CheckStatus(status, 200, body, err) != nil {
				t.Errorf("call %d = %d %s, %v, want 200", i, status, body, err)
			}
		})
	}
	coldHold.WaitForCalls(rec, "cold", 10)
	coldHold.Release()
	calls.Wait()
	processStarts := 0
	for _, r := range rec.All(t, "cold") {
		if r.Phase == "listen" {
			processStarts++
		}
	}
	if processStarts != 1 {
		t.Errorf("%d replicas were started, want one", processStarts)
	}
	if peak := maxConcurrent(rec, t, "cold"); peak != 10 {
		t.Errorf("at most %d calls at once, want 10", peak)
	}

	harness.WaitForReadyEverywhere(t, c, "few", 2)
	fewHold := harness.NewHold(t)
	stop := make(chan struct{})
	var succeededByEdge [2]atomic.Int64
	var failedCount atomic.Int64
	client := &http.Client{Timeout: testkit.Deadline, Transport: &http.Transport{MaxIdleConnsPerHost: 8}}
	for i := range 12 {
		calls.Go(func() {
			edge := i % 2
			for {
				select {
				case <-stop:
					return
				default:
				}
				res, err := client.Get(c.URL(edge) + "/function/few/?ms=5" + fewHold.Query())
				if err == nil {
					_ = res.Body.Close()
				}
				switch {
				case err == nil && res.StatusCode == 200:
					succeededByEdge[edge].Add(1)
				case edge == 0: // edge-0 is never killed
					failedCount.Add(1)
					t.Errorf("a call through edge-0: %v %v", res, err)
					return
				default:
					harness.Sleep(50 * time.Millisecond)
				}
			}
		})
	}
	fewHold.WaitForCalls(rec, "few", 3)
	fewHold.Release()
	waitForProgress := func(edge int) {
		t.Helper()
		initialCount := succeededByEdge[edge].Load()
		c.Eventually(30*time.Second, fmt.Sprintf("calls through edge-%d continue", edge), func() error {
			if succeededByEdge[edge].Load() < initialCount+20 {
				return harness.ErrConditionNotMet
			}
			return nil
		})
	}
	waitForProgress(0)
	waitForProgress(1)
	c.Kill("queue-0")
	waitForProgress(0)
	waitForProgress(1)
	c.Eventually(20*time.Second, "the queue leads again", func() error {
		if c.QueueLeader(0) == "" {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	c.Kill("edge-1")
	waitForProgress(0)
	waitForProgress(1)
	close(stop)
	calls.Wait()
	if peak := maxConcurrent(rec, t, "few"); peak != 3 {
		t.Errorf("at most %d calls at once, want 3", peak)
	}
	t.Logf("%d and %d calls through the two edges, %d failed", succeededByEdge[0].Load(), succeededByEdge[1].Load(),
		failedCount.Load())
}

// maxConcurrent returns the largest number of requests that were in flight at once across the function's
// replicas.
func maxConcurrent(rec harness.Records, t *testing.T, function string) (maxConcurrent int) {
	t.Helper()
	inFlightByPIDAndSeq := map[[2]int]bool{}
	for _, record := range rec.All(t, function) {
		switch record.Phase {
		case "start":
			inFlightByPIDAndSeq[[2]int{record.PID, record.Seq}] = true
		case "end":
			delete(inFlightByPIDAndSeq, [2]int{record.PID, record.Seq})
		}
		maxConcurrent = max(maxConcurrent, len(inFlightByPIDAndSeq))
	}
	return maxConcurrent
}
