package raftnode

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// Reasons for rejecting a data directory.
var (
	ErrForeignDir = admission.ErrForeignDir
	ErrLostLog    = admission.ErrLostLog
	ErrOlderCopy  = admission.ErrOlderCopy
)

// firstRefilledEpoch is the first epoch of a directory that was refilled or restored. It is above 1 because a
// log at epoch 1 without an identity file is taken for an interrupted first start.
const firstRefilledEpoch = 2

func randomID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// checkDataDir verifies the data directory's identity and log, and sets the node's initial admission state.
func (n *Node) checkDataDir(rc *raft.Config) error {
	dir := n.config.Dir
	identity, hasIdentity, err := disk.ReadIdentity(dir)
	if err != nil {
		return fmt.Errorf("%w. %s", err, admission.RejoinAdvice(""))
	}
	stored, hasCopy, err := n.checksummed.ReadIdentityCopy()
	if err != nil {
		return fmt.Errorf("%w. %s", err, admission.RejoinAdvice(identity.Cluster))
	}
	hasLog, err := raft.HasExistingState(n.checksummed, n.checksummed, n.snapshots)
	if err != nil {
		return fmt.Errorf("looking for state: %w. %s", err, admission.RejoinAdvice(identity.Cluster))
	}
	found := admission.Directory{
		Path: dir, Node: n.config.Name, HasLog: hasLog, Rejoin: n.config.Rejoin != "", Join: n.config.Join,
		OtherMembers: len(n.config.Members) - 1,
	}
	if hasIdentity {
		found.Identity = toAdmissionIdentity(identity)
	}
	if hasCopy {
		found.IdentityCopy = &stored
	}
	state, err := found.InitialState()
	switch {
	case err != nil:
		return err
	case !hasIdentity && !hasLog:
		return n.initEmptyDir(rc, state)
	case hasIdentity && identity.Joining && identity.Epoch == 0: // written by PrepareRejoin
		n.peers.setState(state)
		return n.startEpoch(identity)
	}
	refusalError := func(err error) error {
		return fmt.Errorf("%s: %w. %s", dir, err, admission.RejoinAdvice(identity.Cluster))
	}
	if err := n.snapshots.VerifyRecord(); err != nil {
		return refusalError(err)
	}
	commit, term, err := n.checksummed.Verify(n.snapshots)
	if err != nil {
		return refusalError(fmt.Errorf("reading the raft log: %w", err))
	}
	if current, err := n.checksummed.GetUint64(keyCurrentTerm); err == nil {
		term = max(term, current)
	}
	// Continue from the identity file's epoch, not the log's. Starts that failed after writing only the log's
	// copy then do not widen the gap, however many there are.
	identity.Node = n.config.Name
	if stored.Directory != "" {
		identity.Directory = stored.Directory
	}
	n.peers.admission.StartProgress = admission.Progress{Term: term, Commit: commit}
	n.peers.setState(state)
	return n.startEpoch(identity)
}

func toAdmissionIdentity(m disk.Identity) *admission.Identity {
	return &admission.Identity{
		Node: m.Node, Directory: m.Directory, Cluster: m.Cluster, Epoch: m.Epoch, Refilling: m.Joining, New: m.Added,
	}
}

// initEmptyDir prepares an empty data directory for the given initial state.
func (n *Node) initEmptyDir(rc *raft.Config, state admission.State) error {
	n.peers.setState(state)
	switch state {
	case admission.Refilling:
		n.log.Warn("rejoining with an empty data directory; the leader will fill it", "cluster", n.config.Rejoin)
		return n.startEpoch(disk.Identity{Node: n.config.Name, Cluster: n.config.Rejoin, Joining: true})
	case admission.Unconfirmed: // a single-node cluster
		if err := raft.BootstrapCluster(rc, n.checksummed, n.checksummed, n.snapshots, n.network,
			toRaftConfiguration(n.config.Members)); err != nil {
			return fmt.Errorf("bootstrapping: %w", err)
		}
		return n.startEpoch(disk.Identity{Node: n.config.Name})
	default: // nothing is written, because there is nothing yet that could be lost
		return nil
	}
}

// bootstrapCluster writes the initial membership into the empty log. Every node of a new cluster writes the
// same one.
func (n *Node) bootstrapCluster() error {
	err := n.raft.BootstrapCluster(toRaftConfiguration(n.config.Members)).Error()
	if err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
		return fmt.Errorf("bootstrapping: %w", err)
	}
	if err := n.startEpoch(disk.Identity{Node: n.config.Name}); err != nil {
		return err
	}
	n.peers.setState(admission.Unconfirmed)
	return nil
}

// joinCluster records that this node has been added to the cluster as a new node.
func (n *Node) joinCluster(cluster string) error {
	if err := n.startEpoch(disk.Identity{Node: n.config.Name, Cluster: cluster, Joining: true, Added: true}); err != nil {
		return err
	}
	n.peers.setState(admission.New)
	return nil
}

// finishRefill records that this node has caught up and is a full member.
func (n *Node) finishRefill() error {
	if err := n.updateIdentity(func(m *disk.Identity) { m.Joining, m.Added = false, false }); err != nil {
		return err
	}
	n.peers.setState(admission.Member)
	return nil
}

// updateIdentity modifies the identity file without starting a new epoch.
func (n *Node) updateIdentity(change func(*disk.Identity)) error {
	n.identityMu.Lock()
	defer n.identityMu.Unlock()
	identity := *n.identity.Load()
	change(&identity)
	if err := n.disk.Write(func() error { return disk.WriteIdentity(n.config.Dir, identity) }); err != nil {
		return err
	}
	n.identity.Store(&identity)
	return nil
}

// recordClusterID writes the installation ID to the identity file once it is known. It stops the node if the
// state belongs to another installation.
func (n *Node) recordClusterID() {
	known, identity := n.clusterID(), n.identity.Load()
	switch {
	case known == "" || identity.Epoch == 0 || known == identity.Cluster:
	case identity.Cluster != "":
		n.fail(fmt.Errorf("%s is of cluster %s and has the state of cluster %s: %w",
			n.config.Dir, identity.Cluster, known, ErrForeignDir))
	default:
		if err := n.updateIdentity(func(m *disk.Identity) { m.Cluster = known }); err != nil {
			n.log.Warn("failed to write the cluster ID to the identity file", "err", err)
		}
	}
}

// startEpoch increments the identity's epoch and writes it, first to the log's copy and then to the identity
// file.
func (n *Node) startEpoch(identity disk.Identity) error {
	n.identityMu.Lock()
	defer n.identityMu.Unlock()
	if identity.Directory == "" {
		identity.Directory = randomID()
	}
	identity.Epoch++
	if identity.Joining {
		identity.Epoch = max(identity.Epoch, firstRefilledEpoch)
	}
	if err := n.checksummed.WriteIdentityCopy(identity); err != nil {
		return err
	}
	write := func() error { return disk.WriteIdentity(n.config.Dir, identity) }
	if err := n.disk.Write(write); err != nil {
		return err
	}
	n.identity.Store(&identity)
	return nil
}

// resetIdentity gives a restored or recovered directory a new identity, and deletes its records of other
// nodes.
func resetIdentity(dir string, log *logstore.ChecksummedLog, identity disk.Identity) error {
	if err := os.RemoveAll(filepath.Join(dir, peersFile)); err != nil {
		return fmt.Errorf("forgetting the other nodes: %w", err)
	}
	identity.Directory, identity.Epoch = randomID(), firstRefilledEpoch
	if err := log.WriteIdentityCopy(identity); err != nil {
		return err
	}
	return disk.WriteIdentity(dir, identity)
}

// startRaft starts Raft. The library panics if it cannot read its log; startRaft returns an error instead.
func startRaft(
	c *raft.Config, a *applier, logs raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore,
	g *transport.Guarded,
) (r *raft.Raft, err error) {
	defer logstore.RecoverCorruption(&err)()
	if r, err = raft.NewRaft(c, a, logs, stable, snapshots, g); err != nil {
		return nil, fmt.Errorf("starting raft: %w. %s", err, admission.RejoinAdvice(""))
	}
	return r, nil
}
