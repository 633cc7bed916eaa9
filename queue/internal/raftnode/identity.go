package raftnode

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// These are the reasons for refusing a data directory.
var (
	ErrForeignDir = admission.ErrForeignDir
	ErrLostLog    = admission.ErrLostLog
	ErrOlderCopy  = admission.ErrOlderCopy
)

// identityCopyKey is where the log's own file says to which directory it belongs, and to which start of it.
var identityCopyKey = []byte("slimfaas-directory")

type identityCopy = admission.Copy

// afterFirst is the first epoch of a directory that did not begin empty. If the identity file is lost, a log at epoch 1
// counts as one that was just begun.
const afterFirst = 2

func randomID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// identify finds out whose directory this is, and so what this node may do in Raft.
func (n *Node) identify(rc *raft.Config) error {
	dir := n.config.Dir
	identity, identified, err := disk.ReadIdentity(dir)
	if err != nil {
		return fmt.Errorf("%w. %s", err, admission.HowToRejoin(""))
	}
	stored, copied, err := n.checksummed.identityCopy()
	if err != nil {
		return fmt.Errorf("%w. %s", err, admission.HowToRejoin(identity.Cluster))
	}
	exists, err := raft.HasExistingState(n.checksummed, n.checksummed, n.snapshots)
	if err != nil {
		return fmt.Errorf("looking for state: %w. %s", err, admission.HowToRejoin(identity.Cluster))
	}
	found := admission.Directory{Path: dir, Node: n.config.Name, HasLog: exists, Rejoin: n.config.Rejoin != "", Join: n.config.Join, Others: len(n.config.Members) - 1}
	if identified {
		found.Identity = admissible(identity)
	}
	if copied {
		found.Copy = &stored
	}
	state, err := found.State()
	switch {
	case err != nil:
		return err
	case !identified && !exists:
		return n.begin(rc, state)
	case identified && identity.Joining && identity.Epoch == 0: // GiveUp wrote it
		n.peers.become(state)
		return n.identifyAs(identity)
	}
	refuse := func(err error) error {
		return fmt.Errorf("%s: %w. %s", dir, err, admission.HowToRejoin(identity.Cluster))
	}
	if err := n.snapshots.checkRecordSum(); err != nil {
		return refuse(err)
	}
	commit, term, err := n.checksummed.verify(n.snapshots)
	if err != nil {
		return refuse(fmt.Errorf("reading the raft log: %w", err))
	}
	if current, err := n.checksummed.GetUint64(keyCurrentTerm); err == nil {
		term = max(term, current)
	}
	// The file's epoch counts, not the log's. So a start that wrote only the log's is no start, however often that
	// happens.
	identity.Node = n.config.Name
	if stored.Directory != "" {
		identity.Directory = stored.Directory
	}
	n.peers.rules.Began = admission.Progress{Term: term, Commit: commit}
	n.peers.become(state)
	return n.identifyAs(identity)
}

// admissible returns the identity in the form that admission needs.
func admissible(m disk.Identity) *admission.Identity {
	return &admission.Identity{Node: m.Node, Directory: m.Directory, Cluster: m.Cluster, Epoch: m.Epoch, Refilled: m.Joining, New: m.Added}
}

// begin starts on an empty directory.
func (n *Node) begin(rc *raft.Config, state admission.State) error {
	n.peers.become(state)
	switch state {
	case admission.Refilling:
		n.log.Warn("the data directory is empty, and this node was told to rejoin: the leader fills it", "cluster", n.config.Rejoin)
		return n.identifyAs(disk.Identity{Node: n.config.Name, Cluster: n.config.Rejoin, Joining: true})
	case admission.Unconfirmed: // the node is the whole cluster
		if err := raft.BootstrapCluster(rc, n.checksummed, n.checksummed, n.snapshots, n.transport, configuration(n.config.Members)); err != nil {
			return fmt.Errorf("bootstrapping: %w", err)
		}
		return n.identifyAs(disk.Identity{Node: n.config.Name})
	default: // nothing is written, because there is nothing yet that could be lost
		return nil
	}
}

// found founds the cluster. It writes the fixed configuration into the empty log, as every other node does.
func (n *Node) found() error {
	err := n.raft.BootstrapCluster(configuration(n.config.Members)).Error()
	if err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
		return fmt.Errorf("bootstrapping: %w", err)
	}
	if err := n.identifyAs(disk.Identity{Node: n.config.Name}); err != nil {
		return err
	}
	n.peers.become(admission.Unconfirmed)
	return nil
}

// enter enters the cluster as a new node.
func (n *Node) enter(cluster string) error {
	if err := n.identifyAs(disk.Identity{Node: n.config.Name, Cluster: cluster, Joining: true, Added: true}); err != nil {
		return err
	}
	n.peers.become(admission.New)
	return nil
}

// joined notes that this node has all data, and is a member like the others.
func (n *Node) joined() error {
	if err := n.changeIdentity(func(m *disk.Identity) { m.Joining, m.Added = false, false }); err != nil {
		return err
	}
	n.peers.become(admission.Member)
	return nil
}

// changeIdentity changes the identity within its epoch.
func (n *Node) changeIdentity(change func(*disk.Identity)) error {
	n.identifying.Lock()
	defer n.identifying.Unlock()
	identity := *n.identity.Load()
	change(&identity)
	if err := n.disk.Write(func() error { return disk.WriteIdentity(n.config.Dir, identity) }); err != nil {
		return err
	}
	n.identity.Store(&identity)
	return nil
}

// learnCluster notes the installation id in the identity file as soon as it is known. It refuses the state of another
// installation.
func (n *Node) learnCluster() {
	known, identified := n.cluster(), n.identity.Load()
	switch {
	case known == "" || identified.Epoch == 0 || known == identified.Cluster:
	case identified.Cluster != "":
		n.fail(fmt.Errorf("%s is of cluster %s and has the state of cluster %s: %w", n.config.Dir, identified.Cluster, known, ErrForeignDir))
	default:
		if err := n.changeIdentity(func(m *disk.Identity) { m.Cluster = known }); err != nil {
			n.log.Warn("the identity file does not name the cluster yet", "err", err)
		}
	}
}

// identifyAs writes the next epoch into the log's file, and then into the directory.
func (n *Node) identifyAs(identity disk.Identity) error {
	n.identifying.Lock()
	defer n.identifying.Unlock()
	if identity.Directory == "" {
		identity.Directory = randomID()
	}
	identity.Epoch++
	if identity.Joining {
		identity.Epoch = max(identity.Epoch, afterFirst)
	}
	if err := n.checksummed.writeIdentityCopy(identity); err != nil {
		return err
	}
	write := func() error { return disk.WriteIdentity(n.config.Dir, identity) }
	if err := n.disk.Write(write); err != nil {
		return err
	}
	n.identity.Store(&identity)
	return nil
}

// renew gives a directory that an operator has filled an identity of its own. Nothing fits it that others remember of
// the directory it came from, and it has heard nothing from others yet.
func renew(dir string, log *checksummedLog, identity disk.Identity) error {
	if err := os.RemoveAll(filepath.Join(dir, peersFile)); err != nil {
		return fmt.Errorf("forgetting the other nodes: %w", err)
	}
	identity.Directory, identity.Epoch = randomID(), afterFirst
	if err := log.writeIdentityCopy(identity); err != nil {
		return err
	}
	return disk.WriteIdentity(dir, identity)
}

// writeIdentityCopy writes the identity into the log's file.
func (g *checksummedLog) writeIdentityCopy(m disk.Identity) error {
	raw, err := json.Marshal(identityCopy{Directory: m.Directory, Epoch: m.Epoch})
	if err != nil {
		return fmt.Errorf("encoding the log's copy of the identity: %w", err)
	}
	if err := g.Set(identityCopyKey, raw); err != nil {
		return fmt.Errorf("writing the log's copy of the identity: %w", err)
	}
	return nil
}

func (g *checksummedLog) identityCopy() (i identityCopy, found bool, err error) {
	raw, err := g.Get(identityCopyKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return i, false, nil
	}
	if err != nil {
		return i, false, fmt.Errorf("reading the log's copy of the identity: %w", err)
	}
	if err := json.Unmarshal(raw, &i); err != nil {
		return i, false, fmt.Errorf("decoding the log's copy of the identity: %w", err)
	}
	return i, true, nil
}

// startRaft starts Raft, which panics if it cannot read its log.
func startRaft(c *raft.Config, a *applier, logs raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore, g *filter) (r *raft.Raft, err error) {
	defer loudly(&err)()
	if r, err = raft.NewRaft(c, a, logs, stable, snapshots, g); err != nil {
		return nil, fmt.Errorf("starting raft: %w. %s", err, admission.HowToRejoin(""))
	}
	return r, nil
}

// loudly turns a panic of this goroutine, or a read outside of a mapped file, into an error. Use it as `defer
// loudly(&err)()`.
func loudly(err *error) func() {
	before := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(before)
		if p := recover(); p != nil {
			*err = fmt.Errorf("reading the raft log: %v: %w. %s", p, ErrDamaged, admission.HowToRejoin(""))
		}
	}
}
