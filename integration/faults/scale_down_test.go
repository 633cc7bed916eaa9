package faults

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

const (
	maxReplicas, minReplicas = 8, 2 // the range in which these tests scale
	scalingRules             = `{"ReplicaMax":8,"Target":{"Concurrency":8},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":3}}}`
)

// Functions scale between 8 and 2 replicas as their load changes. No call may fail and no WebSocket may break. A
// ten-minute call may delay the removal of other replicas by at most 15 s.
func TestChaosScaleDownInterruptsNoCall(t *testing.T) {
	harness.TimedParallel(t)
	chaos := harness.NewChaos(t)
	rec := harness.NewRecords(t)
	rules := map[string]string{"Scale": scalingRules}
	c := cluster.Start(t, cluster.Options{
		Edges:  2,
		Queues: 1,
		Functions: rec.FunctionsYAML(harness.Function{Name: "mixed", Annotations: rules},
			harness.Function{Name: "single", Annotations: rules}),
	})
	t.Run("parallel", func(t *testing.T) { // returns when its parallel subtests have finished
		t.Run("long calls and sockets", func(t *testing.T) {
			t.Parallel()
			testScaleDownWithLongCalls(t, c.With(t), chaos)
		})
		t.Run("one very long call", func(t *testing.T) {
			t.Parallel()
			testScaleDownDuringVeryLongCall(t, c.With(t), rec, chaos)
		})
	})
	for _, function := range []string{"mixed", "single"} {
		// A replica records the end of a WebSocket only after the caller has closed it.
		c.Eventually(10*time.Second, "all calls of "+function+" are complete", func() error {
			if interrupted := rec.InterruptedRequests(t, function); len(interrupted) > 0 {
				return fmt.Errorf("%d were interrupted: %+v", len(interrupted), interrupted[0])
			}
			return nil
		})
	}
}

func testScaleDownWithLongCalls(t *testing.T, c *cluster.Cluster, chaos harness.Chaos) {
	rounds, maxCallDuration := chaos.ChooseSize(1, 20), 4*time.Second
	if chaos.IsFullSize {
		maxCallDuration = 20 * time.Second
	}
	randomDuration := func() time.Duration { return maxCallDuration/4 + rand.N(maxCallDuration*3/4) }
	shortCalls := harness.NewCallerPool(c, 2, "mixed", 500)
	longCalls := &harness.CallerPool{}
	webSockets := &harness.CallerPool{}
	longCalls.Call = func(caller int) error {
		status, body, err := c.Get(caller%2, fmt.Sprintf("/function/mixed/?ms=%d", randomDuration().Milliseconds()))
		return harness.CheckStatus(status, 200, body, err)
	}
	webSockets.Call = func(caller int) error { return echoOverWebSocket(c.URL(caller%2), "mixed", randomDuration()) }
	longCalls.Resize(3)
	webSockets.Resize(3)
	for range rounds {
		shortCalls.Resize(maxReplicas*8 - 6)
		harness.WaitForReplicas(c, "mixed", harness.Exactly(maxReplicas))
		shortCalls.Resize(4)
		harness.WaitForReplicas(c, "mixed", harness.Exactly(minReplicas))
	}
	shortCalls.StopAndCheck(t, "short calls")
	longCalls.StopAndCheck(t, "long calls")
	webSockets.StopAndCheck(t, "sockets")
}

// testScaleDownDuringVeryLongCall keeps one call open while the function scales up and down. The call must
// not delay the stop of other replicas.
func testScaleDownDuringVeryLongCall(t *testing.T, c *cluster.Cluster, rec harness.Records, chaos harness.Chaos) {
	callDuration := 2 * time.Second
	if chaos.IsFullSize {
		callDuration = 10 * time.Minute
	}
	shortCalls := harness.NewCallerPool(c, 2, "single", 200)
	shortCalls.Resize(maxReplicas * 8)
	harness.WaitForReplicas(c, "single", harness.Exactly(maxReplicas))
	hold := harness.NewHold(t) // the call outlasts the first scale-down, however long that takes
	longCallErr, start := make(chan error, 1), time.Now()
	go func() {
		client := http.Client{Transport: cluster.Client.Transport} // cluster.Client's timeout is too short
		url := fmt.Sprintf("%s/function/single/?stream=%d&every=1000", c.URL(1), callDuration/time.Second)
		resp, err := client.Get(url + hold.Query())
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
			err = errors.Join(err, resp.Body.Close(), harness.CheckStatus(resp.StatusCode, http.StatusOK, nil, nil))
		}
		longCallErr <- err
	}()
	hold.WaitForCalls(rec, "single", 1)
	var maxDelay time.Duration
	for hasTimeLeft := true; hasTimeLeft; {
		shortCalls.Resize(12) // with the long call, enough to keep two replicas busy
		maxDelay = max(maxDelay, measureScaleDownDelay(c, "single"))
		hold.Release()
		hasTimeLeft = time.Since(start) < callDuration-time.Minute
		if hasTimeLeft {
			shortCalls.Resize(maxReplicas * 8)
			harness.WaitForReplicas(c, "single", harness.Exactly(maxReplicas))
		}
	}
	chaos.CheckDuration(t, "a replica that is not needed, beside a call that lasts", maxDelay, 15*time.Second)
	if err := <-longCallErr; err != nil {
		t.Errorf("the long call: %v", err)
	}
	shortCalls.StopAndCheck(t, "calls beside the long one")
}

// measureScaleDownDelay waits until the function has minReplicas. It returns the longest time for which more
// replicas were running than the scaler wanted.
func measureScaleDownDelay(c *cluster.Cluster, function string) (maxDelay time.Duration) {
	wantedSince := map[int]time.Time{} // by n: since when the scaler has wanted at most n
	c.Eventually(2*time.Minute, function+" has the fewest replicas", func() error {
		runningReplicas, now := c.Replicas(function), time.Now()
		explanation, err := harness.ExplainScaling(c, 0, function)
		if err != nil {
			return err
		}
		for n := minReplicas; n < maxReplicas; n++ {
			if explanation.Scaling.Replicas > n {
				delete(wantedSince, n)
				continue
			}
			if wantedSince[n].IsZero() {
				wantedSince[n] = now
			}
			if runningReplicas > n {
				maxDelay = max(maxDelay, now.Sub(wantedSince[n]))
			}
		}
		if runningReplicas != minReplicas {
			return fmt.Errorf("it has %d: %s, %+v", runningReplicas, explanation.Reason, explanation.Scaling)
		}
		return nil
	})
	return maxDelay
}

// echoOverWebSocket opens a WebSocket to the function and exchanges data for the given duration.
func echoOverWebSocket(url, function string, duration time.Duration) error {
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprintf(conn, "GET /function/%s/socket HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
		function)
	reader := bufio.NewReader(conn)
	resp, err := http.ReadResponse(reader, nil)
	if err != nil {
		return fmt.Errorf("open a socket: %w", err)
	}
	if err := harness.CheckStatus(resp.StatusCode, http.StatusSwitchingProtocols, nil, nil); err != nil {
		return err
	}
	for start := time.Now(); time.Since(start) < duration; harness.Sleep(100 * time.Millisecond) {
		word := "hello"
		if _, err := io.WriteString(conn, word); err != nil {
			return fmt.Errorf("a socket broke after %v: %w", time.Since(start), err)
		}
		if _, err := io.ReadFull(reader, make([]byte, len(word))); err != nil {
			return fmt.Errorf("a socket of replica %s broke after %v: %w", resp.Header.Get("X-Replica"), time.Since(start), err)
		}
	}
	return nil
}
