package raftnode

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestRestartResumesFromStoredState(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		for i := range uint64(20) {
			c.mustPropose(acceptCallCommands(i+1, []byte("payload")))
		}
		c.waitForEqualStates()
		var hash, applied uint64
		c.nodes[0].View(func(m *fsm.Machine) { hash, applied = m.Hash(), m.AppliedIndex() })
		for i := range c.nodes {
			c.kill(i)
		}
		restarted := c.start(0) // without a quorum, no entry can be applied from the log
		restarted.View(func(m *fsm.Machine) {
			if got := m.AppliedIndex(); got != applied {
				t.Fatalf("the state's applied index after the restart = %d, want %d", got, applied)
			}
			if got := m.Hash(); got != hash {
				t.Fatalf("state hash after the restart = %x, want %x", got, hash)
			}
		})
		if restarted.AppliedIndex() != applied {
			t.Fatalf("AppliedIndex() after the restart = %d, want %d", restarted.AppliedIndex(), applied)
		}
		// Payloads are looked up by sequence number, so this is the payload of the 20th call.
		if payload := mustReadPayload(t, restarted, 20); string(payload) != "payload" {
			t.Fatalf("Payload(20) = %q, want %q", payload, "payload")
		}
		c.start(1)
		c.mustPropose(acceptCallCommands(21, nil))
	})
}

// Once the log is compacted, the state can no longer be rebuilt from it. A node then needs both its "state"
// directory, which holds the data, and its snapshot record, the file with the latest snapshot's metadata.
func TestMissingStateOrCorruptSnapshotRecordIsRejectedAfterCompaction(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		for i := range uint64(20) {
			c.mustPropose(acceptCallCommands(i+1, nil))
		}
		dir := c.configs[0].Dir
		if err := c.nodes[0].takeSnapshot(); err != nil {
			t.Fatal(err)
		}
		c.kill(0)
		movedStateDir := filepath.Join(dir, "kept")
		if err := os.Rename(filepath.Join(dir, "state"), movedStateDir); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c.configs[0]); !errors.Is(err, statestore.ErrLogGap) {
			t.Fatalf("Open() without the state directory: error = %v, want %v", err, statestore.ErrLogGap)
		}
		record, err := os.ReadFile(filepath.Join(dir, logstore.SnapshotFile))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(os.RemoveAll(filepath.Join(dir, "state")),
			os.Rename(movedStateDir, filepath.Join(dir, "state"))); err != nil {
			t.Fatal(err)
		}
		for offset := range record {
			damaged := bytes.Clone(record)
			damaged[offset] ^= 1
			if err := os.WriteFile(filepath.Join(dir, logstore.SnapshotFile), damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			// The record's own checksum must reveal the damage, so no log is passed.
			if s, err := logstore.OpenSnapshotStore(dir, nil); err == nil {
				t.Fatalf("flipped bit in byte %d: read as a snapshot at index %d, want an error", offset, s.LatestIndex())
			}
		}
		if err := os.WriteFile(filepath.Join(dir, logstore.SnapshotFile), record, 0o600); err != nil {
			t.Fatal(err)
		}
		c.start(0)
		c.mustPropose(acceptCallCommands(21, nil))
	})
}

// Applying an entry twice would change the state. Each entry here opens an edge's session with a new
// incarnation (process run) and ends the previous session, so replaying an old entry would end the newest
// session.
func TestReplayedEntriesAreNotAppliedTwice(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		for i := range 20 {
			if i == 10 {
				if err := c.nodes[0].takeSnapshot(); err != nil {
					t.Fatal(err)
				}
			}
			c.mustPropose([]raftcmd.Command{raftcmd.OpenSession{Name: "edge", Incarnation: string(rune('a' + i))}})
		}
		want := c.waitForEqualStates()
		c.kill(0)
		n := c.start(0)
		eventually(t, "leading", n.IsServingAsLeader) // all of the log is applied by then
		n.View(func(m *fsm.Machine) {
			if got := m.Hash(); got != want {
				t.Fatalf("state hash after the replay = %x, want %x; sessions: %+v", got, want, m.Sessions())
			}
		})
	})
}

// After a snapshot and a kill -9, the stored state must include every entry that was compacted.
func TestStateIsDurableBeforeCompaction(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		// Keep as little log as possible after a snapshot.
		c := newCluster(t, 1, func(config *Config) { config.TrailingBytes, config.MaxPayloadLogBytes = 1, 1 })
		for i := range uint64(40) {
			c.mustPropose(acceptCallCommands(i+1, []byte("payload")))
		}
		if err := c.nodes[0].takeSnapshot(); err != nil {
			t.Fatal(err)
		}
		first, err := c.nodes[0].diskLog.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		if first < 10 {
			t.Fatalf("the log begins at entry %d after the snapshot, want 10 or later", first)
		}
		// A copy of the running node's directory has what a kill -9 would leave.
		crashImage := copyOpenDir(t, c.configs[0].Dir)
		want := c.waitForEqualStates()
		c.kill(0)
		c.configs[0].Dir = crashImage
		n := c.start(0)
		eventually(t, "leading", n.IsServingAsLeader)
		if got := c.waitForEqualStates(); got != want {
			t.Fatalf("state hash after the crash = %x, want %x", got, want)
		}
	})
}

func TestCorruptPayloadIsLostInsteadOfBeingServed(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		payload := []byte("a payload that is easily found")
		c.mustPropose(acceptCallCommands(1, payload))
		c.kill(0)
		file := filepath.Join(c.configs[0].Dir, "state", "state.db")
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		content[bytes.Index(content, payload)] ^= 1
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		n := c.start(0)
		c.waitForLeader()
		got, err := n.Payload(1)
		if !errors.Is(err, statestore.ErrLost) {
			t.Fatalf("Payload(1) error = %v, want %v", err, statestore.ErrLost)
		}
		if got != nil {
			t.Fatalf("Payload(1) = %q, want nil", got)
		}
		c.mustPropose(acceptCallCommands(2, payload))
	})
}

func TestRecoverFromSingleNode(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		for i := range uint64(20) {
			if i == 10 {
				if err := c.nodes[0].takeSnapshot(); err != nil {
					t.Fatal(err)
				}
			}
			c.mustPropose(acceptCallCommands(i+1, bytes.Repeat([]byte{byte(i + 1)}, 1000)))
		}
		c.waitForEqualStates()
		for i := range c.nodes {
			c.kill(i)
		}
		// As `queue recover` does, make node 0 the only member. The empty Member keeps its name and addresses.
		if _, err := Recover(c.configs[0].Dir, Member{}, c.configs[0].Log); err != nil {
			t.Fatal(err)
		}
		n := c.start(0)
		eventually(t, "a leader alone", n.IsServingAsLeader)
		for i := range uint64(20) { // these payloads were stored in the log, which recovery discards
			if payload := mustReadPayload(t, n, i+1); !bytes.Equal(payload, bytes.Repeat([]byte{byte(i + 1)}, 1000)) {
				t.Fatalf("Payload(%d) = %q, want 1000 bytes of value %d", i+1, payload, i+1)
			}
		}
		for i := range uint64(20) {
			n.View(func(m *fsm.Machine) {
				if _, ok := m.Call(callID(i + 1)); !ok {
					t.Fatalf("call %d is lost", i+1)
				}
			})
		}
		if _, _, err := n.Propose(t.Context(), acceptCallCommands(21, nil)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestHashesAreEqualAtEqualIndex(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		var mu sync.Mutex
		hashesByIndex := map[uint64]map[int]uint64{} // index → node → hash; guarded by mu
		for i, n := range c.nodes {
			n.OnChange(func(uint64, []fsm.Change) {
				n.View(func(m *fsm.Machine) {
					mu.Lock()
					defer mu.Unlock()
					if hashesByIndex[m.AppliedIndex()] == nil {
						hashesByIndex[m.AppliedIndex()] = map[int]uint64{}
					}
					hashesByIndex[m.AppliedIndex()][i] = m.Hash()
				})
			})
		}
		for i := range uint64(30) {
			c.mustPropose(acceptCallCommands(i+1, []byte("payload")))
		}
		c.waitForEqualStates()
		mu.Lock()
		defer mu.Unlock()
		comparedCount, distinctHashes := 0, map[uint64]bool{}
		for index, nodes := range hashesByIndex {
			hashes := slices.Compact(slices.Sorted(maps.Values(nodes)))
			if len(hashes) != 1 {
				t.Errorf("distinct states at entry %d = %d, want 1", index, len(hashes))
			}
			distinctHashes[hashes[0]] = true
			if len(nodes) > 1 {
				comparedCount++
			}
		}
		if comparedCount < 20 {
			t.Errorf("entries compared between nodes = %d, want at least 20", comparedCount)
		}
		if len(distinctHashes) < 20 {
			t.Errorf("distinct states over all entries = %d, want at least 20", len(distinctHashes))
		}
	})
}

// An intact snapshot record (the file with the latest snapshot's metadata) from the same node may still be
// older than the snapshot at which the log was compacted.
func TestStaleOrMissingSnapshotRecordIsRejected(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for _, kind := range []logstore.LogKind{logstore.LogSegments, logstore.LogBolt} {
			c := newCluster(t, 1, func(config *Config) { config.LogKind = kind })
			record := filepath.Join(c.configs[0].Dir, logstore.SnapshotFile)
			var records [2][]byte
			for i := range records {
				for j := range uint64(20) {
					c.mustPropose(acceptCallCommands(100*uint64(i)+j+1, nil))
				}
				if err := c.nodes[0].takeSnapshot(); err != nil {
					t.Fatal(err)
				}
				var err error
				if records[i], err = os.ReadFile(record); err != nil {
					t.Fatal(err)
				}
			}
			c.kill(0)
			wantRejected := func(situation string) {
				t.Helper()
				n, err := Open(c.configs[0])
				if err == nil {
					_ = n.Stop(t.Context())
				}
				requireError(t, fmt.Sprintf("%s, %s: Open()", kind, situation), err, logstore.ErrDamaged, "queue backup --salvage ")
			}
			if err := os.WriteFile(record, records[0], 0o600); err != nil {
				t.Fatal(err)
			}
			wantRejected("an older record")
			if err := os.Remove(record); err != nil {
				t.Fatal(err)
			}
			wantRejected("no record")
			if err := os.WriteFile(record, records[1], 0o600); err != nil {
				t.Fatal(err)
			}
			c.start(0)
			c.mustPropose(acceptCallCommands(1000, nil))
		}
	})
}
