package raftnode

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// Errors from the functions that work on a stopped node's directory.
var (
	ErrNoRaftLog   = errors.New("the data directory holds no raft log")
	ErrDirNotEmpty = errors.New("the data directory is not empty")
)

// Keys under which Raft stores its term and vote.
var (
	keyCurrentTerm       = []byte("CurrentTerm")
	keyLastVoteTerm      = []byte("LastVoteTerm")
	keyLastVoteCandidate = []byte("LastVoteCand")
)

// offlineDir is the opened data directory of a stopped node.
type offlineDir struct {
	// identity is the content of the identity file, which says to which node and cluster the directory
	// belongs.
	identity       disk.Identity
	identityErr    error // why identity could not be read
	diskLog        *logstore.DiskLog
	checksummedLog *logstore.ChecksummedLog // wraps diskLog
	snapshots      *logstore.SnapshotStore
	store          *statestore.Store // the state machine's data
	transport      raft.Transport    // in-memory placeholder for library calls that require one
	log            *slog.Logger
}

// openOffline opens the data directory of a stopped node. It may repair crash damage.
func openOffline(dir string, log *slog.Logger) (_ *offlineDir, err error) {
	// BoltFile (raft.db) holds the term and vote, so it exists even if the entries are in segment files.
	if _, err := os.Stat(filepath.Join(dir, logstore.BoltFile)); errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNoRaftLog)
	}
	// If a write failed in the last run, the page cache may show data that never reached the disk.
	if _, err := disk.EvictPageCacheIfWriteFailed(dir); err != nil {
		return nil, err
	}
	d := &offlineDir{log: log}
	identity, hasIdentity, err := disk.ReadIdentity(dir)
	switch {
	case errors.Is(err, disk.ErrInvalidIdentity):
		d.identityErr = err
	case err != nil:
		return nil, err
	case !hasIdentity:
		d.identityErr = errors.New("there is no identity file")
	default:
		d.identity = identity
	}
	_, d.transport = raft.NewInmemTransport("")
	kind, err := detectLogKind(dir)
	if err != nil {
		return nil, err
	}
	if d.diskLog, err = logstore.OpenDiskLog(dir, kind); err != nil {
		if _, isRejected := errors.AsType[admission.RejoinError](err); isRejected {
			err = fmt.Errorf("%w. %s", err, admission.RejoinAdvice(""))
		}
		return nil, err
	}
	d.checksummedLog = logstore.NewOfflineLog(d.diskLog)
	if d.snapshots, err = logstore.OpenSnapshotStore(dir, d.checksummedLog); err != nil {
		return nil, errors.Join(err, d.diskLog.Close())
	}
	// The state must reach the latest snapshot's index, because the log may lack the entries before it.
	if d.store, err = statestore.Open(filepath.Join(dir, stateDir), d.snapshots.LatestIndex(),
		d.diskLog.PayloadReader()); err != nil {
		return nil, errors.Join(fmt.Errorf("opening the store: %w", err), d.diskLog.Close())
	}
	d.snapshots.StateStore = d.store
	// The state store references call payloads in the log, so it must copy them before the entries up to last
	// are removed. Returning last allows all of those entries to be removed.
	d.checksummedLog.BeforeCompact = func(last uint64) (uint64, error) { return last, d.store.CopyPayloadsFromLog(last) }
	return d, nil
}

// detectLogKind reports whether the log in dir is stored in segment files or in raft.db. Opening a raft.db
// log as LogSegments would migrate its entries, which an offline command must not do.
func detectLogKind(dir string) (logstore.LogKind, error) {
	segments, err := os.ReadDir(filepath.Join(dir, logstore.SegmentsDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("looking for the log: %w", err)
	}
	if len(segments) > 0 {
		return logstore.LogSegments, nil
	}
	return logstore.LogBolt, nil
}

func (d *offlineDir) close() error { return errors.Join(d.store.Close(), d.diskLog.Close()) }

// describeLog fills in the report's term, vote, log range, snapshots and membership, and the size of the call
// payloads that are stored only in the log.
func (d *offlineDir) describeLog(r *DataDirReport) (err error) {
	r.LogPayloadBytes = d.store.ReferencedBytes()
	if r.Term, err = zeroIfNotFound(d.checksummedLog.GetUint64(keyCurrentTerm)); err != nil {
		return fmt.Errorf("reading the term: %w", err)
	}
	if r.VotedTerm, err = zeroIfNotFound(d.checksummedLog.GetUint64(keyLastVoteTerm)); err != nil {
		return fmt.Errorf("reading the vote: %w", err)
	}
	if candidate, err := d.checksummedLog.Get(keyLastVoteCandidate); err == nil {
		r.VotedFor, _, _ = decodeAddress(raft.ServerAddress(candidate))
	}
	if r.FirstLogIndex, err = d.checksummedLog.FirstIndex(); err == nil {
		r.LastLogIndex, err = d.checksummedLog.LastIndex()
	}
	if err != nil {
		return fmt.Errorf("reading the range of the log: %w", err)
	}
	snapshots, err := d.snapshots.List()
	if err != nil {
		return fmt.Errorf("listing the snapshots: %w", err)
	}
	for _, s := range snapshots {
		r.Snapshots = append(r.Snapshots, SnapshotInfo{ID: s.ID, Index: s.Index, Term: s.Term, Size: d.store.Size()})
	}
	if len(snapshots) > 0 {
		r.Members, r.MembersIndex = decodeMembers(snapshots[0].Configuration), snapshots[0].ConfigurationIndex
	}
	err = d.forEachEntry(r.FirstLogIndex, r.LastLogIndex, func(l *raft.Log) error {
		r.LastLogTerm = l.Term
		if l.Type == raft.LogConfiguration && l.Index > r.MembersIndex {
			r.Members, r.MembersIndex = decodeMembers(raft.DecodeConfiguration(l.Data)), l.Index
		}
		return nil
	})
	r.VotedFor = nameForAddress(r.VotedFor, r.Members)
	return err
}

// nameForAddress returns the name of the member with this Raft address, or else the address. Raft records its
// vote by address.
func nameForAddress(address string, members []Member) string {
	for _, m := range members {
		if m.RaftAddress == address {
			return m.Name
		}
	}
	return address
}

// zeroIfNotFound maps the error for a key that is missing from raft.db to the value 0.
func zeroIfNotFound(n uint64, err error) (uint64, error) {
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return n, err
}

// forEachEntry calls f for the log entries from first to last, inclusive. A first of 0 means an empty log.
func (d *offlineDir) forEachEntry(first, last uint64, f func(*raft.Log) error) error {
	for i := first; i <= last && i > 0; i++ {
		var l raft.Log
		if err := d.checksummedLog.GetLog(i, &l); err != nil {
			return fmt.Errorf("reading entry %d: %w", i, err)
		}
		if err := f(&l); err != nil {
			return err
		}
	}
	return nil
}
