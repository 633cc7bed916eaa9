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
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// Report describes the data directory of a stopped node.
type Report struct {
	Name                       string // of the owning node; empty if the directory has no identity
	Term                       uint64
	VotedTerm                  uint64
	VotedFor                   string
	FirstLog, LastLog, LogTerm uint64         // 0 if the log is empty; LogTerm is the last entry's term
	LogFileBytes               int64          // total size of the log's files
	LogPayloadBytes            int64          // total size of the payloads stored only in the log
	Snapshots                  []SnapshotInfo // the latest snapshot, if any
	Members                    []Member       // the latest membership, committed or not
	MembersIndex               uint64
	// State is the state after the last log entry, including entries that may not be committed.
	State *fsm.Machine
	// StateIndex is the last entry in State.
	StateIndex uint64
	// Problems lists the reasons why a node would reject the directory, and notes an unfinished refill. If an
	// entry is corrupt, State ends before it.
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
// works on a copy in scratch, which must be an empty directory.
func Inspect(dir, scratch string, log *slog.Logger) (r *Report, err error) {
	if err := copyDataDir(dir, scratch); err != nil {
		return nil, err
	}
	d, err := openOffline(scratch, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	r = &Report{Name: d.identity.Node, Problems: d.findProblems()}
	if r.LogFileBytes, err = logSizeOnDisk(dir); err != nil {
		return nil, err
	}
	if err := r.recordIfDamaged(d.describeLog(r)); err != nil {
		return nil, err
	}
	return r, r.recordIfDamaged(d.replayLog(r))
}

// recordIfDamaged adds a corruption error to Problems and returns nil, so that the rest of the report is
// still produced. It returns other errors unchanged.
func (r *Report) recordIfDamaged(err error) error {
	if errors.Is(err, ErrDamaged) {
		if !slices.ContainsFunc(r.Problems, func(p error) bool { return p.Error() == err.Error() }) {
			r.Problems = append(r.Problems, err)
		}
		return nil
	}
	return err
}

// findProblems checks the directory's identity and snapshot record.
func (d *offlineDir) findProblems() (found []error) {
	add := func(err error) {
		if err != nil {
			found = append(found, err)
		}
	}
	add(d.identityErr)
	stored, hasCopy, err := d.checksummed.ReadIdentityCopy()
	add(err)
	if err == nil && d.identityErr == nil {
		var c *admission.IdentityCopy
		if hasCopy {
			c = &stored
		}
		add(admission.CheckIdentity(toAdmissionIdentity(d.identity), c))
	}
	if d.identity.Joining {
		add(errors.New("the leader was filling the directory: it may lack what was accepted"))
	}
	add(d.snapshots.VerifyRecord())
	return found
}

// replayLog applies the entries that the stored state lacks, and puts the resulting state into the report.
func (d *offlineDir) replayLog(r *Report) error {
	var failure error
	a, err := newApplier(d.store, d.log, func(err error) { failure = err })
	if err != nil {
		return err
	}
	r.StateIndex = d.store.Durable()
	err = d.forEachEntry(max(r.FirstLog, r.StateIndex+1), r.LastLog, func(l *raft.Log) error {
		if l.Index > r.StateIndex+1 {
			return fmt.Errorf("entries %d to %d are missing", r.StateIndex+1, l.Index-1)
		}
		if l.Type == raft.LogCommand {
			a.Apply(l)
		}
		r.StateIndex = l.Index
		return failure
	})
	a.view(func(m *fsm.Machine) { r.State = m })
	return err
}

// copyDataDir copies the files that make up a node's data. It locks raft.db, so it fails if a node is
// running.
func copyDataDir(dir, to string) (err error) {
	path := filepath.Join(dir, logstore.BoltFile)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s: %w", dir, ErrNoState)
	}
	options := statestore.LogOptions()
	options.ReadOnly = true
	lock, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
	if err != nil {
		return fmt.Errorf("opening the raft log (does a node run on %s?): %w", dir, err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	for _, name := range []string{
		logstore.BoltFile, disk.IdentityFile, logstore.SnapshotFile, logstore.SegmentsDir, stateDir,
	} {
		if err := copyFileOrDir(filepath.Join(dir, name), filepath.Join(to, name)); err != nil {
			return fmt.Errorf("copying the data directory: %w", err)
		}
	}
	return nil
}

// copyFileOrDir copies a file, or a directory's regular files. It does nothing if from does not exist.
func copyFileOrDir(from, to string) error {
	info, err := os.Stat(from)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return copyFile(from, to)
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() {
			continue
		}
		if err := copyFile(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	_, err = io.Copy(out, in)
	return err
}

func logSizeOnDisk(dir string) (sum int64, err error) {
	names := []string{filepath.Join(dir, logstore.BoltFile)}
	segments, err := os.ReadDir(filepath.Join(dir, logstore.SegmentsDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, fmt.Errorf("measuring the log: %w", err)
	}
	for _, e := range segments {
		names = append(names, filepath.Join(dir, logstore.SegmentsDir, e.Name()))
	}
	for _, name := range names {
		info, err := os.Stat(name)
		if err != nil {
			return 0, fmt.Errorf("measuring the log: %w", err)
		}
		sum += info.Size()
	}
	return sum, nil
}
