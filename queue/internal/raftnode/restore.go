package raftnode

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// Restore initializes an empty data directory from a backup, with the given membership. index and term
// identify the last log entry that the backup contains. Every member must be restored from the same backup.
// If the backup is truncated, its reader must return an error other than io.EOF.
//
// Nodes record each other's progress, to detect a data directory that was replaced by an older copy. A
// restored directory gets a new ID and no recorded progress, so that the restored nodes do not reject each
// other as such copies. It begins a new history, which directories with later entries cannot join.
func Restore(
	dir, nodeName string, members []Member, index, term uint64, backup io.Reader, log *slog.Logger,
) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("creating the data directory: %w", err)
	}
	// Earlier releases had a "snapshots" directory.
	for _, fileName := range []string{
		logstore.BoltFile, disk.IdentityFile, logstore.SnapshotFile, "snapshots", logstore.SegmentsDir, stateDir, peersFile,
	} {
		if _, err := os.Stat(filepath.Join(dir, fileName)); !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s has %s: %w", dir, fileName, errors.Join(ErrDirNotEmpty, err))
		}
	}
	diskLog, err := logstore.OpenDiskLog(dir, logstore.LogBolt) // while empty, it can be reopened with any LogKind
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, diskLog.Close()) }()
	checksummedLog := logstore.NewOfflineLog(diskLog)
	snapshots, err := logstore.OpenSnapshotStore(dir, checksummedLog)
	if err != nil {
		return err
	}
	// The new store has no snapshot yet (index 0) and no log from which to read payloads (nil).
	store, err := statestore.Open(filepath.Join(dir, stateDir), 0, nil)
	if err != nil {
		return fmt.Errorf("making the store: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	snapshots.StateStore = store
	_, transport := raft.NewInmemTransport("")
	// The membership is recorded as if log entry 1 had set it.
	sink, err := snapshots.Create(raft.SnapshotVersionMax, index, term, toRaftConfiguration(members), 1, transport)
	if err != nil {
		return fmt.Errorf("making the snapshot: %w", err)
	}
	if _, err := io.Copy(sink, backup); err != nil {
		return fmt.Errorf("writing the snapshot: %w", errors.Join(err, sink.Cancel()))
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("finishing the snapshot: %w", err)
	}
	state, err := installAndLoad(store, log)
	if err != nil {
		return err
	}
	if err := startNewHistory(checksummedLog, index, term, time.Now()); err != nil {
		return err
	}
	// New sequence numbers, which clients see as ETags, start above SequenceFloor, so that those issued after
	// the backup was taken are not issued again.
	identity := disk.Identity{
		NodeName:      nodeName,
		ClusterID:     state.InstallationID(),
		SequenceFloor: chooseSequenceFloor(state.Sequence(), time.Now()),
	}
	return resetIdentity(dir, checksummedLog, identity)
}

// ReadState loads the state from a backup whose last log entry has the given index. scratchDir must be an
// empty directory. If the backup is truncated, its reader must return an error other than io.EOF.
func ReadState(backup io.Reader, index uint64, scratchDir string, log *slog.Logger) (state *fsm.Machine, err error) {
	// The scratch store has no snapshot yet (index 0) and no log from which to read payloads (nil).
	store, err := statestore.Open(scratchDir, 0, nil)
	if err != nil {
		return nil, fmt.Errorf("opening a scratch store: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	incoming, err := store.ReceiveSnapshot()
	if err != nil {
		return nil, err
	}
	if _, err := io.Copy(incoming, backup); err != nil {
		return nil, fmt.Errorf("reading the state: %w", errors.Join(err, incoming.Cancel()))
	}
	if err := incoming.Finish(index); err != nil {
		return nil, err
	}
	return installAndLoad(store, log)
}

// installAndLoad installs the snapshot that the store has received, verifies it, and loads a state machine from it.
func installAndLoad(store *statestore.Store, log *slog.Logger) (state *fsm.Machine, err error) {
	if err := store.InstallIncoming(); err != nil {
		return nil, err
	}
	if err := verifyAndWarn(store, log); err != nil {
		return nil, err
	}
	a, err := newApplier(store, log, func(error) {}) // no entry is applied, so fatal errors need no handler
	if err != nil {
		return nil, err
	}
	a.readMachine(func(m *fsm.Machine) { state = m })
	return state, nil
}

// verifyAndWarn verifies a store, and logs the items whose payloads were lost earlier.
func verifyAndWarn(store *statestore.Store, log *slog.Logger) error {
	lost, err := verifyState(store)
	if len(lost) > 0 {
		log.Warn("the content of these items was lost earlier", "items", joinNames(lost))
	}
	return err
}
