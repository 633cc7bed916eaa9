package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// Files of obsolete segments are kept as spares and reused for new segments, and their old content is never
// read.
func TestObsoleteSegmentFilesAreReused(t *testing.T) {
	t.Parallel()
	log := newTestLog(t)
	largeRecord := func(i uint64) string { return string(bytes.Repeat([]byte{byte(i)}, smallSegmentSize/2)) }
	countSpares := func() int {
		paths, err := filepath.Glob(filepath.Join(log.dir, "*"+spareSuffix))
		if err != nil {
			t.Fatal(err)
		}
		return len(paths)
	}
	last := uint64(0)
	appendLargeRecords := func(n int) {
		for range n {
			last++
			log.append(last, largeRecord(last))
		}
	}
	wantRecordsFrom := func(first uint64) {
		t.Helper()
		var data []string
		for i := first; i <= last; i++ {
			data = append(data, largeRecord(i))
		}
		log.expectRecords(first, data...)
	}
	appendLargeRecords(8) // one file each
	// Remove records 1 to 6.
	if err := log.TruncateFront(6); err != nil {
		t.Fatal(err)
	}
	if n := countSpares(); n != maxSpares {
		t.Fatalf("%d files are kept of six, want %d", n, maxSpares)
	}
	before, err := os.Stat(log.spares[maxSpares-1].path)
	if err != nil {
		t.Fatal(err)
	}
	appendLargeRecords(1)
	after, err := os.Stat(log.newestFile())
	if err != nil {
		t.Fatal(err)
	}
	if !os.SameFile(before, after) || countSpares() != maxSpares-1 {
		t.Errorf("a new file was made while %d were there", countSpares())
	}
	wantRecordsFrom(7)
	appendLargeRecords(2)
	fullSegmentInfo, err := os.Stat(filepath.Join(log.dir, segmentName(last-1)))
	if err != nil {
		t.Fatal(err)
	}
	if end := log.segments[len(log.segments)-2].endOffset; fullSegmentInfo.Size() != end {
		t.Errorf("a full segment that was used before has %d bytes, of which %d are records", fullSegmentInfo.Size(), end)
	}
	log.append(last+1, "short") // fits into the rest of a reused file
	log.expectRecords(7, largeRecord(7), largeRecord(8), largeRecord(9), largeRecord(10), largeRecord(11), "short")
	log.reopen()
	log.expectRecords(7, largeRecord(7), largeRecord(8), largeRecord(9), largeRecord(10), largeRecord(11), "short")
	if n := countSpares(); n != 0 {
		t.Errorf("%d spare files after a start", n)
	}
	log.append(last+2, "goes on")
	log.reopen()
	log.expectRecords(7, largeRecord(7), largeRecord(8), largeRecord(9), largeRecord(10), largeRecord(11),
		"short", "goes on")
}

// Power fails after a spare file has been renamed to serve as a new segment, but before any record is written
// to it.
func TestReusedFileWithoutRecordsIsIgnored(t *testing.T) {
	t.Parallel()
	largeRecord := string(bytes.Repeat([]byte("x"), smallSegmentSize/2))
	// The log saves the first index of its newest segment outside the segment files, in newestStore. The new
	// segment starts at 4, so 3 means that power failed before that was saved, and 4 that it failed
	// afterwards.
	for _, savedNewestIndex := range []uint64{3, 4} {
		log := newTestLog(t)
		log.append(1, largeRecord)
		log.append(2, largeRecord)
		log.append(3, largeRecord)
		if err := log.TruncateFront(2); err != nil {
			t.Fatal(err)
		}
		log.writeMu.Lock()
		s, err := log.allocSegment(4, smallSegmentSize)
		log.writeMu.Unlock()
		if err != nil || !s.reused {
			t.Fatalf("%v, of a used file: %t", err, s.reused)
		}
		_ = s.file.Close()
		log.newestStore.first = savedNewestIndex
		log.reopen()
		log.expectRecords(3, largeRecord)
		log.append(4, "other")
		log.reopen()
		log.expectRecords(3, largeRecord, "other")
	}
}

// BenchmarkAppend appends one record at a time, including fdatasync, to new and to reused files.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{32 << 10, 220 << 10} {
		for name, reuse := range map[string]bool{"new": false, "used": true} {
			b.Run(fmt.Sprintf("%d KiB/%s", size>>10, name), func(b *testing.B) {
				l, err := Open(filepath.Join(b.TempDir(), "log"), &memoryNewestStore{})
				if err != nil {
					b.Fatal(err)
				}
				defer func() { _ = l.Close() }()
				data := make([]byte, size)
				for i := range data {
					data[i] = byte(rand.Uint32())
				}
				recordsPerFile := uint64(SegmentSize / size)
				index := uint64(0)
				appendOne := func() {
					index++
					// Append takes a list of records, each of which is a list of byte slices to concatenate.
					if err := l.Append(index, [][][]byte{{data}}); err != nil {
						b.Fatal(err)
					}
					if index%recordsPerFile != 0 || index < 3*recordsPerFile {
						return
					}
					b.StopTimer()
					if err := l.TruncateFront(index - 2*recordsPerFile); err != nil {
						b.Fatal(err)
					}
					for ; !reuse && len(l.spares) > 0; l.spares = l.spares[1:] {
						if err := errors.Join(l.spares[0].file.Close(), os.Remove(l.spares[0].path)); err != nil {
							b.Fatal(err)
						}
					}
					b.StartTimer()
				}
				for range 6 * recordsPerFile {
					appendOne()
				}
				b.ResetTimer()
				for range b.N {
					appendOne()
				}
			})
		}
	}
}
