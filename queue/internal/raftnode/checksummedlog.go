package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	wal "github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

// ErrDamaged means that the log's file returned something else than was written to it.
var ErrDamaged = errors.New("the raft log is damaged")

// These write to the log's files. Each has at most one write under way.
const (
	slotAppend = iota
	slotTruncate
	slotStable
	writeSlots
)

// sumSize is the size of a checksum, in bytes.
const sumSize = 4

// logFile is the log and the stable store on disk.
type logFile interface {
	raft.LogStore
	raft.MonotonicLogStore
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
}

// checksummedLog adds three protections to the log's file (ADR 15). It adds a checksum to everything, and checks it on each
// read. It watches how long writes take. And it tries writes that must not fail a second time.
//
// The checksum of an entry is in its Extensions, on disk only: it never leaves this node. The checksum of a value
// follows the value.
//
// On a full disk an append fails, and Raft copes with that. But the library panics if it cannot save a term, and an
// append behind a cut must not fail either: so these get the space of the ballast. After any other error nobody knows
// what the disk has, and Raft would go on: so the node has to end, and its next start finds out.
type checksummedLog struct {
	file  logFile
	disk  *disk.Disk // nil if no node runs: then there is no ballast to give back
	watch *disk.Watch
	// fail hears of wrong checksums and failed writes. The node must stop before it answers with such data.
	fail func(error)
	// cutting hears that the log is about to lose its front up to an entry, and returns up to which entry it may; nil:
	// it always may.
	cutting func(last uint64) (uint64, error)
	// shortened says that the log has lost its end. Raft's last entry is then wrong until the next append.
	shortened atomic.Bool
}

var (
	_ raft.LogStore          = (*checksummedLog)(nil)
	_ raft.MonotonicLogStore = (*checksummedLog)(nil)
	_ raft.StableStore       = (*checksummedLog)(nil)
)

// offlineLog is the log of a directory that no node uses.
func offlineLog(file logFile) *checksummedLog {
	fail := func(error) {} // whoever reads or writes gets the error, too
	return &checksummedLog{file: file, watch: disk.NewWatch(writeSlots), fail: fail}
}

// write runs a write that must not fail for lack of space.
func (g *checksummedLog) write(slot int, f func() error) error {
	if g.disk == nil {
		return f()
	}
	return g.written(g.watch.Slot(slot).Write(func() error { return g.disk.Write(f) }))
}

// written ends the node after a write that has failed, unless the disk was full.
func (g *checksummedLog) written(err error) error {
	if err != nil && (!disk.Full(err) || errors.Is(err, wal.ErrFailed)) {
		g.fail(fmt.Errorf("writing the raft log: %w", err))
	}
	return err
}

func (g *checksummedLog) damage(what string, args ...any) error {
	err := fmt.Errorf("%s: %w", fmt.Sprintf(what, args...), ErrDamaged)
	g.fail(err)
	return err
}

// IsMonotonic implements raft.MonotonicLogStore.
func (g *checksummedLog) IsMonotonic() bool { return g.file.IsMonotonic() }

// FirstIndex implements raft.LogStore.
func (g *checksummedLog) FirstIndex() (uint64, error) { return g.file.FirstIndex() }

// LastIndex implements raft.LogStore.
func (g *checksummedLog) LastIndex() (uint64, error) { return g.file.LastIndex() }

// GetLog implements raft.LogStore.
func (g *checksummedLog) GetLog(index uint64, l *raft.Log) error {
	err := g.file.GetLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return err // a leader asks for it to find out whether a snapshot is needed; verify looks for gaps
	}
	if err != nil {
		return g.damage("reading entry %d: %v", index, err)
	}
	n := len(l.Extensions) - sumSize
	if l.Index != index || n < 0 || !g.fits(l, l.Extensions[:n], binary.BigEndian.Uint32(l.Extensions[n:])) {
		return g.damage("entry %d fails its checksum", index)
	}
	l.Extensions = l.Extensions[:n]
	if n == 0 {
		l.Extensions = nil
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (g *checksummedLog) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It does not change the given entries, because others read them at the same time.
func (g *checksummedLog) StoreLogs(logs []*raft.Log) error {
	summed := make([]*raft.Log, len(logs))
	copies := make([]raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = *l
		copies[i].Extensions = binary.BigEndian.AppendUint32(l.Extensions[:len(l.Extensions):len(l.Extensions)], g.sum(l))
		summed[i] = &copies[i]
	}
	store := func() error { return g.file.StoreLogs(summed) }
	if !g.shortened.Load() {
		return g.written(g.watch.Slot(slotAppend).Write(store))
	}
	err := g.write(slotAppend, store)
	if err != nil {
		g.fail(fmt.Errorf("writing the raft log, behind entries that were replaced: %w", err))
	}
	g.shortened.Store(err != nil)
	return err
}

// DeleteRange implements raft.LogStore.
func (g *checksummedLog) DeleteRange(first, last uint64) error {
	from, err := g.file.FirstIndex()
	if err != nil {
		return err
	}
	if g.cutting != nil && first <= from {
		wanted := last
		if last, err = g.cutting(wanted); err != nil {
			return fmt.Errorf("before cutting the log up to %d: %w", wanted, err)
		}
		if last < first {
			return nil
		}
	}
	if from != 0 && first > from {
		g.shortened.Store(true)
	}
	return g.write(slotTruncate, func() error { return g.file.DeleteRange(first, last) })
}

// sum is the checksum for an entry that is to be written. Segments have a checksum over every record, and check it on
// each read. So it is enough there to know that the record is the right entry.
func (g *checksummedLog) sum(l *raft.Log) uint32 {
	if g.IsMonotonic() {
		return headSum(l, l.Extensions)
	}
	return entrySum(l, l.Extensions)
}

// fits says whether an entry that was read is as it was written. Earlier releases used entrySum for all entries.
func (g *checksummedLog) fits(l *raft.Log, extensions []byte, sum uint32) bool {
	return g.IsMonotonic() && sum == headSum(l, extensions) || sum == entrySum(l, extensions)
}

// entrySum covers everything in an entry that has a meaning.
func entrySum(l *raft.Log, extensions []byte) uint32 {
	return crc32.Update(crc32.Update(headOf(l), castagnoli, l.Data), castagnoli, extensions)
}

// headSum covers the same without the data.
func headSum(l *raft.Log, extensions []byte) uint32 {
	return crc32.Update(headOf(l), castagnoli, extensions)
}

func headOf(l *raft.Log) uint32 {
	var head [25]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	binary.BigEndian.PutUint64(head[17:], uint64(len(l.Data)))
	return crc32.Checksum(head[:], castagnoli)
}

// Set implements raft.StableStore.
func (g *checksummedLog) Set(key, value []byte) error {
	stored := binary.BigEndian.AppendUint32(value[:len(value):len(value)], valueSum(key, value))
	return g.write(slotStable, func() error { return g.file.Set(key, stored) })
}

// Get implements raft.StableStore.
func (g *checksummedLog) Get(key []byte) ([]byte, error) {
	stored, err := g.file.Get(key)
	if err != nil {
		return nil, err // raft compares "not found" with ==
	}
	n := len(stored) - sumSize
	if n < 0 || binary.BigEndian.Uint32(stored[n:]) != valueSum(key, stored[:n]) {
		return nil, g.damage("value %q fails its checksum", key)
	}
	return stored[:n], nil
}

// SetUint64 implements raft.StableStore.
func (g *checksummedLog) SetUint64(key []byte, value uint64) error {
	return g.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (g *checksummedLog) GetUint64(key []byte) (uint64, error) {
	value, err := g.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, g.damage("value %q has %d bytes", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

func valueSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// verify reads the log behind the newest snapshot, so that a start does not find damage half-way. No entry may be
// missing there. Older entries are checked when a follower needs them. It returns index and term of the last entry, or
// of the snapshot if that is newer.
//
// A log that ends before the snapshot is of a node that ended while it took one from the leader. It is removed, as Raft
// would have done then, because the entries that come next leave a gap.
func (g *checksummedLog) verify(snapshots raft.SnapshotStore) (last, term uint64, err error) {
	snapshot, term, err := newestSnapshot(snapshots)
	if err != nil {
		return 0, 0, err
	}
	first, err := g.file.FirstIndex()
	if err != nil {
		return 0, 0, fmt.Errorf("finding the first entry: %w", err)
	}
	if last, err = g.file.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("finding the last entry: %w", err)
	}
	if last != 0 && last < snapshot && g.IsMonotonic() {
		if err := g.DeleteRange(first, last); err != nil {
			return 0, 0, fmt.Errorf("removing the log before the newest snapshot: %w", err)
		}
	}
	if last <= snapshot {
		return snapshot, term, nil
	}
	if first > snapshot+1 {
		return 0, 0, fmt.Errorf("the log begins at entry %d, the newest snapshot ends at %d: %w", first, snapshot, ErrDamaged)
	}
	for index := snapshot + 1; index <= last; index++ {
		var l raft.Log
		if err := g.GetLog(index, &l); errors.Is(err, raft.ErrLogNotFound) {
			return 0, 0, fmt.Errorf("entry %d of %d to %d is missing: %w", index, snapshot+1, last, ErrDamaged)
		} else if err != nil {
			return 0, 0, err
		}
		term = l.Term
	}
	return last, term, nil
}

// newestSnapshot returns index and term of the newest snapshot, or 0 if there is none.
func newestSnapshot(snapshots raft.SnapshotStore) (index, term uint64, err error) {
	list, err := snapshots.List()
	if err != nil {
		return 0, 0, fmt.Errorf("listing the snapshots: %w", err)
	}
	if len(list) == 0 {
		return 0, 0, nil
	}
	return list[0].Index, list[0].Term, nil
}
