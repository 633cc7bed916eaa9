package wal

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// TruncateFront removes the records up to and including index last. A segment file is only released once all
// its records are removed, so removed records that share a file with remaining ones may reappear after the
// next Open.
func (l *Log) TruncateFront(last uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.writeErr != nil {
		return fmt.Errorf("truncating the log: %w", l.writeErr)
	}
	obsoleteCount := 0
	for obsoleteCount < len(l.segments) && l.segments[obsoleteCount].lastIndex() <= last {
		obsoleteCount++
	}
	// Before deleting files, save which segment will be the newest. Open fails if the saved segment is
	// missing, which is how it detects a lost file.
	if err := l.saveNewestSegment(l.segments[obsoleteCount:]); err != nil {
		return l.failUnlessFull(err)
	}
	l.mu.Lock()
	removed := l.segments[:obsoleteCount]
	l.segments = l.segments[obsoleteCount:]
	if len(l.segments) > 0 {
		l.firstIndex = max(l.firstIndex, last+1)
	}
	l.mu.Unlock()
	// retireSegment keeps a file for reuse, or deletes it.
	return l.disposeSegments(removed, l.retireSegment)
}

// TruncateBack durably removes the records from index first onward.
func (l *Log) TruncateBack(first uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.writeErr != nil {
		return fmt.Errorf("truncating the log: %w", l.writeErr)
	}
	keptCount := len(l.segments)
	// Drop the segments that start at or after first. If no record is to remain (first <= l.firstIndex), drop
	// them all, even one that starts earlier with records that TruncateFront has removed.
	for keptCount > 0 && (l.segments[keptCount-1].firstIndex >= first || first <= l.firstIndex) {
		keptCount--
	}
	if err := l.saveNewestSegment(l.segments[:keptCount]); err != nil {
		return l.failUnlessFull(err)
	}
	l.mu.Lock()
	removed := slices.Clone(l.segments[keptCount:])
	slices.Reverse(removed) // newest first, so that a crash in between leaves no gap
	l.segments = l.segments[:keptCount]
	var partlyKeptSegment *segment
	if keptCount > 0 && l.segments[keptCount-1].lastIndex() >= first {
		partlyKeptSegment = l.segments[keptCount-1]
		keptRecords := first - partlyKeptSegment.firstIndex
		partlyKeptSegment.endOffset = int64(partlyKeptSegment.offsets[keptRecords])
		partlyKeptSegment.offsets = partlyKeptSegment.offsets[:keptRecords]
	}
	l.mu.Unlock()
	err := l.disposeSegments(removed, deleteSegment)
	if err == nil && partlyKeptSegment != nil {
		partlyKeptSegment.awaitReaders() // the removed records are about to be zeroed
		err = partlyKeptSegment.zeroTail()
	}
	if err != nil {
		return l.markFailed(err)
	}
	return nil
}

// failUnlessFull marks the log as failed, unless err only means that the disk is full, in which case the
// caller can retry. It returns an error in either case.
func (l *Log) failUnlessFull(err error) error {
	if disk.IsFull(err) {
		return err
	}
	return l.markFailed(err)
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
