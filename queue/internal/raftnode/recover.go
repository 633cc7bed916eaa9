package raftnode

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// Recovered is the result of Recover.
type Recovered struct {
	Index, Term uint64 // of the last entry it kept
	Member      Member // the cluster's only member
}

// Recover turns a stopped node into the only member of its cluster. Entries that only other nodes had are
// lost, and uncommitted entries in this node's log become committed. self supplies the member's addresses, if
// it has any, and its name, if the identity file is lost. A corrupt directory is rejected before anything is
// changed.
func Recover(dir string, self Member, log *slog.Logger) (out *Recovered, err error) {
	d, err := openOffline(dir, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if err := d.snapshots.VerifyRecord(); err != nil {
		return nil, err
	}
	if _, _, err := d.checksummed.Verify(d.snapshots); err != nil {
		return nil, fmt.Errorf("reading the raft log: %w", err)
	}
	var r Report
	if err := d.describeLog(&r); err != nil {
		return nil, err
	}
	only, err := resolveSurvivor(d.identity.Node, self, r.Members)
	if err != nil {
		return nil, err
	}
	var failure error
	applier, err := newApplier(d.store, log, func(err error) { failure = err })
	if err != nil {
		return nil, err
	}
	machine := recoveryFSM{applier}
	rc := raftConfig(Config{Name: only.Name, ElectionTimeout: defaultElectionTimeout}, newRaftLogger(log))
	if err := raft.RecoverCluster(rc, machine, d.checksummed, d.checksummed, d.snapshots, d.transport,
		toRaftConfiguration([]Member{only})); err != nil {
		return nil, fmt.Errorf("recovering: %w", errors.Join(err, failure))
	}
	list, err := d.snapshots.List()
	if err != nil || len(list) == 0 {
		return nil, fmt.Errorf("looking for the recovered state: %w", errors.Join(err, ErrNoState))
	}
	identity := disk.Identity{Node: only.Name}
	applier.view(func(m *fsm.Machine) {
		identity.Cluster, identity.SequenceFloor = m.Installation(), chooseSequenceFloor(m.Sequence(), time.Now())
	})
	if err := resetIdentity(dir, d.checksummed, identity); err != nil {
		return nil, err
	}
	return &Recovered{Index: list[0].Index, Term: list[0].Term, Member: only}, nil
}

// recoveryFSM returns snapshots that release themselves once persisted, because raft.RecoverCluster never
// does.
type recoveryFSM struct{ *applier }

// Snapshot implements raft.FSM.
func (r recoveryFSM) Snapshot() (raft.FSMSnapshot, error) {
	s, err := r.applier.Snapshot()
	return selfReleasingSnapshot{s}, err
}

type selfReleasingSnapshot struct{ raft.FSMSnapshot }

// Persist implements raft.FSMSnapshot.
func (r selfReleasingSnapshot) Persist(sink raft.SnapshotSink) error {
	defer r.FSMSnapshot.Release()
	return r.FSMSnapshot.Persist(sink)
}

// Release implements raft.FSMSnapshot.
func (selfReleasingSnapshot) Release() {}

// resolveSurvivor returns the member that remains after Recover. name comes from the identity file and may be
// empty.
func resolveSurvivor(name string, self Member, known []Member) (Member, error) {
	if name == "" {
		name = self.Name
	}
	if self.Name != "" && self.Name != name {
		return Member{}, fmt.Errorf("the directory is %q's, not %q's: %w", name, self.Name, ErrForeignDir)
	}
	if self.RaftAddress != "" {
		return self, nil
	}
	for _, m := range known {
		if m.Name == name {
			return m, nil
		}
	}
	return Member{}, fmt.Errorf("the address of %q is not known: set QUEUE_MEMBERS", name)
}
