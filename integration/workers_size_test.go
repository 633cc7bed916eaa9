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
)

// TestChaosWorkersAtSize measures what workers cost. Only the full size judges the figures of time.
func TestChaosWorkersAtSize(t *testing.T) {
	inCompany(t)
	var listened atomic.Int64
	kilobyte := make([]byte, 1<<10)
	listening := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		listened.Add(1)
		_, _ = w.Write(kilobyte)
	}))
	defer listening.Close()
	w := crew{t, cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 3, Env: []string{"EDGE_EVENT_LOOP=false"},
		Functions: newRecords(t).yaml(fn{name: "listens", debugURL: listening.URL, annotations: map[string]string{
			"NumberParallelRequest": "32", "NumberParallelRequestPerPod": "32",
		}}),
	})}
	t.Run("bodies", func(t *testing.T) { workerBodiesTakeNoMemory(w.with(t), newNemesis(t)) })
	t.Run("speed", func(t *testing.T) { workerSpeed(w.with(t), newNemesis(t), kilobyte, &listened) })
	t.Run("crowd", func(t *testing.T) { workerCrowd(w.with(t), newNemesis(t)) })
}

// judge prints a figure. A figure that misses its bar fails the full size.
func (n nemesis) judge(t *testing.T, what string, got float64, bar string, ok bool) {
	t.Helper()
	t.Logf("figure %s %.2f (want %s)", what, got, bar)
	if n.full && !ok {
		t.Errorf("%s is %.2f, want %s", what, got, bar)
	}
}

func (w crew) post(edge int, path string, body io.Reader) *http.Response {
	w.t.Helper()
	request, err := http.NewRequestWithContext(w.t.Context(), http.MethodPost, w.c.URL(edge)+path, body)
	must(w.t, err)
	answer, err := cluster.Client.Do(request)
	must(w.t, err)
	return answer
}

func workerBodiesTakeNoMemory(w crew, n nemesis) {
	size, written := int64(n.runs(60, 200))*1e6, make(chan struct{}, 1)
	w.start(dialin.Config{URL: w.at(0), Name: "bulk", Sync: func(x *dialin.Exchange) {
		if x.Path == "slow" {
			_, _ = x.Write(make([]byte, 50e6))
			written <- struct{}{}
		}
		echoing(x)
	}})
	pids := []int{w.c.PID("edge-0"), w.c.PID("edge-1")}
	before := []float64{peak(w.t, pids[0], true), peak(w.t, pids[1], true)}
	sent, got := newPattern(size), sha256.New()
	answer := w.post(1, "/function/bulk/", sent)
	copied, err := io.Copy(got, answer.Body)
	_ = answer.Body.Close()
	if err != nil || !slices.Equal(got.Sum(nil), sent.sum.Sum(nil)) {
		w.t.Errorf("%d of %d bytes came back: %v", copied, size, err)
	}
	median := func() time.Duration {
		var all []time.Duration
		for range 300 {
			began := time.Now()
			w.want(0, http.MethodGet, "/function/bulk/", nil, 200)
			all = append(all, time.Since(began))
		}
		return percentile(all, 50)
	}
	alone := median()
	slow := w.post(0, "/function/bulk/slow", nil) // its caller reads nothing for now
	defer slow.Body.Close()
	next(w.t, written)
	ratio := float64(median()) / float64(alone)
	n.judge(w.t, "workers_beside_a_slow_caller", ratio, "≤ 2", ratio <= 2)
	if copied, err := io.Copy(io.Discard, slow.Body); copied != 50e6 || err != nil {
		w.t.Errorf("the slow caller got %d bytes: %v", copied, err)
	}
	for i, pid := range pids {
		more := peak(w.t, pid, false) - before[i]
		w.t.Logf("figure workers_bodies_mib %.1f (want ≤ 32)", more)
		if more > 32 && !raced() {
			w.t.Errorf("edge %d took %.1f MiB more", i, more)
		}
	}
}

func workerSpeed(w crew, n nemesis, answer []byte, listened *atomic.Int64) {
	var worked atomic.Int64
	w.start(dialin.Config{
		URL: w.at(0), Name: "dials", Configuration: `{"numberParallelRequest":32,"numberParallelRequestPerPod":32}`,
		Sync:  func(x *dialin.Exchange) { worked.Add(1); _, _ = x.Write(answer) },
		Async: func(dialin.Call) int { worked.Add(1); return 200 },
	})
	contenders := []struct {
		edge   int
		path   string
		status int
		ran    *atomic.Int64
		took   time.Duration
	}{
		{0, "/function/listens/", 200, listened, 0}, {0, "/function/dials/", 200, &worked, 0},
		{1, "/function/dials/", 200, &worked, 0},
		{0, "/async-function/listens/", 202, listened, 0}, {0, "/async-function/dials/", 202, &worked, 0},
	}
	for range n.runs(1, 5) { // the contenders alternate, because neighbours disturb for seconds
		for i := range contenders {
			c := &contenders[i]
			began, before := time.Now(), c.ran.Load()
			calls := rounds(32, n.runs(300, 4000), func(int) {
				if status, body, err := w.c.Get(c.edge, c.path); status != c.status {
					w.t.Errorf("%s: %d %s %v", c.path, status, body, err)
				}
			}, func() {})
			for c.ran.Load()-before < int64(calls) && time.Since(began) < workerPatience {
				pace(time.Millisecond)
			}
			c.took += time.Since(began)
		}
	}
	for _, f := range []struct {
		what       string
		ours, peer int
		bar        float64
	}{{"workers_sync_near", 1, 0, 0.5}, {"workers_sync_far", 2, 0, 1.0 / 3}, {"workers_async", 4, 3, 0.8}} {
		ratio := float64(contenders[f.peer].took) / float64(contenders[f.ours].took)
		n.judge(w.t, f.what, ratio, fmt.Sprintf("≥ %.2f", f.bar), ratio >= f.bar)
	}
}

func workerCrowd(w crew, n nemesis) {
	const functions = 50
	var heard atomic.Int64
	join := func(count int, edges ...int) {
		var all []*dialin.Worker
		for i := range count {
			all = append(all, w.dial(dialin.Config{
				URL: w.at(edges...), Name: fmt.Sprint("crowd-", i%functions),
				Configuration: `{"subscribeEvents":["roll"]}`,
				Pause:         time.Duration(n.runs(100, 5000)) * time.Millisecond, Event: func(dialin.Call) { heard.Add(1) },
			}))
		}
		for _, one := range all {
			w.until(one, "the worker is registered", func(h dialin.History) bool { return h.Connected })
		}
	}
	idle, moving, pid := n.runs(200, 5000), n.runs(50, 1000), w.c.PID("edge-2")
	before := resident(w.t, pid)
	join(idle, 2)
	window, used := time.Duration(n.runs(1, 30))*time.Second, processorTime(w.t, []int{pid})
	pace(window)
	percent := 100 * float64(processorTime(w.t, []int{pid})-used) / float64(window)
	n.judge(w.t, "workers_idle_percent", percent, "≤ 5", percent <= 5)
	each := (resident(w.t, pid) - before) * 1024 / float64(idle)
	n.judge(w.t, "workers_idle_kib", each, "≤ 64", each <= 64)

	join(moving, 1, 0)
	var mu sync.Mutex
	var slowest time.Duration
	rounds(2, 1, func(int) {
		defer pace(10 * time.Millisecond)
		began := time.Now()
		if status, body, err := w.c.Get(0, "/function/listens/"); status != 200 {
			w.t.Errorf("a warm call: %d %s %v", status, body, err)
		}
		mu.Lock()
		defer mu.Unlock()
		slowest = max(slowest, time.Since(began))
	}, func() {
		began := time.Now()
		w.c.Signal("edge-1", syscall.SIGKILL)
		w.c.Eventually(workerPatience, "the workers are at another edge", func() error {
			if count, err := edgeGauge(w.c, "slimfaas_edge_workers"); int(count) < moving {
				return fmt.Errorf("%v workers %w", count, err)
			}
			return nil
		})
		for i := range functions {
			w.ready(fmt.Sprint("crowd-", i), just((idle+moving)/functions))
		}
		w.want(0, http.MethodPost, "/publish-event/roll/", nil, http.StatusNoContent)
		w.c.Eventually(workerPatience, "every worker is called", func() error {
			if got := int(heard.Load()); got != idle+moving {
				return fmt.Errorf("%d of %d", got, idle+moving)
			}
			return nil
		})
		n.atMost(w.t, "workers_crowd_back", time.Since(began), 10*time.Second)
	})
	n.atMost(w.t, "workers_crowd_warm_call", slowest, time.Second)
}
