package logstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

const (
	// SnapshotFile is the name of the file that holds the snapshot record, which is the metadata of the
	// latest snapshot. The state itself is in the state store (package statestore), the state machine's
	// database on disk.
	SnapshotFile = "snapshot"
	// snapshotRecordVersion is the format version of SnapshotFile.
	snapshotRecordVersion = 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SnapshotStore implements raft.SnapshotStore without copying the state. A snapshot merely records that the
// state store's file contains everything up to an index, so that the log before it can be compacted. The
// state is read only when a lagging node needs it, and may by then be at a later index; that node then skips
// the log entries that the state already contains. Vault's Raft backend works the same way.
type SnapshotStore struct {
	dir string
	// log is the Raft log, whose key-value store (raft.StableStore) holds a second checksum of the snapshot
	// record. The checksum inside the record (snapshotRecord.Sum) detects only corruption. The second one
	// also detects that SnapshotFile is missing or was restored from an older copy of the directory.
	log *ChecksummedLog
	// StateStore must be set before the SnapshotStore is passed to Raft. It is not a constructor argument,
	// because opening the state store requires LatestIndex.
	StateStore *statestore.Store
	// OnStateError is called when the state cannot be read for a lagging node. Raft then tries again.
	OnStateError func(error)
	// BeforeSend, if not nil, is called before the state is read for a lagging node. It may take a newer snapshot.
	BeforeSend func() error
	// OnReceived, if not nil, is called when a snapshot from the leader has become the latest one.
	OnReceived func(index, term uint64)

	saveMu sync.Mutex // held while a record is saved; lock it before mu
	mu     sync.Mutex // guards latest
	latest *raft.SnapshotMeta
}

var (
	_ raft.SnapshotStore = (*SnapshotStore)(nil)
	_ raft.SnapshotSink  = (*snapshotSink)(nil)
)

// snapshotRecord is the content of SnapshotFile. A corrupt record cannot be ignored, because the log entries
// up to the snapshot's index may have been deleted, so the node cannot start from the log alone.
type snapshotRecord struct {
	Version int             `json:"Version"`
	Sum     uint32          `json:"Sum"` // CRC-32C of Meta
	Meta    json.RawMessage `json:"Meta"`
}

// OpenSnapshotStore reads the snapshot record in dir, if there is one.
func OpenSnapshotStore(dir string, log *ChecksummedLog) (*SnapshotStore, error) {
	s := &SnapshotStore{dir: dir, log: log, OnStateError: func(error) {}}
	content, err := os.ReadFile(s.recordPath())
	if errors.Is(err, os.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the snapshot's record: %w", err)
	}
	var record snapshotRecord
	if err := json.Unmarshal(content, &record); err != nil {
		return nil, fmt.Errorf("reading the snapshot's record: %w", errors.Join(statestore.ErrDamaged, err))
	}
	if record.Version != snapshotRecordVersion {
		return nil, fmt.Errorf("snapshot's record has version %d, but this program supports only %d",
			record.Version, snapshotRecordVersion)
	}
	if crc32.Checksum(record.Meta, castagnoli) != record.Sum {
		return nil, fmt.Errorf("checking the snapshot's record: %w", statestore.ErrDamaged)
	}
	if err := json.Unmarshal(record.Meta, &s.latest); err != nil {
		return nil, fmt.Errorf("reading the snapshot's record: %w", errors.Join(statestore.ErrDamaged, err))
	}
	return s, nil
}

func (s *SnapshotStore) recordPath() string { return filepath.Join(s.dir, SnapshotFile) }

// LatestIndex returns the index of the latest snapshot, or 0 if there is none.
func (s *SnapshotStore) LatestIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		return 0
	}
	return s.latest.Index
}

// List returns the newest snapshot.
func (s *SnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		return nil, nil
	}
	meta := *s.latest
	return []*raft.SnapshotMeta{&meta}, nil
}

// Open streams the state, for sending to a lagging node.
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	if s.latest == nil || s.latest.ID != id {
		s.mu.Unlock()
		return nil, nil, fmt.Errorf("snapshot %s is not the newest", id)
	}
	meta := *s.latest
	s.mu.Unlock()
	if s.StateStore.HasIncoming() {
		// Raft opens a snapshot that it has just received in order to pass it to FSM.Restore, which installs
		// the received file directly and reads nothing.
		return &meta, io.NopCloser(emptyReader{}), nil
	}
	if s.BeforeSend != nil {
		if err := s.BeforeSend(); err != nil {
			return nil, nil, err
		}
		s.mu.Lock()
		meta = *s.latest // the log may no longer continue from the earlier one
		s.mu.Unlock()
	}
	snapshot, err := s.StateStore.Snapshot(statestore.ForFollower)
	if err != nil {
		s.OnStateError(err)
		return nil, nil, err
	}
	if snapshot.Index() < meta.Index { // cannot happen: the state was made durable before the snapshot was recorded
		snapshot.Release()
		return nil, nil, fmt.Errorf("opening snapshot %s of state at %d: %w", id, snapshot.Index(), statestore.ErrLogGap)
	}
	meta.Size = snapshot.Size()
	return &meta, streamSnapshot(snapshot, s.OnStateError), nil
}

type emptyReader struct{}

func (emptyReader) Read([]byte) (int, error) { return 0, io.EOF }

// snapshotStream is the read end of a snapshot that a goroutine is writing.
type snapshotStream struct {
	*io.PipeReader
	writer sync.WaitGroup
}

// StreamSnapshot returns a reader of the encoded snapshot, and releases the snapshot when the reader is done.
func StreamSnapshot(snapshot *statestore.Snapshot) io.ReadCloser {
	return streamSnapshot(snapshot, func(error) {})
}

func streamSnapshot(snapshot *statestore.Snapshot, onError func(error)) io.ReadCloser {
	r, w := io.Pipe()
	s := &snapshotStream{PipeReader: r}
	s.writer.Go(func() {
		_, err := snapshot.WriteTo(w)
		_ = w.CloseWithError(err) // never fails
		snapshot.Release()
		if err != nil {
			onError(err)
		}
	})
	return s
}

// Close ends the writer and waits for it.
func (s *snapshotStream) Close() error {
	err := s.PipeReader.Close()
	s.writer.Wait()
	return err
}

// Create starts a snapshot, either a local one or one received from the leader.
func (s *SnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot version %d is not known", version)
	}
	return &snapshotSink{
		parent: s,
		meta: raft.SnapshotMeta{
			Version:            version,
			ID:                 fmt.Sprintf("%d-%d", term, index),
			Index:              index,
			Term:               term,
			Configuration:      configuration,
			ConfigurationIndex: configurationIndex,
		},
	}, nil
}

// snapshotSink implements raft.SnapshotSink. If nothing is written to it, it records a local snapshot.
// Otherwise it receives the leader's state.
type snapshotSink struct {
	parent   *SnapshotStore
	meta     raft.SnapshotMeta
	incoming *statestore.IncomingSnapshot // the leader's state; nil until the first Write
	finished bool                         // Close or Cancel has been called
	err      error                        // what further calls of Close return
}

func (sink *snapshotSink) ID() string { return sink.meta.ID }

func (sink *snapshotSink) Write(p []byte) (int, error) {
	if sink.incoming == nil {
		incoming, err := sink.parent.StateStore.ReceiveSnapshot()
		if err != nil {
			return 0, err
		}
		sink.incoming = incoming
	}
	n, err := sink.incoming.Write(p)
	sink.meta.Size += int64(n)
	return n, err
}

// Close makes the snapshot the newest one. It may be called twice, by FSMSnapshot.Persist and by Raft.
func (sink *snapshotSink) Close() error {
	if sink.finished {
		return sink.err
	}
	sink.finished = true
	sink.err = sink.finish()
	if sink.err == nil && sink.incoming != nil && sink.parent.OnReceived != nil {
		sink.parent.OnReceived(sink.meta.Index, sink.meta.Term)
	}
	return sink.err
}

// finish makes the received or local state durable, and then saves the snapshot record.
func (sink *snapshotSink) finish() error {
	if sink.incoming != nil {
		if err := sink.incoming.Finish(sink.meta.Index); err != nil {
			return err
		}
	} else if err := sink.parent.StateStore.Flush(sink.meta.Index); err != nil {
		return fmt.Errorf("flushing the state up to %d: %w", sink.meta.Index, err)
	}
	sink.parent.saveMu.Lock()
	defer sink.parent.saveMu.Unlock()
	// Raft picks the index of a local snapshot first, and may then wait until it has installed the leader's.
	if sink.incoming == nil && sink.meta.Index < sink.parent.LatestIndex() {
		return errors.New("a newer snapshot has been received from the leader")
	}
	return sink.parent.saveRecord(&sink.meta)
}

// Cancel leaves the previous snapshot as the newest.
func (sink *snapshotSink) Cancel() error {
	if sink.finished {
		return nil
	}
	sink.finished, sink.err = true, errors.New("snapshot was cancelled")
	if sink.incoming != nil {
		return sink.incoming.Cancel()
	}
	return nil
}

// saveRecord writes the snapshot record durably, before Raft compacts the log.
func (s *SnapshotStore) saveRecord(meta *raft.SnapshotMeta) error {
	encoded, err := json.Marshal(meta)
	if err != nil {
		return fmt.Errorf("encoding the snapshot's record: %w", err)
	}
	content, err := json.Marshal(snapshotRecord{
		Version: snapshotRecordVersion,
		Sum:     crc32.Checksum(encoded, castagnoli),
		Meta:    encoded,
	})
	if err != nil {
		return fmt.Errorf("encoding the snapshot's record: %w", err)
	}
	s.mu.Lock()
	previous := s.latest
	s.mu.Unlock()
	// Declare both the old and the new record valid, so that either passes verification after a crash.
	if err := s.log.writeRecordChecksums(recordChecksums{
		Current:     checksumRecord(previous),
		Replacement: checksumRecord(meta),
	}); err != nil {
		return err
	}
	if err := disk.ReplaceFile(s.recordPath(), content); err != nil {
		return fmt.Errorf("writing the snapshot's record: %w", err)
	}
	s.mu.Lock()
	s.latest = meta
	s.mu.Unlock()
	return s.log.writeRecordChecksums(recordChecksums{Current: checksumRecord(meta)})
}
