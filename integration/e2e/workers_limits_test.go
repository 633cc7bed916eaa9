package e2e

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/testnet"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// concurrencyGauge tracks the current and the peak number of concurrent calls.
type concurrencyGauge struct {
	mu            sync.Mutex
	current, peak int
}

func (g *concurrencyGauge) add(n int) (peak int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.current += n
	g.peak = max(g.peak, g.current)
	return g.peak
}

// testWorkerConcurrencyLimits checks that the per-worker limit counts both sync and async calls, and that the
// per-function limit counts async calls.
func testWorkerConcurrencyLimits(w harness.WorkerCluster) {
	var asyncGauge concurrencyGauge
	var workerGauges [3]concurrencyGauge
	var finishedAsyncCalls atomic.Int64
	blockedUntil, release := context.WithCancel(w.T.Context())
	defer release()
	for i := range workerGauges {
		work := func() {
			workerGauges[i].add(1)
			defer workerGauges[i].add(-1)
			<-blockedUntil.Done()
			harness.Sleep(2 * time.Millisecond)
		}
		w.StartWorker(dialin.Config{
			URL:           w.RoundRobinURLs(i),
			Name:          "limited",
			Configuration: `{"numberParallelRequest":10,"numberParallelRequestPerPod":4}`,
			Sync:          func(*dialin.Exchange) { work() },
			Async: func(dialin.Call) int {
				defer finishedAsyncCalls.Add(1)
				asyncGauge.add(1)
				defer asyncGauge.add(-1)
				work()
				return 200
			},
		})
	}
	w.WaitForReadyWorkers("limited", harness.Exactly(3))
	callCount := harness.NewChaos(w.T).ChooseSize(100, 1000)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer release()
	send := func(route string, want int) {
		for i := range callCount {
			wg.Go(func() {
				if status, body, err := w.Cluster.Do(i%3, http.MethodPost, route+"/limited/", nil, nil); status != want {
					w.T.Errorf("POST %s/limited/ = %d %s, %v, want %d", route, status, body, err, want)
				}
			})
		}
	}
	waitUntil := func(description string, cond func() bool) {
		w.Cluster.Eventually(harness.WorkerTimeout, description, func() error {
			if !cond() {
				return harness.ErrConditionNotMet
			}
			return nil
		})
	}
	send("/async-function", http.StatusAccepted)
	waitUntil("the function's limit is reached", func() bool { return asyncGauge.add(0) >= 10 })
	send("/function", http.StatusOK)
	waitUntil("each worker's limit is reached", func() bool {
		return min(workerGauges[0].add(0), workerGauges[1].add(0), workerGauges[2].add(0)) >= 4
	})
	release()
	waitUntil("all async calls have run", func() bool { return finishedAsyncCalls.Load() >= int64(callCount) })
	wg.Wait()
	if peak := max(workerGauges[0].add(0), workerGauges[1].add(0), workerGauges[2].add(0)); peak != 4 ||
		asyncGauge.add(0) != 10 {
		w.T.Errorf("a worker had %d calls at once, and all had %d async calls", peak, asyncGauge.add(0))
	}
}

// startWorkerPair starts a worker that blocks in one async call until release is called, and then a second
// worker. It returns the first worker, the blocked call's id, and a count of the first worker's calls.
func startWorkerPair(
	w harness.WorkerCluster, name string,
) (firstWorker *dialin.Worker, id string, release func(), firstWorkerCalls *atomic.Int64) {
	blockedUntil, release := context.WithCancel(w.T.Context())
	callStarted, firstWorkerCalls := make(chan struct{}, 10), &atomic.Int64{}
	firstWorker = w.StartWorker(dialin.Config{
		URL:   w.RoundRobinURLs(0),
		Name:  name,
		Pause: time.Hour,
		Sync:  func(*dialin.Exchange) { firstWorkerCalls.Add(1) },
		Async: func(dialin.Call) int {
			firstWorkerCalls.Add(1)
			callStarted <- struct{}{}
			<-blockedUntil.Done()
			return 200
		},
	})
	id = w.Enqueue(1, name+"/", nil)
	harness.Receive(w.T, callStarted)
	w.StartWorker(dialin.Config{
		URL:  w.RoundRobinURLs(1),
		Name: name,
		Sync: harness.EchoHandler,
		Async: func(
			dialin.Call,
		) int {
			return 201
		},
	})
	w.WaitForReadyWorkers(name, harness.Exactly(2))
	return firstWorker, id, release, firstWorkerCalls
}

// testBlockedWorker checks that a worker whose process is blocked keeps its call and its connection, and gets
// no new calls.
func testBlockedWorker(w harness.WorkerCluster) {
	firstWorker, id, release, firstWorkerCalls := startWorkerPair(w, "blocked")
	firstWorker.Blocked.Lock()
	unblock := sync.OnceFunc(firstWorker.Blocked.Unlock)
	defer unblock()
	// Stay blocked for longer than the edge's timeout for a dead connection.
	deadline := time.Now().Add(time.Duration(harness.NewChaos(w.T).ChooseSize(14, 60)) * time.Second)
	w.WaitForReadyWorkers("blocked", harness.Exactly(1))
	for edge := 0; edge < 3 || time.Now().Before(deadline); edge++ {
		w.ExpectStatus(edge%3, http.MethodPost, "/function/blocked/", nil, 200)
		w.WaitForCallState(w.Enqueue(edge%3, "blocked/", nil), "Succeeded")
		harness.Sleep(250 * time.Millisecond)
	}
	unblock()
	release()
	w.WaitForReadyWorkers("blocked", harness.Exactly(2))
	if s := w.WaitForCallState(id, "Succeeded"); s.Tries != 1 || firstWorkerCalls.Load() != 1 ||
		firstWorker.History().Registered != 1 {
		w.T.Errorf("the call is %+v, and its worker got %d calls: %+v", s, firstWorkerCalls.Load(), firstWorker.History())
	}
}

// testWorkerPacketLoss drops every packet of a worker's connection. Its call must move to the other worker.
func testWorkerPacketLoss(w harness.WorkerCluster) {
	firstWorker, id, release, _ := startWorkerPair(w, "cut")
	defer release()
	start := time.Now()
	_, err := testnet.DropIncoming(firstWorker.Socket())
	if errors.Is(err, syscall.EPERM) { // some kernels let only root filter a TCP socket
		testkit.NeedRoot(w.T)
	}
	harness.Must(w.T, err)
	if s := w.WaitForCallState(id, "Succeeded"); *s.LastStatus != 201 {
		w.T.Errorf("the call is %+v", s)
	}
	harness.NewChaos(w.T).CheckDuration(w.T, "workers_cut_off", time.Since(start), 20*time.Second)
}
