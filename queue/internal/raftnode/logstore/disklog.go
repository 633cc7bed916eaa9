package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/boltfile"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

// fsyncsPerBoltCommit is the number of fsyncs in a bbolt transaction: one for its data pages and one for its meta
// page.
const fsyncsPerBoltCommit = 2

// LogKind selects where Raft log entries are stored. The term and vote are always in raft.db.
type LogKind string

const (
	// LogSegments keeps entries in segment files. An append is one write and one fsync.
	LogSegments LogKind = "segments"
	// LogBolt keeps entries in raft.db. An append takes two fsyncs and rewrites B-tree pages.
	LogBolt LogKind = "bolt"
)

// Names within a data directory.
const (
	BoltFile    = "raft.db" // term, vote and, with LogBolt, the entries
	SegmentsDir = "log"     // segment files
)

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *LogKind) UnmarshalText(text []byte) error {
	switch kind := LogKind(text); kind {
	case LogSegments, LogBolt:
		*k = kind
		return nil
	default:
		return fmt.Errorf("%q: expected %s or %s", text, LogSegments, LogBolt)
	}
}

// DiskLog stores a node's Raft log entries (LogStore) and its term and vote (StableStore), in raft.db and,
// usually, segment files.
type DiskLog struct {
	raft.LogStore
	raft.StableStore
	bolt            *raftboltdb.BoltStore
	segments        *wal.Log // nil with LogBolt
	fsyncsPerAppend uint64
}

// IsMonotonic implements raft.MonotonicLogStore. Segments cannot have gaps, so Raft must clear them after
// installing a snapshot.
func (d *DiskLog) IsMonotonic() bool { return d.segments != nil }

// TrailingEntries returns the number of entries in the last tailBytes of the log. ok is false with LogBolt,
// which does not track sizes.
func (d *DiskLog) TrailingEntries(tailBytes int64) (count uint64, ok bool) {
	if d.segments == nil {
		return 0, false
	}
	_, last := d.segments.Bounds()
	return last + 1 - d.segments.FirstIndexOfTail(tailBytes), true
}

// TailStartIndex returns the index of the first entry in the last tailBytes of the log. It requires
// LogSegments.
func (d *DiskLog) TailStartIndex(tailBytes int64) uint64 {
	return d.segments.FirstIndexOfTail(tailBytes)
}

// Segments returns the segment files, or nil with LogBolt.
func (d *DiskLog) Segments() *wal.Log { return d.segments }

// FsyncsPerAppend returns the number of fsyncs that one append takes.
func (d *DiskLog) FsyncsPerAppend() uint64 { return d.fsyncsPerAppend }

// Close closes the files.
func (d *DiskLog) Close() error {
	err := d.bolt.Close()
	if d.segments != nil {
		err = errors.Join(err, d.segments.SealAndClose())
	}
	return err
}

// OpenDiskLog opens raft.db and the segments. With LogSegments, any entries in raft.db are migrated to segments
// first. bbolt may panic or fault on a corrupt file; OpenDiskLog turns that into an error.
func OpenDiskLog(dir string, kind LogKind) (_ *DiskLog, err error) {
	defer RecoverCorruption(&err)()
	if err := boltfile.Check(filepath.Join(dir, BoltFile), checkBoltItem); err != nil {
		return nil, wrapStructureError(err)
	}
	d := &DiskLog{}
	d.bolt, err = raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(dir, BoltFile),
		BoltOptions: statestore.RaftLogBoltOptions(),
	})
	if err != nil {
		return nil, fmt.Errorf("opening the raft log in %s: %w", dir, boltfile.ExplainOpenError(err))
	}
	d.LogStore = d.bolt
	d.StableStore = d.bolt
	d.fsyncsPerAppend = fsyncsPerBoltCommit
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Close())
		}
	}()
	if kind != LogBolt {
		d.StableStore = &checkedStableStore{StableStore: d.bolt, path: filepath.Join(dir, BoltFile)}
	}
	segments, err := wal.Open(filepath.Join(dir, SegmentsDir), newestSegmentStore{d.StableStore})
	if errors.Is(err, wal.ErrMissing) {
		return nil, fmt.Errorf("opening the raft log: %w: %w", admission.ErrLostLog, err)
	}
	if err != nil {
		return nil, fmt.Errorf("opening the raft log: %w", err)
	}
	if kind == LogBolt {
		_, last := segments.Bounds()
		if err := segments.Close(); err != nil {
			return nil, fmt.Errorf("closing the raft log: %w", err)
		}
		if last != 0 {
			return nil, fmt.Errorf(
				"opening the raft log: %s has entries in segments up to %d, which cannot be migrated back to raft.db; set "+
					"QUEUE_LOG_STORE=segments", dir, last)
		}
		return d, nil
	}
	segmentEntries := segmentLog{segments}
	d.segments = segments
	d.LogStore = segmentEntries
	d.fsyncsPerAppend = 1
	if err := migrateToSegments(d.bolt, segmentEntries); err != nil {
		return nil, fmt.Errorf("moving the raft log into segments: %w", err)
	}
	return d, nil
}

// migrationBatchSize is the number of entries that migrateToSegments appends at a time.
const migrationBatchSize = 64

// migrateToSegments copies the entries from raft.db and then deletes them there. After a crash in between, it
// starts over.
func migrateToSegments(src *raftboltdb.BoltStore, dst segmentLog) error {
	first, err := src.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := src.LastIndex()
	if err != nil {
		return err
	}
	// Discard the entries, up to and including last, that an interrupted migration has already copied.
	if err := dst.log.TruncateFront(last); err != nil {
		return err
	}
	for next := first; next <= last; {
		var logs []*raft.Log
		for ; next <= last && len(logs) < migrationBatchSize; next++ {
			l := &raft.Log{}
			if err := src.GetLog(next, l); err != nil {
				return fmt.Errorf("reading entry %d: %w", next, err)
			}
			logs = append(logs, l)
		}
		if err := dst.StoreLogs(logs); err != nil {
			return err
		}
	}
	return src.DeleteRange(first, last)
}

// newestSegmentStore keeps the first index of the newest segment in raft.db. Without this record, a log that
// had lost its newest segment file would just look shorter.
type newestSegmentStore struct{ bolt raft.StableStore }

var keyNewestSegment = []byte("NewestSegment")

// Load implements wal.NewestSegmentStore.
func (n newestSegmentStore) Load() (uint64, error) {
	first, err := n.bolt.GetUint64(keyNewestSegment)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return first, err
}

// Store implements wal.NewestSegmentStore.
func (n newestSegmentStore) Store(first uint64) error {
	return n.bolt.SetUint64(keyNewestSegment, first)
}

// segmentLog adapts a wal.Log to raft.LogStore.
type segmentLog struct{ log *wal.Log }

// FirstIndex implements raft.LogStore.
func (s segmentLog) FirstIndex() (uint64, error) {
	first, _ := s.log.Bounds()
	return first, nil
}

// LastIndex implements raft.LogStore.
func (s segmentLog) LastIndex() (uint64, error) {
	_, last := s.log.Bounds()
	return last, nil
}

// entryHeaderSize is the size of an entry's header: term (8 bytes), append time (8), type (1) and length of
// raft.Log.Extensions (4). The extensions and the data follow the header.
const entryHeaderSize = 21

// GetLog implements raft.LogStore.
func (s segmentLog) GetLog(index uint64, l *raft.Log) error { return readEntry(s.log, index, l) }

func readEntry(records recordReader, index uint64, l *raft.Log) error {
	raw, err := records.Read(index)
	if errors.Is(err, wal.ErrNotFound) {
		return raft.ErrLogNotFound // raft compares it with ==
	}
	if err != nil {
		return err
	}
	if len(raw) < entryHeaderSize || uint64(len(raw)-entryHeaderSize) < uint64(binary.BigEndian.Uint32(raw[17:])) {
		return fmt.Errorf("entry %d has %d bytes: %w", index, len(raw), wal.ErrDamaged)
	}
	*l = raft.Log{Index: index, Term: binary.BigEndian.Uint64(raw), Type: raft.LogType(raw[16])}
	if appendedAt := int64(binary.BigEndian.Uint64(raw[8:])); appendedAt != 0 {
		l.AppendedAt = time.Unix(0, appendedAt)
	}
	body := raw[entryHeaderSize:]
	if n := binary.BigEndian.Uint32(raw[17:]); n > 0 {
		l.Extensions, body = body[:n:n], body[n:]
	}
	if len(body) > 0 {
		l.Data = body
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (s segmentLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s segmentLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	// Each record is a list of byte slices, which Append concatenates.
	records := make([][][]byte, len(logs))
	headers := make([]byte, 0, len(logs)*entryHeaderSize)
	for i, l := range logs {
		if l.Index != logs[0].Index+uint64(i) {
			return fmt.Errorf("entry %d does not follow entry %d", l.Index, logs[0].Index+uint64(i)-1)
		}
		appendedAt := int64(0)
		if !l.AppendedAt.IsZero() {
			appendedAt = l.AppendedAt.UnixNano()
		}
		headerStart := len(headers)
		headers = binary.BigEndian.AppendUint64(headers, l.Term)
		headers = binary.BigEndian.AppendUint64(headers, uint64(appendedAt))
		headers = append(headers, byte(l.Type))
		headers = binary.BigEndian.AppendUint32(headers, uint32(len(l.Extensions)))
		records[i] = [][]byte{headers[headerStart:], l.Extensions, l.Data}
	}
	return s.log.Append(logs[0].Index, records)
}

// DeleteRange implements raft.LogStore. The range must include the oldest or the newest entry, as Raft's
// ranges always do.
func (s segmentLog) DeleteRange(first, last uint64) error {
	oldestIndex, newestIndex := s.log.Bounds()
	switch {
	case newestIndex == 0 || last < oldestIndex || first > newestIndex:
		return nil
	case first <= oldestIndex:
		return s.log.TruncateFront(last)
	case last >= newestIndex:
		return s.log.TruncateBack(first)
	default:
		return fmt.Errorf("deleting entries %d to %d in the middle of %d to %d", first, last, oldestIndex, newestIndex)
	}
}

// RecoverCorruption turns a panic in this goroutine, or a fault in a memory-mapped file, into an error that
// wraps ErrDamaged. Use it as:
//
//	defer RecoverCorruption(&err)()
func RecoverCorruption(err *error) func() {
	previousSetting := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(previousSetting)
		if p := recover(); p != nil {
			*err = admission.NeedsRejoin("", fmt.Errorf("reading the raft log: %v: %w", p, ErrDamaged))
		}
	}
}
