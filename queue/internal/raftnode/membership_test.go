package raftnode

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// startJoiningNode starts a node that waits to be added, and returns its index.
func (c *cluster) startJoiningNode(name string) int {
	c.t.Helper()
	self := Member{Name: name, RaftAddress: testkit.FreeAddresses(c.t, 1)[0]}
	config := c.configs[0]
	config.Name, config.Dir, config.JoinExisting = name, c.t.TempDir(), true
	config.Members = append([]Member{self}, config.Members...)
	config.ListenAddress = self.RaftAddress
	c.configs, c.nodes = append(c.configs, config), append(c.nodes, nil)
	c.start(len(c.nodes) - 1)
	return len(c.nodes) - 1
}

func (c *cluster) member(i int) Member {
	m, _ := c.configs[i].findMember(c.configs[i].Name)
	return m
}

// changeMembership runs change on the current leader until it succeeds. version is the current version of the
// membership, which a change must present so that it fails if another change came first.
func (c *cluster) changeMembership(description string, change func(leader *Node, version uint64) error) {
	c.t.Helper()
	eventually(c.t, description, func() bool {
		leader := c.nodes[c.waitForLeader()]
		return change(leader, leader.Membership().Version) == nil
	})
}

// addVoters adds each node as a non-voter, and promotes it once it has caught up.
func (c *cluster) addVoters(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.changeMembership("addition", func(leader *Node, version uint64) error {
			return leader.AddNonvoter(c.t.Context(), c.member(i), version)
		})
		eventually(c.t, "all entries on the new node", func() bool {
			select {
			case err := <-c.nodes[i].FatalError():
				c.t.Fatalf("%s stopped with %q, want it to catch up", c.nodes[i].Name(), err)
			default:
			}
			// After an election, the last entry is a barrier, which advances only the leader's AppliedIndex.
			leader := c.nodes[c.waitForLeader()]
			return c.nodes[i].raft.AppliedIndex() >= leader.AppliedIndex() &&
				c.nodes[i].AppliedIndex() >= leader.store.AppliedIndex()
		})
		c.changeMembership("promotion", func(leader *Node, version uint64) error {
			return leader.Promote(c.t.Context(), c.configs[i].Name, version)
		})
	}
}

func TestClusterGrowsAndShrinksDespiteCrashes(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) {
			config.SnapshotEntries = 20
			config.TrailingBytes = 1 << 10
			config.MaxPayloadLogBytes = 1 << 10
		})
		// The installation ID also serves as the cluster ID.
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		for i := range uint64(50) { // more than the log keeps: the first node that is added gets a snapshot
			c.mustPropose(acceptCallCommands(i+1, make([]byte, 100)))
		}
		node1, node2 := c.startJoiningNode("queue-1"), c.startJoiningNode("queue-2")
		// A node's admission state says whether it may accept entries and vote. It is Admitted, which
		// waitForAdmission waits for, once its data directory is known to be complete.
		if state := c.nodes[node1].peerCoordinator.admissionState(); state != admission.AwaitingAdd {
			t.Fatalf("admission state before the node is added = %v, want %v", state, admission.AwaitingAdd)
		}
		c.changeMembership("addition", func(leader *Node, version uint64) error {
			return leader.AddNonvoter(t.Context(), c.member(node1), version)
		})
		eventually(t, "first entry", func() bool {
			return c.nodes[node1].peerCoordinator.admissionState() != admission.AwaitingAdd
		})
		c.kill(node1) // while the leader may still be copying its data to the node
		c.configs[node1].JoinExisting = false
		c.start(node1)
		c.addVoters(node1, node2)
		for range 2 { // once while the new nodes may still be catching up, and once after
			if isVoting, stateName := c.nodes[node1].VotingStatus(); !isVoting {
				t.Errorf("a voter with a new directory has no vote: %s", stateName)
			}
			c.kill(node1)
			c.start(node1)
			c.mustPropose(acceptCallCommands(100, nil))
			c.waitForAdmission()
		}
		// The identity file has IsRefilling and IsNewNode set only until the leader has copied its data to the
		// node.
		identity, _, err := disk.ReadIdentity(c.configs[node2].Dir)
		if err != nil {
			t.Fatal(err)
		}
		if identity.IsRefilling {
			t.Error("IsRefilling after catching up = true, want false")
		}
		if identity.IsNewNode {
			t.Error("IsNewNode after catching up = true, want false")
		}
		if identity.NodeName != "queue-2" {
			t.Errorf("NodeName after catching up = %q, want queue-2", identity.NodeName)
		}
		c.kill(c.waitForLeader())
		c.mustPropose(acceptCallCommands(101, nil)) // the nodes that were added are a majority

		node3, node4 := c.startJoiningNode("queue-3"), c.startJoiningNode("queue-4")
		for i := range c.nodes {
			if c.nodes[i] == nil {
				c.start(i)
			}
		}
		c.addVoters(node3, node4)
		c.waitForAdmission()
		for _, name := range []string{"queue-1", "queue-3"} {
			if leaderNode := c.nodes[c.waitForLeader()]; leaderNode.Name() == name {
				if err := leaderNode.TransferTo(t.Context(), "queue-2"); err != nil {
					t.Fatal(err)
				}
			}
			c.changeMembership("removal", func(leader *Node, version uint64) error {
				return leader.Remove(t.Context(), name, version)
			})
		}
		eventually(t, "removed nodes to be forgotten", func() bool {
			for _, i := range []int{0, node2, node4} {
				// ClockSkews has one entry for each peer that the node knows and has heard from.
				if skews := c.nodes[i].ClockSkews(); len(skews) != 2 {
					return false
				}
				// otherVoters also returns the quorum size, which is 2 for three voters.
				if _, quorumSize := c.nodes[i].peerCoordinator.otherVoters(); quorumSize != 2 {
					return false
				}
			}
			return true
		})
		c.kill(node1)
		c.kill(node3)
		c.kill(c.waitForLeader())
		c.mustPropose(acceptCallCommands(102, nil)) // two of the three remaining voters are a majority
	})
}

// In a cluster of two, the first node needs the newly promoted node's vote after a restart.
func TestPromotedNodeVotesImmediately(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.mustPropose(acceptCallCommands(1, nil))
		c.addVoters(c.startJoiningNode("queue-1"))
		// A NewlyAdded node is not yet Admitted, but may vote because it has no earlier votes to contradict.
		if state := c.nodes[1].peerCoordinator.admissionState(); state != admission.NewlyAdded {
			t.Fatalf("admission state after the promotion = %v, want %v", state, admission.NewlyAdded)
		}
		// The leader may commit the promotion before the new voter has received it.
		eventually(t, "vote of a voter with a new directory", func() bool {
			isVoting, _ := c.nodes[1].VotingStatus()
			return isVoting
		})
		c.kill(0)
		c.start(0)
		c.mustPropose(acceptCallCommands(2, nil))
		c.waitForAdmission()
		c.waitForEqualStates()
	})
}

func TestEmptyDirectoryErrorAdvisesJoinOrRejoin(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		c.waitForAdmission()
		// The advice quotes the cluster ID of whichever peer responds first, and a follower may not have applied it yet.
		for _, n := range c.nodes {
			eventually(t, n.Name()+" to know the cluster ID", func() bool { return n.clusterID() == "the-cluster" })
		}
		originalConfigs := c.configs

		nonMember := c.startJoiningNode("queue-9")
		c.kill(nonMember)
		c.configs[nonMember].JoinExisting = false
		err := c.startExpectingRejectedDir(nonMember)
		requireError(t, "start of a non-member", err, ErrLostLog, "QUEUE_JOIN")
		if strings.Contains(err.Error(), "queue rejoin") {
			t.Errorf("start of a non-member: error = %v, want no advice to rejoin", err)
		}

		const affectedNode = 1
		eventually(t, "peers to record the node's progress", func() bool {
			n := c.nodes[0]
			n.peerCoordinator.mu.Lock()
			defer n.peerCoordinator.mu.Unlock()
			return n.peerCoordinator.admission.Peers[originalConfigs[affectedNode].Name].CurrentProgress.CommitIndex > 0
		})
		c.kill(affectedNode)
		// With "" as the source, replaceDir only deletes the directory.
		replaceDir(t, originalConfigs[affectedNode].Dir, "")
		for _, join := range []bool{true, false} {
			c.configs[affectedNode].JoinExisting = join
			err := c.startExpectingRejectedDir(affectedNode)
			description := fmt.Sprintf("start of a voter that lost its directory, with QUEUE_JOIN=%t", join)
			requireError(t, description, err, ErrLostLog, "queue rejoin the-cluster")
		}
		c.configs[affectedNode].JoinExisting, c.configs[affectedNode].RejoinClusterID = true, "the-cluster"
		c.start(affectedNode)
		c.waitForAdmission()
		c.waitForEqualStates()
	})
}

// A node that rejoins discards its data and is refilled: the leader sends it a full copy. This must work
// after the cluster has grown, when the node's configuration does not list that leader.
func TestNodeRejoinsGrownCluster(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		c.addVoters(c.startJoiningNode("queue-1"), c.startJoiningNode("queue-2"))
		c.waitForAdmission()
		// isNotSubmitted matches errors, such as ErrNotLeader, which mean that the transfer never started. They
		// are tolerated, since one of the added nodes takes over anyway once node 0 is killed.
		if err := c.nodes[c.waitForLeader()].TransferTo(t.Context(), "queue-2"); err != nil && !isNotSubmitted(err) {
			t.Fatalf("TransferTo() = %v, want success or an error that means not submitted", err)
		}
		c.mustPropose(acceptCallCommands(1, nil))
		c.kill(0)
		if err := PrepareRejoin(c.configs[0].Dir, c.configs[0].Name, "the-cluster"); err != nil {
			t.Fatal(err)
		}
		n := c.start(0) // its configuration lists only itself
		c.waitForAdmission()
		c.waitForEqualStates()
		n.View(func(m *fsm.Machine) {
			if _, ok := m.Call(callID(1)); !ok {
				t.Error("an acknowledged call is lost")
			}
		})
	})
}

// If the first node of a grown cluster restarts with an empty directory and its original configuration, it
// bootstraps a new cluster. It must stop without accepting entries from the old one, where it would be a
// voter that no longer knows its earlier votes and acknowledgements.
func TestWipedFirstNodeStopsInsteadOfFormingSecondCluster(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c, n, stopErr := wipeAndRestartFirstNode(t, func(*cluster) {})
		requireError(t, "stop of the wiped node", stopErr, ErrForeignDir, "queue rejoin the-cluster")
		n.View(func(m *fsm.Machine) {
			if _, ok := m.Call(callID(1)); ok {
				t.Error("the node accepted entries from the old cluster")
			}
		})
		for _, other := range c.nodes[1:] {
			select {
			case err := <-other.FatalError():
				t.Errorf("%s stopped with %q, want it to keep running", other.Name(), err)
			default:
			}
		}
	})
}

// A wiped first node bootstraps a second cluster, but here the others already know that its cluster ID
// differs, and send it only status requests. These must be enough to make it stop.
func TestWipedFirstNodeDetectsClusterFromStatusRequest(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		_, _, stopErr := wipeAndRestartFirstNode(t, func(c *cluster) {
			for _, other := range c.nodes[1:] {
				other.peerCoordinator.withAdmission(func(adm *admission.Node) {
					// The first status is this node's own, and the second is the first node's supposed response.
					_, _ = adm.HandleStatusResponse(c.configs[0].Name, admission.Status{ClusterID: "the-cluster"},
						admission.Status{ClusterID: "another"})
				})
			}
		})
		if !errors.Is(stopErr, ErrForeignDir) {
			t.Errorf("fatal error of the wiped node = %v, want %v", stopErr, ErrForeignDir)
		}
	})
}

// wipeAndRestartFirstNode grows a cluster from one node to three, calls prepare, and restarts the first node
// on an empty directory, so that it bootstraps a second cluster. stopErr is the node's fatal error, or nil
// after 30 s.
func wipeAndRestartFirstNode(t *testing.T, prepare func(*cluster)) (c *cluster, n *Node, stopErr error) {
	t.Helper()
	c = newCluster(t, 1, nil)
	c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
	c.addVoters(c.startJoiningNode("queue-1"), c.startJoiningNode("queue-2"))
	c.waitForAdmission()
	c.kill(0)
	c.mustPropose(acceptCallCommands(1, nil))
	prepare(c)
	replaceDir(t, c.configs[0].Dir, "")
	n, err := Open(c.configs[0])
	if err != nil {
		t.Fatal(err)
	}
	c.nodes[0] = n
	eventually(t, "a cluster of its own", n.IsServingAsLeader)
	if _, _, err := n.Propose(t.Context(), []raftcmd.Command{raftcmd.SetInstallation{ID: "another"}}); err != nil {
		t.Fatal(err)
	}
	select {
	case stopErr = <-n.FatalError():
	case <-time.After(30 * time.Second):
	}
	return c, n, stopErr
}

// Each node records how far its peers' logs have progressed, and tells a restarted peer, which stops if its
// log is behind that record. A removed node's records must have no effect, however wrong they are.
func TestRemovedNodeRecordsAreIgnored(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.waitForAdmission()
		leader := c.waitForLeader()
		removed, other := (leader+1)%3, (leader+2)%3
		c.changeMembership("removal", func(leader *Node, version uint64) error {
			return leader.Remove(t.Context(), c.configs[removed].Name, version)
		})
		removedPeers := c.nodes[removed].peerCoordinator
		eventually(t, "removal on the members", func() bool { // the removed node may never learn of it
			return len(c.nodes[leader].Members()) == 2 && len(c.nodes[other].Members()) == 2
		})
		removedPeers.mu.Lock()
		// Make the removed node believe that an earlier run of the other node had an impossibly long log.
		removedPeers.admission.Peers[c.configs[other].Name].EarlierProgress = admission.Progress{
			Term:        math.MaxUint64,
			CommitIndex: math.MaxUint64,
		}
		removedPeers.mu.Unlock()
		c.kill(other)
		n := c.start(other)
		eventually(t, "its vote", func() bool { return n.peerCoordinator.admissionState() == admission.Admitted })
		c.mustPropose(acceptCallCommands(1, nil))
		select {
		case err := <-n.FatalError():
			t.Errorf("a removed node has stopped a member: %v", err)
		default:
		}
	})
}

// If one of three nodes has a different cluster ID, only that node stops.
func TestForeignNodeStopsOnlyItself(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		c.waitForAdmission()
		const affectedNode = 2
		c.kill(affectedNode)
		c.configs[affectedNode].Dir = filepath.Join(t.TempDir(), "other")
		if err := PrepareRejoin(c.configs[affectedNode].Dir, c.configs[affectedNode].Name, "another-cluster"); err != nil {
			t.Fatal(err)
		}
		n := c.start(affectedNode)
		eventually(t, "the others to detect the foreign node", func() bool {
			// A node's gate filters its Raft messages. CheckOutgoing fails for a peer that must be sent nothing.
			return c.nodes[0].gate.CheckOutgoing(raft.ServerID(n.Name())) != nil &&
				c.nodes[1].gate.CheckOutgoing(raft.ServerID(n.Name())) != nil
		})
		if err := <-n.FatalError(); !errors.Is(err, ErrForeignDir) {
			t.Errorf("fatal error of the foreign node = %v, want %v", err, ErrForeignDir)
		}
		c.mustPropose(acceptCallCommands(1, nil))
		for _, healthy := range c.nodes[:2] {
			select {
			case err := <-healthy.FatalError():
				t.Errorf("%s stopped with %q, want it to keep running", healthy.Name(), err)
			default:
			}
		}
		last, err := n.checksummedLog.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		if last != 0 {
			t.Errorf("the foreign node has entries up to %d, want none", last)
		}
	})
}

// restoreFromBackup backs up the leader, restores it into new directories, and points all configurations at
// them.
func (c *cluster) restoreFromBackup() {
	c.t.Helper()
	backup, err := c.nodes[c.waitForLeader()].Backup(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	defer func() { _ = backup.Close() }()
	file, err := os.Create(filepath.Join(c.t.TempDir(), "backup"))
	if err == nil {
		_, err = file.ReadFrom(backup)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	for i := range c.configs {
		c.configs[i].Dir = filepath.Join(c.t.TempDir(), "restored")
		if _, err := file.Seek(0, 0); err != nil {
			c.t.Fatal(err)
		}
		if err := Restore(c.configs[i].Dir, c.configs[i].Name, c.configs[i].Members, backup.Index, backup.Term, file,
			c.configs[i].Log); err != nil {
			c.t.Fatal(err)
		}
	}
}

func TestRestoredDirectoriesGetNewIDsAndFormCluster(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		c.mustPropose(acceptCallCommands(1, []byte("payload")))
		c.waitForAdmission()
		originalConfigs := [3]Config(c.configs)
		c.restoreFromBackup()
		for i := range uint64(20) {
			c.mustPropose(acceptCallCommands(i+10, nil))
		}
		c.waitForEqualStates()
		eventually(t, "both peers to record the node's progress, so that neither confirms an older copy", func() bool {
			upToDate := 0
			for _, n := range c.nodes[1:] {
				n.peerCoordinator.mu.Lock()
				if n.peerCoordinator.admission.Peers["queue-0"].CurrentProgress.CommitIndex >= c.nodes[0].CommitIndex() {
					upToDate++
				}
				n.peerCoordinator.mu.Unlock()
			}
			return upToDate == 2
		})
		for i := range c.nodes {
			c.nodes[i].peerCoordinator.saveRecords() // normally done every few seconds
			c.kill(i)
		}
		ids := map[string]bool{}
		for i, config := range c.configs {
			old, _, err := disk.ReadIdentity(originalConfigs[i].Dir)
			if err != nil {
				t.Fatal(err)
			}
			identity, _, err := disk.ReadIdentity(config.Dir)
			if err != nil {
				t.Fatal(err)
			}
			if identity.ClusterID != "the-cluster" {
				t.Fatalf("ClusterID of the restored %s = %q, want the-cluster", config.Name, identity.ClusterID)
			}
			if identity.NodeName != config.Name {
				t.Fatalf("NodeName of a restored directory = %q, want %q", identity.NodeName, config.Name)
			}
			ids[old.DirectoryID] = true
			ids[identity.DirectoryID] = true
		}
		if len(ids) != 6 {
			t.Errorf("distinct IDs of the old and restored directories = %d, want 6", len(ids))
		}
		for range 2 { // a restored directory also survives a restart
			for i := range c.configs {
				c.start(i)
			}
			c.waitForAdmission()
			c.mustPropose(acceptCallCommands(2, nil))
			c.waitForEqualStates()
			for i := range c.nodes {
				c.kill(i)
			}
		}
		c.start(0)
		for i := 1; i < len(c.configs); i++ { // the restored node has accepted a write, so it takes precedence
			c.configs[i].Dir = originalConfigs[i].Dir
			if err := c.startExpectingRejectedDir(i); !errors.Is(err, admission.ErrOtherHistory) {
				t.Errorf("start of an old node beside a restored one: error = %v, want %v", err, admission.ErrOtherHistory)
			}
		}
	})
}

// Recover turns a stopped node into the only member of its cluster. Its Member argument supplies new
// addresses, if any, and the node's name in case the identity file is lost.
func TestCorruptDirectoryCanBeInspectedButNotRecovered(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) { config.LogKind = logstore.LogBolt })
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		payload := []byte("a payload that is easy to find")
		c.mustPropose(acceptCallCommands(1, nil))
		c.mustPropose(acceptCallCommands(2, payload))
		c.kill(0)
		dir := c.configs[0].Dir
		r, err := Inspect(dir, t.TempDir(), testLog(t))
		if err != nil {
			t.Fatalf("Inspect() of the intact directory failed: %v", err)
		}
		if len(r.Problems) != 0 {
			t.Fatalf("problems of the intact directory = %v, want none", r.Problems)
		}
		if got := r.State.InstallationID(); got != "the-cluster" {
			t.Fatalf("installation ID of the intact directory = %q, want the-cluster", got)
		}
		path := filepath.Join(dir, logstore.BoltFile)
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		corrupted := []byte(strings.ReplaceAll(string(raw), string(payload), strings.ToUpper(string(payload))))
		if err := os.WriteFile(path, corrupted, 0o600); err != nil {
			t.Fatal(err)
		}
		r, err = Inspect(dir, t.TempDir(), testLog(t))
		if err != nil {
			t.Fatalf("Inspect() of the corrupt directory failed: %v", err)
		}
		if len(r.Problems) != 1 {
			t.Fatalf("problems of the corrupt directory = %v, want one", r.Problems)
		}
		if !errors.Is(r.Problems[0], logstore.ErrDamaged) {
			t.Fatalf("problem of the corrupt directory = %v, want %v", r.Problems[0], logstore.ErrDamaged)
		}
		if _, err := Recover(dir, Member{}, testLog(t)); !errors.Is(err, logstore.ErrDamaged) {
			t.Fatalf("Recover() of the corrupt directory: error = %v, want %v", err, logstore.ErrDamaged)
		}
		if err := os.WriteFile(path, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(filepath.Join(dir, disk.IdentityFile)); err != nil { // Recover works without it
			t.Fatal(err)
		}
		r, err = Inspect(dir, t.TempDir(), testLog(t))
		if err != nil {
			t.Fatalf("Inspect() without an identity file failed: %v", err)
		}
		if len(r.Problems) != 1 {
			t.Fatalf("problems without an identity file = %v, want one", r.Problems)
		}
		if r.Name != "" {
			t.Fatalf("node name without an identity file = %q, want none", r.Name)
		}
		if _, err := Recover(dir, c.member(0), testLog(t)); err != nil {
			t.Fatal(err)
		}
		n := c.start(0)
		eventually(t, "a leader alone", n.IsServingAsLeader)
		n.View(func(m *fsm.Machine) {
			if _, ok := m.Call(callID(2)); !ok {
				t.Error("the recovery lost acknowledged call 2")
			}
		})
	})
}
