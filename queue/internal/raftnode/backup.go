package raftnode

import (
	"context"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// Copy is a backup: a stream of the state at one log index, from which a new cluster can be restored.
type Copy struct {
	Index uint64 // the backup contains all entries up to this index
	Term  uint64 // term of that entry, or a later term if the entry has been compacted
	Size  int64  // in bytes
	io.ReadCloser
}

// Backup returns a copy of the state that contains everything committed before the call. It does not compact
// the log. It fails with ErrNotLeader, or with an error from flushing the state.
func (n *Node) Backup(ctx context.Context) (*Copy, error) {
	if err := n.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	want := n.Applied()
	if n.applier.failed.Load() {
		return nil, errFailed // a failed node's state must not be backed up
	}
	snapshot, err := n.store.Snapshot(statestore.Backup) // waits for the disk only
	if err != nil {
		return nil, fmt.Errorf("making a snapshot: %w", err)
	}
	// Any entries between the two indexes are internal to Raft, because all applied commands are in the
	// store.
	c := &Copy{Index: max(want, snapshot.Index()), Term: n.Term(), Size: snapshot.Size()}
	var entry raft.Log
	if n.checksummed.GetLog(c.Index, &entry) == nil {
		c.Term = entry.Term
	}
	c.ReadCloser = logstore.StreamSnapshot(snapshot)
	return c, nil
}
