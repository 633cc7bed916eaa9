package raftnode

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// BackupStream is a stream of the state at one log index, from which a new cluster can be restored.
type BackupStream struct {
	Index uint64 // the backup contains all entries up to this index
	Term  uint64 // term of that entry, or a later term if the entry has been compacted
	Size  int64  // in bytes
	io.ReadCloser
}

// Backup returns a copy of the state that contains everything committed before the call. It compacts the log
// only if space is short. It fails with ErrNotLeader, disk.ErrNoRoom, or an error from flushing or verifying the state.
func (n *Node) Backup(ctx context.Context) (*BackupStream, error) {
	if err := n.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	appliedIndex := n.AppliedIndex()
	if n.applier.failed.Load() {
		return nil, errNodeFailed // a node's state must not be backed up after a fatal error
	}
	if err := n.makeRoomForSnapshot(); err != nil {
		return nil, err
	}
	snapshot, err := n.verifiedSnapshot()
	if err != nil {
		return nil, fmt.Errorf("making a snapshot: %w", err)
	}
	// The snapshot's index may be below appliedIndex. The entries in between are then internal to Raft and
	// change no state, because all applied commands are in the store.
	backup := &BackupStream{Index: max(appliedIndex, snapshot.Index()), Term: n.Term(), Size: snapshot.Size()}
	var entry raft.Log
	if n.checksummedLog.GetLog(backup.Index, &entry) == nil {
		backup.Term = entry.Term
	}
	backup.ReadCloser = logstore.StreamSnapshot(snapshot)
	return backup, nil
}

// verifiedSnapshot returns a snapshot for a backup, after repairing its payloads. If it finds that some are lost, it
// fails once, so that the operator learns of that before an older backup is replaced.
func (n *Node) verifiedSnapshot() (*statestore.Snapshot, error) {
	var lost []string
	snapshot, err := n.store.Snapshot(statestore.ForBackup)
	for round := 0; err != nil && round < maxRepairRounds; round++ {
		names, repairErr := n.repair(err)
		if repairErr != nil {
			return nil, n.withAdvice(repairErr)
		}
		lost = append(lost, names...)
		snapshot, err = n.store.Snapshot(statestore.ForBackup)
	}
	if err != nil || len(lost) == 0 {
		return snapshot, err
	}
	snapshot.Release()
	return nil, fmt.Errorf("%s: %w. Keep your earlier backups, which may have it, and repeat this command to back up "+
		"everything else", joinNames(slices.Compact(lost)), statestore.ErrLost)
}
