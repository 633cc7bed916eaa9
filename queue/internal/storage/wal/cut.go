package wal

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// CutFront forgets the records up to last. A file is deleted when all of its records are forgotten. Records whose file
// stays may be back after the next Open.
func (l *Log) CutFront(last uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.failed != nil {
		return fmt.Errorf("cutting the log: %w", l.failed)
	}
	gone := 0
	for gone < len(l.segments) && l.segments[gone].last() <= last {
		gone++
	}
	if err := l.note(l.segments[gone:]); err != nil {
		return l.uncut(err)
	}
	l.mu.Lock()
	away := l.segments[:gone]
	l.segments = l.segments[gone:]
	if len(l.segments) > 0 {
		l.first = max(l.first, last+1)
	}
	l.mu.Unlock()
	return l.drop(away, l.retire)
}

// CutBack forgets the records from first on, for good.
func (l *Log) CutBack(first uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.failed != nil {
		return fmt.Errorf("cutting the log: %w", l.failed)
	}
	kept := len(l.segments)
	for kept > 0 && (l.segments[kept-1].first >= first || first <= l.first) {
		kept--
	}
	if err := l.note(l.segments[:kept]); err != nil {
		return l.uncut(err)
	}
	l.mu.Lock()
	gone := slices.Clone(l.segments[kept:])
	slices.Reverse(gone) // the newest first, so that a crash in between leaves no gap
	l.segments = l.segments[:kept]
	var cut *segment
	if kept > 0 && l.segments[kept-1].last() >= first {
		cut = l.segments[kept-1]
		records := first - cut.first
		cut.end = int64(cut.offsets[records])
		cut.offsets = cut.offsets[:records]
	}
	l.mu.Unlock()
	err := l.drop(gone, remove)
	if err == nil && cut != nil {
		cut.awaitReaders() // because this part becomes zeros
		err = cut.clear()
	}
	if err != nil {
		return l.fail(err)
	}
	return nil
}

// uncut returns why nothing was cut. On a full disk that may be tried again.
func (l *Log) uncut(err error) error {
	if disk.Full(err) {
		return err
	}
	return l.fail(err)
}

// remove deletes a segment's file.
func remove(s *segment) error { return errors.Join(s.file.Close(), os.Remove(s.path)) }

// drop removes the files of segments that are out of the log, one by one. Its caller holds writing, and has noted the
// newest segment that stays: a note about a deleted file would stop the next start.
func (l *Log) drop(gone []*segment, away func(*segment) error) error {
	if len(gone) == 0 {
		return nil
	}
	var errs []error
	for _, s := range gone {
		s.awaitReaders()
		errs = append(errs, away(s))
		if err := syncDir(l.dir); err != nil {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("removing segments: %w", err)
	}
	return nil
}

// syncDir makes the names in a directory durable.
func syncDir(dir string) (err error) {
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("opening %s: %w", dir, err)
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fmt.Errorf("syncing %s: %w", dir, err)
	}
	return nil
}
