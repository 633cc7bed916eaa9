package faults

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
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

// The scaler and queue leaders are killed, the first one during a drain. No busy replica may be stopped, and
// no function may sleep before its idle timeout.
func TestLeaderChangesStopNoReplicaEarly(t *testing.T) {
	harness.LimitedParallel(t)
	const idle, busy = 17 * time.Second, "ms=15000"
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Scalers: 2, Functions: rec.FunctionsYAML(
		// The timeout covers the last leader change, about 10 s after the call, plus the 5 s in which a new
		// leader does not scale down.
		harness.Function{Name: "awake", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "17"}},
		harness.Function{Name: "busy", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}},
		harness.Function{Name: "drained", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "300"}},
	)})
	harness.SetScale(t, c, "drained", 2)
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
	if err := harness.CheckStatus(status, 200, body, err); err != nil {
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
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("slow call of %s: %v", function, err)
			}
		})
	}
	c.Eventually(10*time.Second, "calls run", func() error {
		if n := len(rec.Requests(t, "drained")) + len(rec.Requests(t, "busy")); n < 9 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	harness.SetScale(t, c, "drained", 1) // a drain that must wait for the calls
	for range 2 {
		c.Kill(c.ScalerLeader(0))
		harness.Sleep(2 * time.Second)
		c.Kill(c.QueueLeader(0))
		harness.Sleep(2 * time.Second)
	}
	if took := time.Since(start); took > idle-5*time.Second {
		t.Logf("the leaders changed until %v after the call: little is left of the timeout", took)
	}
	for time.Since(start) < idle-2*time.Second {
		if c.Replicas("awake") == 0 {
			t.Fatalf("asleep %v after its call, timeout %v", time.Since(start), idle)
		}
		harness.Sleep(50 * time.Millisecond)
	}
	wg.Wait()
	for _, f := range []string{"busy", "drained"} {
		if cut := rec.InterruptedRequests(t, f); len(cut) > 0 {
			t.Errorf("%s was stopped with calls in flight: %+v", f, cut)
		}
	}
	status, body, err = c.Get(0, "/function/drained/")
	if err := harness.CheckStatus(status, 200, body, err); err != nil {
		t.Errorf("a call after the takeovers: %v", err)
	}
	c.Eventually(60*time.Second, "one replica at last", replicas(1))
	c.Eventually(60*time.Second, "it sleeps after its timeout", harness.AsleepCondition(c, "awake"))
	if took := time.Since(start); took < idle {
		t.Errorf("asleep after %v, timeout %v", took, idle)
	}
}

// Bursts of 1 s at 100 requests/s are separated by the idle timeout ± 300 ms, so that requests arrive
// before, during and after a drain. There are 100 bursts, spread over ten functions in parallel.
func TestBurstsAroundDrainLoseNoCall(t *testing.T) {
	harness.LimitedParallel(t)
	const functions, rounds, rate = 10, 10, 100
	rec := harness.NewRecords(t)
	var list []harness.Function
	for i := range functions {
		list = append(list, harness.Function{
			Name: fmt.Sprintf("burst%d", i), Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"},
		})
	}
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: rec.FunctionsYAML(list...)})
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
			harness.Sleep(time.Duration(i) * 200 * time.Millisecond) // stagger, so that half are idle at any time
			for round := range rounds {
				stop := make(chan struct{})
				timer := time.AfterFunc(time.Second, func() { close(stop) })
				s, f, err := harness.CallFunctionAtRate(t.Context(), c, list[i].Name, rate, stop)
				timer.Stop()
				sent.Add(int64(s))
				failed.Add(int64(f))
				if f > 0 {
					t.Errorf("%s round %d: %d of %d failed, the first: %v", list[i].Name, round, f, s, err)
				}
				harness.Sleep(gaps[i][round])
			}
		})
	}
	wg.Wait()
	starts := 0
	for _, f := range list {
		c.Eventually(20*time.Second, f.Name+" sleeps", harness.AsleepCondition(c, f.Name))
		if cut := rec.InterruptedRequests(t, f.Name); len(cut) > 0 {
			t.Errorf("%s: a replica was stopped with %d calls in flight: %+v", f.Name, len(cut), cut[0])
		}
		for _, r := range rec.All(t, f.Name) {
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
