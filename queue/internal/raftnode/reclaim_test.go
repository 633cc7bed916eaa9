package raftnode

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	smallDiskBytes = 1 << 30
	// A backlog of this many calls takes two log segments.
	backlogCalls, backlogPayloadBytes = 40, 512 << 10
)

// smallDiskCluster gives each node a disk that holds its real files, and other files of a size that the test sets.
type smallDiskCluster struct {
	*cluster
	otherBytes []atomic.Int64
	logs       logBuffer
}

func newSmallDiskCluster(t *testing.T, size int, adjustConfig func(*Config)) *smallDiskCluster {
	c := &smallDiskCluster{cluster: newStoppedCluster(t, size, adjustConfig), otherBytes: make([]atomic.Int64, size)}
	for i := range c.configs {
		config := &c.configs[i]
		config.Log = slog.New(slog.NewTextHandler(&c.logs, nil))
		config.DiskLimits = disk.Limits{RejectCallsPercent: 85, TransferLeadershipPercent: 90} // without ballast
		config.StatDisk = func(dir string) (disk.Space, error) {
			usedBytes := c.otherBytes[i].Load() + disk.AllocatedBytes(dir)
			return disk.Space{
				UsedPercent: 100 * float64(usedBytes) / smallDiskBytes,
				FreeBytes:   smallDiskBytes - usedBytes,
				TotalBytes:  smallDiskBytes,
			}, nil
		}
		c.start(i)
	}
	c.waitForAdmission()
	c.makeLeader(0)
	return c
}

// fill resizes the other files so that the nodes' disks have the given usage, and waits until all nodes know.
func (c *smallDiskCluster) fill(percent float64, nodes ...int) {
	for _, i := range nodes {
		c.otherBytes[i].Store(int64(percent/100*smallDiskBytes) - disk.AllocatedBytes(c.configs[i].Dir))
	}
	time.Sleep(diskCheckInterval + 2*statusInterval)
}

func backlogPayload(call uint64) []byte {
	return bytes.Repeat([]byte{byte(call), byte(call >> 8)}, backlogPayloadBytes/2)
}

func (c *cluster) acceptBacklog(first uint64) {
	for call := first; call < first+backlogCalls; call++ {
		c.mustPropose(acceptCallCommands(call, backlogPayload(call)))
	}
}

// cancelBacklog cancels the calls of a backlog, except those that keep selects. keep may be nil.
func (c *cluster) cancelBacklog(first uint64, keep func(call uint64) bool) {
	var commands []raftcmd.Command
	for call := first; call < first+backlogCalls; call++ {
		if keep == nil || !keep(call) {
			commands = append(commands, raftcmd.Cancel{ID: callID(call)})
		}
	}
	c.mustPropose(commands)
}

// checkQueued checks that a call of a backlog is queued and has its payload.
func checkQueued(t testing.TB, n *Node, call uint64) {
	t.Helper()
	var stored fsm.Call
	n.View(func(m *fsm.Machine) { stored, _ = m.Call(callID(call)) })
	if stored.State != fsm.Queued {
		t.Fatalf("state of call %d = %v, want %v", call, stored.State, fsm.Queued)
	}
	if !bytes.Equal(mustReadPayload(t, n, stored.Seq), backlogPayload(call)) {
		t.Fatalf("the payload of call %d has changed", call)
	}
}

func TestFullNodesCommitWhenNoMajorityHasSpace(t *testing.T) {
	for name, c := range map[string]struct {
		size       int
		full, down []int
	}{
		"single node":            {1, []int{0}, nil},
		"all nodes":              {3, []int{0, 1, 2}, nil},
		"both followers":         {3, []int{1, 2}, nil},
		"one full, another down": {3, []int{1}, []int{2}},
		"one full, leader down":  {3, []int{1}, []int{0}},
		"two full, leader down":  {3, []int{1, 2}, []int{0}},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				cluster := newSmallDiskCluster(t, c.size, nil)
				cluster.fill(97, c.full...)
				for _, i := range c.down {
					cluster.kill(i)
				}
				time.Sleep(idleReversePollInterval)
				cluster.mustPropose(acceptCallCommands(1, nil))
				eventually(t, "a refusal of new calls", func() bool {
					return cluster.nodes[cluster.waitForLeader()].CallRejectionReason() != ""
				})
				cluster.waitForEqualStates()
			})
		})
	}
}

func TestFullFollowerIsLoggedOnceAMinute(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newSmallDiskCluster(t, 3, nil)
		c.fill(97, 2)
		for call := range uint64(170) {
			c.mustPropose(acceptCallCommands(call+1, nil))
			time.Sleep(time.Second)
		}
		if got := c.nodes[0].CallRejectionReason(); got != "" {
			t.Errorf("CallRejectionReason() = %q, want none", got)
		}
		if got := c.logs.count("failed to appendEntries"); got != 3 {
			t.Errorf("the leader logged %d failures in 170 s, want 3", got)
		}
	})
}

// The node is just below the first level before the backlog, and so within the hysteresis afterwards.
func TestEmptiedQueueAcceptsCallsAgain(t *testing.T) {
	for name, isBackedUp := range map[string]bool{"payloads in the log": false, "payloads in the state": true} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				c := newSmallDiskCluster(t, 1, nil)
				n := c.nodes[0]
				c.fill(84.7, 0)
				c.acceptBacklog(1)
				eventually(t, "a refusal", func() bool { return n.CallRejectionReason() != "" })
				time.Sleep(reclaimInterval)
				if isBackedUp {
					backup, err := n.Backup(t.Context())
					if err != nil {
						t.Fatalf("Backup() failed: %v", err)
					}
					_ = backup.Close()
				}
				c.cancelBacklog(1, nil)
				eventually(t, "calls to be accepted", func() bool { return n.CallRejectionReason() == "" })
			})
		})
	}
}

func TestReclaimKeepsWhatStoppedMemberNeeds(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newSmallDiskCluster(t, 3, nil)
		c.fill(86, 0, 1, 2)
		c.kill(2)
		c.acceptBacklog(1)
		c.cancelBacklog(1, nil)
		time.Sleep(3 * reclaimInterval)
		if first, _ := c.nodes[0].diskLog.FirstIndex(); first != 1 {
			t.Errorf("while a member is down, the log begins at %d, want 1", first)
		}
		c.start(2)
		c.waitForEqualStates()
		for _, config := range c.configs {
			eventually(t, "one segment on "+config.Name, func() bool {
				return disk.AllocatedBytes(filepath.Join(config.Dir, logstore.SegmentsDir)) < 2*wal.SegmentSize
			})
		}
	})
}

// The leader repeats entries whose acknowledgement was lost, and the follower may have deleted them by then.
func TestFollowerAcceptsRepeatedEntriesThatItHasDeleted(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newSmallDiskCluster(t, 3, nil)
		leader, follower := c.nodes[0], c.nodes[1]
		c.acceptBacklog(1)
		var sent []*raft.Log // by index
		for index := range leader.raft.LastIndex() + 1 {
			sent = append(sent, &raft.Log{})
			_ = leader.checksummedLog.GetLog(index, sent[index]) // there is no entry 0
		}
		c.cancelBacklog(1, nil)
		c.fill(86, 1)
		var first uint64
		eventually(t, "a trimmed log", func() bool {
			first, _ = follower.diskLog.FirstIndex()
			return first > 1
		})
		for _, previous := range []uint64{first - 5, first - 2, first - 1} {
			request := &raft.AppendEntriesRequest{
				RPCHeader:         leader.gate.rpcHeader(),
				Term:              leader.Term(),
				PrevLogEntry:      previous,
				PrevLogTerm:       sent[previous].Term,
				Entries:           sent[previous+1 : previous+4],
				LeaderCommitIndex: leader.CommitIndex(),
			}
			var response raft.AppendEntriesResponse
			address := raft.ServerAddress(c.configs[1].ListenAddress)
			if err := leader.network.AppendEntries("queue-1", address, request, &response); err != nil {
				t.Fatal(err)
			}
			if !response.Success {
				t.Errorf("a log that begins at %d rejected the entries after %d, want success", first, previous)
			}
		}
	})
}

func TestSnapshotThatDoesNotFitWaitsForSpace(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newSmallDiskCluster(t, 3, func(config *Config) { config.TrailingBytes = 1 << 20 })
		c.kill(2)
		c.acceptBacklog(1)
		c.acceptBacklog(1 + backlogCalls)
		c.fill(86, 0, 1)
		if err := c.nodes[0].makeRoomForSnapshot(); err != nil {
			t.Fatal(err)
		}
		c.fill(94.9, 2)
		follower := c.start(2)
		eventually(t, "the reason", func() bool { return strings.Contains(follower.NotStoringReason(), "free at least") })
		time.Sleep(2 * time.Second) // the Raft library's lines may be delayed
		lineCount := c.logs.count("\n")
		time.Sleep(50 * time.Second)
		if got := c.logs.count("\n") - lineCount; got > 0 {
			t.Errorf("the nodes logged %d more lines within the minute, want 0", got)
		}
		c.fill(20, 2)
		c.waitForEqualStates()
		checkQueued(t, follower, 1)
		if got := follower.NotStoringReason(); got != "" {
			t.Errorf("NotStoringReason() after catching up = %q, want none", got)
		}
	})
}

func TestBackupWithoutRoomNamesTheAmount(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newSmallDiskCluster(t, 1, nil)
		c.acceptBacklog(1)
		c.fill(99, 0)
		_, err := c.nodes[0].Backup(t.Context())
		requireError(t, "Backup()", err, disk.ErrNoRoom, "it needs 32 MiB, so free at least")
		c.fill(95, 0)
		backup, err := c.nodes[0].Backup(t.Context())
		if err != nil {
			t.Fatalf("Backup() after freeing that space failed: %v", err)
		}
		_ = backup.Close()
		checkQueued(t, c.nodes[0], 1)
	})
}

// The follower's disk holds a backlog that has finished since, and the leader's state file is long but empty.
func TestFollowerWithStaleBacklogCatchesUpWithEmptyQueue(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newSmallDiskCluster(t, 3, func(config *Config) { config.TrailingBytes = 1 << 20 })
		c.acceptBacklog(1)
		c.waitForEqualStates()
		c.kill(2)
		c.acceptBacklog(1 + backlogCalls)
		c.fill(86, 0, 1)
		if err := c.nodes[0].makeRoomForSnapshot(); err != nil {
			t.Fatal(err)
		}
		c.cancelBacklog(1, nil)
		c.cancelBacklog(1+backlogCalls, nil)
		time.Sleep(3 * reclaimInterval)
		c.fill(94.9, 2) // too little for the length of that file
		follower := c.start(2)
		c.waitForEqualStates()
		if got := stateFileBytes(follower.config.Dir); got > 4<<20 {
			t.Errorf("the received state takes %d bytes, want at most 4 MiB", got)
		}
	})
}

func TestSmallDiskTakesNoSnapshotsUnderLightLoad(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newSmallDiskCluster(t, 1, nil)
		n := c.nodes[0]
		call := uint64(1000)
		expectNoSnapshot := func(when string) {
			before := n.snapshots.LatestIndex()
			for range 10 {
				call++
				c.mustPropose(acceptCallCommands(call, nil))
				time.Sleep(time.Second)
			}
			if got := n.snapshots.LatestIndex(); got != before {
				t.Errorf("%s: index of the latest snapshot = %d, want it to stay %d", when, got, before)
			}
		}
		expectNoSnapshot("on an empty disk")

		c.fill(62, 0) // a finished backlog and its spare file then exceed a sixteenth of the room
		c.acceptBacklog(1)
		c.cancelBacklog(1, nil)
		time.Sleep(4 * reclaimInterval)
		expectNoSnapshot("after a backlog")
	})
}
