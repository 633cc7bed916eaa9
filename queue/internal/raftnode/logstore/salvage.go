package logstore

import (
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

// recordReader is a log, or what is intact of one.
type recordReader interface {
	Bounds() (first, last uint64)
	Read(index uint64) ([]byte, error)
	ReadPart(index uint64, offset int64, part []byte) error
}

// SalvagedLog reads the intact entries in a data directory's segments. It implements statestore.RaftLog.
type SalvagedLog struct{ payloadLog }

// SalvageLog scans the log in a data directory without changing it.
func SalvageLog(dir string) (SalvagedLog, error) {
	records, err := wal.FindIntactRecords(filepath.Join(dir, SegmentsDir))
	return SalvagedLog{payloadLog{records}}, err
}

// GetLog reads an entry. It returns raft.ErrLogNotFound if the entry is damaged or missing.
func (s SalvagedLog) GetLog(index uint64, l *raft.Log) error { return readEntry(s.segments, index, l) }
