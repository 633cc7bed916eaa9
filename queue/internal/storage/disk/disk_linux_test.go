package disk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// statfs counts blocks in units of the fragment size (Frsize). Bsize is only the preferred I/O size.
func TestSpaceUsesFragmentSize(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		frsize, bsize       int64
		wantTotal, wantFree int64
	}{
		"host directory on virtiofs": {4 << 10, 1 << 20, 4_096_000, 1_638_400},
		"ext4":                       {4 << 10, 4 << 10, 4_096_000, 1_638_400},
		"no fragment size":           {0, 512, 512_000, 204_800},
	} {
		s := &syscall.Statfs_t{Frsize: c.frsize, Bsize: c.bsize, Blocks: 1000, Bfree: 400, Bavail: 400}
		want := Space{UsedPercent: 60, FreeBytes: c.wantFree, TotalBytes: c.wantTotal}
		if got := spaceFromStatfs(s); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

// This test is not parallel, because it counts the disk reads of the whole process.
func TestFilesAreRereadFromDiskAfterWriteFailure(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "entries"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content := make([]byte, 1<<20)
	readHitsDisk := func() bool {
		var before, after unix.Rusage
		usageErr := unix.Getrusage(unix.RUSAGE_SELF, &before)
		_, err := f.ReadAt(content, 0)
		if err := errors.Join(usageErr, err, unix.Getrusage(unix.RUSAGE_SELF, &after)); err != nil {
			t.Fatal(err)
		}
		return after.Inblock > before.Inblock
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)); err != nil {
		t.Fatal(err)
	}
	if !readHitsDisk() {
		t.Skip("the kernel counts no reads from a disk in TMPDIR")
	}
	// Leave the marker file that a failed write would leave, so that the next call evicts the cached pages.
	if err := MarkWriteFailure(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := EvictPageCacheIfWriteFailed(dir); err != nil {
		t.Fatal(err)
	}
	if !readHitsDisk() {
		t.Error("the file comes from the kernel's cache")
	}
}

// A write fails in a preallocated block, or past the end of the file. Afterwards the file must be readable,
// and the next write to the same offset must reach the disk.
func TestBlockIsUsableAfterFailedFirstWrite(t *testing.T) {
	t.Parallel()
	for name, preallocatedBytes := range map[string]int64{"reserved": 1 << 20, "past the end": 1} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "mount")
			// Mount a real ext4 file system whose writes can be made to fail.
			faultyDisk := testkit.NewFragileDisk(t, dir)
			path := filepath.Join(dir, "segment")
			syncedData := bytes.Repeat([]byte("k"), 5000)
			failedData, laterData := bytes.Repeat([]byte("l"), 9000), bytes.Repeat([]byte("n"), 9000)
			write := func(b []byte, offset int) error {
				f, err := os.OpenFile(path, os.O_WRONLY, 0)
				if err != nil {
					t.Fatal(err)
				}
				_, err = f.WriteAt(b, int64(offset))
				return errors.Join(err, unix.Fdatasync(int(f.Fd())), f.Close())
			}
			checkContent := func(when string, want []byte) {
				t.Helper()
				got, err := os.ReadFile(path)
				got = bytes.TrimRight(got, "\x00")
				if err != nil || !bytes.Equal(got, want) {
					t.Fatalf("%s, the file has %d bytes before its zeros, want %d: %v", when, len(got), len(want), err)
				}
			}
			if err := errors.Join(allocate(path, preallocatedBytes), write(syncedData, 0)); err != nil {
				t.Fatal(err)
			}

			faultyDisk.Fail()
			if err := write(failedData, len(syncedData)); !IsDiskError(err) {
				t.Fatalf("a write to the failing disk returned %v", err)
			}
			faultyDisk.Recover()
			// Do what a node does after a failed write: leave a marker, and evict the cached pages before
			// using the files again.
			if err := MarkWriteFailure(dir); err != nil {
				t.Fatal(err)
			}
			if _, err := EvictPageCacheIfWriteFailed(dir); err != nil {
				t.Fatal(err)
			}
			checkContent("after the failure", syncedData)

			if err := write(laterData, len(syncedData)); err != nil {
				t.Fatal(err)
			}
			// Remount the file system, so that only what has reached the disk remains.
			faultyDisk.DropCache()
			checkContent("after the next mount", append(syncedData, laterData...))
		})
	}
}
