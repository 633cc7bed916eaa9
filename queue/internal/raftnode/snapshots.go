package raftnode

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
	statestore "github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

const (
	// snapshotFile describes the newest snapshot. The state itself is in the store.
	snapshotFile = "snapshot"
	// snapshotVersion is the version of that file.
	snapshotVersion = 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// snapshots are references. A snapshot is the fact that the store's file has everything up to an index, so the log
// before it is not needed. Bytes are read from the store only when another node is far behind and asks. They are then
// of a later index. Apply skips the entries that such a state already has. Vault's Raft backend works in the same way.
type snapshots struct {
	dir   string
	log   *checksummedLog   // has the checksums of the record
	store *statestore.Store // set after open

	mu     sync.Mutex // guards latest
	latest *raft.SnapshotMeta
}

var (
	_ raft.SnapshotStore = (*snapshots)(nil)
	_ raft.SnapshotSink  = (*snapshotSink)(nil)
)

// snapshotRecord is the content of that file. A damaged one is worse than none, because the log before it is gone.
type snapshotRecord struct {
	Version int             `json:"Version"`
	Sum     uint32          `json:"Sum"` // CRC-32C of Meta
	Meta    json.RawMessage `json:"Meta"`
}

func openSnapshots(dir string, log *checksummedLog) (*snapshots, error) {
	s := &snapshots{dir: dir, log: log}
	content, err := os.ReadFile(s.path())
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
	if record.Version != snapshotVersion {
		return nil, fmt.Errorf("snapshot's record has version %d, this program knows %d only", record.Version, snapshotVersion)
	}
	if crc32.Checksum(record.Meta, castagnoli) != record.Sum {
		return nil, fmt.Errorf("checking the snapshot's record: %w", statestore.ErrDamaged)
	}
	if err := json.Unmarshal(record.Meta, &s.latest); err != nil {
		return nil, fmt.Errorf("reading the snapshot's record: %w", errors.Join(statestore.ErrDamaged, err))
	}
	return s, nil
}

func (s *snapshots) path() string { return filepath.Join(s.dir, snapshotFile) }

// index is that of the newest snapshot; 0: there is none.
func (s *snapshots) index() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		return 0
	}
	return s.latest.Index
}

// List returns the newest snapshot.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		return nil, nil
	}
	meta := *s.latest
	return []*raft.SnapshotMeta{&meta}, nil
}

// Open reads the state for a node that is behind.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	if s.latest == nil || s.latest.ID != id {
		s.mu.Unlock()
		return nil, nil, fmt.Errorf("snapshot %s is not the newest", id)
	}
	meta := *s.latest
	s.mu.Unlock()
	if s.store.Incoming() {
		// Raft opens what it has just received. Restore then adopts it.
		return &meta, io.NopCloser(eof{}), nil
	}
	snapshot, err := s.store.Snapshot(statestore.Replica)
	if err != nil {
		return nil, nil, err
	}
	if snapshot.Index() < meta.Index { // cannot happen: the state was flushed or adopted before
		snapshot.Release()
		return nil, nil, fmt.Errorf("opening snapshot %s of state at %d: %w", id, snapshot.Index(), statestore.ErrLost)
	}
	meta.Size = snapshot.Size()
	return &meta, send(snapshot), nil
}

type eof struct{}

func (eof) Read([]byte) (int, error) { return 0, io.EOF }

// streamed is a snapshot on its way to another node.
type streamed struct {
	*io.PipeReader
	written sync.WaitGroup
}

func send(snapshot *statestore.Snapshot) io.ReadCloser {
	r, w := io.Pipe()
	s := &streamed{PipeReader: r}
	s.written.Go(func() {
		defer snapshot.Release()
		_, err := snapshot.WriteTo(w)
		_ = w.CloseWithError(err) // never fails
	})
	return s
}

// Close ends the writer and waits for it.
func (s *streamed) Close() error {
	err := s.PipeReader.Close()
	s.written.Wait()
	return err
}

// Create begins a snapshot, of this node or from another.
func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot version %d is not known", version)
	}
	return &snapshotSink{of: s, meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d", term, index), Index: index, Term: term,
		Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}, nil
}

// snapshotSink takes a snapshot. It is a reference, until the first byte is written to it: then it is one that is
// received.
type snapshotSink struct {
	of       *snapshots
	meta     raft.SnapshotMeta
	incoming *statestore.Incoming
	ended    bool
	err      error
}

func (k *snapshotSink) ID() string { return k.meta.ID }

func (k *snapshotSink) Write(p []byte) (int, error) {
	if k.incoming == nil {
		incoming, err := k.of.store.Receive()
		if err != nil {
			return 0, err
		}
		k.incoming = incoming
	}
	n, err := k.incoming.Write(p)
	k.meta.Size += int64(n)
	return n, err
}

// Close makes the snapshot the newest one. Raft and Persist both call it.
func (k *snapshotSink) Close() error {
	if k.ended {
		return k.err
	}
	k.ended = true
	k.err = k.finish()
	return k.err
}

func (k *snapshotSink) finish() error {
	if k.incoming != nil {
		if err := k.incoming.Finish(k.meta.Index); err != nil {
			return err
		}
	} else if err := k.of.store.Flush(k.meta.Index); err != nil {
		return fmt.Errorf("flushing the state up to %d: %w", k.meta.Index, err)
	}
	return k.of.save(&k.meta)
}

// Cancel leaves the previous snapshot as the newest.
func (k *snapshotSink) Cancel() error {
	if k.ended {
		return nil
	}
	k.ended, k.err = true, errors.New("snapshot was cancelled")
	if k.incoming != nil {
		return k.incoming.Cancel()
	}
	return nil
}

// save writes the record durably, before raft cuts the log.
func (s *snapshots) save(meta *raft.SnapshotMeta) error {
	encoded, err := json.Marshal(meta)
	if err != nil {
		return fmt.Errorf("encoding the snapshot's record: %w", err)
	}
	content, err := json.Marshal(snapshotRecord{Version: snapshotVersion, Sum: crc32.Checksum(encoded, castagnoli), Meta: encoded})
	if err != nil {
		return fmt.Errorf("encoding the snapshot's record: %w", err)
	}
	s.mu.Lock()
	before := s.latest
	s.mu.Unlock()
	if err := s.log.writeRecordSums(recordSums{Newest: recordSumOf(before), Next: recordSumOf(meta)}); err != nil {
		return err
	}
	if err := disk.Replace(s.path(), content); err != nil {
		return fmt.Errorf("writing the snapshot's record: %w", err)
	}
	s.mu.Lock()
	s.latest = meta
	s.mu.Unlock()
	return s.log.writeRecordSums(recordSums{Newest: recordSumOf(meta)})
}
