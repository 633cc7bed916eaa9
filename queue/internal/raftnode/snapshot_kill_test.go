package raftnode

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Three processes run under load and take a snapshot every hundred entries. In each round, a follower stays
// down until it needs a snapshot, is killed again at a random point of installing it, and must then catch up
// within a minute. Next the leader is killed at a random point of its snapshot cycle. At the end, all nodes
// must have the same state, with every acknowledged write.
//
// The test runs 2 rounds on 3 MB of state, or 50 rounds on 100 MB with SLIMFAAS_FULL=1.
func TestNodesAreKilledWhileTheyMakeAndRestoreSnapshots(t *testing.T) {
	testkit.SkipIfShort(t)
	rounds, calls, seed := 2, 1500, rand.Uint64()
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds = 50
		calls = 50_000
	}
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 13))
	nodes := startProcesses(t, 3, func(c *processConfig) { c.SnapshotEntries, c.PayloadBytes = 100, 2<<10 })
	// history records the acknowledged writes of 16 concurrent writers.
	history, stopWriters := startWriters(nodes, 16)
	defer stopWriters()
	waitForWrites := func(description string, additionalWrites int, timeout time.Duration) {
		t.Helper()
		history.waitForWrites(t, timeout, description, additionalWrites)
	}
	waitForWrites("state to be restored", calls, 5*time.Minute)

	var slowestCatchUp time.Duration
	installsObserved := 0
	countSnapshotInstall := func(n *nodeProcess) {
		// The response is the number of snapshots that the process has installed since it started.
		if resp, _, err := n.request("restored", time.Second); err == nil && resp != "0" {
			installsObserved++
		}
	}
	for round := range rounds {
		leader := waitForLeaderProcess(t, nodes)
		follower := nodes[random.IntN(len(nodes))]
		for follower == leader {
			follower = nodes[random.IntN(len(nodes))]
		}
		follower.kill()
		waitForWrites("writes that the follower misses", 3000, time.Minute)
		follower.start()
		// Kill it again during or just after the install.
		<-time.After(time.Duration(random.Int64N(int64(500*time.Millisecond + slowestCatchUp))))
		countSnapshotInstall(follower)
		follower.kill()
		follower.start()
		startedAt := time.Now()
		var leaderIndex uint64
		testkit.Eventually(t, time.Minute, "index to be reached", func() bool {
			leaderIndex = appliedIndex(waitForLeaderProcess(t, nodes))
			return leaderIndex > 0
		})
		testkit.Eventually(t, time.Minute, fmt.Sprintf("node that has caught up in round %d", round), func() bool {
			return appliedIndex(follower) >= leaderIndex
		})
		slowestCatchUp = max(slowestCatchUp, time.Since(startedAt))
		countSnapshotInstall(follower)
		waitForWrites("writes before the leader is killed", 100+random.IntN(1000), time.Minute)
		victim := waitForLeaderProcess(t, nodes)
		victim.kill()
		waitForWrites("writes without it", 100, time.Minute)
		victim.start()
	}
	stopWriters()
	waitForEqualHashes(t, nodes, time.Minute)
	t.Logf("%d rounds, %d acknowledged, longest gap %v; caught up after at most %v, snapshots restored %d",
		rounds, len(history.acknowledgedIDs), history.longestGapBetweenAcks.Round(time.Millisecond),
		slowestCatchUp.Round(time.Millisecond), installsObserved)
	if installsObserved == 0 {
		t.Error("no snapshot was restored: this tests nothing")
	}
	// staleReads describes each read during the test that missed an acknowledged write.
	for _, s := range history.staleReads {
		t.Error(s)
	}
	for _, n := range nodes {
		checkNodeMatchesHistory(t, n, history)
	}
}

// appliedIndex returns a node's applied index, or 0 if it does not respond.
func appliedIndex(n *nodeProcess) uint64 {
	// The response has the form "appliedIndex hash unfinishedCalls".
	resp, _, err := n.request("state", time.Second)
	if err != nil {
		return 0
	}
	index, _, _ := strings.Cut(resp, " ")
	parsed, _ := strconv.ParseUint(index, 10, 64)
	return parsed
}
