// Package wal keeps numbered records in append-only segment files: the Raft log on disk. One append is one write and one
// fdatasync; every record carries a checksum that is verified whenever it is read; what cannot be told from a torn write is cut
// at the next start, and what can be is an error that names the place (ADR 13).
//
// A segment is a header and records, padded with zeros:
//
//	header  "SFLOG\x00\x00\x01", index of its first record (8 bytes), salt (8 bytes), CRC-32C of these, 4 zeros
//	record  CRC-32C of all that follows, length of the data (4 bytes), index (8), place in the file where its append began (4),
//	        salt of the segment (4 of its 8 bytes), data, zeros up to a multiple of 8
//
// Numbers are little endian. The salt tells records from those of a file that had these blocks before: files whose records have
// all gone are used again (see spare.go), and behind the last record of the newest segment there may be what it held before.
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

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

const (
	// SegmentSize is the size of a new segment, in bytes. A larger append gets a segment of its own size.
	SegmentSize = 16 << 20
	// MaxRecord is the largest data of one record, in bytes.
	MaxRecord = 1 << 30

	segmentHeader = 32
	recordHeader  = 24
	fileMode      = 0o600
)

var (
	// ErrNotFound means that the log has no record of this index.
	ErrNotFound = errors.New("record not found")
	// ErrDamaged means that a record or file is not as it was written, and that an interrupted write does not explain
	// it.
	ErrDamaged = errors.New("log is damaged")
	// ErrMissing means that a segment is gone that was there, or that the note about the newest segment is gone.
	ErrMissing = errors.New("a part of the log is missing")
	// ErrFailed ends a log of which nobody knows any more what the disk has. It has to be opened again.
	ErrFailed = errors.New("a write to the log has failed")

	magic      = [8]byte{'S', 'F', 'L', 'O', 'G', 0, 0, 1}
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Newest remembers the first index of the newest segment, durably and outside of the log's directory. Without it, a
// lost file would look like one that never existed.
type Newest interface {
	// Load returns what was stored last, or 0 if nothing was.
	Load() (uint64, error)
	// Store returns when the value is on the disk.
	Store(first uint64) error
}

// Log is safe for concurrent use. Open makes it, and Close ends it.
type Log struct {
	dir    string
	newest Newest
	size   int64 // of a new segment; SegmentSize, except in tests

	writing sync.Mutex // held while files change; taken before mu
	buffer  []byte     // guarded by writing
	failed  error      // guarded by writing
	spares  []spare    // guarded by writing

	mu       sync.RWMutex // guards the fields below; not held while the disk is written
	segments []*segment   // the oldest first; none: the log is empty
	first    uint64       // index of the first record that was not cut
}

// segment is one open file of the log.
type segment struct {
	file    *os.File
	path    string
	first   uint64
	salt    [8]byte
	offsets []uint32 // of the records, in order; guarded by Log.mu
	end     int64    // where the last record ends; guarded by Log.mu
	size    int64    // of the file
	// reused says that anything may follow the last record.
	reused bool
	// reading is held for reading while somebody reads the file. Log.mu is not held then, because a slow disk must not
	// delay an append. Whoever takes the segment out of the log waits for reading.
	reading sync.RWMutex
}

// awaitReaders waits until nobody reads the file any more. The segment is out of the log already, so nobody begins to
// read it.
func (s *segment) awaitReaders() {
	s.reading.Lock()
	defer s.reading.Unlock()
}

func (s *segment) last() uint64 { return s.first + uint64(len(s.offsets)) - 1 }

// Open reads the log in dir, and creates dir if it is missing. An incomplete last append is cut off. Anything else that
// does not fit is ErrDamaged or ErrMissing.
func Open(dir string, newest Newest) (*Log, error) { return open(dir, newest, SegmentSize) }

func open(dir string, newest Newest, size int64) (_ *Log, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("making the log directory: %w", err)
	}
	if err := syncDir(filepath.Dir(dir)); err != nil {
		return nil, err
	}
	l := &Log{dir: dir, newest: newest, size: size}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	if err := l.recover(); err != nil {
		return nil, err
	}
	if len(l.segments) > 0 {
		l.first = l.segments[0].first
	}
	return l, nil
}

// Close closes the files.
func (l *Log) Close() error {
	l.writing.Lock()
	defer l.writing.Unlock()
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
	l.spares = nil
	l.segments, l.failed = nil, errors.New("the log is closed")
	return errors.Join(errs...)
}

// Bounds are the indices of the first and the last record, or 0 and 0 if there is none.
func (l *Log) Bounds() (first, last uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segments) == 0 {
		return 0, 0
	}
	return l.first, l.segments[len(l.segments)-1].last()
}

// Read returns a copy of the record, or ErrNotFound.
func (l *Log) Read(index uint64) ([]byte, error) {
	s, from, to, err := l.find(index)
	if err != nil {
		return nil, err
	}
	defer s.reading.RUnlock()
	raw := make([]byte, to-from)
	if _, err := s.file.ReadAt(raw, from); err != nil {
		return nil, fmt.Errorf("reading record %d of %s: %w", index, filepath.Base(s.path), err)
	}
	r, ok := parse(raw, s.salt)
	if !ok || r.index != index {
		return nil, fmt.Errorf("record %d at %d of %s: %w", index, from, filepath.Base(s.path), ErrDamaged)
	}
	return r.data, nil
}

// ReadPart fills part with a record's data, beginning at offset, or returns ErrNotFound. It checks nothing, because the
// checksum covers the whole record.
func (l *Log) ReadPart(index uint64, offset int64, part []byte) error {
	s, from, to, err := l.find(index)
	if err != nil {
		return err
	}
	defer s.reading.RUnlock()
	from += recordHeader + offset
	if offset < 0 || from+int64(len(part)) > to {
		return fmt.Errorf("reading %d bytes at %d of record %d, behind its end: %w", len(part), offset, index, ErrDamaged)
	}
	if _, err := s.file.ReadAt(part, from); err != nil {
		return fmt.Errorf("reading a part of record %d of %s: %w", index, filepath.Base(s.path), err)
	}
	return nil
}

// find returns where a record is. The segment counts as being read until the caller ends that.
func (l *Log) find(index uint64) (s *segment, from, to int64, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segments) == 0 || index < l.first || index > l.segments[len(l.segments)-1].last() {
		return nil, 0, 0, ErrNotFound
	}
	at, found := slices.BinarySearchFunc(l.segments, index, func(s *segment, i uint64) int {
		switch {
		case s.last() < i:
			return -1
		case s.first > i:
			return 1
		}
		return 0
	})
	if !found {
		return nil, 0, 0, ErrNotFound
	}
	s = l.segments[at]
	n := index - s.first
	from, to = int64(s.offsets[n]), s.end
	if n+1 < uint64(len(s.offsets)) {
		to = int64(s.offsets[n+1])
	}
	s.reading.RLock()
	return s, from, to, nil
}

// Tail returns the first of the newest records that together take at most size bytes. If the last record alone is
// larger, it returns the index behind it. For an empty log it returns 0.
func (l *Log) Tail(size int64) (first uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range slices.Backward(l.segments) {
		i, _ := slices.BinarySearch(s.offsets, uint32(max(s.end-size, 0)))
		first = max(s.first+uint64(i), l.first)
		size -= s.end
		if i > 0 {
			break
		}
	}
	return first
}

// Append writes records with consecutive indices, beginning with first. Each record is given in parts. Unless the log
// is empty, first must follow its last index. The records are on the disk when Append returns. After an error none of
// them is in the log. An append that finds the disk full may be tried again. After a failed fsync the log accepts
// nothing until it is opened again.
func (l *Log) Append(first uint64, records [][][]byte) error {
	if len(records) == 0 {
		return nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.failed != nil {
		return fmt.Errorf("appending record %d: %w", first, l.failed)
	}
	if _, last := l.Bounds(); last != 0 && first != last+1 {
		return fmt.Errorf("appending record %d behind %d", first, last)
	}
	return l.write(first, records)
}

// write does the work of Append. Its caller holds writing.
func (l *Log) write(first uint64, records [][][]byte) error {
	need := int64(0)
	for _, r := range records {
		length := 0
		for _, part := range r {
			length += len(part)
		}
		if length > MaxRecord {
			return fmt.Errorf("appending a record of %d bytes, more than %d", length, MaxRecord)
		}
		need += padded(int64(recordHeader + length))
	}
	var s *segment
	if len(l.segments) > 0 {
		s = l.segments[len(l.segments)-1]
	}
	created := s == nil || s.end+need > s.size
	if created {
		if s != nil {
			if err := s.seal(); err != nil {
				return l.fail(err)
			}
		}
		var err error
		if s, err = l.create(first, max(l.size, segmentHeader+need)); err != nil {
			return err
		}
		if err := l.newest.Store(first); err != nil {
			return l.undo(s, created, fmt.Errorf("noting a new segment: %w", err))
		}
	}
	l.buffer = slices.Grow(l.buffer[:0], int(need)+page) // and what pad adds
	offsets := make([]uint32, 0, len(records))
	for i, r := range records {
		offsets = append(offsets, uint32(s.end+int64(len(l.buffer))))
		l.buffer = appendRecord(l.buffer, first+uint64(i), uint32(s.end), s.salt, r)
	}
	if err := l.put(s, created); err != nil {
		return err
	}
	if cap(l.buffer) > 4<<20 {
		l.buffer = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.offsets = append(s.offsets, offsets...)
	s.end += need
	if created {
		if len(l.segments) == 0 {
			l.first = first
		}
		l.segments = append(l.segments, s)
	}
	return nil
}

// put writes the buffer to the disk. After a failed fsync nobody knows what the disk has.
func (l *Log) put(s *segment, created bool) error {
	if _, err := s.file.WriteAt(s.pad(l.buffer), s.end); err != nil {
		return l.undo(s, created, fmt.Errorf("writing to %s: %w", filepath.Base(s.path), err))
	}
	if err := datasync(s.file); err != nil {
		return l.fail(fmt.Errorf("syncing %s: %w", filepath.Base(s.path), err))
	}
	return nil
}

// undo removes what an append has left that found the disk full. A later start could take it for records. A segment
// that was created for it goes, because the next records may fit into the one before. Any other error ends the log.
func (l *Log) undo(s *segment, created bool, err error) error {
	var undoErr error
	switch {
	case !disk.Full(err):
		return l.fail(err)
	case created:
		undoErr = errors.Join(s.file.Close(), l.removeNewest(s.path))
	default:
		undoErr = s.clear()
	}
	if undoErr != nil {
		return l.fail(errors.Join(err, undoErr))
	}
	return err
}

// fail ends the log.
func (l *Log) fail(err error) error {
	l.failed = ErrFailed
	return fmt.Errorf("%w: %w", ErrFailed, err)
}

// create makes a segment, from a spare file if there is one. Its caller holds writing.
func (l *Log) create(first uint64, size int64) (*segment, error) {
	if n := len(l.spares); n > 0 && size == l.size {
		taken := l.spares[n-1]
		l.spares = l.spares[:n-1]
		return reuse(taken, l.dir, first, size)
	}
	return create(l.dir, first, size)
}

// create makes a segment. Its blocks are reserved, and its name is on the disk.
func create(dir string, first uint64, size int64) (_ *segment, err error) {
	s := &segment{path: filepath.Join(dir, name(first)), first: first, size: size, end: segmentHeader}
	// A file of this name was created and never written to: a start did not count it.
	if s.file, err = os.OpenFile(s.path, os.O_CREATE|os.O_RDWR|os.O_TRUNC, fileMode); err != nil {
		return nil, fmt.Errorf("making a segment: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.file.Close(), os.Remove(s.path))
		}
	}()
	if err := reserve(s.file, size); err != nil {
		return nil, fmt.Errorf("reserving %d bytes for a segment: %w", size, err)
	}
	if err := s.begin(); err != nil {
		return nil, err
	}
	return s, syncDir(dir)
}

// begin writes the header and syncs it.
func (s *segment) begin() (err error) {
	if s.salt, err = newSalt(); err != nil {
		return err
	}
	header := make([]byte, segmentHeader)
	copy(header, magic[:])
	binary.LittleEndian.PutUint64(header[8:], s.first)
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

func padded(n int64) int64 { return (n + 7) &^ 7 }

func appendRecord(b []byte, index uint64, began uint32, salt [8]byte, parts [][]byte) []byte {
	at := len(b)
	b = append(b, 0, 0, 0, 0)
	length := 0
	for _, part := range parts {
		length += len(part)
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(length))
	b = binary.LittleEndian.AppendUint64(b, index)
	b = binary.LittleEndian.AppendUint32(b, began)
	b = append(b, salt[:4]...)
	for _, part := range parts {
		b = append(b, part...)
	}
	binary.LittleEndian.PutUint32(b[at:], crc32.Checksum(b[at+4:], castagnoli))
	for len(b)%8 != 0 {
		b = append(b, 0)
	}
	return b
}

// record is a record as it was found.
type record struct {
	index uint64
	began uint32
	size  int64 // with header and padding
	data  []byte
}

// parse reads the record with which b begins. Its data is a part of b.
func parse(b []byte, salt [8]byte) (record, bool) {
	if len(b) < recordHeader || [4]byte(b[20:24]) != [4]byte(salt[:4]) {
		return record{}, false
	}
	length := int64(binary.LittleEndian.Uint32(b[4:]))
	if length > MaxRecord || int64(len(b)) < recordHeader+length {
		return record{}, false
	}
	if crc32.Checksum(b[4:recordHeader+length], castagnoli) != binary.LittleEndian.Uint32(b) {
		return record{}, false
	}
	return record{
		index: binary.LittleEndian.Uint64(b[8:]), began: binary.LittleEndian.Uint32(b[16:]),
		size: padded(recordHeader + length), data: b[recordHeader : recordHeader+length : recordHeader+length],
	}, true
}
