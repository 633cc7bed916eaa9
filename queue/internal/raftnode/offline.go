package raftnode

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// Errors from the functions that work on a stopped node's directory.
var (
	ErrNoState  = errors.New("the data directory holds no raft log")
	ErrHasState = errors.New("the data directory is not empty")
)

// Keys under which Raft stores its term and vote.
var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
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
	for _, name := range []string{logstore.BoltFile, disk.IdentityFile, logstore.SnapshotFile, logstore.SegmentsDir, stateDir} {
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
	if err := raft.RecoverCluster(rc, machine, d.checksummed, d.checksummed, d.snapshots, d.transport, toRaftConfiguration([]Member{only})); err != nil {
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

// Restore initializes an empty data directory from a backup, with the given membership. Every member must be
// restored from the same backup. The directory gets a new ID and no records of other nodes, so that it is not
// mistaken for a rolled-back copy. If content is truncated, it must return an error other than io.EOF.
func Restore(dir, name string, members []Member, index, term uint64, content io.Reader, log *slog.Logger) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("making the data directory: %w", err)
	}
	// Earlier releases had a "snapshots" directory.
	for _, left := range []string{logstore.BoltFile, disk.IdentityFile, logstore.SnapshotFile, "snapshots", logstore.SegmentsDir, stateDir, peersFile} {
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

// offlineDir is the opened data directory of a stopped node.
type offlineDir struct {
	identity    disk.Identity
	identityErr error // why identity could not be read
	logs        *logstore.DiskLog
	checksummed *logstore.ChecksummedLog // wraps logs
	snapshots   *logstore.SnapshotStore
	store       *statestore.Store
	transport   raft.Transport
	log         *slog.Logger
}

func openOffline(dir string, log *slog.Logger) (_ *offlineDir, err error) {
	if _, err := os.Stat(filepath.Join(dir, logstore.BoltFile)); errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNoState)
	}
	if _, err := disk.DropCacheIfMarked(dir); err != nil {
		return nil, err
	}
	d := &offlineDir{log: log}
	identity, identified, err := disk.ReadIdentity(dir)
	switch {
	case errors.Is(err, disk.ErrIdentity):
		d.identityErr = err
	case err != nil:
		return nil, err
	case !identified:
		d.identityErr = errors.New("there is no identity file")
	default:
		d.identity = identity
	}
	_, d.transport = raft.NewInmemTransport("")
	kind, err := detectLogKind(dir)
	if err != nil {
		return nil, err
	}
	if d.logs, err = logstore.OpenDiskLog(dir, kind); err != nil {
		return nil, fmt.Errorf("%w (does a node run on it?)", err)
	}
	d.checksummed = logstore.NewOfflineLog(d.logs)
	if d.snapshots, err = logstore.OpenSnapshotStore(dir, d.checksummed); err != nil {
		return nil, errors.Join(err, d.logs.Close())
	}
	if d.store, err = statestore.Open(filepath.Join(dir, stateDir), d.snapshots.LatestIndex(), d.logs.PayloadReader()); err != nil {
		return nil, errors.Join(fmt.Errorf("opening the store: %w", err), d.logs.Close())
	}
	d.snapshots.State = d.store
	d.checksummed.BeforeCompact = func(last uint64) (uint64, error) { return last, d.store.ReleaseLog(last) }
	return d, nil
}

// detectLogKind returns the kind of log in dir, so that opening it does not migrate the entries.
func detectLogKind(dir string) (LogKind, error) {
	segments, err := os.ReadDir(filepath.Join(dir, logstore.SegmentsDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("looking for the log: %w", err)
	}
	if len(segments) > 0 {
		return LogSegments, nil
	}
	return LogBolt, nil
}

func (d *offlineDir) close() error { return errors.Join(d.store.Close(), d.logs.Close()) }

// describeLog fills in the report's term, vote, log range, snapshots and membership.
func (d *offlineDir) describeLog(r *Report) (err error) {
	r.LogPayloadBytes = d.store.ReferencedBytes()
	if r.Term, err = zeroIfNotFound(d.checksummed.GetUint64(keyCurrentTerm)); err != nil {
		return fmt.Errorf("reading the term: %w", err)
	}
	if r.VotedTerm, err = zeroIfNotFound(d.checksummed.GetUint64(keyLastVoteTerm)); err != nil {
		return fmt.Errorf("reading the vote: %w", err)
	}
	if candidate, err := d.checksummed.Get(keyLastVoteCand); err == nil {
		r.VotedFor, _, _ = decodeAddress(raft.ServerAddress(candidate))
	}
	if r.FirstLog, err = d.checksummed.FirstIndex(); err == nil {
		r.LastLog, err = d.checksummed.LastIndex()
	}
	if err != nil {
		return fmt.Errorf("reading the range of the log: %w", err)
	}
	list, err := d.snapshots.List()
	if err != nil {
		return fmt.Errorf("listing the snapshots: %w", err)
	}
	for _, s := range list {
		r.Snapshots = append(r.Snapshots, SnapshotInfo{ID: s.ID, Index: s.Index, Term: s.Term, Size: d.store.Size()})
	}
	if len(list) > 0 {
		r.Members, r.MembersIndex = decodeMembers(list[0].Configuration), list[0].ConfigurationIndex
	}
	err = d.forEachEntry(r.FirstLog, r.LastLog, func(l *raft.Log) error {
		r.LogTerm = l.Term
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

// zeroIfNotFound maps the stable store's error for a missing key to the value 0.
func zeroIfNotFound(n uint64, err error) (uint64, error) {
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return n, err
}

func (d *offlineDir) forEachEntry(first, last uint64, f func(*raft.Log) error) error {
	for i := first; i <= last && i > 0; i++ {
		var l raft.Log
		if err := d.checksummed.GetLog(i, &l); err != nil {
			return fmt.Errorf("reading entry %d: %w", i, err)
		}
		if err := f(&l); err != nil {
			return err
		}
	}
	return nil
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
