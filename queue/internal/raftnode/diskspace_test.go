package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

func TestSnapshotSpaceCoversStateFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store, err := statestore.Open(filepath.Join(dir, stateDir), 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	n := &Node{config: Config{StatDisk: disk.Stat}, store: store}
	space, err := n.measureDisk(dir)
	if err != nil {
		t.Fatalf("measureDisk() failed: %v", err)
	}
	if space.SnapshotBytes < store.Size() {
		t.Errorf("SnapshotBytes = %d, want at least the state file's %d", space.SnapshotBytes, store.Size())
	}
}

func TestFullDiskIsNoReasonToRejoin(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]bool{syscall.ENOSPC: false, syscall.EDQUOT: false, os.ErrInvalid: true} {
		n := &Node{config: Config{Dir: t.TempDir(), Name: "a", Members: []Member{{Name: "a"}, {Name: "b"}}}}
		err := n.withAdvice(openError(fmt.Errorf("opening: %w", cause)))
		if strings.Contains(err.Error(), "queue rejoin") != want {
			t.Errorf("advice for %q = %q, want it to name queue rejoin: %t", cause, err, want)
		}
	}
}
