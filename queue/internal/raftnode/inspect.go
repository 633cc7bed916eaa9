package raftnode

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// DataDirReport describes the data directory of a stopped node.
type DataDirReport struct {
	// Name is the name of the node that owns the directory. It is empty if the identity file, which records
	// the owner, is missing.
	Name string
	// Term is the latest Raft term that the node has seen.
	Term uint64
	// VotedTerm is the term of the node's last vote, and VotedFor the name (or else the address) of the
	// candidate.
	VotedTerm                                uint64
	VotedFor                                 string
	FirstLogIndex, LastLogIndex, LastLogTerm uint64 // 0 if the log is empty
	// LogFileBytes is the total size of the log's files.
	LogFileBytes int64
	// LogPayloadBytes is the total size of the call payloads for which the state store holds only a reference
	// into the log, and no copy.
	LogPayloadBytes int64
	// Snapshots holds the latest snapshot, if there is one.
	Snapshots []SnapshotInfo
	// Members is the latest membership, committed or not.
	Members []Member
	// MembersIndex is the index of the log entry that set Members.
	MembersIndex uint64
	// State is the state after the last log entry, including entries that may not be committed.
	State *fsm.Machine
	// StateIndex is the last entry in State.
	StateIndex uint64
	// Problems lists the reasons why a node would refuse to start on the directory. It also has an error if
	// the leader had not finished copying the cluster's data into it. If a log entry is corrupt, State ends
	// before that entry.
	Problems []error
}

// SnapshotInfo is one snapshot on disk.
type SnapshotInfo struct {
	ID    string `json:"ID"`
	Index uint64 `json:"Index"`
	Term  uint64 `json:"Term"`
	Size  int64  `json:"Size"` // in bytes
}

// Inspect reports on a stopped node's data directory. Opening a directory repairs crash damage, so Inspect
// works on a copy in scratchDir, which must be empty.
func Inspect(dir, scratchDir string, log *slog.Logger) (r *DataDirReport, err error) {
	if err := copyDataDir(dir, scratchDir); err != nil {
		return nil, err
	}
	dataDir, err := openOffline(scratchDir, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dataDir.close()) }()
	r = &DataDirReport{Name: dataDir.identity.NodeName, Problems: dataDir.findProblems()}
	if r.LogFileBytes, err = logSizeOnDisk(dir); err != nil {
		return nil, err
	}
	// describeLog fills in the report's term, vote, log range, snapshots and membership.
	if err := r.recordIfDamaged(dataDir.describeLog(r)); err != nil {
		return nil, err
	}
	err = dataDir.replayLog(r)
	if r.State == nil {
		return nil, err
	}
	if err == nil {
		err = verifyAndWarn(dataDir.store, log)
	}
	return r, r.recordIfDamaged(err)
}

// recordIfDamaged adds a corruption error to Problems and returns nil, so that the rest of the report is
// still produced. It returns other errors unchanged.
func (r *DataDirReport) recordIfDamaged(err error) error {
	if errors.Is(err, logstore.ErrDamaged) || errors.Is(err, statestore.ErrDamaged) {
		if !slices.ContainsFunc(r.Problems, func(p error) bool { return p.Error() == err.Error() }) {
			r.Problems = append(r.Problems, err)
		}
		return nil
	}
	return err
}

// findProblems checks the directory's identity file against the copy that is stored with the Raft log, and
// the record that describes the latest snapshot against its checksums. It also reports if the leader was
// still copying data into the directory (IsRefilling).
func (d *offlineDir) findProblems() (problems []error) {
	add := func(err error) {
		if err != nil {
			problems = append(problems, err)
		}
	}
	add(d.identityErr)
	storedCopy, hasCopy, err := d.checksummedLog.ReadIdentityCopy()
	add(err)
	if err == nil && d.identityErr == nil {
		var logCopy *admission.IdentityCopy
		if hasCopy {
			logCopy = &storedCopy
		}
		add(admission.CheckIdentity(toAdmissionIdentity(d.identity), logCopy))
	}
	if d.identity.IsRefilling {
		add(errors.New("the copy from the leader was not finished: the directory may lack accepted calls"))
	}
	// Check that the latest snapshot's metadata file (its record) belongs to this log.
	add(d.snapshots.VerifyRecord())
	return problems
}

// replayLog applies the log entries that are newer than the state on disk, and puts the resulting state into
// the report.
func (d *offlineDir) replayLog(r *DataDirReport) error {
	var applyErr error
	a, err := newApplier(d.store, d.log, func(err error) { applyErr = err })
	if err != nil {
		return err
	}
	r.StateIndex = d.store.DurableIndex()
	err = d.forEachEntry(max(r.FirstLogIndex, r.StateIndex+1), r.LastLogIndex, func(l *raft.Log) error {
		if l.Index > r.StateIndex+1 {
			return fmt.Errorf("entries %d to %d are missing", r.StateIndex+1, l.Index-1)
		}
		if l.Type == raft.LogCommand {
			a.Apply(l)
		}
		r.StateIndex = l.Index
		return applyErr
	})
	a.readMachine(func(m *fsm.Machine) { r.State = m })
	return err
}

// copyDataDir copies the files that make up a node's data. It locks raft.db, so it fails if a node is
// running.
func copyDataDir(dir, dst string) error {
	unlock, err := LockNodeDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	for _, name := range []string{
		logstore.BoltFile, disk.IdentityFile, logstore.SnapshotFile, logstore.SegmentsDir, stateDir,
	} {
		if err := copyFileOrDir(filepath.Join(dir, name), filepath.Join(dst, name)); err != nil {
			return fmt.Errorf("copying the data directory: %w", err)
		}
	}
	return nil
}

// copyFileOrDir copies a file, or a directory's regular files. It does nothing if src does not exist.
func copyFileOrDir(src, dst string) error {
	info, err := os.Stat(src)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return copyFile(src, dst)
	}
	if err := os.Mkdir(dst, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(src)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() {
			continue
		}
		if err := copyFile(filepath.Join(src, e.Name()), filepath.Join(dst, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(src, dst string) (err error) {
	in, err := os.Open(src)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(dst, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	_, err = io.Copy(out, in)
	return err
}

func logSizeOnDisk(dir string) (totalBytes int64, err error) {
	paths := []string{filepath.Join(dir, logstore.BoltFile)}
	segments, err := os.ReadDir(filepath.Join(dir, logstore.SegmentsDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, fmt.Errorf("measuring the log: %w", err)
	}
	for _, e := range segments {
		paths = append(paths, filepath.Join(dir, logstore.SegmentsDir, e.Name()))
	}
	for _, name := range paths {
		info, err := os.Stat(name)
		if err != nil {
			return 0, fmt.Errorf("measuring the log: %w", err)
		}
		totalBytes += info.Size()
	}
	return totalBytes, nil
}
