package statestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// A payload is already on disk in the Raft log when its entry is applied. While the log has it, the state
// file (the store's bbolt database) holds only a reference to it.
//
// References have their own bucket. Each value in it is a list of up to 128 references, sorted by sequence
// number, which is also log order. A reference consists of the sequence number (8 bytes), the entry's index
// (8), the offset in the entry's data (4), the length (4), and the checksum that the payload would have in
// the file (4). The list ends with its own checksum. Integers are big-endian.
//
// Two operations copy payloads from the log into the file: CopyPayloadsFromLog, before the log is compacted, and
// Snapshot, before the file is copied.

// RaftLog gives the store access to referenced payloads. Its methods must be safe for concurrent use.
type RaftLog interface {
	// ReadData fills buf with an entry's data, starting at offset. It returns ErrCompacted if the log does
	// not have the entry.
	ReadData(index uint64, offset uint32, buf []byte) error
	// Bounds returns the indexes of the first and last entries, or zeros if the log is empty.
	Bounds() (first, last uint64)
}

// ErrCompacted is returned by a RaftLog that does not have the requested entry.
var ErrCompacted = errors.New("the log does not have this entry")

const (
	// referenceSize is the size of an encoded reference, in bytes.
	referenceSize = 28
	// referencesPerList is the maximum length of a referenceList.
	referencesPerList = 128
	// minReferencedBytes is the size of the smallest payload that is worth a reference.
	minReferencedBytes = 128
	// copyBatchBytes is roughly how much one transaction copies from the log into the file.
	copyBatchBytes = 4 << 20
	// referencesChecksumID identifies the references bucket in checksums.
	referencesChecksumID fsm.Bucket = 250
)

var bucketReferences = []byte("references")

// reference locates a payload, such as a call's stored request, in the log entry at index. seq is the
// sequence number that serves as the payload's key in the store.
type reference struct {
	seq, index uint64
	offset     uint32
	length     uint32 // in bytes
	checksum   uint32
}

// allowsReferences reports whether the values in l.bucket may be stored as references to the log. Only
// payloads may.
func (l blockLayout) allowsReferences() bool { return l.bucket == fsm.BucketPayload }

func appendReference(dst []byte, r reference) []byte {
	dst = binary.BigEndian.AppendUint64(dst, r.seq)
	dst = binary.BigEndian.AppendUint64(dst, r.index)
	dst = binary.BigEndian.AppendUint32(dst, r.offset)
	dst = binary.BigEndian.AppendUint32(dst, r.length)
	return binary.BigEndian.AppendUint32(dst, r.checksum)
}

// referenceList is an encoded list of references, without its checksum.
type referenceList []byte

// parseReferenceList verifies a stored list and returns it.
func parseReferenceList(key, stored []byte) (referenceList, error) {
	list, err := verifyChecksum(referencesChecksumID, key, stored)
	if err == nil && (len(list) == 0 || len(list)%referenceSize != 0) {
		err = fmt.Errorf("references of %d bytes at %x: %w", len(list), key, ErrDamaged)
	}
	return referenceList(list), err
}

func (r referenceList) len() int { return len(r) / referenceSize }

func (r referenceList) at(i int) reference {
	b := r[i*referenceSize:]
	return reference{
		seq:      binary.BigEndian.Uint64(b),
		index:    binary.BigEndian.Uint64(b[8:]),
		offset:   binary.BigEndian.Uint32(b[16:]),
		length:   binary.BigEndian.Uint32(b[20:]),
		checksum: binary.BigEndian.Uint32(b[24:]),
	}
}

func (r referenceList) last() reference { return r.at(r.len() - 1) }

func (r referenceList) find(seq uint64) (i int, ok bool) {
	return findSeq(r.len(), seq, func(i int) uint64 { return r.at(i).seq })
}

// seekReferences returns the last list that starts at or before seq. The key is nil if there is none.
func seekReferences(c *bbolt.Cursor, seq uint64) (key []byte, list referenceList, err error) {
	key, stored := seekAtOrBefore(c, seq)
	if key == nil {
		return nil, nil, nil
	}
	list, err = parseReferenceList(key, stored)
	return key, list, err
}

// findReference returns the reference for a key. ok is false if there is none.
func findReference(tx *bbolt.Tx, key []byte) (r reference, ok bool, err error) {
	if len(key) != seqKeySize { // a longer key names one part of a large request body, which is never referenced
		return reference{}, false, nil
	}
	seq := binary.BigEndian.Uint64(key)
	_, list, err := seekReferences(tx.Bucket(bucketReferences).Cursor(), seq)
	if err != nil {
		return reference{}, false, err
	}
	i, ok := list.find(seq)
	if !ok {
		return reference{}, false, nil
	}
	return list.at(i), true, nil
}

// lastReference returns the newest reference, or the zero value if there is none.
func lastReference(tx *bbolt.Tx) (reference, error) {
	key, stored := tx.Bucket(bucketReferences).Cursor().Last()
	if key == nil {
		return reference{}, nil
	}
	list, err := parseReferenceList(key, stored)
	if err != nil {
		return reference{}, err
	}
	return list.last(), nil
}

// addReferences stores references to values. Their sequence numbers must be sorted and higher than all
// existing ones.
func (w *writeTx) addReferences(values []seqValue) error {
	b := w.tx.Bucket(bucketReferences)
	b.FillPercent = fillPercent
	for len(values) > 0 {
		n := min(len(values), referencesPerList)
		list := w.arena.alloc(n*referenceSize + checksumSize)
		var seq [seqKeySize]byte
		for _, item := range values[:n] {
			binary.BigEndian.PutUint64(seq[:], item.seq)
			list = appendReference(list, reference{
				seq:      item.seq,
				index:    item.logPosition.Index,
				offset:   item.logPosition.Offset,
				length:   uint32(len(item.value)),
				checksum: valueChecksum(fsm.BucketPayload, seq[:], item.value),
			})
			w.referencedBytesDelta += int64(len(item.value))
		}
		if err := w.putReferences(b, seqKey(values[0].seq), list); err != nil {
			return err
		}
		values = values[n:]
	}
	return nil
}

func (w *writeTx) putReferences(b *bbolt.Bucket, key, list []byte) error {
	stored := binary.BigEndian.AppendUint32(list, valueChecksum(referencesChecksumID, key, list))
	if err := w.setItem(b, referencesChecksumID, key, stored); err != nil {
		return fmt.Errorf("writing references at %x: %w", key, err)
	}
	return nil
}

// removeReferences deletes the references with the given sorted sequence numbers, and returns the numbers
// that had none.
func (w *writeTx) removeReferences(seqs []uint64) (notFound []uint64, err error) {
	b := w.tx.Bucket(bucketReferences)
	cursor := b.Cursor()
	// written after the loop, because a bbolt cursor can hang on pages that its transaction has emptied
	var updatedLists []keyValue
	for len(seqs) > 0 {
		key, list, err := seekReferences(cursor, seqs[0])
		if err != nil {
			return nil, err
		}
		if key == nil || list.last().seq < seqs[0] {
			notFound, seqs = append(notFound, seqs[0]), seqs[1:]
			continue
		}
		keptList := w.arena.alloc(len(list) + checksumSize)
		removedCount := 0
		for i := range list.len() {
			r := list.at(i)
			for len(seqs) > 0 && seqs[0] < r.seq {
				notFound, seqs = append(notFound, seqs[0]), seqs[1:]
			}
			if len(seqs) > 0 && seqs[0] == r.seq {
				seqs = seqs[1:]
				w.referencedBytesDelta -= int64(r.length)
				removedCount++
				continue
			}
			keptList = append(keptList, list[i*referenceSize:(i+1)*referenceSize]...)
		}
		if removedCount > 0 {
			updatedLists = append(updatedLists, keyValue{bytes.Clone(key), keptList})
		}
	}
	for _, update := range updatedLists {
		if len(update.value) == 0 {
			err = w.setItem(b, referencesChecksumID, update.key, nil)
		} else {
			err = w.putReferences(b, update.key, update.value)
		}
		if err != nil {
			return nil, fmt.Errorf("removing references at %x: %w", update.key, err)
		}
	}
	return notFound, nil
}

// referenceFloor returns the log index above which a transaction starting now may reference entries.
func (s *Store) referenceFloor() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.raftLog == nil || s.pendingSnapshots > 0 {
		// No entry is above this index, so none may be referenced.
		return maxLogIndex
	}
	// Entries up to this index may be removed from the log.
	return s.compactableIndex
}

// ReferencedBytes returns the total size of the payloads that are stored only in the log.
func (s *Store) ReferencedBytes() int64 { return s.referencedBytes.Load() }

// FirstReferenceAndTotalBytes returns the index of the first referenced log entry and the total size of the referenced
// payloads. Both are 0 if there are no references.
func (s *Store) FirstReferenceAndTotalBytes() (firstIndex uint64, totalBytes int64, err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	defer recoverBoltPanic(&err)
	err = s.db.View(func(tx *bbolt.Tx) error {
		key, stored := tx.Bucket(bucketReferences).Cursor().First()
		if key == nil {
			return nil
		}
		list, err := parseReferenceList(key, stored)
		if err != nil {
			return err
		}
		firstIndex, totalBytes = list.at(0).index, s.referencedBytes.Load()
		return nil
	})
	if err != nil {
		return 0, 0, fmt.Errorf("looking for the oldest reference: %w", err)
	}
	return firstIndex, totalBytes, nil
}

// countAndCheckReferences totals the referenced bytes, and checks that the log still has the referenced entries.
// It is the first transaction on a newly opened file.
func (s *Store) countAndCheckReferences() (err error) {
	defer recoverBoltPanic(&err)
	var size int64
	var firstReferenced, lastReferenced uint64
	err = s.db.View(func(tx *bbolt.Tx) error {
		s.lastTxID.Store(int64(tx.ID()))
		return tx.Bucket(bucketReferences).ForEach(func(key, stored []byte) error {
			list, err := parseReferenceList(key, stored)
			if err != nil {
				return err
			}
			if firstReferenced == 0 {
				firstReferenced = list.at(0).index
			}
			lastReferenced = list.last().index
			for i := range list.len() {
				size += int64(list.at(i).length)
			}
			return nil
		})
	})
	if err != nil {
		return fmt.Errorf("reading the references: %w", err)
	}
	s.referencedBytes.Store(size)
	if firstReferenced == 0 {
		return nil
	}
	var logFirst, logLast uint64
	if s.raftLog != nil {
		logFirst, logLast = s.raftLog.Bounds()
	}
	if logFirst == 0 || firstReferenced < logFirst || lastReferenced > logLast {
		return fmt.Errorf("payloads are in entries %d to %d of the log, which has %d to %d: %w",
			firstReferenced, lastReferenced, logFirst, logLast, ErrLogGap)
	}
	return nil
}

// CopyPayloadsFromLog copies the payloads of all entries up to upTo into the file. Once it succeeds, the log may be
// compacted up to that entry. The other effects of these entries must already be in the file; see Flush.
func (s *Store) CopyPayloadsFromLog(upTo uint64) error {
	s.mu.Lock()
	s.compactableIndex = max(s.compactableIndex, upTo) // applies to transactions that start from now on
	s.mu.Unlock()
	return s.copyAllFromLog(upTo)
}

func (s *Store) copyAllFromLog(upTo uint64) error {
	for {
		hasMore, err := s.copyBatchFromLog(upTo)
		if err != nil {
			return fmt.Errorf("copying payloads from log entries up to %d into the state: %w", upTo, err)
		}
		if !hasMore {
			return nil
		}
	}
}

// copyBatchFromLog copies one batch of payloads from entries up to upTo into the file. hasMore reports
// whether any remain.
func (s *Store) copyBatchFromLog(upTo uint64) (hasMore bool, err error) {
	err = s.update(&arena{}, func(w *writeTx) error {
		var keys [][]byte
		var values []seqValue
		size := 0
		b := w.tx.Bucket(bucketReferences)
		c := b.Cursor()
		for key, stored := c.First(); key != nil; key, stored = c.Next() {
			list, err := parseReferenceList(key, stored)
			if err != nil {
				return err
			}
			if list.at(0).index > upTo {
				break
			}
			if size >= copyBatchBytes {
				hasMore = true
				break
			}
			for i := range list.len() {
				r := list.at(i)
				value := w.arena.alloc(int(r.length))[:r.length]
				if err := s.readFromLog(r, value); err != nil {
					return err
				}
				values = append(values, seqValue{seq: r.seq, value: value})
				size += len(value)
			}
			keys = append(keys, bytes.Clone(key))
		}
		for _, key := range keys {
			if err := w.setItem(b, referencesChecksumID, key, nil); err != nil {
				return fmt.Errorf("removing references at %x: %w", key, err)
			}
		}
		w.referencedBytesDelta = -int64(size)
		return w.writePayloads(values)
	})
	return hasMore, err
}

// readFromLog reads and verifies a referenced payload. value must have the payload's length.
func (s *Store) readFromLog(r reference, value []byte) error {
	if s.raftLog == nil {
		return ErrCompacted
	}
	if err := s.raftLog.ReadData(r.index, r.offset, value); err != nil {
		return err
	}
	if valueChecksum(fsm.BucketPayload, seqKey(r.seq), value) != r.checksum {
		return fmt.Errorf("in entry %d of the log: %w", r.index, &PayloadError{Keys: [][]byte{seqKey(r.seq)}})
	}
	return nil
}

// writePayloads stores payloads copied from the log, sorted by sequence number. Small ones are packed into
// blocks (see block.go). Blocks must not overlap, so payloads in a range that an existing block touches are
// stored standalone, each under its own key.
func (w *writeTx) writePayloads(values []seqValue) error {
	blocks := w.tx.Bucket(payloadLayout.blocksBucketName)
	var packable, standalone []seqValue
	for len(values) > 0 {
		n, size := 0, 0
		for n < len(values) && size < targetBlockBytes && len(values[n].value) <= maxBlockValueBytes {
			size += blockEntrySize + len(values[n].value) + checksumSize
			n++
		}
		if n == 0 {
			standalone, values = append(standalone, values[0]), values[1:]
			continue
		}
		isFree, err := payloadLayout.isRangeFree(blocks, values[0].seq, values[n-1].seq)
		if err != nil {
			return err
		}
		if isFree {
			packable = append(packable, values[:n]...)
		} else {
			standalone = append(standalone, values[:n]...)
		}
		if err := w.insertValues(payloadLayout, packable, standalone); err != nil {
			return err
		}
		packable = packable[:0]
		standalone = standalone[:0]
		values = values[n:]
	}
	return w.insertValues(payloadLayout, nil, standalone)
}

// isRangeFree reports whether no block overlaps the sequence numbers from first to last.
func (l blockLayout) isRangeFree(blocks *bbolt.Bucket, first, last uint64) (bool, error) {
	c := blocks.Cursor()
	// b is the last block that starts at or before first; its key is nil if there is none.
	b, _, _, err := l.findBlock(c, first)
	if err != nil {
		return false, err
	}
	if b.key != nil && b.lastSeq() >= first && bytes.Compare(b.key, seqKey(first)) <= 0 {
		return false, nil
	}
	next, _ := c.Seek(seqKey(first))
	return next == nil || binary.BigEndian.Uint64(next) > last, nil
}
