package raftnode

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A heartbeat that would depose a leader or change a follower's term must go through the Raft library's main
// loop. All other heartbeats are called routine, and are handled without waiting for that loop.
func TestOnlyRoutineHeartbeatsBypassMainLoop(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.mustPropose(acceptCallCommands(1, nil))
		leaderIndex := c.waitForLeader()
		leader, follower := c.nodes[leaderIndex], c.nodes[(leaderIndex+1)%3]
		eventually(t, "one term", func() bool { return follower.Term() == leader.Term() })
		term := leader.Term()
		for _, tc := range []struct {
			name        string
			node        *Node
			term        uint64
			wantRoutine bool
		}{
			{"follower, current term", follower, term, true},
			{"follower, older term", follower, term - 1, true},
			{"follower, newer term", follower, term + 1, false},
			{"leader, older term", leader, term - 1, true},
			{"leader, current term", leader, term, false},
			{"leader, newer term", leader, term + 1, false},
		} {
			if got := tc.node.transport.IsRoutineHeartbeat(tc.term); got != tc.wantRoutine {
				t.Errorf("%s: IsRoutineHeartbeat() = %t, want %t", tc.name, got, tc.wantRoutine)
			}
		}
	})
}

// An idle leader sends two kinds of messages: heartbeats, and "repeats", which restate its commit index. Its
// Pacer delays both until the next tick, to save CPU wake-ups. Reads and writes must not wait for that tick.
// Ticks are 7.5 s apart here.
func TestPacingDoesNotDelayReadsOrWrites(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const timeout = 30 * time.Second
		c := newCluster(t, 3, func(config *Config) { config.ElectionTimeout = timeout })
		eventually(t, "members", func() bool {
			for _, n := range c.nodes {
				if votes, _ := n.VotingStatus(); !votes {
					return false
				}
			}
			return true
		})
		c.nodes[0].campaignNow()
		leader := c.nodes[c.waitForLeader()]
		isHeartbeatDelayed := func() bool {
			delayed, _ := leader.transport.Pacer.DelayedMessages()
			return delayed
		}
		isRepeatDelayed := func() bool {
			_, delayed := leader.transport.Pacer.DelayedMessages()
			return delayed
		}
		for i := range uint64(3) {
			// VerifyLeader is called only to make Raft send heartbeats now.
			leader.raft.VerifyLeader()
			eventually(t, "held heartbeat", isHeartbeatDelayed)
			if err := leader.ReadBarrier(t.Context()); err != nil { // ReadBarrier times out after 2 s, well before the next tick
				t.Fatal(err)
			}
			eventually(t, "held repeat", isRepeatDelayed)
			startedAt := time.Now()
			c.mustPropose(acceptCallCommands(i+1, []byte("x")))
			c.waitForEqualStates()
			// The Raft library sends the new commit index within 100 ms.
			if took := time.Since(startedAt); took > 150*time.Millisecond {
				t.Errorf("the followers applied a write after %v, want at most 150ms", took)
			}
		}
	})
}

// A restarted follower does not know the commit index, and an idle cluster has no new entry that would carry
// it.
func TestRestartedFollowerInIdleClusterAppliesItsLog(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.mustPropose(acceptCallCommands(1, []byte("x")))
		c.waitForEqualStates()
		follower := (c.waitForLeader() + 1) % 3
		c.kill(follower)
		n := c.start(follower)
		eventually(t, "the leader's commit index", func() bool {
			return n.CommitIndex() == c.nodes[c.waitForLeader()].CommitIndex()
		})
		c.waitForEqualStates()
	})
}

// The Raft library's retry backoff starts at 10 ms and doubles up to 10 s. The transport redials by itself
// instead, so that entries are sent as soon as the follower is back.
func TestUnreachableFollowerCausesNoReplicationBackoff(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		log := &logBuffer{}
		c := newCluster(t, 3, func(config *Config) { config.Log = slog.New(slog.NewTextHandler(log, nil)) })
		// A node is admitted once its data directory is verified and it may vote.
		c.waitForAdmission()
		lagging := (c.waitForLeader() + 1) % 3
		c.kill(lagging)
		c.mustPropose(acceptCallCommands(1, nil))
		eventually(t, "three seconds of failed heartbeats", func() bool { return log.count("failed to heartbeat to") >= 15 })
		if n := log.count("failed to appendEntries to"); n > 4 {
			t.Errorf("the library saw %d failed appends (a backoff of %v), want at most 4", n, 10*time.Millisecond<<(n-2))
		}
		c.start(lagging)
		c.waitForEqualStates()
	})
}

// The Raft library puts at most MaxAppendEntries entries into a request, which bounds its size when entries
// are large. When they are small, the transport adds more, up to MaxExtendedEntries.
func TestAppendRequestSizeIsBounded(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var maxAppendBytes, maxAppendEntries atomic.Int64
		c := newCluster(t, 3, func(config *Config) {
			config.wrapLogFile = func(f logstore.LogAndStableStore) logstore.LogAndStableStore {
				return measuredFile{f, &maxAppendBytes, &maxAppendEntries}
			}
		})
		c.waitForAdmission()
		leader := c.waitForLeader()
		lagging := (leader + 1) % 3
		c.kill(lagging)
		for i := range uint64(18) {
			c.mustPropose(acceptCallCommands(i+1, make([]byte, 1<<20)))
		}
		for i := range uint64(10 * transport.MaxAppendEntries) {
			c.mustPropose(acceptCallCommands(i+100, nil))
		}
		maxAppendBytes.Store(0)
		c.start(lagging)
		c.waitForEqualStates()
		if got := maxAppendEntries.Load(); got < 5*transport.MaxAppendEntries || got > transport.MaxExtendedEntries {
			t.Errorf("the longest request has %d entries, want %d to %d",
				got, 5*transport.MaxAppendEntries, transport.MaxExtendedEntries)
		}
		limit := int64(transport.MaxAppendEntries * raftcmd.MaxEntryBytes)
		if got := maxAppendBytes.Load(); got < limit/2 || got > limit {
			t.Errorf("the largest request has %d bytes, want %d to %d", got, limit/2, limit)
		}
	})
}

// measuredFile records the largest append in bytes and in entries. A follower stores each request in one
// append.
type measuredFile struct {
	logstore.LogAndStableStore
	maxAppendBytes, maxAppendEntries *atomic.Int64
}

func (m measuredFile) StoreLogs(logs []*raft.Log) error {
	bytes := int64(0)
	for _, l := range logs {
		bytes += int64(len(l.Data))
	}
	m.maxAppendBytes.Store(max(m.maxAppendBytes.Load(), bytes))
	m.maxAppendEntries.Store(max(m.maxAppendEntries.Load(), int64(len(logs))))
	return m.LogAndStableStore.StoreLogs(logs)
}
