package faults

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestChaosWorkers injects faults into a stack with three edges while workers are being called. Kills must lose no
// async call, of 20,000 in a full run. Graceful stops must fail no sync call, and move a worker within 200 ms.
func TestChaosWorkers(t *testing.T) {
	harness.TimedParallel(t)
	w := harness.WorkerCluster{T: t, Cluster: cluster.Start(t, cluster.Options{Edges: 3, Scalers: 2, Functions: "  {}"})}
	t.Run("orderly stops", func(t *testing.T) { testWorkersSurviveEdgeRestarts(w.With(t), harness.NewChaos(t)) })
	t.Run("kills", func(t *testing.T) { testWorkersSurviveKills(w.With(t), harness.NewChaos(t)) })
	t.Run("no scaler", func(t *testing.T) { testWorkersWithoutScalers(w.With(t)) })
}

// An edge that shuts down cannot wait forever for a call that its worker has deferred with 202. The call must
// not be repeated, and its result must be accepted by the worker's next edge.
func TestDeferredWorkerCallSurvivesEdgeDrain(t *testing.T) {
	harness.LimitedParallel(t)
	w := harness.WorkerCluster{
		T: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues:    1,
			Edges:     2,
			Functions: "  {}",
			Env:       []string{"EDGE_DRAIN=1s"},
		}),
	}
	calls := make(chan dialin.Call, 10)
	worker := w.StartWorker(dialin.Config{
		URL:           w.RoundRobinURLs(1, 0),
		Name:          "slow",
		Configuration: harness.WorkerConfig(`{"DefaultAsync":{"TimeoutRetries":[0]}}`),
		Async:         func(c dialin.Call) int { calls <- c; return 202 },
	})
	id := w.Enqueue(0, "slow/", nil)
	harness.Receive(t, calls)
	harness.RestartEdge(w.Cluster, slices.Index([]string{w.WorkerURL(0), w.WorkerURL(1)}, worker.History().URL))
	w.WaitForWorker(worker, "the worker has moved", harness.HasReconnected)
	harness.Must(t, worker.Callback(id, 200))
	if s := w.WaitForCallState(id, "Succeeded"); s.Tries != 1 || len(calls) > 0 {
		t.Errorf("the call was repeated: %+v", s)
	}
}

// callDuring runs call from several goroutines, with an increasing number, until injectFaults has returned
// and at least minCalls calls have been made. It returns the number of calls.
func callDuring(callers, minCalls int, call func(number int), injectFaults func()) (callCount int) {
	var number atomic.Int64
	var faultsDone atomic.Bool
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for !faultsDone.Load() || number.Load() < int64(minCalls) {
				call(int(number.Add(1)))
			}
		})
	}
	defer func() {
		faultsDone.Store(true)
		wg.Wait()
		callCount = int(number.Load())
	}()
	injectFaults()
	return 0
}

func testWorkersSurviveEdgeRestarts(w harness.WorkerCluster, chaos harness.Chaos) {
	var workers []*dialin.Worker
	for i := range 4 {
		url := w.RoundRobinURLs(i%3, (i+1)%3, (i+2)%3)
		worker := w.StartWorker(dialin.Config{URL: url, Name: "steady", Sync: harness.EchoHandler, Pause: 5 * time.Second})
		workers = append(workers, worker)
	}
	// Imitate a load balancer, which sends no new calls to an edge that is shutting down.
	var edgeInUse [3]sync.RWMutex
	callCount := callDuring(8, chaos.ChooseSize(500, 20_000), func(number int) {
		edge := number % 3
		for !edgeInUse[edge].TryRLock() {
			edge = (edge + 1) % 3
		}
		defer edgeInUse[edge].RUnlock()
		body := []byte(strconv.Itoa(number))
		if number%4 == 0 {
			body = slices.Repeat(body, 20_000) // too large to be sent together with the header
		}
		status, respBody, err := w.Cluster.Do(edge, http.MethodPost, "/function/steady/", nil, body)
		if status != 200 || string(respBody) != string(body) {
			w.T.Errorf("call %d at edge %d: %d %.300s %v", number, edge, status, respBody, err)
		}
	}, func() {
		for round := range chaos.ChooseSize(3, 18) {
			func() {
				edgeInUse[round%3].Lock()
				defer edgeInUse[round%3].Unlock()
				harness.RestartEdge(w.Cluster, round%3)
			}()
			w.WaitForReadyWorkers("steady", harness.Exactly(4))
		}
	})
	var reconnectDelays []time.Duration
	for _, worker := range workers {
		h := worker.History()
		reconnectDelays = append(reconnectDelays, h.Gaps...)
		if len(h.Gaps) == 0 || slices.Contains(h.Closes, websocket.CloseAbnormalClosure) {
			w.T.Errorf("a worker was not closed with code 1001: %+v", h)
		}
	}
	w.T.Logf("%d calls, %d moves", callCount, len(reconnectDelays))
	chaos.CheckDuration(w.T, "workers_move_p50", testkit.Percentile(reconnectDelays, 50), 200*time.Millisecond)
	chaos.CheckDuration(w.T, "workers_move_max", testkit.Percentile(reconnectDelays, 100), time.Second)
}

func testWorkersSurviveKills(w harness.WorkerCluster, chaos harness.Chaos) {
	const concurrency = 20
	var mu sync.Mutex
	executionsByID, acceptedIDs := map[string]int{}, map[string]bool{}
	var workers []*dialin.Worker
	for i := range 10 {
		workers = append(workers, w.StartWorker(dialin.Config{
			URL:  w.RoundRobinURLs(i%3, (i+1)%3, (i+2)%3),
			Name: "tough",
			Configuration: harness.WorkerConfig(`{"DefaultAsync":{"TimeoutRetries":[1,1,1,1,1,1,1,1]}}`,
				fmt.Sprintf(`"numberParallelRequest":%d`, concurrency)),
			Async: func(c dialin.Call) int {
				harness.Sleep(5 * time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				executionsByID[c.ElementID]++
				return 200
			},
		}))
	}
	interruptions := 0 // faults that can interrupt calls
	randomEdge := func() string { return fmt.Sprintf("edge-%d", chaos.IntN(3)) }
	signalIfRunning := func(sig syscall.Signal, names ...string) {
		for _, name := range names {
			if pid := w.Cluster.PID(name); pid != 0 {
				_ = syscall.Kill(pid, sig) // it may not have restarted since the last fault
			}
		}
	}
	faults := []func(){
		func() { interruptions++; signalIfRunning(syscall.SIGKILL, randomEdge()) },
		func() { interruptions++; workers[chaos.IntN(len(workers))].Drop() },
		func() {
			interruptions++
			signalIfRunning(syscall.SIGKILL, harness.WaitForHealthyQueue(w.Cluster, harness.WorkerTimeout).GetLeader())
		},
		func() { signalIfRunning(syscall.SIGTERM, randomEdge()) },
		func() { signalIfRunning(syscall.SIGKILL, "scaler-0", "scaler-1") },
	}
	callDuring(16, chaos.ChooseSize(500, 20_000), func(number int) {
		defer harness.Sleep(40 * time.Millisecond)
		status, header, _, _ := w.Cluster.Send(number%3, http.MethodPost, "/async-function/tough/", nil, nil)
		if status == http.StatusAccepted {
			mu.Lock()
			defer mu.Unlock()
			acceptedIDs[header.Get("SlimFaas-Element-Id")] = true
		}
	}, func() {
		for round := range chaos.ChooseSize(5, 35) {
			faults[round%len(faults)]()
			harness.Sleep(2 * time.Second)
		}
	})
	w.Cluster.Eventually(2*harness.WorkerTimeout, "every call has succeeded", func() error {
		for _, listPath := range []string{"/async-calls?function=tough", "/dead-letters/tough"} {
			var unfinished []json.RawMessage
			if _, body, err := w.Cluster.Get(0, listPath); err != nil || json.Unmarshal(body, &unfinished) != nil ||
				len(unfinished) > 0 {
				return fmt.Errorf("%s: %.300s %w", listPath, body, err)
			}
		}
		return nil
	})
	w.Cluster.WaitForAgreement(harness.WorkerTimeout)
	w.WaitForReadyWorkers("tough", harness.Exactly(len(workers)))
	mu.Lock()
	defer mu.Unlock()
	repeatedExecutions := 0
	for id := range acceptedIDs {
		repeatedExecutions += executionsByID[id] - 1
		if executionsByID[id] == 0 {
			w.T.Errorf("call %s never ran", id)
		}
	}
	w.T.Logf("%d calls, %d repeats, %d kills", len(acceptedIDs), repeatedExecutions, interruptions)
	if repeatedExecutions > interruptions*concurrency || len(acceptedIDs) == 0 {
		w.T.Errorf("%d of %d calls ran again, and %d kills can interrupt only %d each",
			repeatedExecutions, len(acceptedIDs), interruptions, concurrency)
	}
}

// testWorkersWithoutScalers checks that, without a scaler, connected workers still get calls and new workers
// are asked to try again later.
func testWorkersWithoutScalers(w harness.WorkerCluster) {
	w.StartWorker(dialin.Config{
		URL:  w.RoundRobinURLs(0),
		Name: "warm",
		Sync: harness.EchoHandler,
		Async: func(
			dialin.Call,
		) int {
			return 200
		},
	})
	w.Cluster.Eventually(harness.WorkerTimeout, "both scalers run", func() error {
		if w.Cluster.PID("scaler-0") == 0 || w.Cluster.PID("scaler-1") == 0 {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	resumeFirst, resumeSecond := w.Cluster.Pause("scaler-0"), w.Cluster.Pause("scaler-1")
	resume := func() { resumeFirst(); resumeSecond() }
	defer resume()
	lateWorker := w.DialWorker(dialin.Config{URL: w.RoundRobinURLs(1), Name: "warm", Sync: harness.EchoHandler})
	h := w.WaitForWorker(lateWorker, "it gets a response", func(h dialin.History) bool {
		return len(h.Closes)+h.Registered > 0
	})
	if h.Registered > 0 || h.Refusal != "" || h.Closes[0] != websocket.CloseTryAgainLater {
		w.T.Errorf("without scalers a new worker has %+v", h)
	}
	for edge := range 3 {
		w.ExpectStatus(edge, http.MethodGet, "/function/warm/", nil, 200)
		w.WaitForCallState(w.Enqueue(edge, "warm/", nil), "Succeeded")
	}
	resume()
	w.WaitForRegistration(lateWorker)
	w.WaitForReadyWorkers("warm", harness.Exactly(2))
}
