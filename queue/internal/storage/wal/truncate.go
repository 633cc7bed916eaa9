package wal

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// TruncateFront removes the records up to and including last. A segment file is only released once all its
// records are removed, so the others may reappear after the next Open.
func (l *Log) TruncateFront(last uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.failed != nil {
		return fmt.Errorf("truncating the log: %w", l.failed)
	}
	count := 0
	for count < len(l.segments) && l.segments[count].lastIndex() <= last {
		count++
	}
	if err := l.recordNewest(l.segments[count:]); err != nil {
		return l.failUnlessFull(err)
	}
	l.mu.Lock()
	removed := l.segments[:count]
	l.segments = l.segments[count:]
	if len(l.segments) > 0 {
		l.first = max(l.first, last+1)
	}
	l.mu.Unlock()
	return l.disposeSegments(removed, l.retireSegment)
}

// TruncateBack durably removes the records from first onward.
func (l *Log) TruncateBack(first uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.failed != nil {
		return fmt.Errorf("truncating the log: %w", l.failed)
	}
	kept := len(l.segments)
	for kept > 0 && (l.segments[kept-1].first >= first || first <= l.first) {
		kept--
	}
	if err := l.recordNewest(l.segments[:kept]); err != nil {
		return l.failUnlessFull(err)
	}
	l.mu.Lock()
	removed := slices.Clone(l.segments[kept:])
	slices.Reverse(removed) // newest first, so that a crash in between leaves no gap
	l.segments = l.segments[:kept]
	var partial *segment
	if kept > 0 && l.segments[kept-1].lastIndex() >= first {
		partial = l.segments[kept-1]
		records := first - partial.first
		partial.end = int64(partial.offsets[records])
		partial.offsets = partial.offsets[:records]
	}
	l.mu.Unlock()
	err := l.disposeSegments(removed, deleteSegment)
	if err == nil && partial != nil {
		partial.awaitReaders() // the removed records are about to be zeroed
		err = partial.zeroTail()
	}
	if err != nil {
		return l.fail(err)
	}
	return nil
}

// failUnlessFull returns err and marks the log as failed, unless the disk is merely full and the caller can
// retry.
func (l *Log) failUnlessFull(err error) error {
	if disk.IsFull(err) {
		return err
	}
	return l.fail(err)
}

// deleteSegment closes and deletes a segment's file.
func deleteSegment(s *segment) error { return errors.Join(s.file.Close(), os.Remove(s.path)) }

// disposeSegments calls dispose on each segment once its readers are done. The segments must already be out
// of the log. The caller holds writeMu and has recorded the newest remaining segment, because Open fails if
// the recorded one is missing.
func (l *Log) disposeSegments(segments []*segment, dispose func(*segment) error) error {
	if len(segments) == 0 {
		return nil
	}
	var errs []error
	for _, s := range segments {
		s.awaitReaders()
		errs = append(errs, dispose(s))
		if err := syncDir(l.dir); err != nil {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("removing segments: %w", err)
	}
	return nil
}

// syncDir makes a directory's entries durable.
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
