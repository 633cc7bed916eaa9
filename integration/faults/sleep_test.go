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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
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
	const idleTimeout = 17 * time.Second
	const newLeaderGrace = 5 * time.Second // in which a new leader does not scale down
	rec := harness.NewRecords(t)
	env := []string{"SCALER_DRAIN_TIMEOUT=1h"}
	c := cluster.Start(t, cluster.Options{
		Scalers: 2,
		Env:     env,
		Functions: rec.FunctionsYAML(
			// The timeout covers the last leader change, about 10 s after the call, plus newLeaderGrace.
			harness.Function{Name: "awake", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "17"}},
			harness.Function{Name: "busy", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}},
			harness.Function{Name: "drained", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "300"}},
		),
	})
	harness.SetScale(t, c, "drained", 2)
	hasReplicas := func(n int) func() error {
		return func() error {
			if got := c.Replicas("drained"); got != n {
				return fmt.Errorf("%d", got)
			}
			return nil
		}
	}
	harness.WaitForReadyEverywhere(t, c, "drained", 2)
	start := time.Now() // the idle time cannot begin earlier
	status, body, err := c.Get(0, "/function/awake/")
	if err := harness.CheckStatus(status, 200, body, err); err != nil {
		t.Fatal(err)
	}
	hold := harness.NewHold(t)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for call := range 9 { // keep both replicas of "drained" busy throughout the failover
		function := "drained"
		if call == 8 {
			function = "busy"
		}
		wg.Go(func() {
			status, body, err := c.Get(0, "/function/"+function+"/?"+hold.Query())
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("slow call of %s: %v", function, err)
			}
		})
	}
	hold.WaitForCalls(rec, "drained", 8)
	hold.WaitForCalls(rec, "busy", 1)
	harness.SetScale(t, c, "drained", 1) // a drain that must wait for the calls
	for range 2 {
		epoch := waitForScalerEpochAbove(c, 0)
		c.Kill(c.ScalerLeader(0))
		waitForScalerEpochAbove(c, epoch)
		c.Kill(c.QueueLeader(0))
		harness.WaitForHealthyQueue(c, testkit.Deadline)
	}
	if elapsed := time.Since(start); elapsed > idleTimeout-newLeaderGrace {
		t.Logf("the leaders changed until %v after the call: little is left of the timeout", elapsed)
	}
	observeFor := max(idleTimeout, time.Since(start)+newLeaderGrace+time.Second)
	for time.Since(start) < observeFor {
		if c.Replicas("awake") == 0 && time.Since(start) < idleTimeout {
			t.Fatalf("asleep %v after its call, timeout %v", time.Since(start), idleTimeout)
		}
		harness.Sleep(50 * time.Millisecond)
	}
	hold.Release()
	wg.Wait()
	for _, f := range []string{"busy", "drained"} {
		if interrupted := rec.InterruptedRequests(t, f); len(interrupted) > 0 {
			t.Errorf("%s was stopped with calls in flight: %+v", f, interrupted)
		}
	}
	status, body, err = c.Get(0, "/function/drained/")
	if err := harness.CheckStatus(status, 200, body, err); err != nil {
		t.Errorf("a call after the takeovers: %v", err)
	}
	c.Eventually(60*time.Second, "one replica at last", hasReplicas(1))
	c.Eventually(60*time.Second, "it sleeps after its timeout", harness.AsleepCondition(c, "awake"))
}

// waitForScalerEpochAbove waits until a scaler leads in a later epoch than the given one, and returns that epoch.
func waitForScalerEpochAbove(c *cluster.Cluster, earlier uint64) (epoch uint64) {
	c.Eventually(testkit.Deadline, fmt.Sprint("a scaler leads in an epoch above ", earlier), func() error {
		info, err := c.Info(0)
		epoch = info.Scaler.Epoch
		if err == nil && (epoch <= earlier || info.Scaler.Leader == "") {
			err = fmt.Errorf("%+v", info.Scaler)
		}
		return err
	})
	return epoch
}

// Bursts of 1 s at 100 requests/s are separated by the idle timeout ± 300 ms, so that requests arrive
// before, during and after a drain. There are 100 bursts, spread over ten functions in parallel.
func TestBurstsAroundDrainLoseNoCall(t *testing.T) {
	harness.LimitedParallel(t)
	const functionCount, rounds, requestsPerSecond = 10, 10, 100
	rec := harness.NewRecords(t)
	var functions []harness.Function
	for i := range functionCount {
		functions = append(functions, harness.Function{
			Name:        fmt.Sprintf("burst%d", i),
			Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"},
		})
	}
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: rec.FunctionsYAML(functions...)})
	random := newSeededRand(t)
	pausesBetweenBursts := make([][]time.Duration, functionCount)
	for i := range pausesBetweenBursts {
		for range rounds {
			pausesBetweenBursts[i] = append(pausesBetweenBursts[i],
				time.Second+time.Duration(random.IntN(601)-300)*time.Millisecond)
		}
	}
	var totalSent, totalFailed atomic.Int64
	var wg sync.WaitGroup
	for i := range functionCount {
		wg.Go(func() {
			harness.Sleep(time.Duration(i) * 200 * time.Millisecond) // stagger, so that half are idle at any time
			for round := range rounds {
				stop := make(chan struct{})
				timer := time.AfterFunc(time.Second, func() { close(stop) })
				sentInBurst, failedInBurst, err := harness.CallFunctionAtRate(t.Context(), c, functions[i].Name,
					requestsPerSecond, stop)
				timer.Stop()
				totalSent.Add(int64(sentInBurst))
				totalFailed.Add(int64(failedInBurst))
				if failedInBurst > 0 {
					t.Errorf("%s round %d: %d of %d failed, the first: %v", functions[i].Name, round, failedInBurst, sentInBurst, err)
				}
				harness.Sleep(pausesBetweenBursts[i][round])
			}
		})
	}
	wg.Wait()
	processStarts := 0
	for _, f := range functions {
		c.Eventually(20*time.Second, f.Name+" sleeps", harness.AsleepCondition(c, f.Name))
		if interrupted := rec.InterruptedRequests(t, f.Name); len(interrupted) > 0 {
			t.Errorf("%s: a replica was stopped with %d calls in flight: %+v", f.Name, len(interrupted), interrupted[0])
		}
		for _, r := range rec.All(t, f.Name) {
			if r.Phase == "listen" {
				processStarts++
			}
		}
	}
	t.Logf("%d calls, %d failed, %d starts of %d functions", totalSent.Load(), totalFailed.Load(), processStarts,
		functionCount)
	if processStarts <= functionCount {
		t.Errorf("no function ever slept between the bursts: the test has tested nothing")
	}
}
