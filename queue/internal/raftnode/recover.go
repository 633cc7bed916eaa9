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

// RecoveryResult is the result of Recover.
type RecoveryResult struct {
	Index, Term uint64 // index and term of the last log entry that Recover kept
	Member      Member // the cluster's only member
}

// Recover turns a stopped node into the only member of its cluster. Entries that only other nodes had are
// lost, and uncommitted entries in this node's log become committed. A corrupt directory is rejected before
// anything is changed.
//
// self describes the node as it is configured now. Its addresses, if set, replace those in the log. Its name
// is used if the directory has lost its identity file, which names its node and cluster.
func Recover(dir string, self Member, log *slog.Logger) (result *RecoveryResult, err error) {
	if err := checkOwner(dir); err != nil {
		return nil, err
	}
	dataDir, err := openOffline(dir, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dataDir.close()) }()
	// Check that the latest snapshot's metadata file (its record) belongs to this log.
	if err := dataDir.snapshots.VerifyRecord(); err != nil {
		return nil, err
	}
	// Check the log entries after that snapshot for corruption and gaps.
	if _, _, err := dataDir.checksummedLog.Verify(dataDir.snapshots); err != nil {
		return nil, fmt.Errorf("reading the raft log: %w", err)
	}
	var report DataDirReport
	if err := dataDir.describeLog(&report); err != nil {
		return nil, err
	}
	survivor, err := resolveSurvivor(dataDir.identity.NodeName, self, report.Members)
	if err != nil {
		return nil, err
	}
	var applyErr error
	applier, err := newApplier(dataDir.store, log, func(err error) { applyErr = err })
	if err != nil {
		return nil, err
	}
	machine := recoveryFSM{applier}
	libraryConfig := raftConfig(Config{Name: survivor.Name, ElectionTimeout: defaultElectionTimeout}, newRaftLogger(log))
	// checksummedLog is both Raft's log store and its stable store.
	if err := raft.RecoverCluster(libraryConfig, machine, dataDir.checksummedLog, dataDir.checksummedLog,
		dataDir.snapshots, dataDir.transport,
		toRaftConfiguration([]Member{survivor})); err != nil {
		return nil, fmt.Errorf("recovering: %w", errors.Join(err, applyErr))
	}
	snapshots, err := dataDir.snapshots.List()
	if err != nil || len(snapshots) == 0 {
		return nil, fmt.Errorf("looking for the recovered state: %w", errors.Join(err, ErrNoRaftLog))
	}
	if err := startNewHistory(dataDir.checksummedLog, snapshots[0].Index, snapshots[0].Term, time.Now()); err != nil {
		return nil, err
	}
	identity := disk.Identity{NodeName: survivor.Name}
	applier.readMachine(func(m *fsm.Machine) {
		// The lost entries may have issued sequence numbers, which clients see as ETags and which must not be
		// reused. New numbers therefore start above SequenceFloor, which is chosen to exceed those.
		identity.ClusterID, identity.SequenceFloor = m.InstallationID(), chooseSequenceFloor(m.Sequence(), time.Now())
	})
	if err := resetIdentity(dir, dataDir.checksummedLog, identity); err != nil {
		return nil, err
	}
	return &RecoveryResult{Index: snapshots[0].Index, Term: snapshots[0].Term, Member: survivor}, nil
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
func resolveSurvivor(name string, self Member, lastMembers []Member) (Member, error) {
	if name == "" {
		name = self.Name
	}
	if self.Name != "" && self.Name != name {
		return Member{}, fmt.Errorf("the directory belongs to %q, not %q: %w", name, self.Name, ErrForeignDir)
	}
	if self.RaftAddress != "" {
		return self, nil
	}
	for _, m := range lastMembers {
		if m.Name == name {
			return m, nil
		}
	}
	return Member{}, fmt.Errorf("the address of %q is not known: set QUEUE_MEMBERS", name)
}
