package integration

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/history"
)

// newSeededRand returns a random source seeded from $SEED, or else from the clock. It logs the seed.
func newSeededRand(t *testing.T) *rand.Rand {
	t.Helper()
	s, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	if err != nil {
		s = uint64(time.Now().UnixNano())
	}
	t.Logf("SEED=%d", s)
	return rand.New(rand.NewPCG(s, 0))
}

// checkAsleep returns a check for Cluster.Eventually that succeeds when the function has no running replica.
func checkAsleep(c *cluster.Cluster, function string) func() error {
	return func() error {
		if n := c.Replicas(function); n > 0 {
			_, why, _ := c.Get(0, "/explain/"+function)
			return fmt.Errorf("%d replicas: %s", n, why)
		}
		return nil
	}
}

func TestFunctionSleepsAfterIdleTimeoutButNotWhileBusy(t *testing.T) {
	idle := map[string]string{"TimeoutSecondBeforeSetReplicasMin": "2"}
	runOnSharedCluster(t, []Function{
		{name: "short", annotations: idle}, {name: "slow", annotations: idle}, {name: "stream", annotations: idle}, {name: "async", annotations: idle},
	}, func(c *cluster.Cluster, rec Records) {
		var wg sync.WaitGroup
		start := time.Now()
		const work = 11 * time.Second // well above a new leader's 5 s grace period plus the timeout
		wg.Go(func() {
			status, body, err := c.Get(0, "/function/slow/?ms="+strconv.Itoa(int(work.Milliseconds())))
			if err := checkStatus(status, 200, body, err); err != nil {
				t.Errorf("slow call: %v", err)
			}
		})
		wg.Go(func() {
			req, _ := http.NewRequestWithContext(t.Context(), "GET", c.URL(0)+"/function/stream/?stream=11&every=1000", nil)
			res, err := cluster.Client.Do(req)
			if err != nil {
				t.Errorf("stream: %v", err)
				return
			}
			defer res.Body.Close()
			n := 0
			for lines := bufio.NewScanner(res.Body); lines.Scan(); {
				if lines.Text() != "" {
					n++
				}
			}
			if n != 11 {
				t.Errorf("stream brought %d of 11 events", n)
			}
		})
		if a := enqueue(c, 0, "async", "0-0", "&ms="+strconv.Itoa(int(work.Milliseconds()))); a.Outcome != history.OK {
			t.Errorf("async: %+v", a)
		}
		status, body, err := c.Get(0, "/function/short/")
		if err := checkStatus(status, 200, body, err); err != nil {
			t.Errorf("short call: %v", err)
		}
		c.Eventually(20*time.Second, "the short one sleeps", checkAsleep(c, "short"))
		t.Logf("short slept %v after the start of the test", time.Since(start).Round(100*time.Millisecond))
		wg.Wait()
		for _, f := range []string{"slow", "stream", "async"} {
			c.Eventually(20*time.Second, f+" sleeps after its work", checkAsleep(c, f))
			if cut := rec.interrupted(t, f); len(cut) > 0 {
				t.Errorf("%s was stopped with a call in flight: %+v", f, cut)
			}
		}
	})
}

// The scaler and queue leaders are killed, the first one during a drain. No busy replica may be stopped, and
// no function may sleep before its idle timeout.
func TestLeaderChangesStopNoReplicaEarly(t *testing.T) {
	LimitedParallel(t)
	const idle, busy = 17 * time.Second, "ms=15000"
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: rec.functionsYAML(
		// The timeout covers the last leader change, about 10 s after the call, plus the 5 s in which a new
		// leader does not scale down.
		Function{name: "awake", annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "17"}},
		Function{name: "busy", annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}},
		Function{name: "drained", annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "300"}},
	)})
	setScale(t, c, "drained", 2)
	replicas := func(n int) func() error {
		return func() error {
			if got := c.Replicas("drained"); got != n {
				return fmt.Errorf("%d", got)
			}
			return nil
		}
	}
	c.Eventually(20*time.Second, "two replicas", replicas(2))
	status, body, err := c.Get(0, "/function/awake/")
	if err := checkStatus(status, 200, body, err); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	var wg sync.WaitGroup
	for call := range 9 { // keep both replicas of "drained" busy throughout the failover
		function := "drained"
		if call == 8 {
			function = "busy"
		}
		wg.Go(func() {
			status, body, err := c.Get(0, "/function/"+function+"/?"+busy)
			if err := checkStatus(status, 200, body, err); err != nil {
				t.Errorf("slow call of %s: %v", function, err)
			}
		})
	}
	c.Eventually(10*time.Second, "calls run", func() error {
		if n := len(rec.requests(t, "drained")) + len(rec.requests(t, "busy")); n < 9 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	setScale(t, c, "drained", 1) // a drain that must wait for the calls
	for range 2 {
		c.Kill(c.ScalerLeader(0))
		Sleep(2 * time.Second)
		c.Kill(c.QueueLeader(0))
		Sleep(2 * time.Second)
	}
	if took := time.Since(start); took > idle-5*time.Second {
		t.Logf("the leaders changed until %v after the call: little is left of the timeout", took)
	}
	for time.Since(start) < idle-2*time.Second {
		if c.Replicas("awake") == 0 {
			t.Fatalf("asleep %v after its call, timeout %v", time.Since(start), idle)
		}
		Sleep(50 * time.Millisecond)
	}
	wg.Wait()
	for _, f := range []string{"busy", "drained"} {
		if cut := rec.interrupted(t, f); len(cut) > 0 {
			t.Errorf("%s was stopped with calls in flight: %+v", f, cut)
		}
	}
	status, body, err = c.Get(0, "/function/drained/")
	if err := checkStatus(status, 200, body, err); err != nil {
		t.Errorf("a call after the takeovers: %v", err)
	}
	c.Eventually(60*time.Second, "one replica at last", replicas(1))
	c.Eventually(60*time.Second, "it sleeps after its timeout", checkAsleep(c, "awake"))
	if took := time.Since(start); took < idle {
		t.Errorf("asleep after %v, timeout %v", took, idle)
	}
}

// setScale overrides the function's number of replicas for two minutes.
func setScale(t *testing.T, c *cluster.Cluster, function string, n int) {
	t.Helper()
	c.Eventually(15*time.Second, fmt.Sprintf("PUT /scale %d", n), func() error {
		body, _ := json.Marshal(map[string]int{"Replicas": n, "ForSeconds": 120})
		status, respBody, err := c.Do(0, http.MethodPut, "/scale/"+function, http.Header{"Content-Type": {"application/json"}}, body)
		return checkStatus(status, 200, respBody, err)
	})
}

// callFunctionAtRate is callAtRate for short sync calls to a function.
func callFunctionAtRate(ctx context.Context, c *cluster.Cluster, function string, perSecond int, stop <-chan struct{}) (sent, failed int, first error) {
	return callAtRate(ctx, perSecond, stop, func() error {
		status, body, err := c.Get(0, "/function/"+function+"/?ms=5")
		return checkStatus(status, 200, body, err)
	})
}

// callAtRate starts call perSecond times a second, without waiting for earlier calls, until stop is closed.
// It returns the number of calls and failures, and the first error.
func callAtRate(ctx context.Context, perSecond int, stop <-chan struct{}, call func() error) (sent, failed int, first error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	tick := time.NewTicker(time.Second / time.Duration(perSecond))
	defer tick.Stop()
	for {
		select {
		case <-stop:
			wg.Wait()
			return sent, failed, first
		case <-ctx.Done():
			wg.Wait()
			return sent, failed, ctx.Err()
		case <-tick.C:
		}
		sent++
		wg.Go(func() {
			if err := call(); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed++
				if first == nil {
					first = err
				}
			}
		})
	}
}

// A function gets 100 calls a second while it is scaled from 3 replicas to 1 and back, twenty times.
func TestScalingUpAndDownLosesNoCall(t *testing.T) {
	runOnSharedCluster(t, []Function{
		{name: "scaled", annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "300"}},
	}, func(c *cluster.Cluster, rec Records) { scaleUpAndDown(t, c, rec) })
}

func scaleUpAndDown(t *testing.T, c *cluster.Cluster, rec Records) {
	setScale(t, c, "scaled", 3)
	ready := func(n int) func() error {
		return func() error {
			status, body, err := c.Get(0, "/status-function/scaled")
			if err := checkStatus(status, 200, body, err); err != nil {
				return err
			}
			var s struct{ NumberReady, NumberRequested int }
			if err := json.Unmarshal(body, &s); err != nil || s.NumberReady != n || s.NumberRequested != n {
				return fmt.Errorf("status %s, want %d", body, n)
			}
			if got := c.Replicas("scaled"); got != n {
				return fmt.Errorf("%d processes, want %d", got, n)
			}
			return nil
		}
	}
	c.Eventually(30*time.Second, "three replicas", ready(3))
	stop := make(chan struct{})
	type result struct {
		sent, failed int
		first        error
	}
	done := make(chan result, 1)
	go func() {
		s, f, err := callFunctionAtRate(t.Context(), c, "scaled", 100, stop)
		done <- result{s, f, err}
	}()
	start := time.Now()
	for round := range 20 {
		setScale(t, c, "scaled", 1)
		c.Eventually(30*time.Second, fmt.Sprintf("one replica, round %d", round), ready(1))
		setScale(t, c, "scaled", 3)
		c.Eventually(30*time.Second, fmt.Sprintf("three replicas, round %d", round), ready(3))
	}
	close(stop)
	r := <-done
	if r.failed > 0 {
		t.Errorf("%d of %d calls failed, the first: %v", r.failed, r.sent, r.first)
	}
	if cut := rec.interrupted(t, "scaled"); len(cut) > 0 {
		t.Errorf("%d calls were interrupted: %+v", len(cut), cut[0])
	}
	t.Logf("%d calls, 20 rounds in %v", r.sent, time.Since(start).Round(time.Second))
}

// Ten calls are in flight with a target of four per replica. Then the load drops while one long call
// continues. The function must scale up and down without a failed call.
func TestReplicasFollowConcurrencyTarget(t *testing.T) {
	runOnSharedCluster(t, []Function{
		{name: "target", annotations: map[string]string{
			"Scale": `{"ReplicaMax":5,"Target":{"Concurrency":4},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":3}}}`,
		}},
	}, func(c *cluster.Cluster, rec Records) {
		type explanation struct {
			Replicas struct{ Wanted int }
			Scaling  *struct {
				Wanted  int
				Signals []struct{ Formula string }
				Changes []struct {
					From, To int
					Reason   string
				}
			}
		}
		hasReplicas := func(ok func(n int) bool) func() error {
			return func() error {
				status, body, err := c.Get(0, "/explain/target")
				if err := checkStatus(status, 200, body, err); err != nil {
					return err
				}
				var x explanation
				if err := json.Unmarshal(body, &x); err != nil || x.Scaling == nil || len(x.Scaling.Signals) != 1 || !ok(x.Replicas.Wanted) {
					return fmt.Errorf("%s", body)
				}
				if n := c.Replicas("target"); !ok(n) {
					return fmt.Errorf("%d processes: %s", n, body)
				}
				return nil
			}
		}
		var calls sync.WaitGroup
		t.Cleanup(calls.Wait) // logging after the test has ended would panic and hide the failure
		load := func(perSecond int, stop <-chan struct{}) {
			calls.Go(func() {
				sent, failed, err := callAtRate(t.Context(), perSecond, stop, func() error {
					status, body, err := c.Get(0, "/function/target/?ms=500")
					return checkStatus(status, 200, body, err)
				})
				if failed > 0 || err != nil {
					t.Errorf("%d of %d calls failed, the first: %v", failed, sent, err)
				}
			})
		}
		stopHighLoad, stopLowLoad := make(chan struct{}), make(chan struct{})
		load(20, stopHighLoad)
		c.Eventually(15*time.Second, "more replicas for more calls", hasReplicas(func(n int) bool { return n >= 3 }))
		calls.Go(func() {
			status, body, err := c.Get(0, "/function/target/?ms=12000")
			if err := checkStatus(status, 200, body, err); err != nil {
				t.Errorf("the long call: %v", err)
			}
		})
		load(2, stopLowLoad)
		close(stopHighLoad)
		c.Eventually(25*time.Second, "one replica for few calls", hasReplicas(func(n int) bool { return n == 1 }))
		close(stopLowLoad)
		calls.Wait()
		if cut := rec.interrupted(t, "target"); len(cut) > 0 {
			t.Errorf("%d calls were interrupted: %+v", len(cut), cut[0])
		}
	})
}

// Bursts of 1 s at 100 requests/s are separated by the idle timeout ± 300 ms, so that requests arrive
// before, during and after a drain. There are 100 bursts, spread over ten functions in parallel.
func TestBurstsAroundDrainLoseNoCall(t *testing.T) {
	LimitedParallel(t)
	const functions, rounds, rate = 10, 10, 100
	rec := NewRecords(t)
	var list []Function
	for i := range functions {
		list = append(list, Function{name: fmt.Sprintf("burst%d", i), annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}})
	}
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: rec.functionsYAML(list...)})
	random := newSeededRand(t)
	gaps := make([][]time.Duration, functions)
	for i := range gaps {
		for range rounds {
			gaps[i] = append(gaps[i], time.Second+time.Duration(random.IntN(601)-300)*time.Millisecond)
		}
	}
	var sent, failed atomic.Int64
	var wg sync.WaitGroup
	for i := range functions {
		wg.Go(func() {
			Sleep(time.Duration(i) * 200 * time.Millisecond) // stagger, so that half are idle at any time
			for round := range rounds {
				stop := make(chan struct{})
				timer := time.AfterFunc(time.Second, func() { close(stop) })
				s, f, err := callFunctionAtRate(t.Context(), c, list[i].name, rate, stop)
				timer.Stop()
				sent.Add(int64(s))
				failed.Add(int64(f))
				if f > 0 {
					t.Errorf("%s round %d: %d of %d failed, the first: %v", list[i].name, round, f, s, err)
				}
				Sleep(gaps[i][round])
			}
		})
	}
	wg.Wait()
	starts := 0
	for _, f := range list {
		c.Eventually(20*time.Second, f.name+" sleeps", checkAsleep(c, f.name))
		if cut := rec.interrupted(t, f.name); len(cut) > 0 {
			t.Errorf("%s: a replica was stopped with %d calls in flight: %+v", f.name, len(cut), cut[0])
		}
		for _, r := range rec.all(t, f.name) {
			if r.Phase == "listen" {
				starts++
			}
		}
	}
	t.Logf("%d calls, %d failed, %d starts of %d functions", sent.Load(), failed.Load(), starts, functions)
	if starts <= functions {
		t.Errorf("no function ever slept between the bursts: the test has tested nothing")
	}
}

// The supervisor restarts a killed replica, and the other replica serves all calls in the meantime.
func TestKilledReplicaIsReplacedWithoutFailedCalls(t *testing.T) {
	runOnSharedCluster(t, []Function{
		{name: "work", annotations: map[string]string{"ReplicasMin": "2"}},
	}, func(c *cluster.Cluster, rec Records) {
		c.Eventually(20*time.Second, "both ready", func() error {
			status, body, err := c.Get(0, "/status-function/work")
			var s struct{ NumberReady int }
			if err := checkStatus(status, 200, body, err); err != nil || json.Unmarshal(body, &s) != nil || s.NumberReady != 2 {
				return fmt.Errorf("%s %w", body, err)
			}
			return nil
		})
		for range 2 { // restart backoff doubles, so more rounds would only wait
			c.Kill(c.Names("fn-work-")[0])
			for range 20 {
				res, err := cluster.Client.Get(c.URL(0) + "/function/work/")
				if err != nil {
					t.Fatal(err)
				}
				_, _ = io.Copy(io.Discard, res.Body)
				_ = res.Body.Close()
				if res.StatusCode != 200 {
					t.Errorf("with one of two replicas killed between requests: %d", res.StatusCode)
				}
			}
			c.Eventually(20*time.Second, "two again", func() error {
				if n := c.Replicas("work"); n != 2 {
					return fmt.Errorf("%d", n)
				}
				return nil
			})
		}
	})
}
