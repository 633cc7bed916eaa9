package logstore

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// Raft may finish a local snapshot after it has installed a newer one and deleted the log in between.
func TestOlderLocalSnapshotDoesNotReplaceNewerOne(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	diskLog := openTestLog(t, dir, LogSegments)
	defer diskLog.Close()
	snapshots, err := OpenSnapshotStore(dir, NewOfflineLog(diskLog))
	if err != nil {
		t.Fatal(err)
	}
	if snapshots.StateStore, err = statestore.Open(filepath.Join(dir, "state"), 0, nil); err != nil {
		t.Fatal(err)
	}
	defer snapshots.StateStore.Close()
	save := func(index uint64) error {
		sink, err := snapshots.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		return sink.Close()
	}
	if err := save(100); err != nil {
		t.Fatal(err)
	}
	if err := save(10); err == nil {
		t.Error("saving an older snapshot succeeded, want an error, so that Raft forgets it")
	}
	if got := snapshots.LatestIndex(); got != 100 {
		t.Errorf("LatestIndex() = %d, want 100", got)
	}
}
