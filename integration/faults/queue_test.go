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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// keepAllHistoryEnv disables the pruning of finished calls. The final check reads every call, and a run may
// last longer than cancelled calls are normally kept.
var keepAllHistoryEnv = []string{"QUEUE_HISTORY_AGE=24h", "QUEUE_HISTORY_COUNT=0"}

// TestChaosQueue injects one type of queue fault after another, each under its own load. In a small run the subtests
// share a cluster.
func TestChaosQueue(t *testing.T) {
	harness.TimedParallel(t)
	startCluster := func(t *testing.T) *cluster.Cluster {
		return cluster.Start(t, cluster.Options{
			Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "other"}),
			Env:       keepAllHistoryEnv,
		})
	}
	clusterFor := startCluster
	if os.Getenv("SLIMFAAS_FULL") == "" {
		c := startCluster(t)
		clusterFor = func(t *testing.T) *cluster.Cluster { return c.With(t) }
	}
	for _, tc := range []struct {
		name string
		run  func(*testing.T, *cluster.Cluster)
	}{
		{"B6UnauthenticatedPeers", testBusRejectsUnauthenticatedPeers}, {"Q1LeaderKilled", testLeaderKilled},
		{"Q2NodesKilled", testNodesKilled}, {"Q3LeaderPaused", testLeaderPaused},
		{"Q8DiskErrors", testFsyncErrorLosesNoCall},
		{"Q14RollingRestart", testRollingRestart}, {"Q18RetriedAfterUnknown", testRetryAfterUnknownOutcome},
	} {
		t.Run(tc.name, func(t *testing.T) { tc.run(t, clusterFor(t)) })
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

// testLeaderKilled repeatedly kills the leader under 32 writers and 16 readers. Over the 200 kills of a full run,
// writes may pause for 1.5 s in the median and 3 s at p99.
func testLeaderKilled(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	load := startQueueLoad(t, c, 32, 16, loadRate(chaos))
	var writeGaps []time.Duration
	for range chaos.ChooseSize(2, 200) {
		leader := harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader()
		harness.Sleep(chaos.RandomDuration(300*time.Millisecond, 1200*time.Millisecond)) // load before the fault
		faultAt := load.recorder.Now()
		harness.KillAll(t, c, leader)
		harness.WaitForHealthyQueue(c, 20*time.Second)
		load.waitForAck(load.recorder.Now(), 10*time.Second)
		writeGaps = append(writeGaps, load.longestWriteGap(faultAt, load.recorder.Now()))
	}
	chaos.CheckDuration(t, "q1_write_gap_p50", testkit.Percentile(writeGaps, 50), 1500*time.Millisecond)
	chaos.CheckDuration(t, "q1_write_gap_p99", testkit.Percentile(writeGaps, 99), 3*time.Second)
	load.stopAndVerify()
}

// testNodesKilled kills one random node, then two, then all three. The queue must be back within 10 s.
func testNodesKilled(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	load := startQueueLoad(t, c, 32, 16, loadRate(chaos))
	for _, tc := range []struct{ nodesToKill, rounds int }{
		{1, chaos.ChooseSize(1, 200)}, {2, chaos.ChooseSize(1, 50)}, {3, chaos.ChooseSize(1, 50)},
	} {
		var recoveryTimes []time.Duration
		for range tc.rounds {
			harness.WaitForHealthyQueue(c, 30*time.Second)
			harness.Sleep(chaos.RandomDuration(200*time.Millisecond, time.Second))
			var names []string
			for _, i := range chaos.Perm(3)[:tc.nodesToKill] {
				names = append(names, c.Queues()[i])
			}
			faultAt := load.recorder.Now()
			harness.KillAll(t, c, names...)
			harness.WaitForHealthyQueue(c, 30*time.Second)
			load.waitForAck(load.recorder.Now(), 10*time.Second)
			recoveryTimes = append(recoveryTimes, load.recorder.Now()-faultAt)
		}
		chaos.CheckDuration(t, fmt.Sprintf("q2_ready_after_%d_killed_max", tc.nodesToKill),
			testkit.Percentile(recoveryTimes, 100), 10*time.Second)
	}
	load.stopAndVerify()
}

// testLeaderPaused pauses the leader with SIGSTOP. After resuming, it must not serve stale reads. A full run has 100
// pauses of 1 to 15 s.
func testLeaderPaused(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	load := startQueueLoad(t, c, 16, 8, loadRate(chaos))
	maxPause := 4 * time.Second
	if chaos.IsFullSize {
		maxPause = 15 * time.Second
	}
	for range chaos.ChooseSize(2, 100) {
		leader := harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader()
		harness.Sleep(chaos.RandomDuration(100*time.Millisecond, 500*time.Millisecond))
		stopProbe := load.startStaleReadProbe(leader)
		resume := c.Pause(leader)
		harness.Sleep(chaos.RandomDuration(time.Second, maxPause))
		resume()
		harness.WaitForHealthyQueue(c, 20*time.Second)
		stopProbe()
	}
	load.waitForAck(load.recorder.Now(), 10*time.Second)
	load.stopAndVerify()
}

// startWithRaftNet starts a cluster whose queue nodes can be partitioned.
func startWithRaftNet(t *testing.T) (*cluster.Cluster, *cluster.RaftNet) {
	t.Helper()
	network := cluster.NewRaftNet(t, 3)
	c := cluster.New(t, cluster.Options{
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "other"}),
		Prelude:   map[string]string{"queue": network.Prelude()},
		Env:       keepAllHistoryEnv,
	})
	network.Attach(c)
	c.Run()
	return c, network
}

// TestChaosQ4Partitions isolates the leader, cuts links in one direction, cuts the link between two of the three nodes,
// and finally flaps the network. An isolated leader must stop acknowledging within 1 s. The other nodes must accept
// writes within 3 s, and the term may then grow by at most 1.
func TestChaosQ4Partitions(t *testing.T) {
	harness.TimedParallel(t)
	chaos := harness.NewChaos(t)
	c, network := startWithRaftNet(t)
	load := startQueueLoad(t, c, 16, 8, loadRate(chaos))

	var writeGaps, lastAckDelays []time.Duration
	for range chaos.ChooseSize(1, 100) {
		statusBefore := harness.WaitForHealthyQueue(c, 20*time.Second)
		leader := statusBefore.GetLeader()
		harness.Sleep(chaos.RandomDuration(100*time.Millisecond, 500*time.Millisecond))
		stopProbe := load.startStaleReadProbe(leader)
		faultAt := load.recorder.Now()
		network.Isolate(leader)
		lastAckDelays = append(lastAckDelays, measureLastAckDelay(t, load, leader, 3*time.Second))
		load.waitForAck(faultAt+1500*time.Millisecond, 10*time.Second)
		writeGaps = append(writeGaps, load.longestWriteGap(faultAt, load.recorder.Now()))
		maxTerm := uint64(0) // the highest term of any node during the partition
		for _, name := range c.Queues() {
			if nodeStatus, err := c.Node(name).Cluster(t.Context()); err == nil {
				maxTerm = max(maxTerm, nodeStatus.GetTerm())
			}
		}
		network.Heal()
		statusAfter := harness.WaitForHealthyQueue(c, 20*time.Second)
		stopProbe()
		if statusAfter.GetTerm() > maxTerm+1 {
			t.Errorf("the term rose from %d to %d after the partition healed, want at most one", maxTerm, statusAfter.GetTerm())
		}
	}
	chaos.CheckDuration(t, "q4_isolated_leader_acknowledges_max", testkit.Percentile(lastAckDelays, 100), time.Second)
	chaos.CheckDuration(t, "q4_write_gap_max", testkit.Percentile(writeGaps, 100), 3*time.Second)

	writeGaps = nil
	for range chaos.ChooseSize(2, 100) { // about 50 in each direction
		leader := harness.WaitForHealthyQueue(c, 20*time.Second).GetLeader()
		follower := c.Queues()[chaos.IntN(3)]
		for follower == leader {
			follower = c.Queues()[chaos.IntN(3)]
		}
		faultAt := load.recorder.Now()
		if chaos.IntN(2) == 0 {
			network.Cut(leader, follower)
		} else {
			network.Cut(follower, leader)
		}
		harness.Sleep(chaos.RandomDuration(time.Second, 2*time.Second))
		load.waitForAck(load.recorder.Now(), 10*time.Second)
		writeGaps = append(writeGaps, load.longestWriteGap(faultAt, load.recorder.Now()))
		network.Heal()
	}
	chaos.CheckDuration(t, "q4_one_way_write_gap_max", testkit.Percentile(writeGaps, 100), 3*time.Second)

	writeGaps = nil
	for range chaos.ChooseSize(1, 50) {
		harness.WaitForHealthyQueue(c, 20*time.Second)
		order := chaos.Perm(3)
		a, b := c.Queues()[order[0]], c.Queues()[order[1]]
		faultAt := load.recorder.Now()
		network.Cut(a, b)
		network.Cut(b, a)
		harness.Sleep(chaos.RandomDuration(2*time.Second, 3*time.Second))
		load.waitForAck(load.recorder.Now(), 10*time.Second)
		writeGaps = append(writeGaps, load.longestWriteGap(faultAt, load.recorder.Now()))
		network.Heal()
	}
	chaos.CheckDuration(t, "q4_bridge_write_gap_max", testkit.Percentile(writeGaps, 100), 3*time.Second)

	for range chaos.ChooseSize(2, 120) { // flap once a second
		network.Isolate(c.Queues()[chaos.IntN(3)])
		harness.Sleep(500 * time.Millisecond)
		network.Heal()
		harness.Sleep(500 * time.Millisecond)
	}
	harness.WaitForHealthyQueue(c, 20*time.Second)
	load.waitForAck(load.recorder.Now(), 10*time.Second)
	load.stopAndVerify()
}

// measureLastAckDelay keeps writing to one node for duration, and returns the time from the start until the
// node last acknowledged a write. The writes are registered with load, whose final check requires each
// acknowledged one to exist.
func measureLastAckDelay(t *testing.T, load *queueLoad, node string, duration time.Duration) time.Duration {
	t.Helper()
	var lastAckNanos atomic.Int64
	start := time.Now()
	var wg sync.WaitGroup
	client := load.c.Node(node)
	for range 2 {
		wg.Go(func() {
			for time.Since(start) < duration {
				tracked := load.newUncontendedCall()
				ctx, cancel := context.WithTimeout(t.Context(), duration)
				result, err := client.Submit(ctx, acceptOp(load.function, tracked.id))
				cancel()
				if err == nil && result.GetCode() == wire.Code_CODE_OK {
					lastAckNanos.Store(int64(time.Since(start)))
					tracked.wasAccepted.Store(true)
				} else {
					tracked.outcomeUnknown.Store(true) // it may have been replicated before the cut
				}
				harness.Sleep(10 * time.Millisecond)
			}
		})
	}
	wg.Wait()
	return time.Duration(lastAckNanos.Load())
}

// testRollingRestart sends SIGTERM to each node in turn under load. A client with a timeout of 3 s must never fail.
// Writes may pause for 500 ms at p99.
func testRollingRestart(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	load := startQueueLoad(t, c, 1, 1, 20) // only for verification; the measured load is below
	var wg sync.WaitGroup
	var calls, failedCount atomic.Int64
	budget := testkit.Timeout(3 * time.Second)
	for range 4 {
		client := c.Client(queueclient.Options{Name: "budget", LeaderWait: budget})
		for range 4 {
			wg.Go(func() {
				for ctx.Err() == nil {
					callCtx, cancelCall := context.WithTimeout(t.Context(), budget)
					tracked := load.newUncontendedCall()
					_, err := client.Do(callCtx, acceptOp(load.function, tracked.id))
					cancelCall()
					calls.Add(1)
					if err != nil {
						tracked.outcomeUnknown.Store(errors.Is(err, queueclient.ErrOutcomeUnknown))
						failedCount.Add(1)
						t.Errorf("a write with a budget of %v failed: %v", budget, err)
						continue
					}
					tracked.wasAccepted.Store(true)
					load.mu.Lock()
					load.ackTimes = append(load.ackTimes, load.recorder.Now())
					load.mu.Unlock()
					harness.Sleep(20 * time.Millisecond)
				}
			})
		}
	}
	var writeGaps []time.Duration
	for range chaos.ChooseSize(1, 20) {
		for _, name := range c.Queues() {
			harness.WaitForHealthyQueue(c, 20*time.Second)
			harness.Sleep(500 * time.Millisecond)
			pid, faultAt := c.PID(name), load.recorder.Now()
			c.Signal(name, syscall.SIGTERM)
			c.Eventually(20*time.Second, name+" has started again", func() error {
				if currentPID := c.PID(name); currentPID == 0 || currentPID == pid {
					return harness.ErrConditionNotMet
				}
				return nil
			})
			harness.WaitForHealthyQueue(c, 20*time.Second)
			load.waitForAck(load.recorder.Now(), 10*time.Second)
			writeGaps = append(writeGaps, load.longestWriteGap(faultAt, load.recorder.Now()))
		}
	}
	cancel()
	wg.Wait()
	t.Logf("%d writes, %d failed", calls.Load(), failedCount.Load())
	chaos.CheckDuration(t, "q14_write_gap_p99", testkit.Percentile(writeGaps, 99), 500*time.Millisecond)
	load.stopAndVerify()
}

// testRetryAfterUnknownOutcome lets clients time out after milliseconds and retry with the same id while leaders are
// killed. Each id must be stored exactly once. A full run has 10,000 ids.
func testRetryAfterUnknownOutcome(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	const clients = 16
	function, calls := newUndeliveredFunction(), int64(chaos.ChooseSize(200, 10_000))
	var ledger history.Ledger
	var callsStarted, unknownOutcomes, deduplicatedRetries atomic.Int64
	var wg sync.WaitGroup
	statusBefore := harness.WaitForHealthyQueue(c, 20*time.Second)
	for range clients {
		client := c.Client(queueclient.Options{Name: "hasty", LeaderWait: queueclient.LeaderWait})
		random := chaos.Uint64()
		wg.Go(func() {
			for callsStarted.Add(1) <= calls {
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
							deduplicatedRetries.Add(1)
						}
						outcome = history.OK
						break
					}
					if errors.Is(err, queueclient.ErrOutcomeUnknown) {
						outcome = history.Unknown
						unknownOutcomes.Add(1)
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
		t.Logf("%d kills from term %d on", kills, statusBefore.GetTerm())
		break
	}
	nodes := c.WaitForAgreement(30 * time.Second)
	client := c.Client(queueclient.Options{Name: "check"})
	storedCalls := map[string]int{}
	for _, a := range ledger.Attempts() {
		id := decodeHexID(t, a.Key)
		if r, err := client.GetCall(t.Context(), &wire.GetCallRequest{Id: id}); err != nil {
			t.Errorf("reading %s: %v", a.Key, err)
		} else if r.GetCall() != nil {
			storedCalls[a.Key]++
		}
	}
	report := history.Check(ledger.Attempts(), storedCalls)
	t.Logf("%v; %d unknown outcomes, %d repeats recognised", report, unknownOutcomes.Load(), deduplicatedRetries.Load())
	if err := report.Err(); err != nil {
		t.Error(err)
	}
	if got := nodes[0].Functions[function]; int(got.Accepted) != len(storedCalls) || int(got.Queued) != len(storedCalls) {
		t.Errorf("%d ids have a record, and the queue has accepted %.0f and holds %.0f",
			len(storedCalls), got.Accepted, got.Queued)
	}
	if deduplicatedRetries.Load() == 0 {
		t.Error("no retry duplicated an executed request, so the test proves nothing")
	}
}
