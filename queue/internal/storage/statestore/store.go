// Package statestore keeps the state of a queue node on disk: what fsm's operations say, together with the applied index
// they bring it to.
//
// Nothing is fsynced for each entry, because the Raft log holds the truth. Commit puts operations into a layer in
// memory, where they can be read at once. A goroutine writes full layers into a bbolt file, each in one synced
// transaction with its applied index. So the file is always the state at one index. A crash or a power cut loses only
// the newest layers, and the log replays them. The file is flushed before the log is cut (ADR 9).
package statestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// These are the errors of reading.
var (
	// ErrNotFound: there is no payload at this sequence number.
	ErrNotFound = errors.New("payload not found")
	// ErrDamaged: the file does not hold what was written to it. Stop the node and empty its directory.
	ErrDamaged = errors.New("state on disk is damaged: stop this node, empty its data directory and let it join again")
	// ErrLost: the file is older than the beginning of the log, so the rest cannot be replayed.
	ErrLost = errors.New("state on disk is missing or older than the log goes back: empty this node's data directory and let it join again")
	// ErrVersion: a newer program wrote the file.
	ErrVersion = errors.New("state on disk is of a version this program does not know: run the program that wrote it, or a newer one")
)

const (
	// fileMode is for everything written here, because payloads are secrets of their callers.
	fileMode = 0o600
	// lockTimeout is how long to wait for a file that another process has open.
	lockTimeout = 2 * time.Second
	// mapSize is address space in bytes, not memory. A map that grows would have to wait for the reader of a running
	// snapshot.
	mapSize = 32 << 30
	// fillPercent leaves pages nearly full, because keys only ever grow.
	fillPercent = 0.9

	stateFile     = "state.db"
	incomingFile  = "incoming.db"
	compactedFile = "compacted.db"

	// compactBytes of free pages, and three quarters of the file, are worth copying the rest when the node starts.
	compactBytes = 64 << 20
	// compactStep is how much of the file one transaction copies, in bytes.
	compactStep = 16 << 20
)

var (
	bucketNames = func() (names [fsm.Buckets][]byte) {
		for i := range names {
			names[i] = []byte{byte(i)}
		}
		return names
	}()
	bucketApplied = []byte("applied")
	keyApplied    = []byte("index")
	keyVersion    = []byte("version")
)

// stateVersion is the version of a new file. Version 1 has no blocks and does not record its version, 2 has no blocks
// of records, and 3 has no references.
const stateVersion = 4

// kindsVersion is that of a file which has records of durable kinds. It becomes one with the first of them, so that a release which knows
// no kinds can be started again until then, and refuses the file afterwards.
const kindsVersion = 5

// sumApplied stands for bucketApplied in the checksum of its value.
const sumApplied fsm.Bucket = 255

// Store is the state of one node. One goroutine calls Commit and Adopt. Any goroutine may call the rest.
type Store struct {
	dir string
	log Log // nil: all payloads are in the file
	// referred is the size of all payloads to which the file only refers, in bytes.
	referred atomic.Int64

	// writeTo is writeLayer, except in tests of a full disk.
	writeTo func(*layer) error
	arena   arena // for writeLayer
	// hurry is closed when nobody waits for a full disk any more.
	hurry     chan struct{}
	hurryOnce sync.Once

	files sync.RWMutex // files guards db. It is held for reading while a transaction begins or a payload is read. It is taken before mu.
	db    *bbolt.DB

	mu      sync.Mutex // guards the fields below
	moved   sync.Cond  // signals that one of them has changed
	active  *layer     // takes operations
	sealed  *layer     // is being written; nil: none is
	applied uint64     // index of the last Commit
	durable uint64     // index that the file has, fsynced
	wanted  uint64     // durable must reach this index, even if the active layer is not full
	err     error      // why writing has ended for good
	closing bool
	// adopting says that the file is being replaced. Nothing is written meanwhile.
	adopting bool
	incoming bool // a received snapshot waits for Adopt
	// Log entries up to forgotten may be deleted, so the file must not refer to them. While whole is above 0, the file
	// refers to no entry at all: so many snapshots and backups need it complete.
	forgotten uint64
	whole     int
	written   sync.WaitGroup
}

// Open opens the state in dir, and creates dir if it is missing. The applied index must be at least atLeast. If only a
// received snapshot that was not adopted yet has that index, it becomes the state. Otherwise Open returns ErrLost.
// Payloads that log has stay there; with a nil log, all of them must be in the file.
func Open(dir string, atLeast uint64, log Log) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("making the state directory: %w", err)
	}
	s := &Store{dir: dir, log: log, active: newLayer(), hurry: make(chan struct{})}
	s.moved.L = &s.mu
	s.writeTo = s.writeLayer
	db, applied, err := openState(s.path(stateFile))
	if err != nil {
		return nil, err
	}
	if applied < atLeast {
		if err := db.Close(); err != nil {
			return nil, fmt.Errorf("closing old state: %w", err)
		}
		if db, applied, err = s.openIncoming(atLeast); err != nil {
			return nil, fmt.Errorf("state is at %d, want %d: %w", applied, atLeast, err)
		}
	}
	if err := errors.Join(discard(s.path(incomingFile)), discard(s.path(compactedFile))); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	if db, err = s.compact(db); err != nil {
		return nil, err
	}
	s.db, s.applied, s.durable = db, applied, applied
	if err := s.checkReferences(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s.written.Go(s.write)
	return s, nil
}

// openIncoming makes the received snapshot the state.
func (s *Store) openIncoming(atLeast uint64) (*bbolt.DB, uint64, error) {
	path := s.path(incomingFile)
	if _, err := os.Stat(path); err != nil {
		return nil, 0, errors.Join(ErrLost, err)
	}
	db, applied, err := openState(path)
	if err != nil {
		return nil, 0, errors.Join(ErrLost, err)
	}
	if err := db.Close(); err != nil {
		return nil, applied, fmt.Errorf("closing the received snapshot: %w", err)
	}
	if applied < atLeast {
		return nil, applied, ErrLost
	}
	if err := s.install(); err != nil {
		return nil, applied, err
	}
	return openState(s.path(stateFile))
}

// compact gives the space of a finished backlog back to the disk, because the file itself never shrinks.
func (s *Store) compact(db *bbolt.DB) (*bbolt.DB, error) {
	var size, free int64
	err := db.View(func(tx *bbolt.Tx) error {
		size, free = tx.Size(), int64(db.Stats().FreePageN)*int64(db.Info().PageSize)
		return nil
	})
	if err != nil || free < compactBytes || free < size/4*3 {
		return db, err
	}
	small, err := bbolt.Open(s.path(compactedFile), fileMode, &bbolt.Options{
		NoSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: lockTimeout,
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("making the compacted state: %w", err), db.Close())
	}
	err = errors.Join(bbolt.Compact(small, db, compactStep), small.Sync(), small.Close(), db.Close())
	if err != nil {
		return nil, fmt.Errorf("compacting the state: %w", err)
	}
	if err := os.Rename(s.path(compactedFile), s.path(stateFile)); err != nil {
		return nil, fmt.Errorf("putting the compacted state in place: %w", err)
	}
	if err := syncDir(s.dir); err != nil {
		return nil, err
	}
	db, _, err = openState(s.path(stateFile))
	return db, err
}

// install puts the received file in the place of the state's.
func (s *Store) install() error {
	if err := os.Rename(s.path(incomingFile), s.path(stateFile)); err != nil {
		return fmt.Errorf("putting the received state in place: %w", err)
	}
	return syncDir(s.dir)
}

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

// openState opens the file with all its buckets, and returns its index.
func openState(path string) (_ *bbolt.DB, index uint64, err error) {
	defer caught(&err) // bbolt panics on pages it cannot make sense of
	db, err := bbolt.Open(path, fileMode, &bbolt.Options{
		NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: lockTimeout, InitialMmapSize: mapSize,
	})
	if err != nil {
		return nil, 0, fmt.Errorf("opening %s (is another process using it?): %w", filepath.Base(path), err)
	}
	old := false
	err = db.View(func(tx *bbolt.Tx) error {
		version, err := numberIn(tx, keyVersion)
		if err != nil {
			return err
		}
		if version > kindsVersion {
			return fmt.Errorf("version %d, this program knows %d: %w", version, kindsVersion, ErrVersion)
		}
		old = version < stateVersion
		index, err = numberIn(tx, keyApplied)
		return err
	})
	if err == nil && old {
		err = db.Update(prepare)
	}
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("preparing %s: %w", filepath.Base(path), err), db.Close())
	}
	return db, index, nil
}

// prepare prepares a new file, or brings an older version up to date.
func prepare(tx *bbolt.Tx) error {
	for _, name := range append(slices.Clone(bucketNames[:fsm.BucketKind]), bucketApplied, bucketReferences, payloads.blocks, payloads.live, records.blocks, records.live) {
		if _, err := tx.CreateBucketIfNotExists(name); err != nil {
			return fmt.Errorf("making its buckets: %w", err)
		}
	}
	return putNumber(tx, keyVersion, stateVersion)
}

// numberIn reads a number that the file keeps about itself; 0: there is none.
func numberIn(tx *bbolt.Tx, key []byte) (uint64, error) {
	b := tx.Bucket(bucketApplied)
	if b == nil {
		return 0, nil
	}
	value := b.Get(key)
	if value == nil {
		return 0, nil
	}
	value, err := checkSum(sumApplied, key, value)
	if err != nil || len(value) != 8 {
		return 0, errors.Join(ErrDamaged, err)
	}
	return binary.BigEndian.Uint64(value), nil
}

func putNumber(tx *bbolt.Tx, key []byte, n uint64) error {
	if err := tx.Bucket(bucketApplied).Put(key, withSum(sumApplied, key, binary.BigEndian.AppendUint64(nil, n))); err != nil {
		return fmt.Errorf("writing the %s of the state: %w", key, err)
	}
	return nil
}

// LogOptions are our options for the Raft log's file: fsync on, the list of free pages in memory, and no endless wait
// for a lock.
func LogOptions() *bbolt.Options {
	return &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: lockTimeout}
}

// Commit executes the operations in order, and records the index to which they bring the state. It keeps their memory.
// It waits only if a full layer has to wait for the one before it. An error is final.
func (s *Store) Commit(index uint64, ops []fsm.Op) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.active.full() && s.err == nil && !s.closing {
		s.moved.Wait()
	}
	switch {
	case s.err != nil:
		return s.err
	case s.closing:
		return errors.New("store is closed")
	}
	for _, op := range ops {
		s.active.put(op)
	}
	s.active.index, s.applied = index, index
	if s.active.full() {
		s.moved.Broadcast()
	}
	return nil
}

// Flush returns when the file has the state at this index or a later one. The index may be above that of the last
// Commit if the caller knows that nothing up to it is missing.
func (s *Store) Flush(index uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active.index < index {
		s.active.index = max(s.applied, index)
	}
	s.wanted = max(s.wanted, index)
	s.moved.Broadcast()
	for s.durable < index && s.err == nil && !s.closing {
		s.moved.Wait()
	}
	if s.durable < index {
		return errors.Join(errors.New("store is closed"), s.err)
	}
	return nil
}

// Payload returns a copy of the payload with this sequence number, or ErrNotFound or ErrDamaged.
func (s *Store) Payload(seq uint64) ([]byte, error) {
	payload, err := s.payload(binary.BigEndian.AppendUint64(nil, seq))
	if err != nil {
		return nil, fmt.Errorf("reading payload %d: %w", seq, err)
	}
	return payload, nil
}

// PayloadSize returns the length of a payload in bytes, without reading the payload. It asks only the file, as Each
// does.
func (s *Store) PayloadSize(seq uint64) (size uint64, err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	defer caught(&err)
	key := seqKey(seq)
	err = s.db.View(func(tx *bbolt.Tx) error {
		r, referred, err := referenceTo(tx, key)
		if err != nil || referred {
			size = uint64(r.length)
			return err
		}
		if sealed := payloads.single(tx).Get(key); sealed != nil {
			size = uint64(max(0, len(sealed)-sumSize))
			return nil
		}
		value, err := payloads.at(tx, key)
		size = uint64(len(value))
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("measuring payload %d: %w", seq, err)
	}
	return size, nil
}

// Part returns a copy of one part of a body, so that no body is in memory as a whole. Errors are ErrNotFound and
// ErrDamaged.
func (s *Store) Part(seq uint64, number uint32) ([]byte, error) {
	part, err := s.payload(fsm.PartKey(seq, number))
	if err != nil {
		return nil, fmt.Errorf("reading part %d of the body at %d: %w", number, seq, err)
	}
	return part, nil
}

func (s *Store) payload(key []byte) ([]byte, error) {
	// The newest place comes first. What leaves a layer during the search is then in the next place.
	if value, known := s.pending(fsm.BucketPayload, key); known {
		if value == nil {
			return nil, ErrNotFound
		}
		return value, nil
	}
	for range readsOfMoved {
		if value, err := s.read(key); !errors.Is(err, ErrCut) {
			return value, err
		}
	}
	return nil, fmt.Errorf("the log does not have the entry it is in: %w", ErrDamaged)
}

// readsOfMoved is how often a payload is read. If the log does not have it any more, it has moved into the file in the
// meantime.
const readsOfMoved = 3

// pending looks in the layers. If known is true and value is nil, the key was deleted.
func (s *Store) pending(b fsm.Bucket, key []byte) (value []byte, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range []*layer{s.active, s.sealed} {
		if l == nil {
			continue
		}
		value, known = l.get(b, key)
		if known {
			return value, true
		}
	}
	return nil, false
}

// read returns a copy of a payload in the file.
func (s *Store) read(key []byte) (value []byte, err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	defer caught(&err)
	err = s.db.View(func(tx *bbolt.Tx) error {
		found, err := payloads.at(tx, key)
		if errors.Is(err, ErrNotFound) {
			r, referred, lookErr := referenceTo(tx, key)
			if lookErr != nil {
				return lookErr
			}
			if referred {
				value = make([]byte, r.length)
				return s.inLog(r, value)
			}
		}
		value = append([]byte{}, found...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return value, nil
}

// Applied is the index of the last Commit; 0 for a new state.
func (s *Store) Applied() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.applied
}

// Durable is the index of the file, which is what a crash leaves.
func (s *Store) Durable() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable
}

// Each yields every pair of the file except the payloads, with buckets and keys in order, and checks each. fsm.Load
// takes them, at the index Durable. The memory of an operation is valid only during the call. Nothing may be committed
// meanwhile.
func (s *Store) Each(yield func(fsm.Op) error) (err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	defer caught(&err)
	err = s.db.View(func(tx *bbolt.Tx) error {
		for i, name := range bucketNames {
			b := fsm.Bucket(i)
			if b == fsm.BucketPayload {
				continue
			}
			if f, ok := familyOf(b); ok {
				if err := f.each(tx, func(key, value []byte) error { return yield(fsm.Op{Bucket: b, Key: key, Value: value}) }); err != nil {
					return err
				}
				continue
			}
			single := tx.Bucket(name)
			if single == nil && b == fsm.BucketKind {
				continue
			}
			err := single.ForEach(func(key, sealed []byte) error {
				value, err := checkSum(b, key, sealed)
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
	})
	if err != nil {
		return fmt.Errorf("reading the state: %w", err)
	}
	return nil
}

// Size is how much of the state's file is in use, in bytes. A snapshot that is sent has this size.
func (s *Store) Size() int64 {
	s.files.RLock()
	defer s.files.RUnlock()
	return s.size()
}

func (s *Store) size() (size int64) {
	_ = s.db.View(func(tx *bbolt.Tx) error {
		size = tx.Size()
		return nil
	})
	return size
}

// Space returns the size of the state's file, and how much of it is free, in bytes. Memory does not count.
func (s *Store) Space() (file, free int64) {
	s.files.RLock()
	defer s.files.RUnlock()
	stats := s.db.Stats()
	return s.size(), int64(stats.FreePageN+stats.PendingPageN) * int64(s.db.Info().PageSize)
}

// Hurry ends all waiting for space on a full disk, now and later, because the node stops.
func (s *Store) Hurry() { s.hurryOnce.Do(func() { close(s.hurry) }) }

// Close writes what is in memory, and waits for readers.
func (s *Store) Close() error {
	s.Hurry()
	s.mu.Lock()
	s.closing = true
	s.moved.Broadcast()
	s.mu.Unlock()
	s.written.Wait()
	s.files.Lock()
	defer s.files.Unlock()
	if err := s.db.Close(); err != nil {
		return errors.Join(fmt.Errorf("closing state: %w", err), s.err)
	}
	return s.err
}
