package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

// ErrDamaged means that data read from the log differs from what was written.
var ErrDamaged = errors.New("the raft log is damaged")

// A disk.WriteWatch times the writes in progress, each in a numbered slot. At most one write of each type is
// in progress, so each type has its own slot.
const (
	slotAppend      = iota
	slotTruncate    // deleting entries at either end of the log
	slotDeleteFront // the same, when the node and not Raft asks for it
	slotStableStore // saving the term, the vote or another key
	// WriteSlotCount is the number of slots that a ChecksummedLog needs.
	WriteSlotCount
)

// checksumSize is the size of a stored CRC-32C checksum, in bytes.
const checksumSize = 4

// LogAndStableStore is the on-disk Raft log and stable store (Raft's key-value store for the term and vote). Its
// IsMonotonic method reports whether the log forbids gaps between indexes.
type LogAndStableStore interface {
	raft.LogStore
	raft.MonotonicLogStore
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
}

// ChecksummedLog adds three protections to the on-disk log: it checksums every log entry and stable
// store value and verifies them on each read, it tracks how long writes take, and it retries writes that must
// not fail.
//
// An entry's checksum is appended to its Extensions, on disk only, so it never leaves this node. A value's
// checksum follows the value.
//
// Raft copes with an append that fails on a full disk. But it panics if it cannot save its term, and the
// append after a truncation must not fail either (see tailTruncated). For these writes the ballast, a file
// that only reserves disk space, is deleted if necessary.
//
// After a write error other than a full disk, the disk's contents are unknown, yet Raft would carry on. The
// node must therefore stop, and its next start checks the disk.
type ChecksummedLog struct {
	file       LogAndStableStore
	disk       *disk.Disk // nil in offline use, where there is no ballast to release
	writeWatch *disk.WriteWatch
	// failNode is called on checksum mismatches and failed writes. It must stop the node.
	failNode func(error)
	// BeforeCompact, if not nil, is called before the entries up to last are removed from the front of the
	// log. It returns the index up to which they may actually be removed.
	BeforeCompact func(last uint64) (uint64, error)
	// OnEntries, if not nil, is called with the entries that Verify has read and with those that were appended.
	OnEntries func(...*raft.Log)
	// tailTruncated is set from the removal of entries at the end of the log until the next successful
	// append. In between, Raft still remembers a removed entry as its last one, so it must not carry on if
	// that append fails.
	tailTruncated atomic.Bool
}

var (
	_ raft.LogStore          = (*ChecksummedLog)(nil)
	_ raft.MonotonicLogStore = (*ChecksummedLog)(nil)
	_ raft.StableStore       = (*ChecksummedLog)(nil)
)

// NewChecksummedLog wraps the log of a running node. watch must have WriteSlotCount slots. fail is called on
// corruption and on fatal write errors, and must stop the node.
func NewChecksummedLog(file LogAndStableStore, d *disk.Disk, watch *disk.WriteWatch, fail func(error)) *ChecksummedLog {
	return &ChecksummedLog{file: file, disk: d, writeWatch: watch, failNode: fail}
}

// NewOfflineLog wraps the log of a directory on which no node is running.
func NewOfflineLog(file LogAndStableStore) *ChecksummedLog {
	fail := func(error) {} // the error is also returned to the caller
	return &ChecksummedLog{file: file, writeWatch: disk.NewWriteWatch(WriteSlotCount), failNode: fail}
}

// writeWithBallast runs a write that must not fail for lack of space, releasing ballast if necessary.
func (c *ChecksummedLog) writeWithBallast(slot int, write func() error) error {
	if c.disk == nil {
		return write()
	}
	return c.checkWriteError(c.writeWatch.Slot(slot).TrackWrite(func() error { return c.disk.WriteUsingBallast(write) }))
}

// checkWriteError stops the node if a write failed, unless the disk was merely full and the log is still
// usable, which wal.ErrFailed rules out. It returns err.
func (c *ChecksummedLog) checkWriteError(err error) error {
	if err != nil && (!disk.IsFull(err) || errors.Is(err, wal.ErrFailed)) {
		c.failNode(fmt.Errorf("writing the raft log: %w", err))
	}
	return err
}

// reportCorruption stops the node with an error that wraps ErrDamaged, and returns that error.
func (c *ChecksummedLog) reportCorruption(format string, args ...any) error {
	err := fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), ErrDamaged)
	c.failNode(err)
	return err
}

// IsMonotonic implements raft.MonotonicLogStore.
func (c *ChecksummedLog) IsMonotonic() bool { return c.file.IsMonotonic() }

// FirstIndex implements raft.LogStore.
func (c *ChecksummedLog) FirstIndex() (uint64, error) { return c.file.FirstIndex() }

// LastIndex implements raft.LogStore.
func (c *ChecksummedLog) LastIndex() (uint64, error) { return c.file.LastIndex() }

// GetLog implements raft.LogStore.
func (c *ChecksummedLog) GetLog(index uint64, l *raft.Log) error {
	err := c.file.GetLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return err // normal when a leader checks whether a follower needs a snapshot; Verify detects gaps
	}
	if err != nil {
		return c.reportCorruption("reading entry %d: %v", index, err)
	}
	checksumOffset := len(l.Extensions) - checksumSize
	if l.Index != index || checksumOffset < 0 ||
		!c.checksumMatches(l, l.Extensions[:checksumOffset], binary.BigEndian.Uint32(l.Extensions[checksumOffset:])) {
		return c.reportCorruption("entry %d fails its checksum", index)
	}
	l.Extensions = l.Extensions[:checksumOffset]
	if checksumOffset == 0 {
		l.Extensions = nil
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (c *ChecksummedLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It does not change the given entries, because others read them at the same time.
func (c *ChecksummedLog) StoreLogs(logs []*raft.Log) error {
	err := c.storeWithChecksums(logs)
	if err == nil && c.OnEntries != nil {
		c.OnEntries(logs...)
	}
	return err
}

func (c *ChecksummedLog) storeWithChecksums(logs []*raft.Log) error {
	withChecksums := make([]*raft.Log, len(logs))
	copies := make([]raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = *l
		copies[i].Extensions = binary.BigEndian.AppendUint32(l.Extensions[:len(l.Extensions):len(l.Extensions)],
			c.checksum(l))
		withChecksums[i] = &copies[i]
	}
	store := func() error { return c.file.StoreLogs(withChecksums) }
	if !c.tailTruncated.Load() {
		return c.checkWriteError(c.writeWatch.Slot(slotAppend).TrackWrite(store))
	}
	err := c.writeWithBallast(slotAppend, store)
	if err != nil {
		c.failNode(fmt.Errorf("writing the raft log after replacing entries: %w", err))
	}
	c.tailTruncated.Store(err != nil)
	return err
}

// DeleteRange implements raft.LogStore.
func (c *ChecksummedLog) DeleteRange(first, last uint64) error {
	oldestIndex, err := c.file.FirstIndex()
	if err != nil {
		return err
	}
	if c.BeforeCompact != nil && first <= oldestIndex {
		requestedLast := last
		if last, err = c.BeforeCompact(requestedLast); err != nil {
			return fmt.Errorf("before truncating the log up to %d: %w", requestedLast, err)
		}
		if last < first {
			return nil
		}
	}
	if oldestIndex != 0 && first > oldestIndex {
		c.tailTruncated.Store(true)
	}
	return c.writeWithBallast(slotTruncate, func() error { return c.file.DeleteRange(first, last) })
}

// DeleteFront removes the entries up to last without calling BeforeCompact. The state must no longer need them.
func (c *ChecksummedLog) DeleteFront(last uint64) error {
	return c.writeWithBallast(slotDeleteFront, func() error { return c.file.DeleteRange(0, last) })
}

// checksum returns the checksum to store with an entry. A monotonic log is stored in segment files, which
// already checksum each record's data, so there this checksum only has to prove that the record holds the
// right entry.
func (c *ChecksummedLog) checksum(l *raft.Log) uint32 {
	if c.IsMonotonic() {
		return metadataChecksum(l, l.Extensions)
	}
	return fullChecksum(l, l.Extensions)
}

// checksumMatches reports whether sum is valid for the entry. Earlier releases used fullChecksum in segments
// too.
func (c *ChecksummedLog) checksumMatches(l *raft.Log, extensions []byte, sum uint32) bool {
	return (c.IsMonotonic() && sum == metadataChecksum(l, extensions)) || sum == fullChecksum(l, extensions)
}

// fullChecksum covers an entry's header, data and extensions.
func fullChecksum(l *raft.Log, extensions []byte) uint32 {
	return crc32.Update(crc32.Update(headerChecksum(l), castagnoli, l.Data), castagnoli, extensions)
}

// metadataChecksum covers an entry's header and extensions, but not its data.
func metadataChecksum(l *raft.Log, extensions []byte) uint32 {
	return crc32.Update(headerChecksum(l), castagnoli, extensions)
}

// headerChecksum covers an entry's index, term, type and data length.
func headerChecksum(l *raft.Log) uint32 {
	var header [25]byte
	binary.BigEndian.PutUint64(header[:], l.Index)
	binary.BigEndian.PutUint64(header[8:], l.Term)
	header[16] = byte(l.Type)
	binary.BigEndian.PutUint64(header[17:], uint64(len(l.Data)))
	return crc32.Checksum(header[:], castagnoli)
}

// Set implements raft.StableStore.
func (c *ChecksummedLog) Set(key, value []byte) error {
	stored := binary.BigEndian.AppendUint32(value[:len(value):len(value)], valueChecksum(key, value))
	return c.writeWithBallast(slotStableStore, func() error { return c.file.Set(key, stored) })
}

// Get implements raft.StableStore.
func (c *ChecksummedLog) Get(key []byte) ([]byte, error) {
	stored, err := c.file.Get(key)
	if err != nil {
		return nil, err // raft compares "not found" with ==
	}
	checksumOffset := len(stored) - checksumSize
	if checksumOffset < 0 ||
		binary.BigEndian.Uint32(stored[checksumOffset:]) != valueChecksum(key, stored[:checksumOffset]) {
		return nil, c.reportCorruption("value %q fails its checksum", key)
	}
	return stored[:checksumOffset], nil
}

// SetUint64 implements raft.StableStore.
func (c *ChecksummedLog) SetUint64(key []byte, value uint64) error {
	return c.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (c *ChecksummedLog) GetUint64(key []byte) (uint64, error) {
	value, err := c.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, c.reportCorruption("value %q has %d bytes", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

func valueChecksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// Verify reads all entries after the latest snapshot, so that corruption or gaps are found before the node
// starts. Older entries are checked when a follower needs them. It returns the index and term of the last
// entry, or of the snapshot if that is newer.
//
// A log that ends before the snapshot was left by a crash while installing a snapshot from the leader. Verify
// removes that log, as Raft would have done, because the next entries would leave a gap.
func (c *ChecksummedLog) Verify(snapshots raft.SnapshotStore) (last, term uint64, err error) {
	snapshotIndex, term, err := LatestSnapshot(snapshots)
	if err != nil {
		return 0, 0, err
	}
	first, err := c.file.FirstIndex()
	if err != nil {
		return 0, 0, fmt.Errorf("finding the first entry: %w", err)
	}
	if last, err = c.file.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("finding the last entry: %w", err)
	}
	if last != 0 && last < snapshotIndex && c.IsMonotonic() {
		if err := c.DeleteRange(first, last); err != nil {
			return 0, 0, fmt.Errorf("removing the log before the newest snapshot: %w", err)
		}
	}
	if last <= snapshotIndex {
		return snapshotIndex, term, nil
	}
	if first > snapshotIndex+1 {
		return 0, 0, fmt.Errorf("the log begins at entry %d, the newest snapshot ends at %d: %w",
			first, snapshotIndex, ErrDamaged)
	}
	for index := snapshotIndex + 1; index <= last; index++ {
		var l raft.Log
		if err := c.GetLog(index, &l); errors.Is(err, raft.ErrLogNotFound) {
			return 0, 0, fmt.Errorf("entry %d of %d to %d is missing: %w", index, snapshotIndex+1, last, ErrDamaged)
		} else if err != nil {
			return 0, 0, err
		}
		term = l.Term
		if c.OnEntries != nil {
			c.OnEntries(&l)
		}
	}
	return last, term, nil
}

// LatestSnapshot returns the index and term of the latest snapshot, or zeros if there is none.
func LatestSnapshot(snapshots raft.SnapshotStore) (index, term uint64, err error) {
	list, err := snapshots.List()
	if err != nil {
		return 0, 0, fmt.Errorf("listing the snapshots: %w", err)
	}
	if len(list) == 0 {
		return 0, 0, nil
	}
	return list[0].Index, list[0].Term, nil
}
