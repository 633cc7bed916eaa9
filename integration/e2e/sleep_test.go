package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

func TestFunctionSleepsAfterIdleTimeoutButNotWhileBusy(t *testing.T) {
	shortIdleTimeout := map[string]string{"TimeoutSecondBeforeSetReplicasMin": "2"}
	runOnSharedCluster(t, []harness.Function{
		{Name: "short", Annotations: shortIdleTimeout}, {Name: "slow", Annotations: shortIdleTimeout},
		{Name: "stream", Annotations: shortIdleTimeout},
		{Name: "async", Annotations: shortIdleTimeout},
	}, func(c *cluster.Cluster, rec harness.Records) {
		var wg sync.WaitGroup
		start := time.Now()
		const workDuration = 11 * time.Second // well above the idle timeout plus a new scaler leader's 5 s grace period
		wg.Go(func() {
			status, body, err := c.Get(0, "/function/slow/?ms="+strconv.Itoa(int(workDuration.Milliseconds())))
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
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
		if a := harness.Enqueue(c, 0, "async", "0-0",
			"&ms="+strconv.Itoa(int(workDuration.Milliseconds()))); a.Outcome != history.OK {
			t.Errorf("async call = %+v, want it accepted", a)
		}
		status, body, err := c.Get(0, "/function/short/")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Errorf("short call: %v", err)
		}
		c.Eventually(20*time.Second, "the short one sleeps", harness.AsleepCondition(c, "short"))
		t.Logf("short slept %v after the start of the test", time.Since(start).Round(100*time.Millisecond))
		wg.Wait()
		for _, f := range []string{"slow", "stream", "async"} {
			c.Eventually(20*time.Second, f+" sleeps after its work", harness.AsleepCondition(c, f))
			if interrupted := rec.InterruptedRequests(t, f); len(interrupted) > 0 {
				t.Errorf("%s was stopped with a call in flight: %+v", f, interrupted)
			}
		}
	})
}

// A function gets 100 calls a second while it is scaled from 3 replicas to 1 and back, twenty times.
func TestScalingUpAndDownLosesNoCall(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "scaled", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "300"}},
	}, func(c *cluster.Cluster, rec harness.Records) { scaleUpAndDown(t, c, rec) })
}

func scaleUpAndDown(t *testing.T, c *cluster.Cluster, rec harness.Records) {
	harness.SetScale(t, c, "scaled", 3)
	hasReadyReplicas := func(n int) func() error {
		return func() error {
			status, body, err := c.Get(0, "/status-function/scaled")
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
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
	c.Eventually(30*time.Second, "three replicas", hasReadyReplicas(3))
	stop := make(chan struct{})
	type result struct {
		sent, failed int
		firstErr     error
	}
	done := make(chan result, 1)
	go func() {
		s, f, err := harness.CallFunctionAtRate(t.Context(), c, "scaled", 100, stop)
		done <- result{s, f, err}
	}()
	start := time.Now()
	for round := range 20 {
		harness.SetScale(t, c, "scaled", 1)
		c.Eventually(30*time.Second, fmt.Sprintf("one replica, round %d", round), hasReadyReplicas(1))
		harness.SetScale(t, c, "scaled", 3)
		c.Eventually(30*time.Second, fmt.Sprintf("three replicas, round %d", round), hasReadyReplicas(3))
	}
	close(stop)
	r := <-done
	if r.failed > 0 {
		t.Errorf("%d of %d calls failed, the first: %v", r.failed, r.sent, r.firstErr)
	}
	if interrupted := rec.InterruptedRequests(t, "scaled"); len(interrupted) > 0 {
		t.Errorf("%d calls were interrupted: %+v", len(interrupted), interrupted[0])
	}
	t.Logf("%d calls, 20 rounds in %v", r.sent, time.Since(start).Round(time.Second))
}

// Ten calls are in flight with a target of four per replica. Then the load drops while one long call
// continues. The function must scale up and down without a failed call.
func TestReplicasFollowConcurrencyTarget(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "target", Annotations: map[string]string{
			"Scale": `{"ReplicaMax":5,"Target":{"Concurrency":4},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":3}}}`,
		}},
	}, func(c *cluster.Cluster, rec harness.Records) {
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
		hasReplicas := func(isWantedCount func(n int) bool) func() error {
			return func() error {
				status, body, err := c.Get(0, "/explain/target")
				if err := harness.CheckStatus(status, 200, body, err); err != nil {
					return err
				}
				var explained explanation
				if err := json.Unmarshal(body, &explained); err != nil || explained.Scaling == nil ||
					len(explained.Scaling.Signals) != 1 ||
					!isWantedCount(explained.Replicas.Wanted) {
					return fmt.Errorf("%s", body)
				}
				if n := c.Replicas("target"); !isWantedCount(n) {
					return fmt.Errorf("%d processes: %s", n, body)
				}
				return nil
			}
		}
		var calls sync.WaitGroup
		t.Cleanup(calls.Wait) // logging after the test has ended would panic and hide the failure
		startLoad := func(callsPerSecond int, stop <-chan struct{}) {
			calls.Go(func() {
				sent, failed, err := harness.CallAtRate(t.Context(), callsPerSecond, stop, func() error {
					status, body, err := c.Get(0, "/function/target/?ms=500")
					return harness.CheckStatus(status, 200, body, err)
				})
				if failed > 0 || err != nil {
					t.Errorf("%d of %d calls failed, the first: %v", failed, sent, err)
				}
			})
		}
		stopHighLoad, stopLowLoad := make(chan struct{}), make(chan struct{})
		startLoad(20, stopHighLoad)
		c.Eventually(15*time.Second, "more replicas for more calls", hasReplicas(func(n int) bool { return n >= 3 }))
		hold := harness.NewHold(t)
		calls.Go(func() {
			status, body, err := c.Get(0, "/function/target/?ms=0"+hold.Query())
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("the long call: %v", err)
			}
		})
		hold.WaitForCalls(rec, "target", 1)
		startLoad(2, stopLowLoad)
		close(stopHighLoad)
		c.Eventually(25*time.Second, "it scales down during the long call", func() error {
			explained, err := harness.ExplainScaling(c, 0, "target")
			if err == nil && explained.Replicas.Ready != 1 {
				err = fmt.Errorf("%+v", explained.Replicas)
			}
			return err
		})
		hold.Release()
		c.Eventually(25*time.Second, "one replica for few calls", hasReplicas(func(n int) bool { return n == 1 }))
		close(stopLowLoad)
		calls.Wait()
		if interrupted := rec.InterruptedRequests(t, "target"); len(interrupted) > 0 {
			t.Errorf("%d calls were interrupted: %+v", len(interrupted), interrupted[0])
		}
	})
}

// The supervisor restarts a killed replica, and the other replica serves all calls in the meantime.
func TestKilledReplicaIsReplacedWithoutFailedCalls(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "work", Annotations: map[string]string{"ReplicasMin": "2"}},
	}, func(c *cluster.Cluster, rec harness.Records) {
		c.Eventually(20*time.Second, "both ready", func() error {
			status, body, err := c.Get(0, "/status-function/work")
			var s struct{ NumberReady int }
			if err := harness.CheckStatus(status, 200, body, err); err != nil || json.Unmarshal(body, &s) != nil ||
				s.NumberReady != 2 {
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

func TestSleepCommandLastsUntilTheNextCall(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{{Name: "napper"}}, func(c *cluster.Cluster, _ harness.Records) {
		call := func() {
			status, body, err := c.Get(0, "/function/napper/")
			harness.Must(t, harness.CheckStatus(status, 200, body, err))
		}
		call()
		c.Eventually(time.Minute, "it sleeps", func() error {
			harness.NewCLI(t, c).Run("sleep napper", 0, "napper")
			return harness.AsleepCondition(c, "napper")()
		})
		call()
		var explanation struct{ Facts struct{ Override *struct{} } }
		for range 2 { // each explanation makes a pass, and the first may be the one that ends the override
			_, body, err := c.Get(0, "/explain/napper")
			harness.Must(t, err)
			harness.Must(t, json.Unmarshal(body, &explanation))
		}
		if explanation.Facts.Override != nil {
			t.Error("the request for zero replicas has outlasted the call")
		}
	})
}
