package raftnode

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// SalvagedState is the newest consistent state that Salvage could build. Close it after use.
type SalvagedState struct {
	BackupStream
	Installation string
	LastLogIndex uint64   // of the last intact entry; those after Index are lost
	LostPayloads []string // names the items whose payloads had to be marked as lost
	store        *statestore.Store
}

// Close releases the state.
func (s *SalvagedState) Close() error { return errors.Join(s.BackupStream.Close(), s.store.Close()) }

// Salvage builds a backup from a stopped node's damaged directory, which it does not change. It applies the log
// to a copy of the state file, up to the first damaged entry that the state needs, because later entries depend on
// that one. If the state file is damaged and the log was never compacted, it starts from an empty state instead,
// unless that loses entries. scratchDir must be empty.
func Salvage(dir, scratchDir string, log *slog.Logger) (*SalvagedState, error) {
	entries, err := logstore.SalvageLog(dir)
	if err != nil {
		return nil, err
	}
	stateCopy := filepath.Join(scratchDir, stateDir)
	if err := copyFileOrDir(filepath.Join(dir, stateDir), stateCopy); err != nil {
		return nil, fmt.Errorf("copying the state: %w", err)
	}
	state, err := replayIntactEntries(stateCopy, entries, log)
	isComplete := err == nil && len(state.LostPayloads) == 0
	if first, _ := entries.IntactBounds(); isComplete || first != 1 {
		return state, err
	}
	rebuilt, rebuildErr := replayIntactEntries(filepath.Join(scratchDir, "rebuilt"), entries, log)
	switch {
	case rebuildErr != nil:
		return state, err
	case err != nil:
		return rebuilt, nil
	case rebuilt.Index < state.Index:
		return state, rebuilt.Close()
	}
	return rebuilt, state.Close()
}

// SalvageBackup is like Salvage for the state in a damaged backup, which has size bytes.
func SalvageBackup(backup io.Reader, size int64, scratchDir string, log *slog.Logger) (*SalvagedState, error) {
	if err := statestore.ExtractState(backup, size, scratchDir); err != nil {
		return nil, err
	}
	noEntries, err := logstore.SalvageLog(scratchDir)
	if err != nil {
		return nil, err
	}
	return replayIntactEntries(scratchDir, noEntries, log)
}

func replayIntactEntries(dir string, entries logstore.SalvagedLog, log *slog.Logger) (_ *SalvagedState, err error) {
	store, err := statestore.Open(dir, 0, entries)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, store.Close())
		}
	}()
	var applyErr error
	a, err := newApplier(store, log, func(err error) { applyErr = err })
	if err != nil {
		return nil, err
	}
	state := &SalvagedState{store: store, BackupStream: BackupStream{Index: store.DurableIndex(), Term: 1}}
	_, state.LastLogIndex = entries.IntactBounds()
	var entry raft.Log
	if entries.GetLog(state.LastLogIndex, &entry) == nil {
		state.Term = entry.Term
	}
	for {
		if err := entries.GetLog(state.Index+1, &entry); errors.Is(err, raft.ErrLogNotFound) {
			break
		} else if err != nil {
			return nil, err
		}
		a.Apply(&entry)
		if applyErr != nil {
			return nil, applyErr
		}
		state.Index++
	}
	a.readMachine(func(m *fsm.Machine) { state.Installation = m.InstallationID() })
	if state.Installation == "" {
		return nil, errors.New("found no intact data of a queue node")
	}
	if state.LostPayloads, err = markUnreadablePayloadsLost(store); err != nil {
		return nil, err
	}
	snapshot, err := store.Snapshot(statestore.ForBackup)
	if err != nil {
		return nil, err
	}
	state.Size = snapshot.Size()
	state.ReadCloser = logstore.StreamSnapshot(snapshot)
	return state, nil
}
