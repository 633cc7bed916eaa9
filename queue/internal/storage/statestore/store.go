package statestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Errors from opening and reading the store.
var (
	// ErrNotFound means that there is no payload with this sequence number.
	ErrNotFound = errors.New("payload not found")
	// ErrDamaged means that the file is corrupt.
	ErrDamaged = errors.New("state on disk is damaged")
	// ErrLost means that a payload was marked as lost.
	ErrLost = errors.New("the stored content is lost: it was damaged on disk, and no queue node has an intact copy")
	// ErrLogGap means that the Raft log lacks entries that the state needs: either those that would bring an
	// old or missing state file up to date, or those that hold payloads to which the file refers.
	ErrLogGap = errors.New("state on disk is missing or older than the start of the log")
	// ErrNewerVersion means that a newer release wrote the file.
	ErrNewerVersion = errors.New(
		"state on disk has an unsupported version: run the release that wrote it, or a newer one")
)

const (
	// fileMode keeps all files private, because payloads may contain secrets.
	fileMode = 0o600
	// lockTimeout is how long to wait for a file that another process has open.
	lockTimeout = 2 * time.Second
	// fillPercent packs pages nearly full, which suits keys that only increase.
	fillPercent = 0.9

	// stateFile is the live state. incomingFile is a snapshot received from the leader, and compactedFile a
	// copy of stateFile without its free pages; each is renamed to stateFile when it is installed.
	stateFile     = "state.db"
	incomingFile  = "incoming.db"
	compactedFile = "compacted.db"
)

// Store is the persistent state of one node. Commit and InstallIncoming must be called from a single
// goroutine; the other methods are safe for concurrent use.
type Store struct {
	dir     string
	raftLog RaftLog // if nil, all payloads are stored in the file
	// referencedBytes is the total size of the payloads that are stored only in the log.
	referencedBytes atomic.Int64

	// writeLayerFunc is writeLayer, except in tests of a full disk.
	writeLayerFunc func(*layer) error
	arena          arena // memory for the values that writeLayer writes
	// stopRetrying is closed to stop retrying writes to a full disk.
	stopRetrying     chan struct{}
	stopRetryingOnce sync.Once

	// dbMu guards db. Transactions hold it for reading, and replacing or closing the file for writing. Lock
	// it before mu.
	dbMu sync.RWMutex
	db   *bbolt.DB
	// lastTxID is the ID of a recently committed transaction of db. No later one may see an older state.
	lastTxID atomic.Int64
	// writeMu is held during a write transaction, and while free pages are released. Lock it after dbMu.
	writeMu sync.Mutex
	// unreleasableBytes is the free space that the file still took after the last ReleaseFreePages.
	unreleasableBytes atomic.Int64

	mu           sync.Mutex // guards the fields below
	changed      sync.Cond  // broadcast when any of them changes
	active       *layer     // receives new operations
	sealed       *layer     // being written to the file; may be nil
	appliedIndex uint64     // index of the last Commit
	durableIndex uint64     // index of the synced file
	flushTarget  uint64     // index that durableIndex must reach, even if the active layer is not full
	err          error      // the write error that stopped the store
	closing      bool
	// installingSnapshot is set while the file is being replaced. No layer is written meanwhile.
	installingSnapshot bool
	hasIncoming        bool // a received snapshot waits for InstallIncoming
	// Log entries up to compactableIndex may be deleted, so the file must not reference them. While
	// pendingSnapshots is above 0, a snapshot needs a self-contained file, so no references are written at
	// all.
	compactableIndex uint64
	pendingSnapshots int
	// writer waits for the goroutine that runs runWriter.
	writer sync.WaitGroup
}

// Open opens the state in dir, creating dir if needed. If the state's index is below minIndex, Open installs
// a received snapshot that reaches minIndex, or else returns ErrLogGap. Payloads that are in raftLog are
// stored as references; if raftLog is nil, all payloads must be in the file.
func Open(dir string, minIndex uint64, raftLog RaftLog) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("making the state directory: %w", err)
	}
	s := &Store{dir: dir, raftLog: raftLog, active: newLayer(), stopRetrying: make(chan struct{})}
	s.changed.L = &s.mu
	s.writeLayerFunc = s.writeLayer
	db, applied, err := openState(s.path(stateFile))
	if err != nil {
		return nil, err
	}
	if applied < minIndex {
		if err := db.Close(); err != nil {
			return nil, fmt.Errorf("closing old state: %w", err)
		}
		if db, applied, err = s.openIncoming(minIndex); err != nil {
			return nil, fmt.Errorf("state is at %d, want %d: %w", applied, minIndex, err)
		}
	}
	if err := errors.Join(removeIfExists(s.path(incomingFile)), removeIfExists(s.path(compactedFile))); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	if db, err = s.compactIfMostlyFree(db); err != nil {
		return nil, err
	}
	s.db = db
	s.appliedIndex = applied
	s.durableIndex = applied
	if err := s.countAndCheckReferences(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s.writer.Go(s.runWriter)
	return s, nil
}

// openIncoming installs and opens the received snapshot, if it reaches minIndex.
func (s *Store) openIncoming(minIndex uint64) (*bbolt.DB, uint64, error) {
	path := s.path(incomingFile)
	if _, err := os.Stat(path); err != nil {
		return nil, 0, errors.Join(ErrLogGap, err)
	}
	db, applied, err := openState(path)
	if err != nil {
		return nil, 0, errors.Join(ErrLogGap, err)
	}
	if err := db.Close(); err != nil {
		return nil, applied, fmt.Errorf("closing the received snapshot: %w", err)
	}
	if applied < minIndex {
		return nil, applied, ErrLogGap
	}
	if err := s.renameIncomingToState(); err != nil {
		return nil, applied, err
	}
	return openState(s.path(stateFile))
}

// renameIncomingToState renames the received file over the state file.
func (s *Store) renameIncomingToState() error {
	if err := os.Rename(s.path(incomingFile), s.path(stateFile)); err != nil {
		return fmt.Errorf("putting the received state in place: %w", err)
	}
	return syncDir(s.dir)
}

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

// RaftLogBoltOptions returns the bbolt options for the Raft log's file: fsync on, the freelist in memory only, and a
// timeout for the file lock.
func RaftLogBoltOptions() *bbolt.Options {
	return &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: lockTimeout}
}

// Commit applies the operations in order and records the index that they bring the state to. It retains their
// memory. It blocks only if the active layer is full while the previous one is still being written. Errors
// are permanent.
func (s *Store) Commit(index uint64, ops []fsm.Op) error {
	if err := s.applyLostMarks(ops); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.active.isFull() && s.err == nil && !s.closing {
		s.changed.Wait()
	}
	switch {
	case s.err != nil:
		return s.err
	case s.closing:
		return errors.New("store is closed")
	}
	for _, op := range ops {
		if !op.MarksLost {
			s.active.put(op)
		}
	}
	s.active.appliedIndex = index
	s.appliedIndex = index
	if s.active.isFull() {
		s.changed.Broadcast()
	}
	return nil
}

// Flush waits until the file holds the state at index or later. index may exceed that of the last Commit if
// the caller knows that the entries in between change nothing.
func (s *Store) Flush(index uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active.appliedIndex < index {
		s.active.appliedIndex = max(s.appliedIndex, index)
	}
	s.flushTarget = max(s.flushTarget, index)
	s.changed.Broadcast()
	for s.durableIndex < index && s.err == nil && !s.closing {
		s.changed.Wait()
	}
	if s.durableIndex < index {
		return errors.Join(errors.New("store is closed"), s.err)
	}
	return nil
}

// Payload returns a copy of the payload with this sequence number, or ErrNotFound, ErrLost or ErrDamaged. A payload is
// a byte string, such as a call's request, that the state machine keeps in the store and not in memory.
func (s *Store) Payload(seq uint64) ([]byte, error) {
	payload, err := s.lookupPayload(binary.BigEndian.AppendUint64(nil, seq))
	if err != nil {
		return nil, fmt.Errorf("reading payload %d: %w", seq, err)
	}
	return payload, nil
}

// PayloadSize returns the length of a payload in bytes, without copying it. Like ForEachRecord, it ignores
// unflushed layers.
func (s *Store) PayloadSize(seq uint64) (size uint64, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	defer recoverBoltPanic(&err)
	key := seqKey(seq)
	err = s.db.View(func(tx *bbolt.Tx) error {
		r, isReference, err := findReference(tx, key)
		if err != nil || isReference {
			size = uint64(r.length)
			return err
		}
		stored, err := payloadLayout.getStored(tx, key) // a damaged payload is repaired when it is read
		size = uint64(max(0, len(stored)-checksumSize))
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("measuring payload %d: %w", seq, err)
	}
	return size, nil
}

// BodyPart returns a copy of one part of a large body. Bodies are stored in parts so that they need not fit in
// memory. It fails with ErrNotFound, ErrLost or ErrDamaged. The caller may pass the copy to wire.RecyclePart.
func (s *Store) BodyPart(seq uint64, number uint32) ([]byte, error) {
	part, err := s.lookupPayload(fsm.PartKey(seq, number))
	if err != nil {
		return nil, fmt.Errorf("reading part %d of the body at %d: %w", number, seq, err)
	}
	return part, nil
}

func (s *Store) lookupPayload(key []byte) ([]byte, error) {
	// Search from newest to oldest, so that a value that is flushed meanwhile is found in the next place.
	if value, found := s.getFromLayers(fsm.BucketPayload, key); found {
		if value == nil {
			return nil, ErrNotFound
		}
		if len(key) != seqKeySize { // a longer key names a part, which BodyPart gives away
			return wire.ClonePart(value), nil
		}
		return value, nil
	}
	for range maxReadAttempts {
		if value, err := s.readStoredPayload(key); !errors.Is(err, ErrCompacted) {
			return value, err
		}
	}
	return nil, fmt.Errorf("the referenced log entry is missing: %w", ErrDamaged)
}

// maxReadAttempts bounds the attempts to read a payload. A read is retried if the referenced log entry has
// just been deleted, because a payload is copied into the file before its entry is deleted.
const maxReadAttempts = 3

// getFromLayers looks a key up in the in-memory layers. If found is true and value is nil, the key was
// deleted.
func (s *Store) getFromLayers(b fsm.Bucket, key []byte) (value []byte, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range []*layer{s.active, s.sealed} {
		if l == nil {
			continue
		}
		value, found = l.get(b, key)
		if found {
			return value, true
		}
	}
	return nil, false
}

// readStoredPayload returns a copy of a payload that the file contains or references.
func (s *Store) readStoredPayload(key []byte) (value []byte, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a damaged offset may point outside the file
	defer recoverBoltPanic(&err)
	err = s.db.View(func(tx *bbolt.Tx) error {
		storedValue, err := payloadLayout.get(tx, key)
		if errors.Is(err, ErrNotFound) {
			r, isReference, refErr := findReference(tx, key)
			if refErr != nil {
				return refErr
			}
			if isReference {
				// Grow keeps the allocation's spare capacity, so appending a few headers rarely copies a large payload.
				value = slices.Grow([]byte(nil), int(r.length))[:r.length]
				return s.readFromLog(r, value)
			}
		}
		value = wire.ClonePart(storedValue)
		return err
	})
	if err != nil {
		return nil, err
	}
	return value, nil
}

// AppliedIndex returns the index of the last Commit, or 0 for a new state.
func (s *Store) AppliedIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.appliedIndex
}

// DurableIndex returns the index of the state in the file, which is what survives a crash.
func (s *Store) DurableIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durableIndex
}

// ForEachRecord verifies and yields every key-value pair in the file except payloads, ordered by bucket and
// key. They form the state at DurableIndex, as input for fsm.Load. An operation's memory is only valid during
// the call to yield. Nothing may be committed meanwhile.
func (s *Store) ForEachRecord(yield func(fsm.Op) error) (err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	defer recoverBoltPanic(&err)
	err = s.db.View(func(tx *bbolt.Tx) error { return forEachRecord(tx, yield) })
	if err != nil {
		return fmt.Errorf("reading the state: %w", err)
	}
	return nil
}

func forEachRecord(tx *bbolt.Tx, yield func(fsm.Op) error) error {
	for i, name := range bucketNames {
		b := fsm.Bucket(i)
		if b == fsm.BucketPayload {
			continue
		}
		if layout, ok := blockLayoutOf(b); ok {
			if err := layout.forEach(tx, func(key, value []byte) error {
				return yield(fsm.Op{Bucket: b, Key: key, Value: value})
			}); err != nil {
				return err
			}
			continue
		}
		bucket := tx.Bucket(name)
		if bucket == nil && b >= fsm.BucketKindRecords {
			continue
		}
		err := bucket.ForEach(func(key, stored []byte) error {
			value, err := verifyChecksum(b, key, stored)
			if err != nil {
				return err
			}
			return yield(fsm.Op{Bucket: b, Key: key, Value: value})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Size returns the size of the database in bytes, which is about the size of a snapshot.
func (s *Store) Size() int64 {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	return s.databaseBytes()
}

func (s *Store) databaseBytes() (size int64) {
	_ = s.db.View(func(tx *bbolt.Tx) error {
		size = tx.Size()
		return nil
	})
	return size
}

// FileSize returns the same size as Size, and how many of those bytes are free pages. It ignores unflushed
// layers.
func (s *Store) FileSize() (fileBytes, freeBytes int64) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	return s.databaseBytes(), s.freePageBytes()
}

func (s *Store) freePageBytes() int64 {
	stats := s.db.Stats()
	return int64(stats.FreePageN+stats.PendingPageN) * int64(s.db.Info().PageSize)
}

// StopRetrying makes current and future writes to a full disk fail instead of waiting. Call it when the node
// stops.
func (s *Store) StopRetrying() { s.stopRetryingOnce.Do(func() { close(s.stopRetrying) }) }

// Close flushes the layers, waits for readers, and closes the file.
func (s *Store) Close() error {
	s.StopRetrying()
	s.mu.Lock()
	s.closing = true
	s.changed.Broadcast()
	s.mu.Unlock()
	s.writer.Wait()
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	if err := s.db.Close(); err != nil {
		return errors.Join(fmt.Errorf("closing state: %w", err), s.err)
	}
	return s.err
}
