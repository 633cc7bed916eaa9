package raftnode

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// newDamagedDir returns a data directory of queue-0 whose log cannot be opened.
func newDamagedDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "queue-0")
	if err := errors.Join(os.Mkdir(dir, 0o700), disk.WriteIdentity(dir, disk.Identity{NodeName: "queue-0", ClusterID: "the-cluster"}),
		os.WriteFile(filepath.Join(dir, logstore.BoltFile), []byte("only copy"), 0o600)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestRejoinNeedsAnotherMemberAndKeepsOldData(t *testing.T) {
	t.Parallel()
	dir := newDamagedDir(t)
	for _, names := range [][]string{nil, {"queue-0"}, {"queue-0", "queue-1"}} {
		if err := CheckOtherMember(dir, "queue-0", names); (err == nil) != (len(names) > 1) {
			t.Errorf("CheckOtherMember() with members %v = %v, want success: %t", names, err, len(names) > 1)
		}
	}
	for range 2 {
		if err := PrepareRejoin(dir, "queue-0", "the-cluster"); err != nil {
			t.Fatal(err)
		}
	}
	kept, _ := filepath.Glob(filepath.Join(dir, beforeRejoinPrefix+"*", logstore.BoltFile))
	if len(kept) != 1 {
		t.Fatalf("logs that were set aside = %v, want one", kept)
	}
	if left := existingDataFiles(dir); len(left) > 0 {
		t.Fatalf("data files left in place = %v, want none", left)
	}
	if content, err := os.ReadFile(kept[0]); string(content) != "only copy" {
		t.Errorf("content of the old log = %q (error: %v), want %q", content, err, "only copy")
	}
}

func TestWrongDirectoryOrOwnerIsNotReplaceable(t *testing.T) {
	t.Parallel()
	dir := newDamagedDir(t)
	if err := CheckReplaceable(dir, "queue-0"); err != nil {
		t.Errorf("CheckReplaceable() of the node's own directory = %v, want nil", err)
	}
	if err := CheckReplaceable(dir, "queue-1"); !errors.Is(err, ErrForeignDir) {
		t.Errorf("CheckReplaceable() of another node's directory = %v, want %v", err, ErrForeignDir)
	}
	if err := CheckReplaceable(filepath.Dir(dir), "queue-0"); err == nil {
		t.Error("CheckReplaceable() of the parent directory = nil, want an error")
	} else if !strings.Contains(err.Error(), dir) {
		t.Errorf("CheckReplaceable() of the parent directory = %v, want it to name %s", err, dir)
	}
	other := t.TempDir()
	if err := os.WriteFile(filepath.Join(other, "notes"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := CheckMovable(other, "backup"); err == nil {
		t.Error("CheckMovable() of a directory with an unrelated file = nil, want an error")
	}
	if err := CheckMovable(other, "notes"); err != nil {
		t.Errorf("CheckMovable() of a directory with only the backup = %v, want nil", err)
	}
	if err := CheckMovable(dir, "-"); err != nil {
		t.Errorf("CheckMovable() of a node's directory = %v, want nil", err)
	}
	if os.Geteuid() != 0 {
		return
	}
	if err := os.Chown(filepath.Join(dir, logstore.BoltFile), 65532, 65532); err != nil {
		t.Fatal(err)
	}
	err := CheckReplaceable(dir, "queue-0")
	if err == nil {
		t.Fatal("CheckReplaceable() of another user's directory = nil, want an error")
	}
	if want := "--user 65532:65532"; !strings.Contains(err.Error(), want) {
		t.Errorf("CheckReplaceable() of another user's directory = %v, want it to contain %q", err, want)
	}
}

func TestStoredMembershipOverridesOutdatedConfiguration(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(*Config) {})
		c.mustPropose(acceptCallCommands(1, nil))
		c.kill(0)
		if node := c.configs[0]; CheckOtherMember(node.Dir, node.Name, []string{node.Name, "removed"}) == nil {
			t.Error("CheckOtherMember() for the only stored member = nil, want an error")
		}
	})
}
