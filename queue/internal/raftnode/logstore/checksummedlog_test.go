package logstore

import (
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/wal"
)

// A full disk is not fatal, unless the log also failed to undo the partial write (wal.ErrFailed). Any other
// write error is fatal to the node.
func TestWhichWriteErrorsAreFatal(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err       error
		wantFatal bool
	}{
		{nil, false}, {syscall.ENOSPC, false}, {syscall.EDQUOT, false}, {syscall.EIO, true}, {errors.New("a gap"), true},
		{errors.Join(wal.ErrFailed, syscall.ENOSPC), true},
	} {
		var fatalErr error
		log := &ChecksummedLog{failNode: func(err error) { fatalErr = err }}
		if got := log.checkWriteError(c.err); !errors.Is(got, c.err) {
			t.Errorf("checkWriteError() = %v, want %v", got, c.err)
		}
		if (fatalErr != nil) != c.wantFatal {
			t.Errorf("fatal error after checkWriteError(%v) = %v, want one: %t", c.err, fatalErr, c.wantFatal)
		}
	}
}

// The Raft library caches the index and term of the last log entry. After it truncates the log's tail, that
// cache is wrong until the next append succeeds. On a full disk, that append may therefore delete the
// ballast, a file that reserves space.
func TestAppendAfterTruncationUsesBallast(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	diskFullErr := fmt.Errorf("writing: %w", syscall.ENOSPC)
	stat := func(string) (disk.Space, error) { return disk.Space{UsedPercent: 20, TotalBytes: 1 << 30}, nil }
	limits := disk.Limits{RejectCallsPercent: 85, TransferLeadershipPercent: 90, BallastBytes: 4096}
	dataDisk, err := disk.NewDisk(dir, limits, stat, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	// LogSegments selects the log format that keeps entries in segment files.
	segments := openTestLog(t, dir, LogSegments)
	defer segments.Close()
	var fatalErr error
	log := &ChecksummedLog{
		// The disk is full for as long as the ballast exists.
		file:       fullDiskFile{segments, func() bool { return dataDisk.BallastBytes() > 0 }, diskFullErr},
		disk:       dataDisk,
		writeWatch: disk.NewWriteWatch(WriteSlotCount),
		failNode:   func(err error) { fatalErr = err },
	}
	// makeEntries takes the first and the last index, inclusive.
	if err := segments.StoreLogs(makeEntries(1, 9)); err != nil {
		t.Fatal(err)
	}
	if err := log.StoreLogs(makeEntries(10, 10)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("ordinary append on a full disk = %v, want %v", err, syscall.ENOSPC)
	}
	if dataDisk.BallastBytes() == 0 {
		t.Fatal("an ordinary append deleted the ballast, want it kept")
	}
	if err := log.DeleteRange(5, 9); err != nil {
		t.Fatal(err)
	}
	if err := log.StoreLogs(makeEntries(5, 6)); err != nil {
		t.Fatalf("append after truncation failed: %v", err)
	}
	if got := dataDisk.BallastBytes(); got != 0 {
		t.Fatalf("append after truncation left %d bytes of ballast, want 0", got)
	}
	if fatalErr != nil {
		t.Fatalf("append after truncation: fatal error = %v, want none", fatalErr)
	}
	// Without ballast the append fails, and only a restart corrects Raft's cached last entry.
	log.file = fullDiskFile{segments, func() bool { return true }, diskFullErr}
	if err := log.StoreLogs(makeEntries(7, 7)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("ordinary append without ballast = %v, want %v", err, syscall.ENOSPC)
	}
	if fatalErr != nil {
		t.Fatalf("ordinary append without ballast: fatal error = %v, want none", fatalErr)
	}
	if err := log.DeleteRange(6, 6); err != nil {
		t.Fatal(err)
	}
	if err := log.StoreLogs(makeEntries(6, 6)); err == nil {
		t.Error("append after truncation without ballast succeeded, want an error")
	}
	if fatalErr == nil {
		t.Error("append after truncation without ballast left the node running, want a fatal error")
	}
}

// fullDiskFile fails appends with err while isFull returns true.
type fullDiskFile struct {
	LogAndStableStore
	isFull func() bool
	err    error
}

func (f fullDiskFile) StoreLogs(logs []*raft.Log) error {
	if f.isFull() {
		return f.err
	}
	return f.LogAndStableStore.StoreLogs(logs)
}

// A node that crashed while installing a snapshot has an old log to which later entries cannot be appended.
func TestVerifyRemovesLogOlderThanSnapshot(t *testing.T) {
	t.Parallel()
	diskLog := openTestLog(t, t.TempDir(), LogSegments)
	defer diskLog.Close()
	// An offline log is a ChecksummedLog without a running node.
	log := NewOfflineLog(diskLog)
	if err := log.StoreLogs(makeEntries(1, 10)); err != nil {
		t.Fatal(err)
	}
	snapshot := func(index uint64) raft.SnapshotStore {
		return &SnapshotStore{latest: &raft.SnapshotMeta{ID: "s", Index: index, Term: 7}}
	}
	// Verify returns the index and term of the last entry, or of the snapshot if that is newer.
	last, _, err := log.Verify(snapshot(10))
	if err != nil {
		t.Fatalf("Verify() with a snapshot at the log's end failed: %v", err)
	}
	if last != 10 {
		t.Fatalf("last index with a snapshot at the log's end = %d, want 10", last)
	}
	if got := verifyAndListIndexes(t, diskLog); len(got) != 10 {
		t.Fatalf("indexes with a snapshot at the log's end = %v, want all 10", got)
	}
	last, term, err := log.Verify(snapshot(100))
	if err != nil {
		t.Fatalf("Verify() with a newer snapshot failed: %v", err)
	}
	if last != 100 {
		t.Fatalf("last index with a newer snapshot = %d, want 100", last)
	}
	if term != 7 {
		t.Fatalf("last term with a newer snapshot = %d, want 7", term)
	}
	if err := log.StoreLogs(makeEntries(101, 102)); err != nil {
		t.Errorf("append after the snapshot failed: %v", err)
	}
}
