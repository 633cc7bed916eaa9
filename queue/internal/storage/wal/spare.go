package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const (
	// maxSpares is how many old files are kept for new segments. With a snapshot after each 64 MiB of log, as many are
	// needed until the next ones become free.
	maxSpares = 4
	// spareSuffix replaces ".log" in the name of a file that is no segment any more.
	spareSuffix = ".spare"
	// page is the size of a page in the kernel's cache, in bytes.
	page = 4 << 10
)

// spare is a file that was a segment, and will be one again. Its blocks were written before, so the fdatasync of an
// append changes nothing in the file system's own records (ADR 30). A start deletes it.
type spare struct {
	file *os.File
	path string
}

// retire keeps the file of a segment without records as a spare, or deletes it. Its caller holds writing.
func (l *Log) retire(s *segment) error {
	if len(l.spares) >= maxSpares || s.size > l.size {
		return remove(s)
	}
	path := strings.TrimSuffix(s.path, ".log") + spareSuffix
	if err := os.Rename(s.path, path); err != nil {
		return errors.Join(err, remove(s))
	}
	l.spares = append(l.spares, spare{s.file, path})
	return nil
}

// reuse makes a segment from a spare file. The header is on the disk before the file gets its name, and the name before
// the file is used.
func reuse(taken spare, dir string, first uint64, size int64) (_ *segment, err error) {
	s := &segment{file: taken.file, path: taken.path, first: first, size: size, end: segmentHeader, reused: true}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.file.Close(), os.Remove(s.path))
		}
	}()
	if err := reserve(s.file, size); err != nil { // gives back what seal has cut off
		return nil, fmt.Errorf("reserving %d bytes for a segment: %w", size, err)
	}
	if err := s.begin(); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, name(first))
	if err := os.Rename(s.path, path); err != nil {
		return nil, fmt.Errorf("naming a segment: %w", err)
	}
	s.path = path
	return s, syncDir(dir)
}

// seal ends a segment before another one follows. Only the newest segment may have anything but zeros behind its last
// record.
func (s *segment) seal() error {
	if !s.reused || s.size == s.end {
		return nil
	}
	if err := s.file.Truncate(s.end); err != nil {
		return fmt.Errorf("cutting the rest of a segment: %w", err)
	}
	s.size = s.end
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("syncing a full segment: %w", err)
	}
	return nil
}

// pad fills the buffer up to whole pages, if the file is used again. Otherwise the kernel would have to read the rest
// of the last page first. b has room for it.
func (s *segment) pad(b []byte) []byte {
	if !s.reused {
		return b
	}
	end := s.end + int64(len(b))
	whole := min((end+page-1)/page*page, s.size)
	return append(b, make([]byte, whole-end)...)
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
