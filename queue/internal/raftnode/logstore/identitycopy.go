package logstore

import (
	"encoding/json"
	"errors"
	"fmt"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// identityCopyKey is the key in the log's stable store (Raft's key-value store for metadata) that holds a
// copy of two fields of the data directory's identity file: the directory's ID and its epoch (count of
// starts). A mismatch shows that either the log or the identity file was replaced or rolled back.
var identityCopyKey = []byte("slimfaas-directory")

// WriteIdentityCopy stores the directory ID and epoch in the log's stable store.
func (c *ChecksummedLog) WriteIdentityCopy(identity disk.Identity) error {
	raw, err := json.Marshal(admission.IdentityCopy{DirectoryID: identity.DirectoryID, Epoch: identity.Epoch})
	if err != nil {
		return fmt.Errorf("encoding the log's copy of the identity: %w", err)
	}
	if err := c.Set(identityCopyKey, raw); err != nil {
		return fmt.Errorf("writing the log's copy of the identity: %w", err)
	}
	return nil
}

// ReadIdentityCopy returns what WriteIdentityCopy stored. found is false if it was never called.
func (c *ChecksummedLog) ReadIdentityCopy() (logCopy admission.IdentityCopy, found bool, err error) {
	raw, err := c.Get(identityCopyKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return logCopy, false, nil
	}
	if err != nil {
		return logCopy, false, fmt.Errorf("reading the log's copy of the identity: %w", err)
	}
	if err := json.Unmarshal(raw, &logCopy); err != nil {
		return logCopy, false, fmt.Errorf("decoding the log's copy of the identity: %w", err)
	}
	return logCopy, true, nil
}
