package faults

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestChaosWorkersAtScale measures the memory, throughput and idle cost of workers. Those targets are enforced only at
// full size: 5,000 idle workers may take 64 KiB each and 5 % of a core, and 1,000 workers must reconnect within 10 s
// after their edge is killed.
func TestChaosWorkersAtScale(t *testing.T) {
	harness.TimedParallel(t)
	var httpCalls atomic.Int64
	kilobyte := make([]byte, 1<<10)
	httpFunction := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		httpCalls.Add(1)
		_, _ = w.Write(kilobyte)
	}))
	defer httpFunction.Close()
	w := harness.WorkerCluster{
		T: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues: 1,
			Edges:  3,
			Env:    []string{"EDGE_EVENT_LOOP=false"},
			Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
				Name:     "listens",
				DebugURL: httpFunction.URL,
				Annotations: map[string]string{
					"NumberParallelRequest": "32", "NumberParallelRequestPerPod": "32",
				},
			}),
		}),
	}
	t.Run("bodies", func(t *testing.T) { testWorkerBodiesAreStreamed(w.With(t), harness.NewChaos(t)) })
	t.Run("speed", func(t *testing.T) { testWorkerThroughput(w.With(t), harness.NewChaos(t), kilobyte, &httpCalls) })
	t.Run("many workers", func(t *testing.T) { testManyWorkers(w.With(t), harness.NewChaos(t)) })
}

// checkMeasurement logs a measurement and its target. A missed target fails the test only in a full-size run.
func checkMeasurement(chaos harness.Chaos, t *testing.T, what string, got float64, target string, meetsTarget bool) {
	t.Helper()
	t.Logf("figure %s %.2f (want %s)", what, got, target)
	if chaos.IsFullSize && !meetsTarget {
		t.Errorf("%s is %.2f, want %s", what, got, target)
	}
}

func testWorkerBodiesAreStreamed(w harness.WorkerCluster, chaos harness.Chaos) {
	size, responseWritten := int64(chaos.ChooseSize(60, 200))*1e6, make(chan struct{}, 1)
	w.StartWorker(dialin.Config{
		URL:  w.RoundRobinURLs(0),
		Name: "bulk",
		Sync: func(x *dialin.Exchange) {
			if x.Path == "slow" {
				_, _ = x.Write(make([]byte, 50e6))
				responseWritten <- struct{}{}
			}
			harness.EchoHandler(x)
		},
	})
	pids := []int{w.Cluster.PID("edge-0"), w.Cluster.PID("edge-1")}
	peakMiBBefore := []float64{peakMemoryMiB(w.T, pids[0], true), peakMemoryMiB(w.T, pids[1], true)}
	requestBody, responseHash := harness.NewPatternReader(size), sha256.New()
	resp := w.Post(1, "/function/bulk/", requestBody)
	copied, err := io.Copy(responseHash, resp.Body)
	_ = resp.Body.Close()
	if err != nil || !slices.Equal(responseHash.Sum(nil), requestBody.Hash.Sum(nil)) {
		w.T.Errorf("%d of %d bytes came back: %v", copied, size, err)
	}
	medianLatency := func() time.Duration {
		var latencies []time.Duration
		for range 300 {
			start := time.Now()
			w.ExpectStatus(0, http.MethodGet, "/function/bulk/", nil, 200)
			latencies = append(latencies, time.Since(start))
		}
		return testkit.Percentile(latencies, 50)
	}
	baseline := medianLatency()
	unreadResponse := w.Post(0, "/function/bulk/slow", nil) // this response is not read yet
	defer unreadResponse.Body.Close()
	harness.Receive(w.T, responseWritten)
	ratio := float64(medianLatency()) / float64(baseline)
	checkMeasurement(chaos, w.T, "workers_beside_a_slow_caller", ratio, "≤ 2", ratio <= 2)
	if copied, err := io.Copy(io.Discard, unreadResponse.Body); copied != 50e6 || err != nil {
		w.T.Errorf("the slow caller got %d bytes: %v", copied, err)
	}
	for i, pid := range pids {
		growthMiB := peakMemoryMiB(w.T, pid, false) - peakMiBBefore[i]
		w.T.Logf("figure workers_bodies_mib %.1f (want ≤ 32)", growthMiB)
		if growthMiB > 32 && !harness.RaceEnabled() {
			w.T.Errorf("edge %d took %.1f MiB more", i, growthMiB)
		}
	}
}

func testWorkerThroughput(w harness.WorkerCluster, chaos harness.Chaos, respBody []byte, httpCalls *atomic.Int64) {
	var workerCalls atomic.Int64
	w.StartWorker(dialin.Config{
		URL:           w.RoundRobinURLs(0),
		Name:          "dials",
		Configuration: `{"numberParallelRequest":32,"numberParallelRequestPerPod":32}`,
		Sync:          func(x *dialin.Exchange) { workerCalls.Add(1); _, _ = x.Write(respBody) },
		Async:         func(dialin.Call) int { workerCalls.Add(1); return 200 },
	})
	variants := []struct {
		edge          int
		path          string
		status        int
		handledCalls  *atomic.Int64
		totalDuration time.Duration
	}{
		{0, "/function/listens/", 200, httpCalls, 0}, {0, "/function/dials/", 200, &workerCalls, 0},
		{1, "/function/dials/", 200, &workerCalls, 0},
		{0, "/async-function/listens/", 202, httpCalls, 0}, {0, "/async-function/dials/", 202, &workerCalls, 0},
	}
	for range chaos.ChooseSize(1, 5) { // alternate, because noise from other processes lasts for seconds
		for i := range variants {
			c := &variants[i]
			start, handledBefore := time.Now(), c.handledCalls.Load()
			calls := callDuring(32, chaos.ChooseSize(300, 4000), func(int) {
				if status, body, err := w.Cluster.Get(c.edge, c.path); status != c.status {
					w.T.Errorf("GET %s = %d %s, %v, want %d", c.path, status, body, err, c.status)
				}
			}, func() {})
			// A timeout only makes the measured time longer.
			_ = testkit.Poll(w.T.Context(), harness.WorkerTimeout-time.Since(start), time.Millisecond, func() error {
				if c.handledCalls.Load()-handledBefore < int64(calls) {
					return harness.ErrConditionNotMet
				}
				return nil
			})
			c.totalDuration += time.Since(start)
		}
	}
	for _, f := range []struct {
		name                       string
		workerVariant, httpVariant int
		target                     float64
	}{{"workers_sync_near", 1, 0, 0.5}, {"workers_sync_far", 2, 0, 1.0 / 3}, {"workers_async", 4, 3, 0.8}} {
		ratio := float64(variants[f.httpVariant].totalDuration) / float64(variants[f.workerVariant].totalDuration)
		checkMeasurement(chaos, w.T, f.name, ratio, fmt.Sprintf("≥ %.2f", f.target), ratio >= f.target)
	}
}

func testManyWorkers(w harness.WorkerCluster, chaos harness.Chaos) {
	const functions = 50
	var events atomic.Int64
	connectWorkers := func(count int, edges ...int) {
		var workers []*dialin.Worker
		for i := range count {
			workers = append(workers, w.DialWorker(dialin.Config{
				URL:           w.RoundRobinURLs(edges...),
				Name:          fmt.Sprint("crowd-", i%functions),
				Configuration: `{"subscribeEvents":["roll"]}`,
				Pause:         time.Duration(chaos.ChooseSize(100, 5000)) * time.Millisecond,
				Event: func(dialin.Call) {
					events.Add(1)
				},
			}))
		}
		for _, worker := range workers {
			w.WaitForWorker(worker, "the worker is registered", func(h dialin.History) bool { return h.Connected })
		}
	}
	idleWorkerCount := chaos.ChooseSize(200, 5000)
	movingWorkerCount := chaos.ChooseSize(50, 1000)
	pid := w.Cluster.PID("edge-2")
	residentMiBBefore := harness.ResidentMiB(w.T, pid)
	connectWorkers(idleWorkerCount, 2)
	window, cpuBefore := time.Duration(chaos.ChooseSize(1, 30))*time.Second, harness.MustCPUTime(w.T, []int{pid})
	harness.Sleep(window)
	percent := 100 * float64(harness.MustCPUTime(w.T, []int{pid})-cpuBefore) / float64(window)
	checkMeasurement(chaos, w.T, "workers_idle_percent", percent, "≤ 5", percent <= 5)
	kibPerWorker := (harness.ResidentMiB(w.T, pid) - residentMiBBefore) * 1024 / float64(idleWorkerCount)
	checkMeasurement(chaos, w.T, "workers_idle_kib", kibPerWorker, "≤ 64", kibPerWorker <= 64)

	connectWorkers(movingWorkerCount, 1, 0)
	var mu sync.Mutex
	var maxLatency time.Duration
	callDuring(2, 1, func(int) {
		defer harness.Sleep(10 * time.Millisecond)
		start := time.Now()
		if status, body, err := w.Cluster.Get(0, "/function/listens/"); status != 200 {
			w.T.Errorf("a warm call: %d %s %v", status, body, err)
		}
		mu.Lock()
		defer mu.Unlock()
		maxLatency = max(maxLatency, time.Since(start))
	}, func() {
		start := time.Now()
		w.Cluster.Signal("edge-1", syscall.SIGKILL)
		w.Cluster.Eventually(harness.WorkerTimeout, "the workers are at another edge", func() error {
			if count, err := harness.SumEdgeMetric(w.Cluster, "slimfaas_edge_workers"); int(count) < movingWorkerCount {
				return fmt.Errorf("%v workers %w", count, err)
			}
			return nil
		})
		for i := range functions {
			w.WaitForReadyWorkers(fmt.Sprint("crowd-", i), harness.Exactly((idleWorkerCount+movingWorkerCount)/functions))
		}
		w.ExpectStatus(0, http.MethodPost, "/publish-event/roll/", nil, http.StatusNoContent)
		w.Cluster.Eventually(harness.WorkerTimeout, "every worker is called", func() error {
			if got := int(events.Load()); got != idleWorkerCount+movingWorkerCount {
				return fmt.Errorf("%d of %d", got, idleWorkerCount+movingWorkerCount)
			}
			return nil
		})
		chaos.CheckDuration(w.T, "workers_crowd_back", time.Since(start), 10*time.Second)
	})
	chaos.CheckDuration(w.T, "workers_crowd_warm_call", maxLatency, time.Second)
}
