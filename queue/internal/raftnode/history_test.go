package raftnode

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// historyCases begin with three running nodes and a backup. They must end with three running nodes, of which none has
// failed, and each has exactly the calls that were passed to keep.
var historyCases = map[string]func(h *historyCluster){
	"node misses a restore": func(h *historyCluster) {
		h.restoreTwo(20)
		h.keep(60)
		h.expectRefusal(2)
	},
	"node with a longer log misses a restore": func(h *historyCluster) {
		h.restoreTwo(30)
		h.expectRefusal(2)
	},
	"node crashes just before a restore": func(h *historyCluster) {
		h.accept(1)
		h.kill(2)
		h.restoreTwo(0)
		h.expectRefusal(2)
	},
	"restored nodes compact their logs and restart": func(h *historyCluster) {
		h.restoreTwo(5)
		h.compact()
		h.down(0, 1)
		h.up(0, 1)
		h.expectRefusal(2)
	},
	"old node starts before the restored ones": func(h *historyCluster) {
		h.accept(5)
		h.restoreBesideOldNode()
	},
	"old node comes from an earlier restore": func(h *historyCluster) {
		h.down(0, 1, 2)
		h.restore(0, 1, 2)
		h.up(0, 1, 2)
		h.accept(5)
		h.restoreBesideOldNode()
	},
	"old node is restored late": func(h *historyCluster) {
		h.restoreTwo(30)
		h.expectStopAtEveryStart(2)
		h.down(1)
		h.restore(2)
		h.up(2)
		h.keep(1)
		h.up(1)
	},
	"old node has nothing beyond the backup": func(h *historyCluster) {
		h.down(2)
		h.keep(3)
		h.backUp()
		h.restoreTwo(5)
		h.up(2)
	},
	"only one node is restored": func(h *historyCluster) {
		h.keep(5)
		h.down(2)
		h.restore(2)
		h.up(2)
		h.expectStop(2, ErrRolledBackDir)
		h.rejoin(2)
	},
	"two old directories meet a node that rejoined after a restore": func(h *historyCluster) {
		h.accept(5)
		h.down(0, 1, 2)
		old := h.snapshotVolumes(0, 1)
		h.restoreTwo(0)
		h.compact()
		h.rejoin(2)
		h.down(0, 1)
		restored := h.snapshotVolumes(0, 1)
		old()
		h.up(0, 1)
		h.expectStop(0, admission.ErrOtherHistory)
		h.expectStop(1, admission.ErrOtherHistory)
		restored()
		h.up(0, 1)
	},
	"restore is undone on all nodes": func(h *historyCluster) {
		h.keep(5)
		h.down(0, 1, 2)
		undo := h.snapshotVolumes(0, 1, 2)
		h.restore(0, 1, 2)
		h.up(0, 1, 2)
		h.accept(5)
		h.down(0, 1, 2)
		undo()
		h.up(0, 1, 2)
	},
	"lost nodes return after a recovery": func(h *historyCluster) {
		h.down(0)
		h.accept(5)
		h.down(1, 2)
		_, err := Recover(h.configs[0].Dir, Member{}, h.configs[0].Log)
		h.must(err)
		h.up(0)
		h.keep(1)
		h.up(1, 2)
		h.expectStop(1, admission.ErrOtherHistory)
		h.expectStop(2, admission.ErrOtherHistory)
		h.addVoters(h.startJoiningNode("queue-3"), h.startJoiningNode("queue-4"))
	},
	"rolled-back disk repeats a term": func(h *historyCluster) {
		h.rollBackOneDisk(1)
		h.expectRefusal(2)
	},
	"rolled-back disk continues in a lower term": func(h *historyCluster) {
		h.rollBackOneDisk(4)
		h.expectRefusal(2)
	},
	"rolled-back disk and compacted logs": func(h *historyCluster) {
		h.rollBackOneDisk(1)
		h.compact()
		h.down(0, 1)
		h.up(0, 1)
		h.expectRefusal(2)
	},
	"volume snapshots of two running nodes while the third has crashed": func(h *historyCluster) {
		rollBack := h.snapshotVolumes(0, 1)
		h.accept(5)
		time.Sleep(2 * peerSaveInterval)
		h.kill(2)
		h.down(0, 1)
		rollBack()
		h.up(0, 1)
		h.keep(10)
		h.expectRefusal(2)
	},
	"volume snapshots of all running nodes": func(h *historyCluster) {
		rollBack := h.snapshotVolumes(0, 1, 2)
		h.accept(5)
		h.down(0, 1, 2)
		rollBack()
		h.up(0, 1, 2)
	},
	"rolled-back disk catches up while its witness is down": func(h *historyCluster) {
		rollBack := h.snapshotVolumes(1)
		h.keep(5)
		h.down(0, 1, 2)
		h.must(os.Remove(filepath.Join(h.configs[0].Dir, peersFile)))
		rollBack()
		h.up(0, 1)
		h.keep(1)
		h.up(2)
	},
	"leader returns with uncommitted entries": func(h *historyCluster) {
		leader := h.waitForLeader()
		others := []int{(leader + 1) % 3, (leader + 2) % 3}
		h.kill(others[0])
		h.kill(others[1])
		_, _, err := h.nodes[leader].Propose(h.t.Context(), acceptCallCommands(0, nil))
		if !errors.Is(err, ErrOutcomeUnknown) {
			h.t.Fatalf("Propose() without a majority: error = %v, want %v", err, ErrOutcomeUnknown)
		}
		h.down(leader)
		h.up(others...)
		h.keep(5)
		h.up(leader)
	},
}

func TestNodesServeOneHistory(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(historyCases)) {
		t.Run(name, func(t *testing.T) {
			if name != "node misses a restore" {
				testkit.SkipIfShort(t)
			}
			testkit.Simulate(t, func(t *testing.T) {
				h := newHistoryCluster(t)
				historyCases[name](h)
				h.checkOneHistory()
			})
		})
	}
}

// A follower checks a leader's messages even if the comparison of their histories has found nothing.
func TestLeaderCannotReplaceAppliedEntries(t *testing.T) {
	testkit.SkipIfShort(t)
	for name, message := range map[string]func(index, term uint64) any{
		"entry": func(index, term uint64) any {
			return &raft.AppendEntriesRequest{Term: term, Entries: []*raft.Log{{Index: index, Term: term}}}
		},
		"previous entry": func(index, term uint64) any {
			return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: index, PrevLogTerm: term}
		},
		"snapshot": func(index, term uint64) any {
			return &raft.InstallSnapshotRequest{Term: term, LastLogIndex: index, LastLogTerm: term}
		},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				h := newHistoryCluster(t)
				follower := (h.waitForLeader() + 1) % 3
				n := h.nodes[follower]
				for _, harmless := range []any{message(n.CommitIndex()+1, n.Term()+1), message(n.CommitIndex(), n.Term()-1)} {
					_, err := n.gate.RejectIncoming(harmless)
					h.must(err)
				}
				if _, err := n.gate.RejectIncoming(message(n.AppliedIndex(), n.Term()+1)); err == nil {
					t.Fatalf("a conflicting %s has reached Raft", name)
				}
				h.expectStop(follower, admission.ErrOtherHistory)
			})
		})
	}
}

// historyCluster is a cluster of three in virtual time.
type historyCluster struct {
	*cluster
	backup      *BackupStream
	backupBytes []byte
	lastCall    uint64
	keptCalls   []uint64
}

func newHistoryCluster(t *testing.T) *historyCluster {
	h := &historyCluster{cluster: newCluster(t, 3, nil)}
	h.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
	h.waitForAdmission()
	h.keep(1)
	h.backUp()
	return h
}

func (h *historyCluster) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// accept stores calls on all running nodes.
func (h *historyCluster) accept(count int) {
	h.t.Helper()
	for range count {
		h.lastCall++
		h.mustPropose(acceptCallCommands(h.lastCall, nil))
	}
	if count > 0 {
		h.waitForEqualStates()
	}
}

// keep stores calls that must survive.
func (h *historyCluster) keep(count int) {
	h.t.Helper()
	for i := range uint64(count) {
		h.keptCalls = append(h.keptCalls, h.lastCall+1+i)
	}
	h.accept(count)
}

func (h *historyCluster) up(nodes ...int) {
	for _, i := range nodes {
		h.start(i)
	}
}

// down stops nodes with everything saved, but without a leadership transfer, so that terms are predictable.
func (h *historyCluster) down(nodes ...int) {
	h.t.Helper()
	time.Sleep(statusInterval + time.Millisecond) // the nodes record each other's progress
	h.checkNoneFailed()
	for _, i := range nodes {
		if n := h.nodes[i]; n != nil {
			n.peerCoordinator.saveRecords()
			n.saveHistory()
		}
		h.kill(i)
	}
}

func (h *historyCluster) backUp() {
	var err error
	h.backup, err = h.nodes[h.waitForLeader()].Backup(h.t.Context())
	h.must(err)
	h.backupBytes, err = io.ReadAll(h.backup)
	h.must(errors.Join(err, h.backup.Close()))
}

func (h *historyCluster) restore(nodes ...int) {
	for _, i := range nodes {
		time.Sleep(time.Second) // each node gets another term
		c := &h.configs[i]
		c.Dir = h.t.TempDir()
		h.must(Restore(c.Dir, c.Name, c.Members, h.backup.Index, h.backup.Term, bytes.NewReader(h.backupBytes), c.Log))
	}
}

// restoreTwo accepts calls, and loses them in a restore of nodes 0 and 1. Node 2 stays down.
func (h *historyCluster) restoreTwo(lostCalls int) {
	h.accept(lostCalls)
	h.down(0, 1, 2)
	h.restore(0, 1)
	h.up(0, 1)
	h.keep(1)
	leader := h.nodes[h.waitForLeader()]
	for _, kind := range kinds {
		if got := leader.KindVersion(kind.Name); got != kind.Version {
			h.t.Errorf("KindVersion(%q) with a node absent = %d, want %d", kind.Name, got, kind.Version)
		}
	}
}

// restoreBesideOldNode restores nodes 0 and 1 while node 2 keeps running.
func (h *historyCluster) restoreBesideOldNode() {
	h.down(0, 1)
	h.restore(0, 1)
	h.up(0)
	time.Sleep(5 * time.Second)
	h.checkNoneFailed()
	if leader := h.nodes[0].Leader() + h.nodes[2].Leader(); leader != "" {
		h.t.Fatalf("an old and a restored node have elected %s, want no leader", leader)
	}
	h.up(1)
	h.expectStop(2, admission.ErrOtherHistory)
	h.rejoin(2)
}

// snapshotVolumes copies the nodes' directories, and returns a function that puts the copies back.
func (h *historyCluster) snapshotVolumes(nodes ...int) (rollBack func()) {
	copies := map[int]string{}
	for _, i := range nodes {
		copies[i] = copyOpenDir(h.t.(*testing.T), h.configs[i].Dir)
	}
	return func() {
		for i, dir := range copies {
			h.configs[i].Dir = dir
		}
	}
}

// rollBackOneDisk lets nodes 1 and 2 accept calls for some terms. Node 1 then forgets that, and continues with node 0.
func (h *historyCluster) rollBackOneDisk(terms int) {
	h.down(0, 1, 2)
	rollBack := h.snapshotVolumes(1)
	for range terms {
		h.up(1, 2)
		h.accept(3)
		h.down(1, 2)
	}
	rollBack()
	h.up(0, 1)
	h.keep(10)
}

// compact removes all but the last entry from the logs of nodes 0 and 1.
func (h *historyCluster) compact() {
	h.keep(20)
	for _, n := range h.nodes[:2] {
		config := n.raft.ReloadableConfig()
		config.TrailingLogs = 1
		h.must(n.raft.ReloadConfig(config))
		h.must(n.store.CopyPayloadsFromLog(n.AppliedIndex()))
		h.must(n.raft.Snapshot().Error())
		if first, _ := n.checksummedLog.FirstIndex(); first < n.AppliedIndex() {
			h.t.Fatalf("the log of %s begins at entry %d, want %d or later", n.Name(), first, n.AppliedIndex())
		}
	}
}

func (h *historyCluster) expectStop(i int, want error) {
	h.t.Helper()
	select {
	case err := <-h.nodes[i].FatalError():
		requireError(h.t, "stop of "+h.configs[i].Name, err, want, "queue rejoin ")
	case <-time.After(10 * time.Second):
		h.t.Fatalf("node %d still runs after 10 s, want it to stop with %q", i, want)
	}
	h.kill(i)
}

// expectStopAtEveryStart restarts a node as a process manager would, and checks that its data stays as it is.
func (h *historyCluster) expectStopAtEveryStart(i int) {
	h.t.Helper()
	describe := func() [4]uint64 {
		r, err := Inspect(h.configs[i].Dir, h.t.TempDir(), h.configs[i].Log)
		h.must(err)
		return [4]uint64{r.Term, r.LastLogIndex, r.LastLogTerm, r.State.Hash()}
	}
	before := describe()
	for range 2 {
		h.up(i)
		h.expectStop(i, admission.ErrOtherHistory)
	}
	if after := describe(); after != before {
		h.t.Errorf("term, last index, last term and hash after the restarts = %v, want %v", after, before)
	}
}

// expectRefusal checks that a node's directory is refused, and follows the advice.
func (h *historyCluster) expectRefusal(i int) {
	h.t.Helper()
	h.expectStopAtEveryStart(i)
	h.rejoin(i)
}

func (h *historyCluster) rejoin(i int) {
	h.must(PrepareRejoin(h.configs[i].Dir, h.configs[i].Name, "the-cluster"))
	h.up(i)
	h.waitForAdmission()
}

func (h *historyCluster) checkNoneFailed() {
	h.t.Helper()
	for _, n := range h.nodes {
		if n != nil && n.hasFailed.Load() {
			h.t.Fatalf("%s stopped with %q, want it to keep running", n.Name(), <-n.FatalError())
		}
	}
}

// checkOneHistory restarts the running nodes in turn, and checks their states.
func (h *historyCluster) checkOneHistory() {
	h.t.Helper()
	h.keep(1)
	for i, n := range h.nodes {
		if n != nil {
			h.down(i)
			h.up(i)
		}
	}
	h.waitForAdmission()
	h.keep(2)
	h.checkNoneFailed()
	leaderHashes := h.nodes[h.waitForLeader()].StateHashes()
	for _, n := range h.nodes {
		if n == nil {
			continue
		}
		n.View(func(m *fsm.Machine) {
			for call := range h.lastCall + 1 {
				if _, found := m.Call(callID(call)); found != slices.Contains(h.keptCalls, call) {
					h.t.Errorf("%s has call %d: %t, want %t", n.Name(), call, found, !found)
				}
			}
		})
		hashes := n.StateHashes()
		maps.DeleteFunc(hashes, func(index, _ uint64) bool { return leaderHashes[index] == 0 })
		if len(hashes) < 2 {
			h.t.Errorf("%s has %d hashes to compare with the leader's, want at least 2", n.Name(), len(hashes))
		}
		for index, hash := range hashes {
			if hash != leaderHashes[index] {
				h.t.Errorf("hash of %s at entry %d = %x, want the leader's %x", n.Name(), index, hash, leaderHashes[index])
			}
		}
	}
}
