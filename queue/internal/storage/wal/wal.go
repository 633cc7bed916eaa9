package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

const (
	// SegmentSize is the size of a new segment, in bytes. A larger append gets a segment of its own size.
	SegmentSize = 16 << 20
	// MaxRecordSize is the maximum size of a record's data, in bytes.
	MaxRecordSize = 1 << 30

	// fallbackSegmentSize is the size of a new segment if the disk has no space for a whole one.
	fallbackSegmentSize = 256 << 10

	segmentHeaderSize = 32
	recordHeaderSize  = 24
	fileMode          = 0o600
)

var (
	// ErrNotFound means that the log has no record of this index.
	ErrNotFound = errors.New("record not found")
	// ErrDamaged means that a record or file is corrupt in a way that an interrupted write cannot explain.
	ErrDamaged = errors.New("log is damaged")
	// ErrMissing means that a segment file, or the value in the NewestSegmentStore, has been lost.
	ErrMissing = errors.New("a part of the log is missing")
	// ErrFailed means that a write has failed and the disk's contents are unknown. The log must be reopened.
	ErrFailed = errors.New("a write to the log has failed")

	errClosed = errors.New("the log is closed")

	magic      = [8]byte{'S', 'F', 'L', 'O', 'G', 0, 0, 1}
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// NewestSegmentStore durably stores the first index of the newest segment, outside the log's directory.
// Without it, the loss of the newest file could not be detected.
type NewestSegmentStore interface {
	// Load returns the stored index, or 0 if there is none.
	Load() (uint64, error)
	// Store returns once the index is on disk.
	Store(first uint64) error
}

// Log is a write-ahead log. It is safe for concurrent use.
type Log struct {
	dir         string
	newestStore NewestSegmentStore
	segmentSize int64 // SegmentSize, except in tests

	writeMu  sync.Mutex  // held while files are modified; lock it before mu
	buffer   []byte      // scratch space for encoding an append; guarded by writeMu
	writeErr error       // if set, all writes are rejected; guarded by writeMu
	spares   []spareFile // files of obsolete segments, kept for reuse; guarded by writeMu

	spareBytes atomic.Int64 // see SpareBytes

	mu         sync.RWMutex // guards the fields below; not held during disk writes
	segments   []*segment   // oldest first; empty if the log is empty
	firstIndex uint64       // index of the first record that has not been truncated
}

// segment is one open file of the log.
type segment struct {
	file       *os.File
	path       string
	firstIndex uint64
	salt       [8]byte
	offsets    []uint32 // file offset of each record, in order; guarded by Log.mu
	endOffset  int64    // where the last record ends; guarded by Log.mu
	fileSize   int64
	// reused is set if the file held an earlier segment, so old data may follow the last record.
	reused bool
	// readMu is read-locked while the file is being read. Readers do not hold Log.mu, because a slow read
	// must not delay appends. Code that removes the segment or its records waits for readMu.
	readMu sync.RWMutex
}

// awaitReaders waits for reads in progress. The caller must already have ensured that no new read of the
// records can start.
func (s *segment) awaitReaders() {
	s.readMu.Lock()
	defer s.readMu.Unlock()
}

func (s *segment) lastIndex() uint64 { return s.firstIndex + uint64(len(s.offsets)) - 1 }

// Open opens the log in dir, creating dir if needed. It discards an incomplete final append, and reports any
// other inconsistency as ErrDamaged or ErrMissing.
func Open(dir string, newest NewestSegmentStore) (*Log, error) { return open(dir, newest, SegmentSize) }

func open(dir string, newest NewestSegmentStore, segmentSize int64) (_ *Log, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("making the log directory: %w", err)
	}
	if err := syncDir(filepath.Dir(dir)); err != nil {
		return nil, err
	}
	l := &Log{dir: dir, newestStore: newest, segmentSize: segmentSize}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	if err := l.loadSegments(); err != nil {
		return nil, err
	}
	if len(l.segments) > 0 {
		l.firstIndex = l.segments[0].firstIndex
	}
	return l, nil
}

// Close closes the files.
func (l *Log) Close() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, s := range l.segments {
		s.awaitReaders() // mu keeps new readers away
		errs = append(errs, s.file.Close())
	}
	for _, s := range l.spares {
		errs = append(errs, s.file.Close())
	}
	l.setSpares(nil)
	l.segments = nil
	l.writeErr = errClosed
	return errors.Join(errs...)
}

// Bounds returns the indexes of the first and last records, or zeros if the log is empty.
func (l *Log) Bounds() (first, last uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segments) == 0 {
		return 0, 0
	}
	return l.firstIndex, l.segments[len(l.segments)-1].lastIndex()
}

// Read returns a copy of the record, or ErrNotFound.
func (l *Log) Read(index uint64) ([]byte, error) {
	s, start, end, err := l.locateForRead(index)
	if err != nil {
		return nil, err
	}
	defer s.readMu.RUnlock()
	raw := make([]byte, end-start)
	if _, err := s.file.ReadAt(raw, start); err != nil {
		return nil, fmt.Errorf("reading record %d of %s: %w", index, filepath.Base(s.path), err)
	}
	r, ok := parseRecord(raw, s.salt)
	if !ok || r.index != index {
		return nil, fmt.Errorf("record %d at %d of %s: %w", index, start, filepath.Base(s.path), ErrDamaged)
	}
	return r.data, nil
}

// ReadPart fills part with a record's data, starting at offset, or returns ErrNotFound. It does not verify
// the data, because the checksum covers the whole record.
func (l *Log) ReadPart(index uint64, offset int64, part []byte) error {
	s, start, end, err := l.locateForRead(index)
	if err != nil {
		return err
	}
	defer s.readMu.RUnlock()
	start += recordHeaderSize + offset
	if offset < 0 || start+int64(len(part)) > end {
		return fmt.Errorf("reading %d bytes at %d of record %d, past its end: %w", len(part), offset, index, ErrDamaged)
	}
	if _, err := s.file.ReadAt(part, start); err != nil {
		return fmt.Errorf("reading a part of record %d of %s: %w", index, filepath.Base(s.path), err)
	}
	return nil
}

// locateForRead returns a record's segment and byte range. On success, the caller must call s.readMu.RUnlock.
func (l *Log) locateForRead(index uint64) (s *segment, start, end int64, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segments) == 0 || index < l.firstIndex || index > l.segments[len(l.segments)-1].lastIndex() {
		return nil, 0, 0, ErrNotFound
	}
	position, found := slices.BinarySearchFunc(l.segments, index, func(s *segment, i uint64) int {
		switch {
		case s.lastIndex() < i:
			return -1
		case s.firstIndex > i:
			return 1
		}
		return 0
	})
	if !found {
		return nil, 0, 0, ErrNotFound
	}
	s = l.segments[position]
	n := index - s.firstIndex
	start, end = int64(s.offsets[n]), s.endOffset
	if n+1 < uint64(len(s.offsets)) {
		end = int64(s.offsets[n+1])
	}
	s.readMu.RLock()
	return s, start, end, nil
}

// FirstIndexOfTail returns the first index of the longest suffix of the log that fits into tailBytes. That is
// the last index plus one if even the last record is too large, and 0 if the log is empty.
func (l *Log) FirstIndexOfTail(tailBytes int64) (first uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range slices.Backward(l.segments) {
		i, _ := slices.BinarySearch(s.offsets, uint32(max(s.endOffset-tailBytes, 0)))
		first = max(s.firstIndex+uint64(i), l.firstIndex)
		tailBytes -= s.endOffset
		if i > 0 {
			break
		}
	}
	return first
}

// SegmentBounds returns the indexes of the first and last records in the segment that holds index, or else in the
// nearest one. The first may have been truncated. Both are 0 if the log is empty.
func (l *Log) SegmentBounds(index uint64) (first, last uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.segments {
		if first, last = s.firstIndex, s.lastIndex(); last >= index {
			break
		}
	}
	return first, last
}

// Size returns the number of bytes that have been written to the segments.
func (l *Log) Size() (bytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.segments {
		bytes += s.endOffset
	}
	return bytes
}

// Append durably writes records with consecutive indexes, starting at first. Each record is given as a list
// of byte slices to concatenate. Unless the log is empty, first must be the last index plus one.
//
// After an error, none of the records is in the log. An append that fails on a full disk may be retried.
// After a failed fsync, the log rejects all writes until it is reopened.
func (l *Log) Append(first uint64, records [][][]byte) error {
	if len(records) == 0 {
		return nil
	}
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.writeErr != nil {
		return fmt.Errorf("appending record %d: %w", first, l.writeErr)
	}
	if _, last := l.Bounds(); last != 0 && first != last+1 {
		return fmt.Errorf("record %d does not follow record %d", first, last)
	}
	return l.appendLocked(first, records)
}

// appendLocked implements Append. The caller holds writeMu.
func (l *Log) appendLocked(first uint64, records [][][]byte) error {
	totalSize := int64(0)
	for _, r := range records {
		length := 0
		for _, part := range r {
			length += len(part)
		}
		if length > MaxRecordSize {
			return fmt.Errorf("appending a record of %d bytes, more than %d", length, MaxRecordSize)
		}
		totalSize += align8(int64(recordHeaderSize + length))
	}
	var s *segment
	if len(l.segments) > 0 {
		s = l.segments[len(l.segments)-1]
	}
	isNewSegment := s == nil || s.endOffset+totalSize > s.fileSize
	if isNewSegment {
		if s != nil {
			// Only the newest segment may have old data after its last record, so remove any before starting
			// the next.
			if err := s.trimTail(); err != nil {
				return l.markFailed(err)
			}
		}
		var err error
		if s, err = l.allocSegment(first, segmentHeaderSize+totalSize); err != nil {
			return err
		}
		if err := l.newestStore.Store(first); err != nil {
			return l.undoAppend(s, isNewSegment, fmt.Errorf("recording the new segment: %w", err))
		}
	}
	l.buffer = slices.Grow(l.buffer[:0], int(totalSize)+pageSize) // with space for padToPage
	offsets := make([]uint32, 0, len(records))
	for i, r := range records {
		offsets = append(offsets, uint32(s.endOffset+int64(len(l.buffer))))
		l.buffer = appendRecord(l.buffer, first+uint64(i), uint32(s.endOffset), s.salt, r)
	}
	if err := l.writeAndSync(s, isNewSegment); err != nil {
		return err
	}
	// Do not retain the memory of an unusually large append.
	if cap(l.buffer) > 4<<20 {
		l.buffer = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.offsets = append(s.offsets, offsets...)
	s.endOffset += totalSize
	if isNewSegment {
		if len(l.segments) == 0 {
			l.firstIndex = first
		}
		l.segments = append(l.segments, s)
	}
	return nil
}

// writeAndSync writes the buffer at the end of s. A failed fsync is fatal, because the disk's contents are
// then unknown.
func (l *Log) writeAndSync(s *segment, isNewSegment bool) error {
	// In a reused file, padToPage pads the write with zeros so that the kernel need not read the last page
	// first.
	if _, err := s.file.WriteAt(s.padToPage(l.buffer), s.endOffset); err != nil {
		return l.undoAppend(s, isNewSegment, fmt.Errorf("writing to %s: %w", filepath.Base(s.path), err))
	}
	if err := datasync(s.file); err != nil {
		return l.markFailed(fmt.Errorf("syncing %s: %w", filepath.Base(s.path), err))
	}
	return nil
}

// undoAppend handles an append that failed with err. If the disk is full, it erases the partial data, so that
// Open does not mistake it for records. A segment created for the append is deleted, because the next records
// may fit into the previous one. If err has any other cause, or the cleanup fails, it marks the log as
// failed.
func (l *Log) undoAppend(s *segment, isNewSegment bool, err error) error {
	var undoErr error
	switch {
	case !disk.IsFull(err):
		return l.markFailed(err)
	case isNewSegment:
		undoErr = errors.Join(s.file.Close(), l.removeEmptySegment(s.path))
	default:
		undoErr = s.zeroTail()
	}
	if undoErr != nil {
		return l.markFailed(errors.Join(err, undoErr))
	}
	return err
}

// markFailed marks the log as failed, so that it rejects further writes.
func (l *Log) markFailed(err error) error {
	l.writeErr = ErrFailed
	return fmt.Errorf("%w: %w", ErrFailed, err)
}

// allocSegment returns a new segment of at least minSize bytes, reusing a spare file if possible. The caller holds
// writeMu.
func (l *Log) allocSegment(first uint64, minSize int64) (s *segment, err error) {
	size := max(l.segmentSize, minSize)
	if n := len(l.spares); n > 0 && size == l.segmentSize {
		spare := l.spares[n-1]
		l.setSpares(l.spares[:n-1])
		s, err = reuseSpare(spare, l.dir, first, size)
	} else {
		s, err = createSegment(l.dir, first, size)
	}
	if smallSize := max(fallbackSegmentSize, minSize); disk.IsFull(err) && smallSize < size {
		return createSegment(l.dir, first, smallSize)
	}
	return s, err
}

// createSegment creates a segment in a new, preallocated file, and syncs its directory entry.
func createSegment(dir string, first uint64, size int64) (_ *segment, err error) {
	s := &segment{
		path:       filepath.Join(dir, segmentName(first)),
		firstIndex: first,
		fileSize:   size,
		endOffset:  segmentHeaderSize,
	}
	// If a file of this name exists, it holds no records, so it is safe to truncate.
	if s.file, err = os.OpenFile(s.path, os.O_CREATE|os.O_RDWR|os.O_TRUNC, fileMode); err != nil {
		return nil, fmt.Errorf("making a segment: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.file.Close(), os.Remove(s.path))
		}
	}()
	if err := preallocate(s.file, size); err != nil {
		return nil, fmt.Errorf("reserving %d bytes for a segment: %w", size, err)
	}
	if err := s.writeHeader(); err != nil {
		return nil, err
	}
	return s, syncDir(dir)
}

// writeHeader chooses a salt, then writes and syncs the segment's header.
func (s *segment) writeHeader() (err error) {
	if s.salt, err = newSalt(); err != nil {
		return err
	}
	header := make([]byte, segmentHeaderSize)
	copy(header, magic[:])
	binary.LittleEndian.PutUint64(header[8:], s.firstIndex)
	copy(header[16:], s.salt[:])
	binary.LittleEndian.PutUint32(header[24:], crc32.Checksum(header[:24], castagnoli))
	if _, err := s.file.WriteAt(header, 0); err != nil {
		return fmt.Errorf("writing a segment's header: %w", err)
	}
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("syncing a new segment: %w", err)
	}
	return nil
}

// align8 rounds n up to a multiple of 8.
func align8(n int64) int64 { return (n + 7) &^ 7 }

// appendRecord encodes a record whose data is the concatenation of parts, and appends it to b. appendOffset
// is the file offset at which the current Append call begins.
func appendRecord(b []byte, index uint64, appendOffset uint32, salt [8]byte, parts [][]byte) []byte {
	recordStart := len(b)
	b = append(b, 0, 0, 0, 0)
	length := 0
	for _, part := range parts {
		length += len(part)
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(length))
	b = binary.LittleEndian.AppendUint64(b, index)
	b = binary.LittleEndian.AppendUint32(b, appendOffset)
	b = append(b, salt[:4]...)
	for _, part := range parts {
		b = append(b, part...)
	}
	binary.LittleEndian.PutUint32(b[recordStart:], crc32.Checksum(b[recordStart+4:], castagnoli))
	for len(b)%8 != 0 {
		b = append(b, 0)
	}
	return b
}

// record is a parsed record.
type record struct {
	index uint64
	// appendOffset is the file offset at which the Append call that wrote this record began. It lets Open
	// tell whether a valid record after a damaged one belongs to the same torn write or to a later append.
	appendOffset uint32
	size         int64 // with header and padding
	data         []byte
}

// parseRecord parses and verifies the record at the start of b. The result's data points into b.
func parseRecord(b []byte, salt [8]byte) (record, bool) {
	if len(b) < recordHeaderSize || [4]byte(b[20:24]) != [4]byte(salt[:4]) {
		return record{}, false
	}
	length := int64(binary.LittleEndian.Uint32(b[4:]))
	if length > MaxRecordSize || int64(len(b)) < recordHeaderSize+length {
		return record{}, false
	}
	if crc32.Checksum(b[4:recordHeaderSize+length], castagnoli) != binary.LittleEndian.Uint32(b) {
		return record{}, false
	}
	return record{
		index:        binary.LittleEndian.Uint64(b[8:]),
		appendOffset: binary.LittleEndian.Uint32(b[16:]),
		size:         align8(recordHeaderSize + length),
		data:         b[recordHeaderSize : recordHeaderSize+length : recordHeaderSize+length],
	}, true
}
