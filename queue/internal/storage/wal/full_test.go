package wal

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

func TestFailedSegmentCreationLeavesLogUsable(t *testing.T) {
	t.Parallel()
	b := newTestLog(t)
	b.append(1, "a")
	b.newestStore.nextErr = syscall.ENOSPC
	if err := b.Append(2, [][][]byte{{make([]byte, smallSegment)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("append although the new segment could not be recorded: %v", err)
	}
	b.append(2, "b", "c") // different records, which fit into the previous segment
	b.reopen()
	b.wantRecords(1, "a", "b", "c")
	// Earlier releases could leave an empty segment as the newest file.
	s, err := createSegment(b.dir, 3, smallSegment)
	if err != nil {
		t.Fatal(err)
	}
	b.newestStore.first = 3
	_ = s.file.Close()
	b.reopen()
	b.wantRecords(1, "a", "b", "c")

	b.newestStore.nextErr = syscall.ENOSPC
	if err := b.Append(4, [][][]byte{{make([]byte, smallSegment)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("append although the new segment could not be recorded: %v", err)
	}
	b.append(4, "d")
	long := strings.Repeat("x", smallSegment)
	b.append(5, long) // starts a segment after the one that failed
	b.reopen()
	b.wantRecords(1, "a", "b", "c", "d", long)
}

func TestTruncationOnFullDiskCanBeRetried(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", smallSegment/2)
	b := newTestLog(t)
	b.append(1, "a")
	b.append(2, long)
	b.append(3, long)
	for _, tc := range []struct {
		name     string
		truncate func() error
		want     []string
	}{
		{"back", func() error { return b.TruncateBack(3) }, []string{"a", long}},
		{"front", func() error { return b.TruncateFront(2) }, nil},
	} {
		_, last := b.Bounds()
		b.newestStore.nextErr = syscall.ENOSPC
		if err := tc.truncate(); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("%s: %v", tc.name, err)
		}
		if _, now := b.Bounds(); now != last {
			t.Fatalf("%s: the log ends at %d after a failed truncation, want %d", tc.name, now, last)
		}
		if err := tc.truncate(); err != nil {
			t.Fatalf("%s, tried again: %v", tc.name, err)
		}
		b.reopen()
		b.wantRecords(1, tc.want...)
	}
}

// This test fills a real 64 KiB tmpfs.
func TestAppendAndTruncateOnFullDisk(t *testing.T) {
	b := &testLog{t: t, dir: t.TempDir(), newestStore: &memoryNewestStore{}}
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", b.dir).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a tmpfs: %v %s", err, out)
	}
	defer func() {
		_ = b.Close()
		if out, err := exec.Command("umount", b.dir).CombinedOutput(); err != nil {
			t.Errorf("unmounting: %v %s", err, out)
		}
	}()
	b.reopen()
	b.append(1, "a", "b")
	filler, err := os.Create(b.dir + "/foreign")
	if err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	for err == nil {
		_, err = filler.Write(make([]byte, 4096))
	}
	if err := b.Append(3, [][][]byte{{make([]byte, smallSegment)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("appended more than there is room for: %v", err)
	}
	b.append(3, "c")
	b.wantRecords(1, "a", "b", "c")
	b.reopen()
	b.wantRecords(1, "a", "b", "c")
	if err := b.TruncateBack(2); err != nil {
		t.Fatal(err)
	}
	b.reopen()
	b.wantRecords(1, "a")
	b.append(2, "d")
	b.segments[len(b.segments)-1].fileSize = 1 << 20 // too large to preallocate again after truncation
	if err := b.TruncateBack(2); err != nil {
		t.Fatal(err)
	}
	if err := filler.Truncate(0); err != nil {
		t.Fatal(err)
	}
	b.append(2, "e")
	b.reopen()
	b.wantRecords(1, "a", "e")
}
