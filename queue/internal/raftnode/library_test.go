package raftnode

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The tests in this file show whether known faults of hashicorp/raft affect the queue.

// newClusterWithLink returns a cluster that node 0 leads, and the proxy through which the others reach node 2. A MiB
// of writes compacts its log.
func newClusterWithLink(t *testing.T, kind logstore.LogKind) (*cluster, *testkit.Proxy) {
	c := newStoppedCluster(t, 3, func(config *Config) {
		config.LogKind = kind
		config.SnapshotBytes = 1 << 20
		config.TrailingBytes = 64 << 10
		config.MaxPayloadLogBytes = 64 << 10
	})
	link := testkit.NewProxy(t, c.configs[2].ListenAddress)
	c.configs[2].Members[2].RaftAddress = link.Addr() // all nodes share the list
	for i := range c.nodes {
		c.start(i)
	}
	c.makeLeader(0)
	return c, link
}

func (c *cluster) makeLeader(i int) {
	c.t.Helper()
	eventually(c.t, c.configs[i].Name+" as the leader", func() bool {
		leader := c.waitForLeader()
		if leader != i {
			_ = c.nodes[leader].TransferTo(c.t.Context(), c.configs[i].Name)
		}
		return leader == i
	})
}

// compactLog writes until the leader has dropped its present entries, and leaves its snapshot at its last entry.
func (c *cluster) compactLog() {
	c.t.Helper()
	for i := range uint64(24) {
		c.mustPropose(acceptCallCommands(1000+i, make([]byte, 32<<10)))
	}
	if err := c.nodes[c.waitForLeader()].takeSnapshot(); err != nil {
		c.t.Fatal(err)
	}
}

func countSnapshots(n *Node) *atomic.Int64 {
	var count atomic.Int64
	n.OnChange(func(_ uint64, changes []fsm.Change) {
		if changes == nil {
			count.Add(1)
		}
	})
	return &count
}

func simulateWithEachLog(t *testing.T, test func(*testing.T, logstore.LogKind)) {
	t.Parallel()
	for _, kind := range []logstore.LogKind{logstore.LogSegments, logstore.LogBolt} {
		t.Run(string(kind), func(t *testing.T) { testkit.Simulate(t, func(t *testing.T) { test(t, kind) }) })
	}
}

// hashicorp/raft #696. Each message to the target takes 10 ms, so the rounds interrupt every step of a transfer.
func TestTargetThatDiesDuringTransferBlocksNoLaterTerm(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c, link := newClusterWithLink(t, logstore.LogSegments)
		link.SetFaults(testkit.Faults{Delay: 10 * time.Millisecond})
		for round := range uint64(12) {
			c.mustPropose(acceptCallCommands(2*round+1, nil))
			leader, transferred := c.nodes[0], make(chan struct{})
			go func() {
				defer close(transferred)
				for range 3 {
					_ = leader.TransferTo(t.Context(), "queue-2")
				}
			}()
			time.Sleep(time.Duration(5+10*(round/2)) * time.Millisecond)
			if isSilent := round%2 == 1; isSilent {
				link.Pause()
			}
			c.kill(2)
			killedAt := time.Now()
			c.mustPropose(acceptCallCommands(2*round+2, nil))
			if pause, limit := time.Since(killedAt), 6*defaultElectionTimeout; pause > limit {
				t.Errorf("round %d: writes paused for %v, want at most %v", round, pause, limit)
			}
			<-transferred
			link.Resume()
			c.start(2)
			c.makeLeader(2)
			c.makeLeader(0)
			c.waitForEqualStates()
		}
	})
}

// hashicorp/raft #697 needs uncommitted entries that reach the snapshot's index. A leader has only maxBatchesInFlight
// of them, and a snapshot keeps more entries than that.
func TestFollowerWithUncommittedEntriesNeedsOneSnapshot(t *testing.T) {
	simulateWithEachLog(t, func(t *testing.T, kind logstore.LogKind) {
		c, _ := newClusterWithLink(t, kind)
		c.waitForAdmission()
		c.kill(1)
		c.kill(2)
		deposed := c.nodes[0]
		for i := range uint64(100) {
			go func() { _, _, _ = deposed.Propose(t.Context(), acceptCallCommands(i+1, nil)) }()
			time.Sleep(time.Millisecond)
		}
		if got := deposed.raft.LastIndex() - deposed.CommitIndex(); got != maxBatchesInFlight {
			t.Fatalf("uncommitted entries = %d, want %d", got, maxBatchesInFlight)
		}
		c.kill(0)
		c.start(1)
		c.start(2)
		c.compactLog()
		snapshots := countSnapshots(c.start(0))
		c.mustPropose(acceptCallCommands(500, nil))
		c.makeLeader(0)
		c.waitForEqualStates()
		if got := snapshots.Load(); got != 1 {
			t.Errorf("snapshots = %d, want 1", got)
		}
	})
}

// hashicorp/raft #86 and #697. The leader repeats the first entries after a snapshot if their response is lost.
func TestLostResponseAfterSnapshotNeedsNoFurtherSnapshot(t *testing.T) {
	simulateWithEachLog(t, func(t *testing.T, kind logstore.LogKind) {
		c, link := newClusterWithLink(t, kind)
		c.kill(2)
		c.compactLog()
		follower := c.start(2)
		snapshots := countSnapshots(follower)
		c.waitForEqualStates()
		time.Sleep(time.Second)
		link.SetFaults(testkit.Faults{DropDown: true})
		c.mustPropose(acceptCallCommands(1, nil))
		eventually(t, "the entry on the follower", func() bool {
			return follower.raft.LastIndex() == c.nodes[0].raft.LastIndex()
		})
		link.SetFaults(testkit.Faults{Delay: 10 * time.Millisecond}) // lets virtual time pass in an endless exchange
		link.ResetConnections()
		c.mustPropose(acceptCallCommands(2, nil))
		c.makeLeader(2)
		if got := snapshots.Load(); got != 1 {
			t.Errorf("snapshots = %d, want 1", got)
		}
	})
}

// killAndAddQuota kills node i. After its next start, its log stores nothing while the quota is exhausted, although its
// disk reports free space.
func (c *cluster) killAndAddQuota(i int) (setExhausted func(bool)) {
	var appendErr, setErr atomic.Pointer[error]
	c.configs[i].wrapLogFile = func(f logstore.LogAndStableStore) logstore.LogAndStableStore {
		return faultyFile{f, &appendErr, &setErr}
	}
	c.kill(i)
	quotaErr := fmt.Errorf("writing: %w", syscall.EDQUOT)
	return func(isExhausted bool) {
		if isExhausted {
			appendErr.Store(&quotaErr)
		} else {
			appendErr.Store(nil)
		}
	}
}

// hashicorp/raft #697. If each rejection moved the leader back by one entry, it would pass the follower's snapshot.
func TestFailedWritesAfterSnapshotNeedNoFurtherSnapshot(t *testing.T) {
	simulateWithEachLog(t, func(t *testing.T, kind logstore.LogKind) {
		c, link := newClusterWithLink(t, kind)
		link.SetFaults(testkit.Faults{Delay: 10 * time.Millisecond}) // lets virtual time pass in an endless exchange
		setExhausted := c.killAndAddQuota(2)
		c.compactLog()
		snapshots := countSnapshots(c.start(2))
		c.waitForEqualStates()
		c.mustPropose(acceptCallCommands(1, nil))
		c.waitForEqualStates()

		setExhausted(true)
		c.mustPropose(acceptCallCommands(2, nil))
		time.Sleep(10 * time.Second)
		setExhausted(false)
		c.mustPropose(acceptCallCommands(3, nil))

		c.makeLeader(2)
		c.waitForEqualStates()
		if got := snapshots.Load(); got != 1 {
			t.Errorf("snapshots = %d, want 1", got)
		}
	})
}

// hashicorp/raft #614. A leader that cannot store an entry steps down, but may be elected again.
func TestLeaderThatStoresNothingIsReplaced(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c, _ := newClusterWithLink(t, logstore.LogSegments)
		setExhausted := c.killAndAddQuota(1)
		c.start(1)
		c.makeLeader(1)
		setExhausted(true)
		c.mustPropose(acceptCallCommands(1, nil))
		leader := c.nodes[c.waitForLeader()]
		term := leader.Term()
		for call := range uint64(10) {
			time.Sleep(time.Second)
			c.mustPropose(acceptCallCommands(2+call, nil))
		}
		if got := leader.Term(); got != term {
			t.Errorf("term after 10 s of writes = %d, want %d", got, term)
		}
	})
}

// A follower needs another snapshot if the leader compacts its log while one is in transit.
func TestSlowFollowerCatchesUpWithSecondSnapshotUnderWrites(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c, link := newClusterWithLink(t, logstore.LogSegments)
		c.kill(2)
		c.compactLog()
		for call := range uint64(31) { // brings the next compaction near
			c.mustPropose(acceptCallCommands(2000+call, make([]byte, 32<<10)))
		}
		link.SetFaults(testkit.Faults{Delay: 100 * time.Millisecond})
		leader, follower := c.nodes[0], c.start(2)
		snapshots := countSnapshots(follower)
		eventually(t, "the first snapshot in transit", func() bool {
			_, err := os.Stat(filepath.Join(c.configs[2].Dir, stateDir, "incoming.db"))
			return err == nil
		})
		hasCaughtUp := func() bool { return snapshots.Load() >= 2 && follower.CommitIndex()+16 >= leader.CommitIndex() }
		for call := uint64(1); !hasCaughtUp(); call++ {
			if call == 900 {
				t.Fatalf("follower is at %d after %d snapshots, want it near %d after two or more",
					follower.CommitIndex(), snapshots.Load(), leader.CommitIndex())
			}
			// This compacts the log every 25 s.
			if _, _, err := leader.Propose(t.Context(), acceptCallCommands(call, make([]byte, 4<<10))); err != nil {
				t.Fatalf("write %d beside the slow follower = %v, want success", call, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.waitForEqualStates()
	})
}

// The library receives a snapshot in its main loop, for which its shutdown waits.
func TestStopDoesNotWaitForIncomingSnapshot(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c, _ := newClusterWithLink(t, logstore.LogSegments)
		c.waitForAdmission()
		leader, follower := c.nodes[0], c.nodes[1]
		request := &raft.InstallSnapshotRequest{
			RPCHeader:       leader.gate.rpcHeader(),
			SnapshotVersion: raft.SnapshotVersionMax,
			Term:            leader.Term(),
			LastLogIndex:    1000,
			LastLogTerm:     leader.Term(),
			Configuration:   raft.EncodeConfiguration(leader.raft.GetConfiguration().Configuration()),
			Size:            1 << 30,
		}
		// The sender stalls after more data than it buffers.
		rest, sender := io.Pipe()
		defer sender.Close()
		defer time.AfterFunc(time.Minute, func() { _ = sender.CloseWithError(io.ErrUnexpectedEOF) }).Stop()
		snapshot := io.MultiReader(bytes.NewReader(make([]byte, 1<<20)), rest)
		go func() {
			_ = leader.network.InstallSnapshot("queue-1", "", request, &raft.InstallSnapshotResponse{}, snapshot)
		}()
		time.Sleep(time.Second)

		startedAt := time.Now()
		if err := follower.Stop(t.Context()); err != nil {
			t.Errorf("Stop() = %v, want no error", err)
		}
		if took := time.Since(startedAt); took > time.Second {
			t.Errorf("Stop() took %v, want at most 1s", took)
		}
	})
}

// hashicorp/raft #661. A vote is stored in two writes, and a crash can come between them.
func TestHalfStoredVoteIsNotGivenTwice(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c, _ := newClusterWithLink(t, logstore.LogSegments)
		c.waitForAdmission()
		c.waitForEqualStates()
		voter, term := c.nodes[2], c.nodes[0].Term()+1
		// The first write has the term. The stored candidate is still that of the previous vote.
		if err := voter.checksummedLog.SetUint64([]byte("LastVoteTerm"), term); err != nil {
			t.Fatal(err)
		}
		votes := 0
		for _, candidate := range c.nodes[:2] {
			request := &raft.RequestVoteRequest{
				RPCHeader:          candidate.gate.rpcHeader(),
				Term:               term,
				LastLogIndex:       voter.raft.LastIndex(),
				LastLogTerm:        term - 1,
				LeadershipTransfer: true,
			}
			var response raft.RequestVoteResponse
			if err := candidate.network.RequestVote("queue-2", "", request, &response); err != nil {
				t.Fatal(err)
			}
			if response.Granted {
				votes++
			}
		}
		if votes > 1 {
			t.Errorf("votes in one term = %d, want at most 1", votes)
		}
	})
}
