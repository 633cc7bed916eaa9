package raftnode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

func TestProposalOutcomesHoldWhenLeadersCrash(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) {
			// Snapshot often and keep little of the log afterwards, so that it is compacted during the test.
			config.SnapshotEntries = 200
			config.TrailingBytes = 64 << 10
			config.MaxPayloadLogBytes = 64 << 10
		})
		c.waitForLeader()

		// Each attempt has its own ID, so that its reported outcome can be compared with the final state.
		var (
			mu                                       sync.Mutex
			ackedIDs, rejectedIDs, unknownOutcomeIDs []uint64
			lastID                                   atomic.Uint64
			stop                                     = make(chan struct{})
			writers                                  sync.WaitGroup
			nodes                                    atomic.Pointer[[]*Node]
		)
		publishNodes := func() {
			runningNodes := slices.Clone(c.nodes)
			nodes.Store(&runningNodes)
		}
		publishNodes()
		const clientPause = 10 * time.Millisecond // lets virtual time pass
		for w := range 64 {
			writers.Go(func() {
				for attempt := w; ; attempt++ {
					select {
					case <-stop:
						return
					case <-time.After(clientPause):
					}
					runningNodes := *nodes.Load()
					n := runningNodes[attempt%len(runningNodes)]
					// Skip killed nodes, and usually followers. Every 50th attempt tries a follower too, to cause
					// rejections.
					if n == nil || (!n.IsLeader() && attempt%50 != 0) {
						continue
					}
					id := lastID.Add(1)
					_, _, err := n.Propose(t.Context(), acceptCallCommands(id, bytes.Repeat([]byte{byte(id)}, 300)))
					mu.Lock()
					switch {
					case err == nil:
						ackedIDs = append(ackedIDs, id)
					case isNotSubmitted(err):
						rejectedIDs = append(rejectedIDs, id)
					case errors.Is(err, ErrOutcomeUnknown):
						unknownOutcomeIDs = append(unknownOutcomeIDs, id)
					default:
						t.Errorf("Propose() = %v, want success, ErrOutcomeUnknown or an error that means not submitted", err)
					}
					mu.Unlock()
				}
			})
		}
		ackedCount := func() int {
			mu.Lock()
			defer mu.Unlock()
			return len(ackedIDs)
		}
		crashes := 3
		if testing.Short() {
			crashes = 1
		}
		for range crashes {
			before := ackedCount()
			eventually(t, "progress", func() bool { return ackedCount() > before+2000 })
			victim := c.waitForLeader() // the leader's index in c.nodes
			// Crash while proposals are in flight. A timer would fire only between them.
			applied := notify.NewSignal()
			c.nodes[victim].OnChange(func(uint64, []fsm.Change) { applied.Send() })
			<-applied
			c.kill(victim)
			publishNodes()
			before = ackedCount()
			eventually(t, "progress without it", func() bool { return ackedCount() > before+500 })
			c.start(victim)
			publishNodes()
		}
		close(stop)
		writers.Wait()
		c.mustPropose(acceptCallCommands(lastID.Add(1), nil)) // propagates the last commit index
		c.waitForEqualStates()

		t.Logf("acknowledged %d, refused %d, unknown %d", len(ackedIDs), len(rejectedIDs), len(unknownOutcomeIDs))
		for i, n := range c.nodes {
			n.View(func(m *fsm.Machine) {
				for _, id := range ackedIDs {
					if _, ok := m.Call(callID(id)); !ok {
						t.Fatalf("node %d lost acknowledged call %d", i, id)
					}
				}
				for _, id := range rejectedIDs {
					if _, ok := m.Call(callID(id)); ok {
						t.Fatalf("node %d has call %d, which was reported as not submitted", i, id)
					}
				}
				for _, counters := range m.Counters() {
					// The counters are balanced if every accepted call is counted in exactly one state.
					if !counters.IsBalanced() {
						t.Fatalf("counters of node %d = %+v, want them balanced", i, counters)
					}
				}
			})
			for call := range c.unfinishedCalls(n) {
				if payload := mustReadPayload(t, n, call.Seq); uint32(len(payload)) != call.PayloadSize {
					t.Fatalf("payload %d on node %d has %d bytes, want %d", call.Seq, i, len(payload), call.PayloadSize)
				}
			}
		}
	})
}

// unfinishedCalls returns a copy of the node's unfinished calls, so that their payloads can be read outside
// View.
func (c *cluster) unfinishedCalls(n *Node) func(func(fsm.Call) bool) {
	var all []fsm.Call
	n.View(func(m *fsm.Machine) { all = slices.Collect(m.UnfinishedCalls()) })
	return slices.Values(all)
}

func TestRestartAndSnapshotGiveTheSameState(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		for i := range uint64(50) {
			c.mustPropose(acceptCallCommands(i+1, []byte("payload")))
		}
		want := c.waitForEqualStates()
		for i := range c.nodes {
			if i == 0 { // one restarts from its snapshot and the rest of the log, two from the log alone
				if err := c.nodes[i].takeSnapshot(); err != nil {
					t.Fatal(err)
				}
			}
			c.kill(i)
		}
		for i := range c.nodes {
			c.start(i)
		}
		eventually(t, "the old state", func() bool { return c.waitForEqualStates() == want })
		// Payload takes a call's sequence number, which counts accepted calls from 1.
		if payload := mustReadPayload(t, c.nodes[0], 50); string(payload) != "payload" {
			t.Fatalf("Payload(50) = %q, want %q", payload, "payload")
		}
		if results := c.mustPropose(acceptCallCommands(7, nil)); !results[0].IsDuplicate {
			t.Fatalf("result for a call ID from before the restart = %+v, want a duplicate", results[0])
		}
	})
}

func TestLaggingFollowerCatchesUpBySnapshot(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) {
			config.SnapshotBytes = 1 << 20
			config.TrailingBytes = 64 << 10
			config.MaxPayloadLogBytes = 64 << 10
		})
		lagging := (c.waitForLeader() + 1) % 3
		c.mustPropose(acceptCallCommands(1, nil))
		c.kill(lagging)
		for i := range uint64(40) {
			c.mustPropose(acceptCallCommands(100+i, make([]byte, 100<<10)))
		}
		leader := c.nodes[c.waitForLeader()]
		eventually(t, "compacted log", func() bool {
			first, err := leader.diskLog.FirstIndex()
			return err == nil && first > 10
		})
		restarted := c.start(lagging)
		var restored atomic.Bool
		restarted.OnChange(func(_ uint64, changes []fsm.Change) {
			// Nil changes mean that a snapshot has replaced the whole state.
			if changes == nil {
				restored.Store(true)
			}
		})
		c.waitForEqualStates()
		eventually(t, "all calls on the returned node", func() bool {
			unfinished := 0
			restarted.View(func(m *fsm.Machine) { unfinished, _, _ = m.CallCounts() })
			return unfinished == 41
		})
		// listeners are called only after the new state is visible
		eventually(t, "listeners to be notified of the snapshot", restored.Load)
		for call := range c.unfinishedCalls(restarted) {
			if payload := mustReadPayload(t, restarted, call.Seq); uint32(len(payload)) != call.PayloadSize {
				t.Fatalf("payload %d has %d bytes, want %d", call.Seq, len(payload), call.PayloadSize)
			}
		}
	})
}

func TestOnLeadingStartsAfterCatchUpAndEndsWithLeadership(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.waitForLeader()
		c.mustPropose(acceptCallCommands(1, nil))

		type event struct {
			node    int
			leading bool
			calls   int
		}
		events := make(chan event, 64)
		for i, n := range c.nodes {
			// The callback runs once the node leads and has caught up, and ctx ends with the leadership.
			n.OnLeading(func(ctx context.Context) { // starts at once on the current leader
				calls := 0
				n.View(func(m *fsm.Machine) { calls, _, _ = m.CallCounts() })
				events <- event{i, true, calls}
				<-ctx.Done()
				events <- event{i, false, 0}
			})
		}
		if e := <-events; e != (event{leader, true, 1}) {
			t.Fatalf("first event = %+v, want node %d leading with 1 call", e, leader)
		}
		startedAt := time.Now()
		if err := c.nodes[leader].Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.nodes[leader] = nil
		// The old leader's callback may end before or after the new leader's starts.
		first, second := <-events, <-events
		if first.leading {
			first, second = second, first
		}
		if want := (event{leader, false, 0}); first != want {
			t.Fatalf("event of the stopped leader = %+v, want %+v", first, want)
		}
		if second.node == leader {
			t.Fatalf("the new leader is the stopped node %d, want another", leader)
		}
		if want := (event{second.node, true, 1}); second != want {
			t.Fatalf("event of the new leader = %+v, want %+v", second, want)
		}
		t.Logf("hand-over on stop took %v", time.Since(startedAt).Round(time.Millisecond))
	})
}

func TestFollowerReturnsErrNotLeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.waitForLeader()
		follower := c.nodes[(leader+1)%3]
		want := ErrNotLeader{Leader: fmt.Sprintf("queue-%d", leader)}
		eventually(t, "known leader", func() bool { return follower.Leader() == want.Leader })
		if _, _, err := follower.Propose(t.Context(), acceptCallCommands(1, nil)); !errors.Is(err, want) {
			t.Fatalf("Propose() on a follower: error = %v, want %v", err, want)
		}
		if err := follower.ReadBarrier(t.Context()); !errors.Is(err, want) {
			t.Fatalf("ReadBarrier() on a follower = %v, want %v", err, want)
		}
		if err := c.nodes[leader].ReadBarrier(t.Context()); err != nil {
			t.Fatalf("ReadBarrier() on the leader = %v, want nil", err)
		}
	})
}

func TestReadBarrierShowsWhatWasCommittedBefore(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		successfulReads := 0
		for i := uint64(0); successfulReads < 200; i++ {
			n := c.nodes[c.waitForLeader()]
			if _, _, err := n.Propose(t.Context(), acceptCallCommands(i+1, nil)); err != nil {
				if t.Context().Err() != nil {
					t.Fatalf("Propose() failed after the test's context ended: %v", err)
				}
				if !isUnknownOrNotSubmitted(err) {
					t.Fatalf("Propose() = %v, want success, ErrOutcomeUnknown or an error that means not submitted", err)
				}
				continue // the leader changed
			}
			if err := n.ReadBarrier(t.Context()); err != nil {
				if !isNotSubmitted(err) {
					t.Fatalf("ReadBarrier() = %v, want success or an error that means not submitted", err)
				}
				continue
			}
			successfulReads++
			n.View(func(m *fsm.Machine) {
				if _, ok := m.Call(callID(i + 1)); !ok {
					t.Fatalf("committed call %d is missing after ReadBarrier()", i+1)
				}
			})
		}
	})
}

func TestProposalsFailInTimeWithoutQuorum(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.waitForLeader()
		n := c.nodes[leader]
		c.mustPropose(acceptCallCommands(1, nil))
		c.kill((leader + 1) % 3)
		c.kill((leader + 2) % 3)
		startedAt := time.Now()
		var calls sync.WaitGroup
		for i := range uint64(100) {
			calls.Go(func() {
				_, _, err := n.Propose(t.Context(), acceptCallCommands(10+i, nil))
				if !isUnknownOrNotSubmitted(err) {
					t.Errorf("Propose() without a quorum = %v, want ErrOutcomeUnknown or an error that means not submitted",
						err)
				}
			})
		}
		calls.Wait()
		// The proposals fail when the leader steps down, one election timeout after its last contact.
		if took := time.Since(startedAt); took < 350*time.Millisecond || took > 550*time.Millisecond {
			t.Errorf("the responses took %v, want about 500 ms", took)
		}
		if err := n.ReadBarrier(t.Context()); err == nil {
			t.Error("a read succeeded without a quorum")
		}
		startedAt = time.Now()
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.nodes[leader] = nil
		t.Logf("stop took %v", time.Since(startedAt).Round(time.Millisecond))
	})
}

func TestUnresponsivePeerDoesNotDelayStop(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.waitForLeader()
		hungPeer := (leader + 1) % 3
		c.kill(hungPeer)
		l, err := socket.Listen(t.Context(), c.configs[hungPeer].ListenAddress)
		if err != nil {
			t.Fatal(err)
		}
		dialled := make(chan struct{}, 64)
		var accepting sync.WaitGroup
		accepting.Go(func() {
			var openConns []net.Conn // accepted, never answered
			for {
				conn, err := l.Accept()
				if err != nil {
					for _, conn := range openConns {
						_ = conn.Close()
					}
					return
				}
				openConns = append(openConns, conn)
				select {
				case dialled <- struct{}{}:
				default:
				}
			}
		})
		<-dialled
		<-dialled // heartbeat and append each wait on a connection of their own
		startedAt := time.Now()
		if err := c.nodes[leader].Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.nodes[leader] = nil
		if took := time.Since(startedAt); took > transport.IOTimeout/2 {
			t.Errorf("Stop() took %v, want at most %v", took, transport.IOTimeout/2)
		}
		_ = l.Close()
		accepting.Wait()
	})
}

func TestLargeProposalIsSplitAndOversizedCommandRejected(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		n := c.nodes[c.waitForLeader()]
		var commands []raftcmd.Command
		for i := range uint64(2500) {
			commands = append(commands, acceptCallCommands(i+1, make([]byte, 1000))...)
		}
		results, _, err := n.Propose(t.Context(), commands)
		if err != nil {
			t.Fatalf("Propose() of %d commands failed: %v", len(commands), err)
		}
		if len(results) != len(commands) {
			t.Fatalf("Propose() returned %d results, want %d", len(results), len(commands))
		}
		last := uint64(0)
		for call := range c.unfinishedCalls(n) {
			if want := callID(call.Seq); call.ID != want {
				t.Fatalf("ID of the call with sequence number %d = %v, want %v", call.Seq, call.ID, want)
			}
			if call.Seq != last+1 {
				t.Fatalf("sequence number of call %v = %d, want %d", call.ID, call.Seq, last+1)
			}
			last = call.Seq
		}
		// This size equals wire.MaxPayload, the largest payload of a call.
		if _, _, err := n.Propose(t.Context(), acceptCallCommands(9999, make([]byte, 1<<20+64<<10))); err != nil {
			t.Fatalf("Propose() of the largest payload failed: %v", err)
		}
		if _, _, err := n.Propose(t.Context(), acceptCallCommands(9998, make([]byte, 2<<20))); !errors.Is(err,
			raftcmd.ErrTooLarge) {
			t.Fatalf("Propose() of 2 MiB: error = %v, want %v", err, raftcmd.ErrTooLarge)
		}
	})
}

func TestUnreadableEntryStopsNode(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		n := c.nodes[c.waitForLeader()]
		c.mustPropose(acceptCallCommands(1, nil))
		var before uint64
		n.View(func(m *fsm.Machine) { before = m.Hash() })
		// The first byte of an entry is its format version, and version 99 does not exist.
		future := n.raft.Apply([]byte{99, 1, 2, 3}, time.Second)
		if err := future.Error(); err != nil {
			t.Fatal(err)
		}
		var version raftcmd.VersionError
		if err := <-n.FatalError(); !errors.As(err, &version) {
			t.Fatalf("fatal error = %v, want a VersionError", err)
		}
		if version.Version != 99 {
			t.Fatalf("version in the fatal error = %d, want 99", version.Version)
		}
		if _, _, err := n.Propose(t.Context(), acceptCallCommands(2, nil)); !errors.Is(err, ErrOutcomeUnknown) {
			t.Fatalf("Propose() on a failed node: error = %v, want %v", err, ErrOutcomeUnknown)
		}
		n.View(func(m *fsm.Machine) {
			if got := m.Hash(); got != before {
				t.Fatalf("state hash after the unreadable entry = %x, want the earlier %x", got, before)
			}
		})
		if err := n.takeSnapshot(); err == nil {
			t.Fatal("a failed node made a snapshot")
		}
	})
}

func TestForeignDirectoryOrMissingLogIsRejected(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.waitForLeader()
		c.kill(0)

		foreign := c.configs[0]
		foreign.Name = "queue-9"
		foreign.Members = []Member{{Name: "queue-9", RaftAddress: foreign.ListenAddress}}
		if _, err := Open(foreign); !errors.Is(err, ErrForeignDir) {
			t.Fatalf("Open() of another node's directory: error = %v, want %v", err, ErrForeignDir)
		}
		if err := os.Remove(filepath.Join(c.configs[0].Dir, "raft.db")); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c.configs[0]); !errors.Is(err, ErrLostLog) {
			t.Fatalf("Open() without raft.db: error = %v, want %v", err, ErrLostLog)
		}
	})
}

// BenchmarkPropose proposes 1 KiB payloads to three nodes that share one disk, with fsync enabled.
func BenchmarkPropose(b *testing.B) {
	for _, callers := range []int{1, 64, 512} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			c := newCluster(b, 3, nil)
			n := c.nodes[c.waitForLeader()]
			var lastID atomic.Uint64
			payload := make([]byte, 1024)
			b.ResetTimer()
			var group sync.WaitGroup
			for range callers {
				group.Go(func() {
					for id := lastID.Add(1); id <= uint64(b.N); id = lastID.Add(1) {
						if _, _, err := n.Propose(b.Context(), acceptCallCommands(id, payload)); err != nil {
							b.Errorf("Propose() of call %d failed: %v", id, err)
							return
						}
					}
				})
			}
			group.Wait()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
		})
	}
}

func TestSingleNodeLeadsWithoutElectionTimeout(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) { config.ElectionTimeout = 30 * time.Second })
		c.waitForLeader() // fails the test after 20 s, which is before the election timeout
		c.kill(0)
		c.start(0)
		c.waitForLeader()
	})
}
