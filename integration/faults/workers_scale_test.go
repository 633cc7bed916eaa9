package integration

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

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestChaosWorkersAtScale measures the memory, throughput and idle cost of workers. Time limits are enforced
// only at full size.
func TestChaosWorkersAtScale(t *testing.T) {
	LimitedParallel(t)
	var httpCalls atomic.Int64
	kilobyte := make([]byte, 1<<10)
	httpFunction := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		httpCalls.Add(1)
		_, _ = w.Write(kilobyte)
	}))
	defer httpFunction.Close()
	w := WorkerCluster{t, cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 3, Env: []string{"EDGE_EVENT_LOOP=false"},
		Functions: NewRecords(t).functionsYAML(Function{name: "listens", debugURL: httpFunction.URL, annotations: map[string]string{
			"NumberParallelRequest": "32", "NumberParallelRequestPerPod": "32",
		}}),
	})}
	t.Run("bodies", func(t *testing.T) { testWorkerBodiesAreStreamed(w.with(t), NewChaos(t)) })
	t.Run("speed", func(t *testing.T) { testWorkerThroughput(w.with(t), NewChaos(t), kilobyte, &httpCalls) })
	t.Run("many workers", func(t *testing.T) { testManyWorkers(w.with(t), NewChaos(t)) })
}

// checkMeasurement logs a measurement and its target. If ok is false, the test fails, but only in a full-size
// run.
func (chaos Chaos) checkMeasurement(t *testing.T, what string, got float64, bar string, ok bool) {
	t.Helper()
	t.Logf("figure %s %.2f (want %s)", what, got, bar)
	if chaos.full && !ok {
		t.Errorf("%s is %.2f, want %s", what, got, bar)
	}
}

// post sends a POST request to an edge and returns the response with its body unread.
func (w WorkerCluster) post(edge int, path string, body io.Reader) *http.Response {
	w.t.Helper()
	request, err := http.NewRequestWithContext(w.t.Context(), http.MethodPost, w.c.URL(edge)+path, body)
	must(w.t, err)
	resp, err := cluster.Client.Do(request)
	must(w.t, err)
	return resp
}

func testWorkerBodiesAreStreamed(w WorkerCluster, chaos Chaos) {
	size, written := int64(chaos.size(60, 200))*1e6, make(chan struct{}, 1)
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "bulk", Sync: func(x *dialin.Exchange) {
		if x.Path == "slow" {
			_, _ = x.Write(make([]byte, 50e6))
			written <- struct{}{}
		}
		echoHandler(x)
	}})
	pids := []int{w.c.PID("edge-0"), w.c.PID("edge-1")}
	before := []float64{peakMemoryMiB(w.t, pids[0], true), peakMemoryMiB(w.t, pids[1], true)}
	sent, got := NewPatternReader(size), sha256.New()
	resp := w.post(1, "/function/bulk/", sent)
	copied, err := io.Copy(got, resp.Body)
	_ = resp.Body.Close()
	if err != nil || !slices.Equal(got.Sum(nil), sent.sum.Sum(nil)) {
		w.t.Errorf("%d of %d bytes came back: %v", copied, size, err)
	}
	median := func() time.Duration {
		var all []time.Duration
		for range 300 {
			start := time.Now()
			w.wantStatus(0, http.MethodGet, "/function/bulk/", nil, 200)
			all = append(all, time.Since(start))
		}
		return testkit.Percentile(all, 50)
	}
	baseline := median()
	slow := w.post(0, "/function/bulk/slow", nil) // this response is not read yet
	defer slow.Body.Close()
	receive(w.t, written)
	ratio := float64(median()) / float64(baseline)
	chaos.checkMeasurement(w.t, "workers_beside_a_slow_caller", ratio, "≤ 2", ratio <= 2)
	if copied, err := io.Copy(io.Discard, slow.Body); copied != 50e6 || err != nil {
		w.t.Errorf("the slow caller got %d bytes: %v", copied, err)
	}
	for i, pid := range pids {
		more := peakMemoryMiB(w.t, pid, false) - before[i]
		w.t.Logf("figure workers_bodies_mib %.1f (want ≤ 32)", more)
		if more > 32 && !raceEnabled() {
			w.t.Errorf("edge %d took %.1f MiB more", i, more)
		}
	}
}

func testWorkerThroughput(w WorkerCluster, chaos Chaos, respBody []byte, httpCalls *atomic.Int64) {
	var workerCalls atomic.Int64
	w.startWorker(dialin.Config{
		URL: w.edgeURLs(0), Name: "dials", Configuration: `{"numberParallelRequest":32,"numberParallelRequestPerPod":32}`,
		Sync:  func(x *dialin.Exchange) { workerCalls.Add(1); _, _ = x.Write(respBody) },
		Async: func(dialin.Call) int { workerCalls.Add(1); return 200 },
	})
	contenders := []struct {
		edge   int
		path   string
		status int
		ran    *atomic.Int64
		took   time.Duration
	}{
		{0, "/function/listens/", 200, httpCalls, 0}, {0, "/function/dials/", 200, &workerCalls, 0},
		{1, "/function/dials/", 200, &workerCalls, 0},
		{0, "/async-function/listens/", 202, httpCalls, 0}, {0, "/async-function/dials/", 202, &workerCalls, 0},
	}
	for range chaos.size(1, 5) { // alternate, because noise from other processes lasts for seconds
		for i := range contenders {
			c := &contenders[i]
			start, before := time.Now(), c.ran.Load()
			calls := callDuring(32, chaos.size(300, 4000), func(int) {
				if status, body, err := w.c.Get(c.edge, c.path); status != c.status {
					w.t.Errorf("%s: %d %s %v", c.path, status, body, err)
				}
			}, func() {})
			// A timeout only makes the measured time longer.
			_ = testkit.Poll(w.t.Context(), workerTimeout-time.Since(start), time.Millisecond, func() error {
				if c.ran.Load()-before < int64(calls) {
					return errNotYet
				}
				return nil
			})
			c.took += time.Since(start)
		}
	}
	for _, f := range []struct {
		what       string
		ours, peer int
		target     float64
	}{{"workers_sync_near", 1, 0, 0.5}, {"workers_sync_far", 2, 0, 1.0 / 3}, {"workers_async", 4, 3, 0.8}} {
		ratio := float64(contenders[f.peer].took) / float64(contenders[f.ours].took)
		chaos.checkMeasurement(w.t, f.what, ratio, fmt.Sprintf("≥ %.2f", f.target), ratio >= f.target)
	}
}

func testManyWorkers(w WorkerCluster, chaos Chaos) {
	const functions = 50
	var events atomic.Int64
	join := func(count int, edges ...int) {
		var all []*dialin.Worker
		for i := range count {
			all = append(all, w.dialWorker(dialin.Config{
				URL: w.edgeURLs(edges...), Name: fmt.Sprint("crowd-", i%functions),
				Configuration: `{"subscribeEvents":["roll"]}`,
				Pause:         time.Duration(chaos.size(100, 5000)) * time.Millisecond, Event: func(dialin.Call) { events.Add(1) },
			}))
		}
		for _, worker := range all {
			w.waitForWorker(worker, "the worker is registered", func(h dialin.History) bool { return h.Connected })
		}
	}
	idle, moving, pid := chaos.size(200, 5000), chaos.size(50, 1000), w.c.PID("edge-2")
	before := residentMiB(w.t, pid)
	join(idle, 2)
	window, used := time.Duration(chaos.size(1, 30))*time.Second, mustCPUTime(w.t, []int{pid})
	Sleep(window)
	percent := 100 * float64(mustCPUTime(w.t, []int{pid})-used) / float64(window)
	chaos.checkMeasurement(w.t, "workers_idle_percent", percent, "≤ 5", percent <= 5)
	kibPerWorker := (residentMiB(w.t, pid) - before) * 1024 / float64(idle)
	chaos.checkMeasurement(w.t, "workers_idle_kib", kibPerWorker, "≤ 64", kibPerWorker <= 64)

	join(moving, 1, 0)
	var mu sync.Mutex
	var slowest time.Duration
	callDuring(2, 1, func(int) {
		defer Sleep(10 * time.Millisecond)
		start := time.Now()
		if status, body, err := w.c.Get(0, "/function/listens/"); status != 200 {
			w.t.Errorf("a warm call: %d %s %v", status, body, err)
		}
		mu.Lock()
		defer mu.Unlock()
		slowest = max(slowest, time.Since(start))
	}, func() {
		start := time.Now()
		w.c.Signal("edge-1", syscall.SIGKILL)
		w.c.Eventually(workerTimeout, "the workers are at another edge", func() error {
			if count, err := edgeMetric(w.c, "slimfaas_edge_workers"); int(count) < moving {
				return fmt.Errorf("%v workers %w", count, err)
			}
			return nil
		})
		for i := range functions {
			w.waitForReadyWorkers(fmt.Sprint("crowd-", i), exactly((idle+moving)/functions))
		}
		w.wantStatus(0, http.MethodPost, "/publish-event/roll/", nil, http.StatusNoContent)
		w.c.Eventually(workerTimeout, "every worker is called", func() error {
			if got := int(events.Load()); got != idle+moving {
				return fmt.Errorf("%d of %d", got, idle+moving)
			}
			return nil
		})
		chaos.checkDuration(w.t, "workers_crowd_back", time.Since(start), 10*time.Second)
	})
	chaos.checkDuration(w.t, "workers_crowd_warm_call", slowest, time.Second)
}
