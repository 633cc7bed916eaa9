package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
	"github.com/slimfaas/slimfaas/integration/history"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// keepAllHistoryEnv disables the pruning of finished calls. The final check reads every call, and a run may
// last longer than cancelled calls are normally kept.
var keepAllHistoryEnv = []string{"QUEUE_HISTORY_AGE=24h", "QUEUE_HISTORY_COUNT=0"}

// TestChaosQueue injects one type of queue fault after another, each under its own load. In a small run the
// subtests share a cluster. Labels such as Q1 refer to the faults in docs/develop/testing.md.
func TestChaosQueue(t *testing.T) {
	harness.LimitedParallel(t)
	start := func(t *testing.T) *cluster.Cluster {
		return cluster.Start(t, cluster.Options{
			Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "other"}), Env: keepAllHistoryEnv,
		})
	}
	clusterFor := start
	if os.Getenv("SLIMFAAS_FULL") == "" {
		c := start(t)
		clusterFor = func(t *testing.T) *cluster.Cluster { return c.With(t) }
	}
	for _, part := range []struct {
		name string
		run  func(*testing.T, *cluster.Cluster)
	}{
		{"B6UnauthenticatedPeers", testBusRejectsUnauthenticatedPeers}, {"Q1LeaderKilled", testLeaderKilled},
		{"Q2NodesKilled", testNodesKilled}, {"Q3LeaderPaused", testLeaderPaused},
		{"Q8DiskErrors", testFsyncErrorLosesNoCall},
		{"Q14RollingRestart", testRollingRestart}, {"Q18RetriedAfterUnknown", testRetryAfterUnknownOutcome},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, clusterFor(t)) })
	}
}

// loadRate returns the operations per second of the queue load: the documented rate at full size, and
// otherwise a rate that the race detector can sustain.
func loadRate(chaos harness.Chaos) int {
	if chaos.IsFullSize {
		return 1200
	}
	return 300
}

// testLeaderKilled repeatedly kills the leader under 32 writers and 16 readers.
func testLeaderKilled(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	load := startQueueLoad(t, c, 32, 16, loadRate(chaos))
	var gaps []time.Duration
	for range chaos.ChooseSize(2, 200) {
		leader := harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader()
		harness.Sleep(chaos.RandomDuration(300*time.Millisecond, 1200*time.Millisecond)) // load before the fault
		at := load.rec.Now()
		harness.KillAll(t, c, leader)
		harness.WaitForHealthyQueue(c, 20*time.Second)
		load.waitForAck(load.rec.Now(), 10*time.Second)
		gaps = append(gaps, load.longestWriteGap(at, load.rec.Now()))
	}
	chaos.CheckDuration(t, "q1_write_gap_p50", testkit.Percentile(gaps, 50), 1500*time.Millisecond)
	chaos.CheckDuration(t, "q1_write_gap_p99", testkit.Percentile(gaps, 99), 3*time.Second)
	load.stopAndVerify()
}

// testNodesKilled kills one random node, then two, then all three.
func testNodesKilled(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	load := startQueueLoad(t, c, 32, 16, loadRate(chaos))
	for _, part := range []struct{ victims, runs int }{
		{1, chaos.ChooseSize(1, 200)}, {2, chaos.ChooseSize(1, 50)}, {3, chaos.ChooseSize(1, 50)},
	} {
		var recoveryTimes []time.Duration
		for range part.runs {
			harness.WaitForHealthyQueue(c, 30*time.Second)
			harness.Sleep(chaos.RandomDuration(200*time.Millisecond, time.Second))
			var names []string
			for _, i := range chaos.Perm(3)[:part.victims] {
				names = append(names, c.Queues()[i])
			}
			at := load.rec.Now()
			harness.KillAll(t, c, names...)
			harness.WaitForHealthyQueue(c, 30*time.Second)
			load.waitForAck(load.rec.Now(), 10*time.Second)
			recoveryTimes = append(recoveryTimes, load.rec.Now()-at)
		}
		chaos.CheckDuration(t, fmt.Sprintf("q2_ready_after_%d_killed_max", part.victims),
			testkit.Percentile(recoveryTimes, 100), 10*time.Second)
	}
	load.stopAndVerify()
}

// testLeaderPaused pauses the leader with SIGSTOP. After resuming, it must not serve stale reads.
func testLeaderPaused(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	load := startQueueLoad(t, c, 16, 8, loadRate(chaos))
	longest := 4 * time.Second
	if chaos.IsFullSize {
		longest = 15 * time.Second
	}
	for range chaos.ChooseSize(2, 100) {
		leader := harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader()
		harness.Sleep(chaos.RandomDuration(100*time.Millisecond, 500*time.Millisecond))
		stop := load.startStaleReadProbe(leader)
		resume := c.Pause(leader)
		harness.Sleep(chaos.RandomDuration(time.Second, longest))
		resume()
		harness.WaitForHealthyQueue(c, 20*time.Second)
		stop()
	}
	load.waitForAck(load.rec.Now(), 10*time.Second)
	load.stopAndVerify()
}

// startWithRaftNet starts a cluster whose queue nodes can be partitioned.
func startWithRaftNet(t *testing.T) (*cluster.Cluster, *cluster.RaftNet) {
	t.Helper()
	network := cluster.NewRaftNet(t, 3)
	c := cluster.New(t, cluster.Options{
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "other"}),
		Prelude:   map[string]string{"queue": network.Prelude()}, Env: keepAllHistoryEnv,
	})
	network.Attach(c)
	c.Run()
	return c, network
}

// TestChaosQ4Partitions isolates the leader, cuts links in one direction, cuts the link between two of the
// three nodes, and finally flaps the network.
func TestChaosQ4Partitions(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	c, network := startWithRaftNet(t)
	load := startQueueLoad(t, c, 16, 8, loadRate(chaos))

	var gaps, acknowledged []time.Duration
	for range chaos.ChooseSize(1, 100) {
		before := harness.WaitForHealthyQueue(c, 20*time.Second)
		leader := before.GetLeader()
		harness.Sleep(chaos.RandomDuration(100*time.Millisecond, 500*time.Millisecond))
		stop := load.startStaleReadProbe(leader)
		at := load.rec.Now()
		network.Isolate(leader)
		acknowledged = append(acknowledged, timeOfLastAck(t, load, leader, 3*time.Second))
		load.waitForAck(at+1500*time.Millisecond, 10*time.Second)
		gaps = append(gaps, load.longestWriteGap(at, load.rec.Now()))
		maxTerm := uint64(0) // the highest term of any node during the partition
		for _, name := range c.Queues() {
			if seen, err := c.Node(name).Cluster(t.Context()); err == nil {
				maxTerm = max(maxTerm, seen.GetTerm())
			}
		}
		network.Heal()
		after := harness.WaitForHealthyQueue(c, 20*time.Second)
		stop()
		if after.GetTerm() > maxTerm+1 {
			t.Errorf("the term rose from %d to %d after the partition healed, want at most one", maxTerm, after.GetTerm())
		}
	}
	chaos.CheckDuration(t, "q4_isolated_leader_acknowledges_max", testkit.Percentile(acknowledged, 100), time.Second)
	chaos.CheckDuration(t, "q4_write_gap_max", testkit.Percentile(gaps, 100), 3*time.Second)

	gaps = nil
	for range chaos.ChooseSize(2, 100) { // about 50 in each direction
		leader := harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader()
		other := c.Queues()[chaos.IntN(3)]
		for other == leader {
			other = c.Queues()[chaos.IntN(3)]
		}
		at := load.rec.Now()
		if chaos.IntN(2) == 0 {
			network.Cut(leader, other)
		} else {
			network.Cut(other, leader)
		}
		harness.Sleep(chaos.RandomDuration(time.Second, 2*time.Second))
		load.waitForAck(load.rec.Now(), 10*time.Second)
		gaps = append(gaps, load.longestWriteGap(at, load.rec.Now()))
		network.Heal()
	}
	chaos.CheckDuration(t, "q4_one_way_write_gap_max", testkit.Percentile(gaps, 100), 3*time.Second)

	gaps = nil
	for range chaos.ChooseSize(1, 50) {
		harness.WaitForHealthyQueue(c, 20*time.Second)
		order := chaos.Perm(3)
		a, b := c.Queues()[order[0]], c.Queues()[order[1]]
		at := load.rec.Now()
		network.Cut(a, b)
		network.Cut(b, a)
		harness.Sleep(chaos.RandomDuration(2*time.Second, 3*time.Second))
		load.waitForAck(load.rec.Now(), 10*time.Second)
		gaps = append(gaps, load.longestWriteGap(at, load.rec.Now()))
		network.Heal()
	}
	chaos.CheckDuration(t, "q4_bridge_write_gap_max", testkit.Percentile(gaps, 100), 3*time.Second)

	for range chaos.ChooseSize(2, 120) { // flap once a second
		network.Isolate(c.Queues()[chaos.IntN(3)])
		harness.Sleep(500 * time.Millisecond)
		network.Heal()
		harness.Sleep(500 * time.Millisecond)
	}
	harness.WaitForHealthyQueue(c, 20*time.Second)
	load.waitForAck(load.rec.Now(), 10*time.Second)
	load.stopAndVerify()
}

// timeOfLastAck keeps writing to one node for the given time, and returns when the node last acknowledged a
// write, measured from the start. The writes belong to the load, so each acknowledged one must exist at the
// end.
func timeOfLastAck(t *testing.T, load *queueLoad, node string, during time.Duration) time.Duration {
	t.Helper()
	var last atomic.Int64
	start := time.Now()
	var wg sync.WaitGroup
	client := load.c.Node(node)
	for range 2 {
		wg.Go(func() {
			for time.Since(start) < during {
				k := load.newPrivateKey()
				ctx, cancel := context.WithTimeout(t.Context(), during)
				result, err := client.Submit(ctx, acceptOp(load.function, k.id))
				cancel()
				if err == nil && result.GetCode() == wire.Code_CODE_OK {
					last.Store(int64(time.Since(start)))
					k.accepted.Store(true)
				} else {
					k.outcomeUnknown.Store(true) // it may have been replicated before the cut
				}
				harness.Sleep(10 * time.Millisecond)
			}
		})
	}
	wg.Wait()
	return time.Duration(last.Load())
}

// testRollingRestart sends SIGTERM to each node in turn under load. A client with a timeout of 3 s must never
// fail.
func testRollingRestart(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	load := startQueueLoad(t, c, 1, 1, 20) // only for verification; the measured load is below
	var wg sync.WaitGroup
	var calls, failed atomic.Int64
	for range 4 {
		client := c.Client(queueclient.Options{Name: "budget", LeaderWait: 3 * time.Second})
		for range 4 {
			wg.Go(func() {
				for ctx.Err() == nil {
					budget, done := context.WithTimeout(t.Context(), 3*time.Second)
					k := load.newPrivateKey()
					_, err := client.Do(budget, acceptOp(load.function, k.id))
					done()
					calls.Add(1)
					if err != nil {
						k.outcomeUnknown.Store(errors.Is(err, queueclient.ErrUnknown))
						failed.Add(1)
						t.Errorf("a write with a budget of 3 s failed: %v", err)
						continue
					}
					k.accepted.Store(true)
					load.mu.Lock()
					load.ackTimes = append(load.ackTimes, load.rec.Now())
					load.mu.Unlock()
					harness.Sleep(20 * time.Millisecond)
				}
			})
		}
	}
	var gaps []time.Duration
	for range chaos.ChooseSize(1, 20) {
		for _, name := range c.Queues() {
			harness.WaitForHealthyQueue(c, 20*time.Second)
			harness.Sleep(500 * time.Millisecond)
			pid, at := c.PID(name), load.rec.Now()
			c.Signal(name, syscall.SIGTERM)
			c.Eventually(20*time.Second, name+" has started again", func() error {
				if now := c.PID(name); now == 0 || now == pid {
					return harness.ErrConditionNotMet
				}
				return nil
			})
			harness.WaitForHealthyQueue(c, 20*time.Second)
			load.waitForAck(load.rec.Now(), 10*time.Second)
			gaps = append(gaps, load.longestWriteGap(at, load.rec.Now()))
		}
	}
	cancel()
	wg.Wait()
	t.Logf("%d writes, %d failed", calls.Load(), failed.Load())
	chaos.CheckDuration(t, "q14_write_gap_p99", testkit.Percentile(gaps, 99), 500*time.Millisecond)
	load.stopAndVerify()
}

// testRetryAfterUnknownOutcome lets clients time out after milliseconds and retry with the same id while
// leaders are killed. Each id must be stored exactly once.
func testRetryAfterUnknownOutcome(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	const clients = 16
	function, calls := newUndeliveredFunction(), int64(chaos.ChooseSize(200, 10_000))
	var ledger history.Ledger
	var next, unknown, repeated atomic.Int64
	var wg sync.WaitGroup
	before := harness.WaitForHealthyQueue(c, 20*time.Second)
	for range clients {
		client := c.Client(queueclient.Options{Name: "hasty"})
		random := chaos.Uint64()
		wg.Go(func() {
			for next.Add(1) <= calls {
				id, outcome := newCallID(), history.None
				for attempt := range uint64(200) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration((random+attempt*7919)%8+1)*time.Millisecond)
					if attempt > 20 {
						cancel()
						ctx, cancel = context.WithTimeout(t.Context(), 10*time.Second)
					}
					result, err := client.Do(ctx, acceptOp(function, id))
					cancel()
					if err == nil && result.GetCode() == wire.Code_CODE_OK {
						if result.GetRepeated() {
							repeated.Add(1)
						}
						outcome = history.OK
						break
					}
					if errors.Is(err, queueclient.ErrUnknown) {
						outcome = history.Unknown
						unknown.Add(1)
					}
				}
				ledger.Add(history.Attempt{Key: hexID(id), Outcome: outcome})
			}
		})
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	for kills := 0; ; kills++ {
		select {
		case <-done:
		case <-time.After(chaos.RandomDuration(time.Second, 3*time.Second)):
			harness.KillAll(t, c, harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader())
			continue
		}
		t.Logf("%d kills from term %d on", kills, before.GetTerm())
		break
	}
	nodes := c.WaitForAgreement(30 * time.Second)
	client := c.Client(queueclient.Options{Name: "check"})
	seen := map[string]int{}
	for _, a := range ledger.Attempts() {
		id := decodeHexID(t, a.Key)
		if r, err := client.GetCall(t.Context(), &wire.GetCallRequest{Id: id}); err != nil {
			t.Errorf("reading %s: %v", a.Key, err)
		} else if r.GetCall() != nil {
			seen[a.Key]++
		}
	}
	report := history.Check(ledger.Attempts(), seen)
	t.Logf("%v; %d unknown outcomes, %d repeats recognised", report, unknown.Load(), repeated.Load())
	if err := report.Err(); err != nil {
		t.Error(err)
	}
	if got := nodes[0].Functions[function]; int(got.Accepted) != len(seen) || int(got.Queued) != len(seen) {
		t.Errorf("%d ids have a record, and the queue has accepted %.0f and holds %.0f", len(seen), got.Accepted, got.Queued)
	}
	if repeated.Load() == 0 {
		t.Error("no retry duplicated an executed request, so the test proves nothing")
	}
}
