package logstore

import (
	"math"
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

// IntactBounds returns the indexes of the first and last intact entries, or zeros if there is none.
func (s SalvagedLog) IntactBounds() (first, last uint64) { return s.segments.Bounds() }

// Bounds claims every index, so that the state store opens, and finds a missing payload by its checksum.
func (s SalvagedLog) Bounds() (first, last uint64) { return 1, math.MaxUint64 }

// SalvageMembership returns the latest membership that is intact in a data directory, or nil.
func SalvageMembership(dir string) []raft.Server {
	var snapshot raft.SnapshotMeta
	if snapshots, err := OpenSnapshotStore(dir, nil); err == nil && snapshots.latest != nil {
		snapshot = *snapshots.latest
	}
	if log, err := SalvageLog(dir); err == nil {
		first, last := log.IntactBounds()
		for index := last; index >= max(first, snapshot.Index+1); index-- {
			var entry raft.Log
			if log.GetLog(index, &entry) == nil && entry.Type == raft.LogConfiguration {
				return raft.DecodeConfiguration(entry.Data).Servers
			}
		}
	}
	return snapshot.Configuration.Servers
}
