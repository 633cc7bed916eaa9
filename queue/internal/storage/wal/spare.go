package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const (
	// maxSpares is the number of obsolete files kept for reuse. By default, the log is compacted after every
	// 64 MiB, so it needs four 16 MiB segments between two compactions.
	maxSpares = 4
	// MaxSpareBytes is the most disk space that spare files take.
	MaxSpareBytes = maxSpares * SegmentSize
	// spareSuffix replaces ".log" in the name of a spare file.
	spareSuffix = ".spare"
	// pageSize is the size of a page in the page cache, in bytes.
	pageSize = 4 << 10
)

// spareFile is the file of an obsolete segment (a part of the log that has been compacted away), kept for
// reuse. Its blocks have been written before, so syncing an append to it updates no file system metadata.
// Spare files do not survive a restart: Open deletes them.
type spareFile struct {
	file *os.File
	path string
}

// retireSegment keeps an obsolete segment's file as a spare, or deletes it. The caller holds writeMu.
func (l *Log) retireSegment(s *segment) error {
	if len(l.spares) >= maxSpares || s.fileSize > l.segmentSize {
		return deleteSegment(s)
	}
	path := strings.TrimSuffix(s.path, ".log") + spareSuffix
	if err := os.Rename(s.path, path); err != nil {
		return errors.Join(err, deleteSegment(s))
	}
	l.setSpares(append(l.spares, spareFile{s.file, path}))
	return nil
}

// setSpares replaces the list of spare files. The caller holds writeMu.
func (l *Log) setSpares(spares []spareFile) {
	l.spares = spares
	l.spareBytes.Store(int64(len(spares)) * l.segmentSize)
}

// SpareBytes returns the disk space of the files that are kept for reuse. It does not wait for a write.
func (l *Log) SpareBytes() int64 { return l.spareBytes.Load() }

// DeleteSpares deletes the files that are kept for reuse.
func (l *Log) DeleteSpares() error {
	l.writeMu.Lock()
	spares := l.spares
	l.setSpares(nil)
	l.writeMu.Unlock()
	var errs []error
	for _, s := range spares {
		errs = append(errs, s.file.Close(), os.Remove(s.path))
	}
	return errors.Join(errs...)
}

// reuseSpare turns a spare file into an empty segment of size bytes, whose first entry will have the log
// index firstIndex. It syncs the new header before renaming the file, and syncs the new name before
// returning.
func reuseSpare(spare spareFile, dir string, firstIndex uint64, size int64) (_ *segment, err error) {
	s := &segment{
		file:       spare.file,
		path:       spare.path,
		firstIndex: firstIndex,
		fileSize:   size,
		endOffset:  segmentHeaderSize,
		reused:     true,
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.file.Close(), os.Remove(s.path))
		}
	}()
	if err := preallocate(s.file, size); err != nil { // restores the space that trimTail removed
		return nil, fmt.Errorf("reserving %d bytes for a segment: %w", size, err)
	}
	if err := s.writeHeader(); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, segmentName(firstIndex))
	if err := os.Rename(s.path, path); err != nil {
		return nil, fmt.Errorf("naming a segment: %w", err)
	}
	s.path = path
	return s, syncDir(dir)
}

// trimTail truncates a reused segment after its last record, before the next segment is started. A reused
// file still has data from its previous use there, which is allowed only in the newest segment: in all
// others, only zeros may follow the last record.
func (s *segment) trimTail() error {
	if !s.reused || s.fileSize == s.endOffset {
		return nil
	}
	if err := s.file.Truncate(s.endOffset); err != nil {
		return fmt.Errorf("trimming a segment: %w", err)
	}
	s.fileSize = s.endOffset
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("syncing a full segment: %w", err)
	}
	return nil
}

// padToPage extends b, which is about to be written after the last record (at endOffset), with zeros to a
// page boundary if the file is reused. Such a file has old data on disk, so a write that covered only part of
// a page would make the kernel read that page first. b must have enough capacity.
func (s *segment) padToPage(b []byte) []byte {
	if !s.reused {
		return b
	}
	end := s.endOffset + int64(len(b))
	paddedEnd := min((end+pageSize-1)/pageSize*pageSize, s.fileSize)
	return append(b, make([]byte, paddedEnd-end)...)
}

// removeSpares deletes the spare files of an earlier run.
func (l *Log) removeSpares() error {
	paths, err := filepath.Glob(filepath.Join(l.dir, "*"+spareSuffix))
	if err != nil {
		return fmt.Errorf("listing spare files: %w", err)
	}
	for _, path := range paths {
		if err := os.Remove(path); err != nil {
			return fmt.Errorf("removing a spare file: %w", err)
		}
	}
	return nil
}
