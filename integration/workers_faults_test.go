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
)

// TestChaosWorkers harms a stack with three edges while workers are called.
func TestChaosWorkers(t *testing.T) {
	inCompany(t)
	w := crew{t, cluster.Start(t, cluster.Options{Edges: 3, Scalers: 2, Functions: "  {}"})}
	t.Run("orderly stops", func(t *testing.T) { workersOutliveStops(w.with(t), newNemesis(t)) })
	t.Run("kills", func(t *testing.T) { workersOutliveKills(w.with(t), newNemesis(t)) })
	t.Run("no scaler", func(t *testing.T) { workersWithoutScalers(w.with(t)) })
}

// TestWorkersAtTheEndOfADrain: an edge that stops cannot wait for ever for a call that its worker has put off. The
// call is not repeated, and its result counts at the next edge.
func TestWorkersAtTheEndOfADrain(t *testing.T) {
	inCompany(t)
	w := crew{t, cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 2, Functions: "  {}", Env: []string{"EDGE_DRAIN=1s"},
	})}
	calls := make(chan dialin.Call, 10)
	one := w.start(dialin.Config{
		URL: w.at(1, 0), Name: "slow", Configuration: inner(`{"DefaultAsync":{"TimeoutRetries":[0]}}`),
		Async: func(c dialin.Call) int { calls <- c; return 202 },
	})
	id := w.enqueue(0, "slow/", nil)
	next(t, calls)
	endEdge(w.c, slices.Index([]string{w.url(0), w.url(1)}, one.History().URL))
	w.until(one, "the worker has moved", moved)
	must(t, one.Callback(id, 200))
	if s := w.reaches(id, "Succeeded"); s.Tries != 1 || len(calls) > 0 {
		t.Errorf("the call was repeated: %+v", s)
	}
}

// rounds runs call from several goroutines, with a number that counts up, until harm has returned and call has run at
// least so often.
func rounds(callers, least int, call func(number int), harm func()) (total int) {
	var number atomic.Int64
	var harmed atomic.Bool
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for !harmed.Load() || number.Load() < int64(least) {
				call(int(number.Add(1)))
			}
		})
	}
	defer func() {
		harmed.Store(true)
		all.Wait()
		total = int(number.Load())
	}()
	harm()
	return 0
}

func workersOutliveStops(w crew, n nemesis) {
	var workers []*dialin.Worker
	for i := range 4 {
		url := w.at(i%3, (i+1)%3, (i+2)%3)
		one := w.start(dialin.Config{URL: url, Name: "steady", Sync: echoing, Pause: 5 * time.Second})
		workers = append(workers, one)
	}
	// A balancer sends an edge that stops no new calls.
	var inUse [3]sync.RWMutex
	total := rounds(8, n.runs(500, 20_000), func(number int) {
		edge := number % 3
		for !inUse[edge].TryRLock() {
			edge = (edge + 1) % 3
		}
		defer inUse[edge].RUnlock()
		body := []byte(strconv.Itoa(number))
		if number%4 == 0 {
			body = slices.Repeat(body, 20_000) // such a body does not travel with its head
		}
		status, answer, err := w.c.Do(edge, http.MethodPost, "/function/steady/", nil, body)
		if status != 200 || string(answer) != string(body) {
			w.t.Errorf("call %d at edge %d: %d %.300s %v", number, edge, status, answer, err)
		}
	}, func() {
		for round := range n.runs(3, 18) {
			func() {
				inUse[round%3].Lock()
				defer inUse[round%3].Unlock()
				endEdge(w.c, round%3)
			}()
			w.ready("steady", just(4))
		}
	})
	var gaps []time.Duration
	for _, one := range workers {
		h := one.History()
		gaps = append(gaps, h.Gaps...)
		if len(h.Gaps) == 0 || slices.Contains(h.Closes, websocket.CloseAbnormalClosure) {
			w.t.Errorf("a worker was not sent on with 1001: %+v", h)
		}
	}
	w.t.Logf("%d calls, %d moves", total, len(gaps))
	n.atMost(w.t, "workers_move_p50", percentile(gaps, 50), 200*time.Millisecond)
	n.atMost(w.t, "workers_move_max", percentile(gaps, 100), time.Second)
}

func workersOutliveKills(w crew, n nemesis) {
	const atOnce = 20
	var mu sync.Mutex
	runs, accepted := map[string]int{}, map[string]bool{}
	var workers []*dialin.Worker
	for i := range 10 {
		workers = append(workers, w.start(dialin.Config{
			URL: w.at(i%3, (i+1)%3, (i+2)%3), Name: "tough",
			Configuration: inner(`{"DefaultAsync":{"TimeoutRetries":[1,1,1,1,1,1,1,1]}}`,
				fmt.Sprintf(`"numberParallelRequest":%d`, atOnce)),
			Async: func(c dialin.Call) int {
				pace(5 * time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				runs[c.ElementID]++
				return 200
			},
		}))
	}
	cuts := 0 // blows that can cut a call
	edge := func() string { return fmt.Sprintf("edge-%d", n.IntN(3)) }
	strike := func(sig syscall.Signal, names ...string) {
		for _, name := range names {
			if pid := w.c.PID(name); pid != 0 {
				_ = syscall.Kill(pid, sig) // the process may not be back from the last blow
			}
		}
	}
	blows := []func(){
		func() { cuts++; strike(syscall.SIGKILL, edge()) },
		func() { cuts++; workers[n.IntN(len(workers))].Drop() },
		func() { cuts++; strike(syscall.SIGKILL, healthy(w.c, workerPatience).GetLeader()) },
		func() { strike(syscall.SIGTERM, edge()) },
		func() { strike(syscall.SIGKILL, "scaler-0", "scaler-1") },
	}
	rounds(16, n.runs(500, 20_000), func(number int) {
		defer pace(40 * time.Millisecond)
		status, header, _, _ := w.c.Send(number%3, http.MethodPost, "/async-function/tough/", nil, nil)
		if status == http.StatusAccepted {
			mu.Lock()
			defer mu.Unlock()
			accepted[header.Get("SlimFaas-Element-Id")] = true
		}
	}, func() {
		for round := range n.runs(5, 35) {
			blows[round%len(blows)]()
			pace(2 * time.Second)
		}
	})
	w.c.Eventually(2*workerPatience, "every call has succeeded", func() error {
		for _, state := range []string{"/async-calls?function=tough", "/dead-letters/tough"} {
			var left []json.RawMessage
			if _, body, err := w.c.Get(0, state); err != nil || json.Unmarshal(body, &left) != nil || len(left) > 0 {
				return fmt.Errorf("%s: %.300s %w", state, body, err)
			}
		}
		return nil
	})
	w.c.Agreed(workerPatience)
	w.ready("tough", just(len(workers)))
	mu.Lock()
	defer mu.Unlock()
	repeats := 0
	for id := range accepted {
		repeats += runs[id] - 1
		if runs[id] == 0 {
			w.t.Errorf("call %s never ran", id)
		}
	}
	w.t.Logf("%d calls, %d repeats, %d kills", len(accepted), repeats, cuts)
	if repeats > cuts*atOnce || len(accepted) == 0 {
		w.t.Errorf("%d of %d calls ran again, and %d kills can cut only %d each", repeats, len(accepted), cuts, atOnce)
	}
}

// workersWithoutScalers: connected workers are called, and who comes is told to try again.
func workersWithoutScalers(w crew) {
	w.start(dialin.Config{URL: w.at(0), Name: "warm", Sync: echoing, Async: func(dialin.Call) int { return 200 }})
	w.c.Eventually(workerPatience, "both scalers run", func() error {
		if w.c.PID("scaler-0") == 0 || w.c.PID("scaler-1") == 0 {
			return errNotYet
		}
		return nil
	})
	resumeFirst, resumeSecond := w.c.Pause("scaler-0"), w.c.Pause("scaler-1")
	resume := func() { resumeFirst(); resumeSecond() }
	defer resume()
	late := w.dial(dialin.Config{URL: w.at(1), Name: "warm", Sync: echoing})
	h := w.until(late, "it is answered", func(h dialin.History) bool { return len(h.Closes)+h.Registered > 0 })
	if h.Registered > 0 || h.Refusal != "" || h.Closes[0] != websocket.CloseTryAgainLater {
		w.t.Errorf("without scalers a new worker has %+v", h)
	}
	for edge := range 3 {
		w.want(edge, http.MethodGet, "/function/warm/", nil, 200)
		w.reaches(w.enqueue(edge, "warm/", nil), "Succeeded")
	}
	resume()
	w.answered(late)
	w.ready("warm", just(2))
}

// tally counts what runs at once.
type tally struct {
	mu        sync.Mutex
	now, most int
}

func (t *tally) add(n int) (most int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.now += n
	t.most = max(t.most, t.now)
	return t.most
}

// workerLimits: a worker's limit counts sync and async calls together, and the function's limit counts async calls.
func workerLimits(w crew) {
	var async tally
	var each [3]tally
	var done atomic.Int64
	reached, release := context.WithCancel(w.t.Context())
	defer release()
	for i := range each {
		work := func() {
			each[i].add(1)
			defer each[i].add(-1)
			<-reached.Done()
			pace(2 * time.Millisecond)
		}
		w.start(dialin.Config{
			URL: w.at(i), Name: "limited",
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
	w.ready("limited", just(3))
	calls := newNemesis(w.t).runs(100, 1000)
	var all sync.WaitGroup
	defer all.Wait()
	defer release()
	send := func(route string, want int) {
		for i := range calls {
			all.Go(func() {
				if status, body, err := w.c.Do(i%3, http.MethodPost, route+"/limited/", nil, nil); status != want {
					w.t.Errorf("%s: %d %s %v", route, status, body, err)
				}
			})
		}
	}
	holds := func(what string, is func() bool) {
		w.c.Eventually(workerPatience, what, func() error {
			if !is() {
				return errNotYet
			}
			return nil
		})
	}
	send("/async-function", http.StatusAccepted)
	holds("the function's limit is reached", func() bool { return async.add(0) >= 10 })
	send("/function", http.StatusOK)
	holds("each worker's limit is reached", func() bool {
		return min(each[0].add(0), each[1].add(0), each[2].add(0)) >= 4
	})
	release()
	holds("all async calls have run", func() bool { return done.Load() >= int64(calls) })
	all.Wait()
	if most := max(each[0].add(0), each[1].add(0), each[2].add(0)); most != 4 || async.add(0) != 10 {
		w.t.Errorf("a worker had %d calls at once, and all had %d async calls", most, async.add(0))
	}
}

// pair starts a worker that holds an async call until the test lets it go, and then a second worker.
func (w crew) pair(name string) (first *dialin.Worker, id string, release func(), firstGot *atomic.Int64) {
	held, release := context.WithCancel(w.t.Context())
	began, firstGot := make(chan struct{}, 10), &atomic.Int64{}
	first = w.start(dialin.Config{
		URL: w.at(0), Name: name, Pause: time.Hour, Sync: func(*dialin.Exchange) { firstGot.Add(1) },
		Async: func(dialin.Call) int {
			firstGot.Add(1)
			began <- struct{}{}
			<-held.Done()
			return 200
		},
	})
	id = w.enqueue(1, name+"/", nil)
	next(w.t, began)
	w.start(dialin.Config{URL: w.at(1), Name: name, Sync: echoing, Async: func(dialin.Call) int { return 201 }})
	w.ready(name, just(2))
	return first, id, release, firstGot
}

// workerBlocked: a worker whose process is blocked keeps its call and its connection, and gets nothing new.
func workerBlocked(w crew) {
	first, id, release, firstGot := w.pair("blocked")
	first.Blocked.Lock()
	unblock := sync.OnceFunc(first.Blocked.Unlock)
	defer unblock()
	until := time.Now().Add(time.Duration(newNemesis(w.t).runs(14, 60)) * time.Second) // longer than a cut
	w.ready("blocked", just(1))
	for edge := 0; edge < 3 || time.Now().Before(until); edge++ {
		w.want(edge%3, http.MethodPost, "/function/blocked/", nil, 200)
		w.reaches(w.enqueue(edge%3, "blocked/", nil), "Succeeded")
		pace(250 * time.Millisecond)
	}
	unblock()
	release()
	w.ready("blocked", just(2))
	if s := w.reaches(id, "Succeeded"); s.Tries != 1 || firstGot.Load() != 1 || first.History().Registered != 1 {
		w.t.Errorf("the call is %+v, and its worker got %d calls: %+v", s, firstGot.Load(), first.History())
	}
}

// workerCutOff: the worker's machine drops every packet of the connection.
func workerCutOff(w crew) {
	first, id, release, _ := w.pair("cut")
	defer release()
	raw, err := first.Socket().SyscallConn()
	must(w.t, err)
	began := time.Now()
	must(w.t, raw.Control(func(fd uintptr) {
		drop := []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K}}
		must(w.t, syscall.AttachLsf(int(fd), drop)) //nolint:staticcheck // a filter of one instruction needs no library
	}))
	if s := w.reaches(id, "Succeeded"); *s.LastStatus != 201 {
		w.t.Errorf("the call is %+v", s)
	}
	newNemesis(w.t).atMost(w.t, "workers_cut_off", time.Since(began), 20*time.Second)
}
