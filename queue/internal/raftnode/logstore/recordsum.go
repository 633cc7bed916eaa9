package logstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// recordChecksumKey is the key, in Raft's key-value store (raft.StableStore), for the checksums of the
// snapshot record. That record is the file that holds the latest snapshot's metadata.
var recordChecksumKey = []byte("slimfaas-snapshots")

// recordChecksum identifies a snapshot record, and is stored with the Raft log. It detects a record that is
// missing, outdated or from another data directory. Corruption is detected by a separate checksum inside the
// record's file.
type recordChecksum struct {
	ID  string `json:"id"`  // the snapshot's ID
	Sum uint32 `json:"sum"` // CRC-32C of the snapshot's metadata
}

// recordChecksums holds the checksums of the snapshot records that VerifyRecord accepts. While the record is
// being replaced it accepts both the old and the new one, because a crash may leave either on disk.
type recordChecksums struct {
	Current     *recordChecksum `json:"newest,omitempty"`
	Replacement *recordChecksum `json:"next,omitempty"`
}

// checksumRecord returns the checksum of the snapshot record for meta, or nil if meta is nil.
func checksumRecord(meta *raft.SnapshotMeta) *recordChecksum {
	if meta == nil {
		return nil
	}
	raw, _ := json.Marshal(meta) // cannot fail with these fields
	return &recordChecksum{meta.ID, crc32.Checksum(raw, castagnoli)}
}

func (c *recordChecksum) equal(other *recordChecksum) bool {
	return (c == nil && other == nil) || (c != nil && other != nil && *c == *other)
}

func (c *ChecksummedLog) readRecordChecksums() (checksums recordChecksums, err error) {
	raw, err := c.Get(recordChecksumKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return checksums, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &checksums)
	}
	if err != nil {
		return checksums, fmt.Errorf("reading the checksums of the snapshot's record: %w", err)
	}
	return checksums, nil
}

func (c *ChecksummedLog) writeRecordChecksums(checksums recordChecksums) error {
	raw, err := json.Marshal(checksums)
	if err != nil {
		return fmt.Errorf("encoding the checksums of the snapshot's record: %w", err)
	}
	if err := c.Set(recordChecksumKey, raw); err != nil {
		return fmt.Errorf("writing the checksum of the snapshot's record: %w", err)
	}
	return nil
}

// VerifyRecord checks the snapshot record against the checksums stored with the log, to ensure that it
// describes the snapshot after which the log was last compacted.
func (s *SnapshotStore) VerifyRecord() error {
	valid, err := s.log.readRecordChecksums()
	if err != nil {
		return err
	}
	s.mu.Lock()
	onDisk := checksumRecord(s.latest)
	s.mu.Unlock()
	switch {
	case onDisk.equal(valid.Current), onDisk.equal(valid.Replacement) && onDisk != nil:
		return nil
	case onDisk == nil:
		return s.log.reportCorruption("the record of snapshot %s is missing", valid.Current.ID)
	default:
		return s.log.reportCorruption(
			"the record of snapshot %s does not match the one this log was truncated for", onDisk.ID)
	}
}
