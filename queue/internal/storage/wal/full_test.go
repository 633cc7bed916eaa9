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
	log := newTestLog(t)
	log.append(1, "a")
	// The test helpers append and expectRecords take the index of the first record, then the records.
	//
	// newestStore is a fake of the place, outside the segment files, where the log records the first index of
	// its newest segment. Make its next write fail.
	log.newestStore.nextErr = syscall.ENOSPC
	// Append one record, made of one byte slice, that is too large for the current segment.
	if err := log.Append(2, [][][]byte{{make([]byte, smallSegmentSize)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("append although the new segment could not be recorded: %v", err)
	}
	log.append(2, "b", "c") // small enough for the existing segment
	log.reopen()
	log.expectRecords(1, "a", "b", "c")
	// Earlier releases could leave an empty segment as the newest file after such a failure. Simulate that.
	s, err := createSegment(log.dir, 3, smallSegmentSize)
	if err != nil {
		t.Fatal(err)
	}
	log.newestStore.first = 3
	_ = s.file.Close()
	log.reopen()
	log.expectRecords(1, "a", "b", "c")

	log.newestStore.nextErr = syscall.ENOSPC
	if err := log.Append(4, [][][]byte{{make([]byte, smallSegmentSize)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("append although the new segment could not be recorded: %v", err)
	}
	log.append(4, "d")
	largeRecord := strings.Repeat("x", smallSegmentSize)
	log.append(5, largeRecord) // starts a segment after the one that failed
	log.reopen()
	log.expectRecords(1, "a", "b", "c", "d", largeRecord)
}

func TestTruncationOnFullDiskCanBeRetried(t *testing.T) {
	t.Parallel()
	largeRecord := strings.Repeat("x", smallSegmentSize/2)
	log := newTestLog(t)
	log.append(1, "a")
	log.append(2, largeRecord)
	log.append(3, largeRecord)
	// TruncateBack(n) removes the records from n onward, and TruncateFront(n) those up to and including n.
	for _, tc := range []struct {
		name     string
		truncate func() error
		want     []string
	}{
		{"back", func() error { return log.TruncateBack(3) }, []string{"a", largeRecord}},
		{"front", func() error { return log.TruncateFront(2) }, nil},
	} {
		_, last := log.Bounds()
		log.newestStore.nextErr = syscall.ENOSPC
		if err := tc.truncate(); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("truncating the %s on a full disk = %v, want %v", tc.name, err, syscall.ENOSPC)
		}
		if _, lastAfter := log.Bounds(); lastAfter != last {
			t.Fatalf("%s: the log ends at %d after a failed truncation, want %d", tc.name, lastAfter, last)
		}
		if err := tc.truncate(); err != nil {
			t.Fatalf("%s, tried again: %v", tc.name, err)
		}
		log.reopen()
		log.expectRecords(1, tc.want...)
	}
}

// This test fills a real 64 KiB tmpfs.
func TestAppendAndTruncateOnFullDisk(t *testing.T) {
	log := &testLog{t: t, dir: t.TempDir(), newestStore: &memoryNewestStore{}}
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", log.dir).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a tmpfs: %v %s", err, out)
	}
	defer func() {
		_ = log.Close()
		if out, err := exec.Command("umount", log.dir).CombinedOutput(); err != nil {
			t.Errorf("unmounting: %v %s", err, out)
		}
	}()
	log.reopen()
	log.append(1, "a", "b")
	filler, err := os.Create(log.dir + "/foreign")
	if err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	for err == nil {
		_, err = filler.Write(make([]byte, 4096))
	}
	if err := log.Append(3, [][][]byte{{make([]byte, smallSegmentSize)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("appended more than there is room for: %v", err)
	}
	log.append(3, "c")
	log.expectRecords(1, "a", "b", "c")
	log.reopen()
	log.expectRecords(1, "a", "b", "c")
	if err := log.TruncateBack(2); err != nil {
		t.Fatal(err)
	}
	log.reopen()
	log.expectRecords(1, "a")
	log.append(2, "d")
	log.segments[len(log.segments)-1].fileSize = 1 << 20 // too large to preallocate again after truncation
	if err := log.TruncateBack(2); err != nil {
		t.Fatal(err)
	}
	if err := filler.Truncate(0); err != nil {
		t.Fatal(err)
	}
	log.append(2, "e")
	log.reopen()
	log.expectRecords(1, "a", "e")
}

func TestAppendUsesSmallSegmentsIfWholeOneDoesNotFit(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a tmpfs: %v %s", err, out)
	}
	defer func() {
		if out, err := exec.Command("umount", dir).CombinedOutput(); err != nil {
			t.Errorf("unmounting: %v %s", err, out)
		}
	}()
	newest := &memoryNewestStore{}
	record := make([]byte, fallbackSegmentSize/3)
	for index := uint64(1); index <= 5; index++ {
		log, err := Open(dir, newest)
		if err != nil {
			t.Fatalf("Open() before record %d failed: %v", index, err)
		}
		if _, last := log.Bounds(); last != index-1 {
			t.Errorf("last index after a restart = %d, want %d", last, index-1)
		}
		if err := errors.Join(log.Append(index, [][][]byte{{record}}), log.SealAndClose()); err != nil {
			t.Fatalf("appending record %d failed: %v", index, err)
		}
	}
}
