package faults

import (
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A call wakes a function, a second supervisor is refused, and killed processes are restarted. However the
// supervisor exits, no process is left behind; after SIGKILL, the next start cleans up.
func TestSupervisorRestartsProcessesAndLeavesNoneBehind(t *testing.T) {
	harness.LimitedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Functions: rec.FunctionsYAML(harness.Function{Name: "hello"}, harness.Function{
			Name:        "always",
			Annotations: map[string]string{"ReplicasMin": "1"},
		}),
	})
	if n := c.Replicas("hello"); n != 0 {
		t.Fatalf("%d replicas before the first call, want 0", n)
	}
	callSucceeds := func(function string) func() error {
		return func() error {
			status, body, err := c.Get(0, "/function/"+function+"/some/path?x=1")
			return harness.CheckStatus(status, 200, body, err)
		}
	}
	if err := callSucceeds("hello")(); err != nil {
		t.Fatalf("cold call: %v", err)
	}
	if got := rec.Requests(t, "hello"); len(got) != 1 || got[0].URI != "/some/path?x=1" {
		t.Fatalf("the function saw %+v", got)
	}

	secondSupervisor := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "local"), "-f",
		filepath.Join(c.State, "manifest.yaml"), "--state", c.State)
	secondSupervisor.Env = c.Env()
	if out, err := secondSupervisor.CombinedOutput(); err == nil || !bytes.Contains(out, []byte(c.State)) {
		t.Fatalf("a second bin/local: err %v, printed %s", err, out)
	}
	if err := callSucceeds("hello")(); err != nil {
		t.Fatalf("the first one after that: %v", err)
	}

	checkGCThreshold(t, c)
	c.Eventually(10*time.Second, "a replica that always runs", callSucceeds("always"))
	for _, name := range []string{"queue-0", "queue-1", "queue-2", "scaler-0", "edge-0", "fn-always-0"} {
		c.Kill(name)
		c.Eventually(5*time.Second, name+" runs again", func() error {
			if c.PID(name) == 0 {
				return harness.ErrConditionNotMet
			}
			return nil
		})
	}
	c.Eventually(20*time.Second, "a call succeeds", callSucceeds("always"))
	checkGCThreshold(t, c)

	c.Stop(syscall.SIGINT)
	c.CheckNothingLeft()
	c.Run()
	c.Stop(syscall.SIGKILL)
	c.Run()
	c.CheckAlive("queue-0", "queue-1", "queue-2", "edge-0", "scaler-0")
	c.Stop(syscall.SIGTERM)
	c.CheckNothingLeft()
}

// checkGCThreshold checks that every queue node has the same garbage collection threshold, whether it started
// empty or was restarted, so that its memory use does not depend on that.
func checkGCThreshold(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	const minHeapGrowth = 32 << 20 // as set by package shared/program/gctuning
	for _, name := range c.Queues() {
		c.Eventually(10*time.Second, name+" lets its heap grow by the floor", func() error {
			res, err := cluster.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()[name]["admin"]))
			if err != nil {
				return err
			}
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			if err != nil {
				return err
			}
			_, afterName, _ := strings.Cut(string(body), "\ngo_memstats_next_gc_bytes ")
			value, _, _ := strings.Cut(afterName, "\n")
			if nextGCBytes, err := strconv.ParseFloat(value, 64); err != nil || nextGCBytes < minHeapGrowth ||
				nextGCBytes > 3*minHeapGrowth {
				return fmt.Errorf("the next collection is at %q bytes, want %d and some more: %w", value, minHeapGrowth, err)
			}
			return nil
		})
	}
}

// Sync calls to an awake function keep succeeding while the queue has no majority, and while all queue nodes
// and scalers are dead. Async calls report their outcome truthfully in the meantime.
func TestWarmCallsSurviveLossOfQueueAndScalers(t *testing.T) {
	harness.TimedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		NoRestart: true,
		Scalers:   2,
		Functions: rec.FunctionsYAML(harness.Function{Name: "hello"}, harness.Function{Name: "work"}),
	})
	call := func() error {
		status, body, err := c.Get(0, "/function/hello/")
		return harness.CheckStatus(status, 200, body, err)
	}
	if err := call(); err != nil {
		t.Fatal(err)
	}
	harness.WaitForReadyReplicas(c, "hello", 1) // until then, the edge may have only a hint, which expires
	if a := harness.Enqueue(c, 0, "work", "0-0", ""); a.Outcome != history.OK {
		t.Fatalf("with all nodes: %+v", a)
	}
	stop := make(chan struct{})
	var calls int
	var callErr error
	var caller sync.WaitGroup
	stopCalls := sync.OnceFunc(func() { close(stop); caller.Wait() })
	t.Cleanup(stopCalls)
	caller.Go(func() {
		for ; callErr == nil; calls++ {
			select {
			case <-stop:
				return
			default:
			}
			callErr = call()
		}
	})

	leader := c.QueueLeader(0)
	for _, name := range c.Queues() {
		if name != leader {
			c.Pause(name)
		}
	}
	// The first call may be submitted before the leader notices that it has no majority. It must then get the
	// outcome "unknown" within the timeout. Later calls are rejected immediately.
	start := time.Now()
	firstAttempt := harness.Enqueue(c, 0, "work", "1-0", "")
	testkit.CheckDuration(t, "response without a majority", time.Since(start), 6*time.Second)
	if firstAttempt.Outcome == history.OK {
		t.Errorf("without a majority the call got %+v", firstAttempt)
	}
	c.Eventually(15*time.Second, "calls are refused with outcome none", func() error {
		if a := harness.Enqueue(c, 0, "work", "2-0", ""); a.Outcome != history.None {
			return fmt.Errorf("%+v", a)
		}
		return nil
	})

	for _, name := range []string{"scaler-0", "queue-0", "scaler-1", "queue-1", "queue-2"} {
		c.Kill(name)
	}
	harness.Sleep(10 * time.Second) // longer than every session, lock and election timeout
	stopCalls()
	if callErr != nil {
		t.Fatalf("a warm call failed: %v", callErr)
	}
	t.Logf("%d warm calls without queue nodes and scalers", calls)
	if calls < 100 {
		t.Errorf("only %d calls were made", calls)
	}
}
