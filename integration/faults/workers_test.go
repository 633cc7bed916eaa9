package integration

import (
	"context"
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

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestChaosWorkers injects faults into a stack with three edges while workers are being called.
func TestChaosWorkers(t *testing.T) {
	LimitedParallel(t)
	w := WorkerCluster{t, cluster.Start(t, cluster.Options{Edges: 3, Scalers: 2, Functions: "  {}"})}
	t.Run("orderly stops", func(t *testing.T) { testWorkersSurviveEdgeRestarts(w.with(t), NewChaos(t)) })
	t.Run("kills", func(t *testing.T) { testWorkersSurviveKills(w.with(t), NewChaos(t)) })
	t.Run("no scaler", func(t *testing.T) { testWorkersWithoutScalers(w.with(t)) })
}

// An edge that shuts down cannot wait forever for a call that its worker has deferred with 202. The call must
// not be repeated, and its result must be accepted by the worker's next edge.
func TestDeferredWorkerCallSurvivesEdgeDrain(t *testing.T) {
	LimitedParallel(t)
	w := WorkerCluster{t, cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 2, Functions: "  {}", Env: []string{"EDGE_DRAIN=1s"},
	})}
	calls := make(chan dialin.Call, 10)
	worker := w.startWorker(dialin.Config{
		URL: w.edgeURLs(1, 0), Name: "slow", Configuration: workerConfig(`{"DefaultAsync":{"TimeoutRetries":[0]}}`),
		Async: func(c dialin.Call) int { calls <- c; return 202 },
	})
	id := w.enqueue(0, "slow/", nil)
	receive(t, calls)
	restartEdge(w.c, slices.Index([]string{w.workerURL(0), w.workerURL(1)}, worker.History().URL))
	w.waitForWorker(worker, "the worker has moved", hasReconnected)
	must(t, worker.Callback(id, 200))
	if s := w.waitForCallState(id, "Succeeded"); s.Tries != 1 || len(calls) > 0 {
		t.Errorf("the call was repeated: %+v", s)
	}
}

// callDuring runs call from several goroutines, with an increasing number, until injectFaults has returned
// and at least minCalls calls have been made. It returns the number of calls.
func callDuring(callers, minCalls int, call func(number int), injectFaults func()) (total int) {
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
		total = int(number.Load())
	}()
	injectFaults()
	return 0
}

func testWorkersSurviveEdgeRestarts(w WorkerCluster, chaos Chaos) {
	var workers []*dialin.Worker
	for i := range 4 {
		url := w.edgeURLs(i%3, (i+1)%3, (i+2)%3)
		worker := w.startWorker(dialin.Config{URL: url, Name: "steady", Sync: echoHandler, Pause: 5 * time.Second})
		workers = append(workers, worker)
	}
	// Imitate a load balancer, which sends no new calls to an edge that is shutting down.
	var inUse [3]sync.RWMutex
	total := callDuring(8, chaos.size(500, 20_000), func(number int) {
		edge := number % 3
		for !inUse[edge].TryRLock() {
			edge = (edge + 1) % 3
		}
		defer inUse[edge].RUnlock()
		body := []byte(strconv.Itoa(number))
		if number%4 == 0 {
			body = slices.Repeat(body, 20_000) // too large to be sent together with the header
		}
		status, respBody, err := w.c.Do(edge, http.MethodPost, "/function/steady/", nil, body)
		if status != 200 || string(respBody) != string(body) {
			w.t.Errorf("call %d at edge %d: %d %.300s %v", number, edge, status, respBody, err)
		}
	}, func() {
		for round := range chaos.size(3, 18) {
			func() {
				inUse[round%3].Lock()
				defer inUse[round%3].Unlock()
				restartEdge(w.c, round%3)
			}()
			w.waitForReadyWorkers("steady", exactly(4))
		}
	})
	var gaps []time.Duration
	for _, worker := range workers {
		h := worker.History()
		gaps = append(gaps, h.Gaps...)
		if len(h.Gaps) == 0 || slices.Contains(h.Closes, websocket.CloseAbnormalClosure) {
			w.t.Errorf("a worker was not sent on with 1001: %+v", h)
		}
	}
	w.t.Logf("%d calls, %d moves", total, len(gaps))
	chaos.checkDuration(w.t, "workers_move_p50", testkit.Percentile(gaps, 50), 200*time.Millisecond)
	chaos.checkDuration(w.t, "workers_move_max", testkit.Percentile(gaps, 100), time.Second)
}

func testWorkersSurviveKills(w WorkerCluster, chaos Chaos) {
	const concurrency = 20
	var mu sync.Mutex
	runs, accepted := map[string]int{}, map[string]bool{}
	var workers []*dialin.Worker
	for i := range 10 {
		workers = append(workers, w.startWorker(dialin.Config{
			URL: w.edgeURLs(i%3, (i+1)%3, (i+2)%3), Name: "tough",
			Configuration: workerConfig(`{"DefaultAsync":{"TimeoutRetries":[1,1,1,1,1,1,1,1]}}`,
				fmt.Sprintf(`"numberParallelRequest":%d`, concurrency)),
			Async: func(c dialin.Call) int {
				Sleep(5 * time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				runs[c.ElementID]++
				return 200
			},
		}))
	}
	interruptions := 0 // faults that can interrupt calls
	edge := func() string { return fmt.Sprintf("edge-%d", chaos.IntN(3)) }
	signalIfRunning := func(sig syscall.Signal, names ...string) {
		for _, name := range names {
			if pid := w.c.PID(name); pid != 0 {
				_ = syscall.Kill(pid, sig) // it may not have restarted since the last fault
			}
		}
	}
	faults := []func(){
		func() { interruptions++; signalIfRunning(syscall.SIGKILL, edge()) },
		func() { interruptions++; workers[chaos.IntN(len(workers))].Drop() },
		func() {
			interruptions++
			signalIfRunning(syscall.SIGKILL, waitForHealthyQueue(w.c, workerTimeout).GetLeader())
		},
		func() { signalIfRunning(syscall.SIGTERM, edge()) },
		func() { signalIfRunning(syscall.SIGKILL, "scaler-0", "scaler-1") },
	}
	callDuring(16, chaos.size(500, 20_000), func(number int) {
		defer Sleep(40 * time.Millisecond)
		status, header, _, _ := w.c.Send(number%3, http.MethodPost, "/async-function/tough/", nil, nil)
		if status == http.StatusAccepted {
			mu.Lock()
			defer mu.Unlock()
			accepted[header.Get("SlimFaas-Element-Id")] = true
		}
	}, func() {
		for round := range chaos.size(5, 35) {
			faults[round%len(faults)]()
			Sleep(2 * time.Second)
		}
	})
	w.c.Eventually(2*workerTimeout, "every call has succeeded", func() error {
		for _, state := range []string{"/async-calls?function=tough", "/dead-letters/tough"} {
			var left []json.RawMessage
			if _, body, err := w.c.Get(0, state); err != nil || json.Unmarshal(body, &left) != nil || len(left) > 0 {
				return fmt.Errorf("%s: %.300s %w", state, body, err)
			}
		}
		return nil
	})
	w.c.Agreed(workerTimeout)
	w.waitForReadyWorkers("tough", exactly(len(workers)))
	mu.Lock()
	defer mu.Unlock()
	repeats := 0
	for id := range accepted {
		repeats += runs[id] - 1
		if runs[id] == 0 {
			w.t.Errorf("call %s never ran", id)
		}
	}
	w.t.Logf("%d calls, %d repeats, %d kills", len(accepted), repeats, interruptions)
	if repeats > interruptions*concurrency || len(accepted) == 0 {
		w.t.Errorf("%d of %d calls ran again, and %d kills can cut only %d each", repeats, len(accepted), interruptions, concurrency)
	}
}

// testWorkersWithoutScalers checks that, without a scaler, connected workers still get calls and new workers
// are asked to try again later.
func testWorkersWithoutScalers(w WorkerCluster) {
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "warm", Sync: echoHandler, Async: func(dialin.Call) int { return 200 }})
	w.c.Eventually(workerTimeout, "both scalers run", func() error {
		if w.c.PID("scaler-0") == 0 || w.c.PID("scaler-1") == 0 {
			return errNotYet
		}
		return nil
	})
	resumeFirst, resumeSecond := w.c.Pause("scaler-0"), w.c.Pause("scaler-1")
	resume := func() { resumeFirst(); resumeSecond() }
	defer resume()
	late := w.dialWorker(dialin.Config{URL: w.edgeURLs(1), Name: "warm", Sync: echoHandler})
	h := w.waitForWorker(late, "it gets a response", func(h dialin.History) bool { return len(h.Closes)+h.Registered > 0 })
	if h.Registered > 0 || h.Refusal != "" || h.Closes[0] != websocket.CloseTryAgainLater {
		w.t.Errorf("without scalers a new worker has %+v", h)
	}
	for edge := range 3 {
		w.wantStatus(edge, http.MethodGet, "/function/warm/", nil, 200)
		w.waitForCallState(w.enqueue(edge, "warm/", nil), "Succeeded")
	}
	resume()
	w.waitForRegistration(late)
	w.waitForReadyWorkers("warm", exactly(2))
}

// concurrencyGauge tracks the current and the peak number of concurrent calls.
type concurrencyGauge struct {
	mu            sync.Mutex
	current, peak int
}

func (t *concurrencyGauge) add(n int) (peak int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current += n
	t.peak = max(t.peak, t.current)
	return t.peak
}

// testWorkerConcurrencyLimits checks that the per-worker limit counts both sync and async calls, and that the
// per-function limit counts async calls.
func testWorkerConcurrencyLimits(w WorkerCluster) {
	var async concurrencyGauge
	var perWorker [3]concurrencyGauge
	var done atomic.Int64
	gate, release := context.WithCancel(w.t.Context())
	defer release()
	for i := range perWorker {
		work := func() {
			perWorker[i].add(1)
			defer perWorker[i].add(-1)
			<-gate.Done()
			Sleep(2 * time.Millisecond)
		}
		w.startWorker(dialin.Config{
			URL: w.edgeURLs(i), Name: "limited",
			Configuration: `{"numberParallelRequest":10,"numberParallelRequestPerPod":4}`,
			Sync:          func(*dialin.Exchange) { work() },
			Async: func(dialin.Call) int {
				defer done.Add(1)
				async.add(1)
				defer async.add(-1)
				work()
				return 200
			},
		})
	}
	w.waitForReadyWorkers("limited", exactly(3))
	calls := NewChaos(w.t).size(100, 1000)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer release()
	send := func(route string, want int) {
		for i := range calls {
			wg.Go(func() {
				if status, body, err := w.c.Do(i%3, http.MethodPost, route+"/limited/", nil, nil); status != want {
					w.t.Errorf("%s: %d %s %v", route, status, body, err)
				}
			})
		}
	}
	waitUntil := func(what string, cond func() bool) {
		w.c.Eventually(workerTimeout, what, func() error {
			if !cond() {
				return errNotYet
			}
			return nil
		})
	}
	send("/async-function", http.StatusAccepted)
	waitUntil("the function's limit is reached", func() bool { return async.add(0) >= 10 })
	send("/function", http.StatusOK)
	waitUntil("each worker's limit is reached", func() bool {
		return min(perWorker[0].add(0), perWorker[1].add(0), perWorker[2].add(0)) >= 4
	})
	release()
	waitUntil("all async calls have run", func() bool { return done.Load() >= int64(calls) })
	wg.Wait()
	if peak := max(perWorker[0].add(0), perWorker[1].add(0), perWorker[2].add(0)); peak != 4 || async.add(0) != 10 {
		w.t.Errorf("a worker had %d calls at once, and all had %d async calls", peak, async.add(0))
	}
}

// startWorkerPair starts a worker that holds one async call until release is called, and then a second
// worker. It returns the first worker, the held call's id, and a count of the first worker's calls.
func (w WorkerCluster) startWorkerPair(name string) (first *dialin.Worker, id string, release func(), firstCalls *atomic.Int64) {
	held, release := context.WithCancel(w.t.Context())
	entered, firstCalls := make(chan struct{}, 10), &atomic.Int64{}
	first = w.startWorker(dialin.Config{
		URL: w.edgeURLs(0), Name: name, Pause: time.Hour, Sync: func(*dialin.Exchange) { firstCalls.Add(1) },
		Async: func(dialin.Call) int {
			firstCalls.Add(1)
			entered <- struct{}{}
			<-held.Done()
			return 200
		},
	})
	id = w.enqueue(1, name+"/", nil)
	receive(w.t, entered)
	w.startWorker(dialin.Config{URL: w.edgeURLs(1), Name: name, Sync: echoHandler, Async: func(dialin.Call) int { return 201 }})
	w.waitForReadyWorkers(name, exactly(2))
	return first, id, release, firstCalls
}

// testBlockedWorker checks that a worker whose process is blocked keeps its call and its connection, and gets
// no new calls.
func testBlockedWorker(w WorkerCluster) {
	first, id, release, firstCalls := w.startWorkerPair("blocked")
	first.Blocked.Lock()
	unblock := sync.OnceFunc(first.Blocked.Unlock)
	defer unblock()
	deadline := time.Now().Add(time.Duration(NewChaos(w.t).size(14, 60)) * time.Second) // longer than the timeout for a dead connection
	w.waitForReadyWorkers("blocked", exactly(1))
	for edge := 0; edge < 3 || time.Now().Before(deadline); edge++ {
		w.wantStatus(edge%3, http.MethodPost, "/function/blocked/", nil, 200)
		w.waitForCallState(w.enqueue(edge%3, "blocked/", nil), "Succeeded")
		Sleep(250 * time.Millisecond)
	}
	unblock()
	release()
	w.waitForReadyWorkers("blocked", exactly(2))
	if s := w.waitForCallState(id, "Succeeded"); s.Tries != 1 || firstCalls.Load() != 1 || first.History().Registered != 1 {
		w.t.Errorf("the call is %+v, and its worker got %d calls: %+v", s, firstCalls.Load(), first.History())
	}
}

// testWorkerPacketLoss drops every packet of a worker's connection. Its call must move to the other worker.
func testWorkerPacketLoss(w WorkerCluster) {
	first, id, release, _ := w.startWorkerPair("cut")
	defer release()
	raw, err := first.Socket().SyscallConn()
	must(w.t, err)
	start := time.Now()
	must(w.t, raw.Control(func(fd uintptr) {
		drop := []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K}}
		must(w.t, syscall.AttachLsf(int(fd), drop)) //nolint:staticcheck // a filter of one instruction needs no library
	}))
	if s := w.waitForCallState(id, "Succeeded"); *s.LastStatus != 201 {
		w.t.Errorf("the call is %+v", s)
	}
	NewChaos(w.t).checkDuration(w.t, "workers_cut_off", time.Since(start), 20*time.Second)
}
