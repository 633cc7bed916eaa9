package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/boltfile"
)

// checkBoltItem verifies an item of raft.db. Reads cannot do that alone: a damaged key or bucket name makes the term
// or the vote seem absent.
func checkBoltItem(bucket, key, stored []byte) error {
	size := len(stored) - checksumSize
	switch {
	case string(bucket) == "logs": // ChecksummedLog.Verify reads these
	case string(bucket) != "conf":
		return fmt.Errorf("unknown bucket %q: %w", bucket, ErrDamaged)
	case bytes.Equal(key, keyNewestSegment) && len(stored) == 8: // wal.Open compares it with the files
	case size < 0 || binary.BigEndian.Uint32(stored[size:]) != valueChecksum(key, stored[:size]):
		return fmt.Errorf("value %q fails its checksum: %w", key, ErrDamaged)
	}
	return nil
}

func wrapStructureError(err error) error {
	if errors.Is(err, boltfile.ErrStructure) {
		return fmt.Errorf("%w: %w", err, ErrDamaged)
	}
	return err
}

// checkedStableStore checks raft.db before each of its rare writes. After damage to a meta page, a write would undo
// the previous one and erase the evidence. Nothing else may write to the file meanwhile.
type checkedStableStore struct {
	raft.StableStore
	path string
	mu   sync.Mutex
}

// Set implements raft.StableStore.
func (s *checkedStableStore) Set(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := boltfile.CheckIdle(s.path, checkBoltItem); errors.Is(wrapStructureError(err), ErrDamaged) {
		return wrapStructureError(err)
	}
	return s.StableStore.Set(key, value)
}

// SetUint64 implements raft.StableStore.
func (s *checkedStableStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}
