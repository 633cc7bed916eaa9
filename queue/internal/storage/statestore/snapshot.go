package statestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"go.etcd.io/bbolt"
)

// An encoded snapshot has a header, then the state file, then a CRC-32C of everything before it (4 bytes).
// The header has four fields of 8 bytes: the magic, whose last byte is the format version; the SnapshotPurpose; the
// applied log index; and the state file's length. Integers are big-endian.
const (
	snapshotMagic      = "SLIMQ\x00\x00\x04"
	snapshotHeaderSize = 32
)

// olderSnapshotMagics mark the snapshots of earlier releases, which are also accepted. Version 3 does not pack call
// records into blocks, and version 2 packs no values at all.
var olderSnapshotMagics = []string{"SLIMQ\x00\x00\x03", "SLIMQ\x00\x00\x02"}

// ErrInvalidSnapshot means that a snapshot is damaged, incomplete, or of an unknown version.
var ErrInvalidSnapshot = errors.New("snapshot cannot be used")

// SnapshotPurpose says what a snapshot is for. It determines which log index the state counts as applied once the
// snapshot is installed.
type SnapshotPurpose uint64

// Values of SnapshotPurpose.
const (
	// ForFollower is for another node of the same Raft cluster. The installed state gets the higher of the
	// snapshot's index and the index passed to Finish.
	ForFollower SnapshotPurpose = 1 + iota
	// ForBackup may be restored into another cluster, in whose log the snapshot's index means nothing. The
	// installed state gets the index passed to Finish.
	ForBackup
)

// Snapshot is a consistent view of the state at one index. Call Release promptly, because the file cannot
// reuse freed pages until then.
type Snapshot struct {
	store   *Store
	tx      *bbolt.Tx
	index   uint64
	purpose SnapshotPurpose
}

// Snapshot returns a snapshot of everything committed so far. It first completes the state file: it flushes
// the in-memory write buffers (layers), and copies in the payloads for which the file holds only a reference
// into the Raft log. The file's contents are not streamed until WriteTo.
//
// A backup is verified at once, as by Verify. A snapshot for a follower is verified by WriteTo once its header has been
// read, because Raft keeps opening snapshots for a follower that is down.
func (s *Store) Snapshot(purpose SnapshotPurpose) (*Snapshot, error) {
	s.addPendingSnapshots(1)
	defer s.addPendingSnapshots(-1)
	if err := s.Flush(s.AppliedIndex()); err != nil { // also waits for layers already being written
		return nil, fmt.Errorf("flushing for a snapshot: %w", err)
	}
	// Copy the payloads of all log entries: maxLogIndex is above every index.
	if err := s.copyAllFromLog(maxLogIndex); err != nil {
		return nil, fmt.Errorf("completing the file for a snapshot: %w", err)
	}
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	tx, err := s.db.Begin(false)
	if err != nil {
		return nil, fmt.Errorf("beginning a snapshot: %w", err)
	}
	if purpose == ForBackup {
		if err := s.verifyTx(tx); err != nil {
			return nil, errors.Join(err, tx.Rollback())
		}
	}
	index, err := getMeta(tx, keyApplied)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("beginning a snapshot: %w", err), tx.Rollback())
	}
	return &Snapshot{store: s, tx: tx, index: index, purpose: purpose}, nil
}

// addPendingSnapshots adjusts the number of snapshots being prepared. While there are any, no new references
// to the Raft log are written, because a snapshot must be self-contained.
func (s *Store) addPendingSnapshots(delta int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pendingSnapshots += delta
}

// Index returns the log index of the snapshot's state.
func (s *Snapshot) Index() uint64 { return s.index }

// Size returns the number of bytes that WriteTo writes.
func (s *Snapshot) Size() int64 { return snapshotHeaderSize + s.tx.Size() + checksumSize }

// WriteTo writes the snapshot.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	sum := crc32.New(castagnoli)
	out := &countingWriter{w: io.MultiWriter(w, sum)}
	header := make([]byte, 0, snapshotHeaderSize)
	header = append(header, snapshotMagic...)
	header = binary.BigEndian.AppendUint64(header, uint64(s.purpose))
	header = binary.BigEndian.AppendUint64(header, s.index)
	header = binary.BigEndian.AppendUint64(header, uint64(s.tx.Size()))
	if _, err := out.Write(header); err != nil {
		return out.n, fmt.Errorf("writing the snapshot's header: %w", err)
	}
	if s.purpose == ForFollower {
		if err := s.store.verifyTx(s.tx); err != nil {
			return out.n, err
		}
	}
	if _, err := s.tx.WriteTo(out); err != nil {
		return out.n, fmt.Errorf("writing the snapshot: %w", err)
	}
	n, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.Sum32()))
	if err != nil {
		return out.n + int64(n), fmt.Errorf("writing the snapshot's checksum: %w", err)
	}
	return out.n + int64(n), nil
}

// Release ends the snapshot. Call it once.
func (s *Snapshot) Release() {
	_ = s.tx.Rollback() // cannot fail for an open read transaction
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// IncomingSnapshot is a snapshot being received into a separate file. After Finish, it replaces the state at
// Store.InstallIncoming or at the next Open.
type IncomingSnapshot struct {
	store *Store
	file  *os.File
	// checksum is the running CRC-32C of the header and state file received so far.
	checksum       uint32
	header         []byte
	purpose        SnapshotPurpose
	fileBytes      int64 // bytes of the state file received so far
	remainingBytes int64 // bytes of the state file still expected
	// trailer holds the bytes after the state file, which must be the sender's checksum.
	trailer              []byte
	isFinishedOrCanceled bool
}

// ReceiveSnapshot starts receiving a snapshot. It discards any earlier one that was not installed.
func (s *Store) ReceiveSnapshot() (*IncomingSnapshot, error) {
	f, err := os.OpenFile(s.path(incomingFile), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, fileMode)
	if err != nil {
		return nil, fmt.Errorf("making the received state's file: %w", err)
	}
	s.setHasIncoming(false)
	return &IncomingSnapshot{store: s, file: f}, nil
}

// Write consumes the next bytes of the snapshot. It fails with ErrInvalidSnapshot or a disk error.
func (i *IncomingSnapshot) Write(p []byte) (int, error) {
	n := len(p)
	if len(i.header) < snapshotHeaderSize {
		part := p[:min(len(p), snapshotHeaderSize-len(i.header))]
		i.header, p = append(i.header, part...), p[len(part):]
		if len(i.header) < snapshotHeaderSize {
			return n, nil
		}
		if err := i.parseHeader(); err != nil {
			return 0, err
		}
	}
	part := p[:min(int64(len(p)), i.remainingBytes)]
	if err := i.writeSparse(part); err != nil {
		return 0, fmt.Errorf("writing the received state: %w", err)
	}
	i.checksum = crc32.Update(i.checksum, castagnoli, part)
	i.remainingBytes -= int64(len(part))
	i.trailer = append(i.trailer, p[len(part):]...)
	if len(i.trailer) > checksumSize {
		return 0, fmt.Errorf("snapshot has trailing data: %w", ErrInvalidSnapshot)
	}
	return n, nil
}

// writeSparse appends to the file, but leaves holes for blocks of zeros, so that it takes no more space than the
// sender's.
func (i *IncomingSnapshot) writeSparse(p []byte) error {
	const blockSize = 4 << 10
	for len(p) > 0 {
		n := min(len(p), blockSize-int(i.fileBytes%blockSize))
		isHole := isZero(p[:n])
		for n < len(p) && isZero(p[n:min(n+blockSize, len(p))]) == isHole {
			n = min(n+blockSize, len(p))
		}
		if !isHole {
			if _, err := i.file.WriteAt(p[:n], i.fileBytes); err != nil {
				return err
			}
		}
		i.fileBytes += int64(n)
		p = p[n:]
	}
	return nil
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

func (i *IncomingSnapshot) parseHeader() error {
	if magic := string(i.header[:8]); magic != snapshotMagic && !slices.Contains(olderSnapshotMagics, magic) {
		return fmt.Errorf("snapshot begins with %q, want %q: %w", i.header[:8], snapshotMagic, ErrInvalidSnapshot)
	}
	i.purpose = SnapshotPurpose(binary.BigEndian.Uint64(i.header[8:]))
	i.remainingBytes = int64(binary.BigEndian.Uint64(i.header[24:]))
	if i.remainingBytes <= 0 || (i.purpose != ForFollower && i.purpose != ForBackup) {
		return fmt.Errorf("snapshot says it has %d bytes for purpose %d: %w", i.remainingBytes, i.purpose, ErrInvalidSnapshot)
	}
	i.checksum = crc32.Checksum(i.header, castagnoli)
	return nil
}

// Finish verifies the snapshot and makes it durable at the given log index. The state does not change until
// Store.InstallIncoming.
func (i *IncomingSnapshot) Finish(index uint64) error {
	if i.isFinishedOrCanceled {
		return nil
	}
	if len(i.header) < snapshotHeaderSize || i.remainingBytes > 0 || len(i.trailer) < checksumSize ||
		binary.BigEndian.Uint32(i.trailer) != i.checksum {
		return errors.Join(fmt.Errorf("checking the snapshot's checksum: %w", ErrInvalidSnapshot), i.Cancel())
	}
	i.isFinishedOrCanceled = true
	if err := errors.Join(i.file.Truncate(i.fileBytes), i.file.Sync(), i.file.Close()); err != nil {
		return errors.Join(fmt.Errorf("finishing the received state: %w", err), removeIfExists(i.path()))
	}
	if err := i.writeIndex(index); err != nil {
		return errors.Join(fmt.Errorf("finishing the received state: %w", err), removeIfExists(i.path()))
	}
	if err := syncDir(i.store.dir); err != nil {
		return err
	}
	i.store.setHasIncoming(true)
	return nil
}

func (i *IncomingSnapshot) path() string { return i.store.path(incomingFile) }

// writeIndex sets the applied index in the received file. It first verifies a leader's state, because an older
// leader sends it unchecked.
func (i *IncomingSnapshot) writeIndex(index uint64) error {
	db, appliedIndex, err := openState(i.path())
	if err != nil {
		return err
	}
	if i.purpose == ForFollower {
		if err := db.View(i.store.verifyTx); err != nil {
			return errors.Join(fmt.Errorf("the leader's %w: %w", ErrInvalidSnapshot, err), db.Close())
		}
		index = max(index, appliedIndex)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		w := writeTx{tx: tx}
		return w.withTotals(func(*writeTx) error { return putMeta(tx, keyApplied, index) })
	})
	return errors.Join(err, db.Close())
}

// HasIncoming reports whether a received snapshot is waiting for InstallIncoming.
func (s *Store) HasIncoming() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasIncoming
}

func (s *Store) setHasIncoming(hasIncoming bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasIncoming = hasIncoming
}

// Cancel deletes what was received. After Finish it does nothing.
func (i *IncomingSnapshot) Cancel() error {
	if i.isFinishedOrCanceled {
		return nil
	}
	i.isFinishedOrCanceled = true
	return errors.Join(i.file.Close(), removeIfExists(i.path()))
}

// InstallIncoming replaces the state with the received snapshot. It waits until all open snapshots are released. After
// an error, the store is unusable.
func (s *Store) InstallIncoming() error {
	s.mu.Lock()
	s.installingSnapshot = true
	// Wait until the sealed layer, the write buffer that is being written to the old file, is done.
	for s.sealed != nil && s.err == nil {
		s.changed.Wait()
	}
	err := s.err
	s.mu.Unlock()
	var appliedIndex uint64
	if err == nil {
		appliedIndex, err = s.replaceFile()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.installingSnapshot = false
	s.hasIncoming = false
	s.changed.Broadcast()
	if err != nil {
		s.err = fmt.Errorf("adopting the received state: %w", err)
		return s.err
	}
	// Discard the buffered writes in the active layer, which belong to the old state.
	s.active, s.appliedIndex, s.durableIndex, s.flushTarget = newLayer(), appliedIndex, appliedIndex, appliedIndex
	return nil
}

// replaceFile closes the state file, replaces it with the received snapshot, and opens that.
func (s *Store) replaceFile() (appliedIndex uint64, err error) {
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	if err := s.db.Close(); err != nil {
		return 0, err
	}
	if err := s.renameIncomingToState(); err != nil {
		return 0, err
	}
	db, appliedIndex, err := openState(s.path(stateFile))
	if err != nil {
		return 0, err
	}
	s.db = db
	// Recount the new file's references to payloads that are stored only in the Raft log.
	return appliedIndex, s.countAndCheckReferences()
}

func removeIfExists(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("removing state: %w", err)
	}
	return nil
}

func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("syncing a directory: %w", err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("syncing a directory: %w", err)
	}
	return nil
}
