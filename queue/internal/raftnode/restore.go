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

// Restore initializes an empty data directory from a backup, with the given membership. Every member must be
// restored from the same backup. The directory gets a new ID and no records of other nodes, so that it is not
// mistaken for a rolled-back copy. If content is truncated, it must return an error other than io.EOF.
func Restore(dir, name string, members []Member, index, term uint64, content io.Reader, log *slog.Logger) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("making the data directory: %w", err)
	}
	// Earlier releases had a "snapshots" directory.
	for _, left := range []string{
		logstore.BoltFile, disk.IdentityFile, logstore.SnapshotFile, "snapshots", logstore.SegmentsDir, stateDir, peersFile,
	} {
		if _, err := os.Stat(filepath.Join(dir, left)); !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s has %s: %w", dir, left, errors.Join(ErrHasState, err))
		}
	}
	logs, err := logstore.OpenDiskLog(dir, LogBolt) // an empty log can later be opened as either kind
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	checksummed := logstore.NewOfflineLog(logs)
	snapshots, err := logstore.OpenSnapshotStore(dir, checksummed)
	if err != nil {
		return err
	}
	s, err := statestore.Open(filepath.Join(dir, stateDir), 0, nil)
	if err != nil {
		return fmt.Errorf("making the store: %w", err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	snapshots.State = s
	_, transport := raft.NewInmemTransport("")
	sink, err := snapshots.Create(raft.SnapshotVersionMax, index, term, toRaftConfiguration(members), 1, transport)
	if err != nil {
		return fmt.Errorf("making the snapshot: %w", err)
	}
	if _, err := io.Copy(sink, content); err != nil {
		return fmt.Errorf("writing the snapshot: %w", errors.Join(err, sink.Cancel()))
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("finishing the snapshot: %w", err)
	}
	state, err := adoptAndLoad(s, log)
	if err != nil {
		return err
	}
	if err := checksummed.SetUint64(keyCurrentTerm, term); err != nil {
		return fmt.Errorf("writing the term: %w", err)
	}
	return resetIdentity(dir, checksummed, disk.Identity{
		Node: name, Cluster: state.Installation(), SequenceFloor: chooseSequenceFloor(state.Sequence(), time.Now()),
	})
}

// ReadState loads the state from a backup taken at index. scratch must be an empty directory. If content is
// truncated, it must return an error other than io.EOF.
func ReadState(content io.Reader, index uint64, scratch string, log *slog.Logger) (state *fsm.Machine, err error) {
	s, err := statestore.Open(scratch, 0, nil)
	if err != nil {
		return nil, fmt.Errorf("opening a scratch store: %w", err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	incoming, err := s.Receive()
	if err != nil {
		return nil, err
	}
	if _, err := io.Copy(incoming, content); err != nil {
		return nil, fmt.Errorf("reading the state: %w", errors.Join(err, incoming.Cancel()))
	}
	if err := incoming.Finish(index); err != nil {
		return nil, err
	}
	return adoptAndLoad(s, log)
}

// adoptAndLoad installs the snapshot that the store has received and loads a state machine from it.
func adoptAndLoad(s *statestore.Store, log *slog.Logger) (state *fsm.Machine, err error) {
	if err := s.Adopt(); err != nil {
		return nil, err
	}
	a, err := newApplier(s, log, func(error) {}) // nothing is applied
	if err != nil {
		return nil, err
	}
	a.view(func(m *fsm.Machine) { state = m })
	return state, nil
}
