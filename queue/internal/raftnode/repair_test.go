package raftnode

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// flipBit damages every occurrence of value in the files of a node that match pattern.
func flipBit(t *testing.T, n *Node, pattern string, value []byte) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(n.config.Dir, pattern))
	flips := 0
	for _, path := range paths {
		content, readErr := os.ReadFile(path)
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err := errors.Join(readErr, err); err != nil {
			t.Fatal(err)
		}
		for i := bytes.Index(content, value); i >= 0; i = bytes.Index(content, value) {
			content[i] ^= 1
			if _, err := f.WriteAt(content[i:i+1], int64(i)); err != nil {
				t.Fatal(err)
			}
			flips++
		}
		f.Close()
	}
	if flips == 0 {
		t.Fatalf("%s does not contain the value", pattern)
	}
}

// storePayloads accepts four calls, and flushes the state of every node. The last payload is too large for a block.
func storePayloads(t *testing.T, c *cluster, leaveInLog bool) (payloads [][]byte) {
	t.Helper()
	for i, size := range []int{200, 200, 200, 20 << 10} {
		payloads = append(payloads, append([]byte("payload"), bytes.Repeat([]byte{'a' + byte(i)}, size)...))
		c.mustPropose(acceptCallCommands(uint64(i+1), payloads[i]))
	}
	c.waitForEqualStates()
	index := c.nodes[c.waitForLeader()].store.AppliedIndex()
	for _, n := range c.nodes {
		err := errors.Join(n.applier.appliedIndex.wait(t.Context(), index), n.store.Flush(index))
		if err == nil && !leaveInLog {
			err = n.store.CopyPayloadsFromLog(index)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return payloads
}

func TestDamagedPayloadIsFetchedFromPeer(t *testing.T) {
	t.Parallel()
	for pattern, isInLog := range map[string]bool{"log/*.log": true, "state/state.db": false} {
		t.Run(pattern, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				c := newCluster(t, 3, func(*Config) {})
				payloads := storePayloads(t, c, isInLog)
				for _, n := range c.nodes[:2] {
					flipBit(t, n, pattern, payloads[1])
					flipBit(t, n, pattern, payloads[3])
					if err := n.store.Verify(); !errors.Is(err, statestore.ErrDamaged) {
						t.Fatalf("Verify() of a damaged state = %v, want %v", err, statestore.ErrDamaged)
					}
				}
				// One node finds the damage in reads, the other as it prepares a backup.
				for i, want := range payloads {
					if got := mustReadPayload(t, c.nodes[0], uint64(i+1)); !bytes.Equal(got, want) {
						t.Fatalf("Payload(%d) = %.20q (%d bytes), want %.20q (%d bytes)", i+1, got, len(got), want, len(want))
					}
				}
				snapshot, err := c.nodes[1].verifiedSnapshot()
				if err != nil {
					t.Fatal(err)
				}
				snapshot.Release()
				for _, n := range c.nodes {
					if err := n.store.Verify(); err != nil {
						t.Errorf("Verify() on %s after the repair = %v, want nil", n.Name(), err)
					}
					if n.applier.failed.Load() {
						t.Errorf("%s has failed, want it to keep running after the repair", n.Name())
					}
				}
			})
		})
	}
}

// requireOneLostPayload ends the test unless n's state is intact but for one lost payload, which it names.
func requireOneLostPayload(t *testing.T, stage string, n *Node) string {
	t.Helper()
	lost, err := verifyState(n.store)
	if err != nil {
		t.Fatalf("verifyState() %s failed: %v", stage, err)
	}
	if len(lost) != 1 {
		t.Fatalf("lost payloads %s = %q, want one", stage, lost)
	}
	return lost[0]
}

func TestFirstBackupNamesLostPayloadAndSecondSucceeds(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		payloads := storePayloads(t, c, false)
		n := c.nodes[0]
		flipBit(t, n, "state/state.db", payloads[1])
		id := callID(2).String()
		_, err := verifyState(n.store)
		requireError(t, "verifyState()", err, statestore.ErrDamaged, id)
		_, err = n.Backup(t.Context())
		requireError(t, "first Backup()", err, statestore.ErrLost, id)
		backup, err := n.Backup(t.Context())
		if err != nil {
			t.Fatalf("second Backup() failed: %v", err)
		}
		backup.Close()
		requireOneLostPayload(t, "after the backups", n)
		c.mustPropose([]raftcmd.Command{raftcmd.Cancel{ID: callID(2)}})
		if _, err := n.Payload(2); !errors.Is(err, statestore.ErrNotFound) {
			t.Fatalf("Payload() of a canceled call: error = %v, want %v", err, statestore.ErrNotFound)
		}
	})
}

func TestPayloadIsLostOnlyAfterEveryMemberHasResponded(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		payloads := storePayloads(t, c, false)
		absent := (c.waitForLeader() + 1) % 3
		for i, n := range c.nodes {
			flipBit(t, n, "state/state.db", payloads[0])
			if i != absent {
				flipBit(t, n, "state/state.db", payloads[1])
			}
		}
		c.kill(absent)
		for seq := range uint64(2) {
			_, err := c.nodes[c.waitForLeader()].Payload(seq + 1)
			requireError(t, "Payload() while a member is down", err, statestore.ErrDamaged, c.configs[absent].Name)
		}
		c.start(absent)
		eventually(t, "one payload is lost and the other repaired", func() bool {
			leader := c.nodes[c.waitForLeader()]
			_, err := leader.Payload(1)
			repaired, _ := leader.Payload(2)
			return errors.Is(err, statestore.ErrLost) && bytes.Equal(repaired, payloads[1])
		})
		for _, n := range c.nodes {
			eventually(t, "the mark reaches "+n.Name(), func() bool {
				_, err := n.store.Payload(1)
				return errors.Is(err, statestore.ErrLost)
			})
		}
	})
}

func TestRejoiningNodeReceivesNoDamage(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) { config.TrailingBytes = 1 })
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "installation"}})
		payloads := storePayloads(t, c, false)
		for i := range uint64(40) { // so that the log can be compacted
			c.mustPropose(acceptCallCommands(i+10, nil))
		}
		c.waitForEqualStates()
		for _, n := range c.nodes {
			if err := n.takeSnapshot(); err != nil {
				t.Fatal(err)
			}
			flipBit(t, n, "state/state.db", payloads[0])
		}
		leader := c.waitForLeader()
		flipBit(t, c.nodes[leader], "state/state.db", payloads[1])
		emptied := (leader + 1) % 3
		c.kill(emptied)
		c.configs[emptied].Dir += "-new"
		c.configs[emptied].RejoinClusterID = "installation"
		n := c.start(emptied)
		c.waitForEqualStates()
		if lost := requireOneLostPayload(t, "after the rejoin", n); !strings.Contains(lost, callID(1).String()) {
			t.Fatalf("lost payload after the rejoin = %q, want that of call %v", lost, callID(1))
		}
	})
}

func TestMissingPayloadStopsNodeAndCanBeSalvaged(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		storePayloads(t, c, false)
		n := c.nodes[0]
		deletion := fsm.Op{Bucket: fsm.BucketPayload, Key: []byte{7: 2}}
		if err := n.store.Commit(n.store.AppliedIndex()+1, []fsm.Op{deletion}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the node notices", func() bool {
			_, err := n.Payload(2)
			return errors.Is(err, statestore.ErrDamaged)
		})
		if err := <-n.FatalError(); !strings.Contains(err.Error(), onlyCopyAdvice(n.config.Dir, n.config.Name, nil)) {
			t.Errorf("fatal error = %v, want it to contain %q", err, onlyCopyAdvice(n.config.Dir, n.config.Name, nil))
		}
		names, err := markUnreadablePayloadsLost(n.store)
		if err != nil {
			t.Fatalf("markUnreadablePayloadsLost() failed: %v", err)
		}
		if len(names) != 1 {
			t.Fatalf("markUnreadablePayloadsLost() = %v, want one payload", names)
		}
		requireOneLostPayload(t, "after the salvage", n)
	})
}
