package logstore

import (
	"errors"

	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

// payloadLog lets the state store read the payloads of calls from the Raft log, so that it need not store a
// second copy.
type payloadLog struct{ segments recordReader }

// PayloadReader returns the state store's view of the log. It returns nil if the log is kept in bbolt
// (LogBolt) instead of segment files, so that the store copies payloads.
func (d *DiskLog) PayloadReader() statestore.RaftLog {
	if d.segments == nil {
		return nil
	}
	return payloadLog{d.segments}
}

// Bounds implements statestore.RaftLog.
func (p payloadLog) Bounds() (first, last uint64) { return p.segments.Bounds() }

// ReadData implements statestore.RaftLog. An entry's data follows its header and checksum.
func (p payloadLog) ReadData(index uint64, offset uint32, buf []byte) error {
	err := p.segments.ReadPart(index, entryHeaderSize+checksumSize+int64(offset), buf)
	switch {
	case errors.Is(err, wal.ErrNotFound):
		return statestore.ErrCompacted
	case errors.Is(err, wal.ErrDamaged):
		return errors.Join(statestore.ErrDamaged, err)
	}
	return err
}
