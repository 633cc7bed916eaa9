package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// memoryNewestStore is an in-memory NewestSegmentStore.
type memoryNewestStore struct {
	first   uint64
	nextErr error // if set, the next Store fails with it
}

func (n *memoryNewestStore) Load() (uint64, error) { return n.first, nil }
func (n *memoryNewestStore) Store(first uint64) error {
	if err := n.nextErr; err != nil {
		n.nextErr = nil
		return err
	}
	n.first = first
	return nil
}

// testLog is a Log with small segments that a test can reopen.
type testLog struct {
	t           *testing.T
	dir         string
	newestStore *memoryNewestStore
	*Log
}

const smallSegment = 4 << 10

func newTestLog(t *testing.T) *testLog {
	t.Helper()
	b := &testLog{t: t, dir: filepath.Join(t.TempDir(), "log"), newestStore: &memoryNewestStore{}}
	b.reopen()
	t.Cleanup(func() {
		if b.Log != nil {
			_ = b.Close()
		}
	})
	return b
}

func (l *testLog) reopen() {
	l.t.Helper()
	if err := l.tryReopen(); err != nil {
		l.t.Fatal(err)
	}
}

func (l *testLog) tryReopen() (err error) {
	l.t.Helper()
	if l.Log != nil {
		if err := l.Close(); err != nil {
			l.t.Fatal(err)
		}
	}
	l.Log, err = open(l.dir, l.newestStore, smallSegment)
	return err
}

func (l *testLog) append(first uint64, data ...string) {
	l.t.Helper()
	var records [][][]byte
	for _, d := range data {
		records = append(records, [][]byte{[]byte(d[:len(d)/2]), []byte(d[len(d)/2:])})
	}
	if err := l.Append(first, records); err != nil {
		l.t.Fatal(err)
	}
}

// wantRecords checks that the log holds exactly data, starting at index first.
func (l *testLog) wantRecords(first uint64, data ...string) {
	l.t.Helper()
	gotFirst, gotLast := l.Bounds()
	if len(data) == 0 {
		if gotFirst != 0 || gotLast != 0 {
			l.t.Fatalf("bounds %d to %d, want an empty log", gotFirst, gotLast)
		}
		return
	}
	if gotFirst != first || gotLast != first+uint64(len(data))-1 {
		l.t.Fatalf("bounds %d to %d, want %d to %d", gotFirst, gotLast, first, first+uint64(len(data))-1)
	}
	for i, d := range data {
		got, err := l.Read(first + uint64(i))
		if err != nil || string(got) != d {
			l.t.Fatalf("record %d: %q %v, want %q", first+uint64(i), got, err, d)
		}
	}
	for _, outside := range []uint64{first - 1, gotLast + 1} {
		if _, err := l.Read(outside); !errors.Is(err, ErrNotFound) {
			l.t.Fatalf("record %d outside: %v", outside, err)
		}
	}
}

// newestFile returns the path of the newest segment.
func (l *testLog) newestFile() string {
	paths, _ := filepath.Glob(filepath.Join(l.dir, "*.log"))
	slices.Sort(paths)
	return paths[len(paths)-1]
}

// editFile modifies a file without going through the log.
func (l *testLog) editFile(path string, f func(content []byte)) {
	l.t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		l.t.Fatal(err)
	}
	f(content)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		l.t.Fatal(err)
	}
}

func TestRecordsSurviveReopen(t *testing.T) {
	t.Parallel()
	b := newTestLog(t)
	b.wantRecords(0)
	b.append(7, "a", "", "ccc")
	b.append(10, "d")
	b.wantRecords(7, "a", "", "ccc", "d")
	b.reopen()
	b.wantRecords(7, "a", "", "ccc", "d")
	if err := b.Append(12, [][][]byte{{{1}}}); err == nil {
		t.Error("an append that leaves a gap succeeded")
	}
	b.append(11, "e")
	b.reopen()
	b.wantRecords(7, "a", "", "ccc", "d", "e")
}

func TestTornAppendIsDiscarded(t *testing.T) {
	t.Parallel()
	b := newTestLog(t)
	b.append(1, "first")
	b.append(2, "second", "third", "fourth")
	// Simulate a power failure during the append: its third record reached the disk, but its second did not.
	b.editFile(b.newestFile(), func(c []byte) { c[bytes.Index(c, []byte("third"))] = 0 })
	b.reopen()
	b.wantRecords(1, "first", "second")
	b.append(3, "THIRD")
	b.reopen()
	b.wantRecords(1, "first", "second", "THIRD") // "fourth" must not reappear, although its index and offset fit
}

// Power fails during an append of about 40 KB, leaving an arbitrary subset of its sectors on disk. All
// earlier records must survive, along with the append's records up to the first incomplete one, and the log
// must accept new appends.
func TestAppendTornAtAnySector(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	for name, reused := range map[string]bool{"new file": false, "reused file": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testTornAppend(t, reused)
		})
	}
}

func testTornAppend(t *testing.T, reused bool) {
	const sector, segmentSize = 512, 256 << 10
	b := newTestLog(t)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	var err error
	if b.Log, err = open(b.dir, b.newestStore, segmentSize); err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(10, 10))
	first := uint64(1) // index
	if reused {
		for i := range uint64(200) { // separate appends, which would look like corruption after a torn one
			b.append(1+i, string(bytes.Repeat([]byte{byte(i)}, 1000)))
		}
		if err := b.TruncateFront(200); err != nil {
			t.Fatal(err)
		}
		first = 201
	}
	randomRecords := func(n int) (all []string) {
		for range n {
			data := make([]byte, random.IntN(2000))
			for i := range data {
				data[i] = byte(random.Uint32())
			}
			all = append(all, string(data))
		}
		return all
	}
	read := func() []byte {
		content, err := os.ReadFile(b.newestFile())
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	early, late := randomRecords(5), randomRecords(40)
	b.append(first, early...)
	before := read()
	b.append(first+5, late...)
	after := read()
	end := b.segments[0].endOffset
	if reused != b.segments[0].reused {
		t.Fatalf("used: %t, want %t", b.segments[0].reused, reused)
	}
	if len(before) != len(after) {
		t.Fatalf("the file grew from %d to %d bytes, so it was not preallocated", len(before), len(after))
	}
	from, last := 0, 0 // sectors that the append changed
	for i := range len(after) / sector {
		if !bytes.Equal(before[i*sector:(i+1)*sector], after[i*sector:(i+1)*sector]) {
			if from == 0 {
				from = i
			}
			last = i
		}
	}
	cases := 0
	checkTorn := func(what string, written func(i int) bool) {
		t.Helper()
		cases++
		torn := bytes.Clone(before)
		for i := from; i <= last; i++ {
			if written(i) {
				copy(torn[i*sector:(i+1)*sector], after[i*sector:])
			}
		}
		b.editFile(b.newestFile(), func(c []byte) { copy(c, torn) })
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		if b.Log, err = open(b.dir, b.newestStore, segmentSize); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		_, lastIndex := b.Bounds()
		kept := int(lastIndex-first) + 1 - len(early)
		if kept < 0 || kept > len(late) || (kept == len(late)) != bytes.Equal(torn[:end], after[:end]) {
			t.Fatalf("%s: the log ends at %d", what, lastIndex)
		}
		all := slices.Concat(early, late[:kept])
		b.wantRecords(first, all...)
		b.append(first+uint64(len(all)), "goes on")
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		if b.Log, err = open(b.dir, b.newestStore, segmentSize); err != nil {
			t.Fatalf("%s, gone on: %v", what, err)
		}
		b.wantRecords(first, append(slices.Clone(all), "goes on")...)
	}
	for i := from; i <= last+1; i++ {
		checkTorn(fmt.Sprintf("the first %d sectors", i-from), func(j int) bool { return j < i })
		checkTorn(fmt.Sprintf("all but sector %d", i-from), func(j int) bool { return j != i })
		checkTorn(fmt.Sprintf("sector %d only", i-from), func(j int) bool { return j == i })
	}
	for n := range 50 {
		checkTorn(fmt.Sprintf("some, %d", n), func(int) bool { return random.IntN(2) == 0 })
	}
	if cases < 200 {
		t.Errorf("%d cases", cases)
	}
}

func TestCorruptionOtherThanTornWriteFailsOpen(t *testing.T) {
	t.Parallel()
	long := string(bytes.Repeat([]byte("x"), smallSegment/2))
	for name, damage := range map[string]func(b *testLog){
		"record of an append that was complete": func(b *testLog) {
			b.editFile(b.newestFile(), func(c []byte) { c[bytes.Index(c, []byte("early"))] ^= 1 })
		},
		"zeros over a record": func(b *testLog) {
			b.editFile(b.newestFile(), func(c []byte) { clear(c[segmentHeaderSize : segmentHeaderSize+recordHeaderSize+8]) })
		},
		"older segment": func(b *testLog) {
			b.append(3, long, long)
			b.editFile(filepath.Join(b.dir, segmentName(1)), func(c []byte) { c[bytes.Index(c, []byte("late"))] ^= 1 })
		},
		"file of zeros": func(b *testLog) {
			b.editFile(b.newestFile(), func(c []byte) { clear(c) })
		},
		"empty file": func(b *testLog) {
			if err := os.Truncate(b.newestFile(), 0); err != nil {
				b.t.Fatal(err)
			}
		},
		"header": func(b *testLog) {
			b.editFile(b.newestFile(), func(c []byte) { c[9] ^= 1 })
		},
		"segment in the middle": func(b *testLog) {
			b.append(3, long)
			b.append(4, long)
			b.append(5, long)
			if err := os.Remove(filepath.Join(b.dir, segmentName(4))); err != nil {
				b.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newTestLog(t)
			b.append(1, "early")
			b.append(2, "late")
			damage(b)
			if err := b.tryReopen(); !errors.Is(err, ErrDamaged) {
				t.Errorf("opened with %v", err)
			}
		})
	}
}

func TestReadDetectsFlippedBit(t *testing.T) {
	t.Parallel()
	b := newTestLog(t)
	b.append(1, "right")
	b.editFile(b.newestFile(), func(c []byte) { c[bytes.Index(c, []byte("right"))] ^= 1 })
	if data, err := b.Read(1); !errors.Is(err, ErrDamaged) {
		t.Errorf("read %q, %v", data, err)
	}
}

func TestMissingSegmentIsDetected(t *testing.T) {
	t.Parallel()
	long := string(bytes.Repeat([]byte("x"), smallSegment/2))
	b := newTestLog(t)
	b.append(1, long)
	b.append(2, long)
	if err := os.Remove(b.newestFile()); err != nil {
		t.Fatal(err)
	}
	if err := b.tryReopen(); !errors.Is(err, ErrMissing) {
		t.Errorf("opened without its newest segment: %v", err)
	}
	if err := os.RemoveAll(b.dir); err != nil {
		t.Fatal(err)
	}
	if err := b.tryReopen(); !errors.Is(err, ErrMissing) {
		t.Errorf("opened without any segment: %v", err)
	}
	c := newTestLog(t)
	c.append(1, "a")
	c.newestStore.first = 0
	if err := c.tryReopen(); !errors.Is(err, ErrMissing) {
		t.Errorf("opened without a recorded newest segment: %v", err)
	}
}

func TestEmptyNewestSegmentIsIgnored(t *testing.T) {
	t.Parallel()
	b := newTestLog(t)
	b.append(1, "a")
	for _, content := range [][]byte{nil, make([]byte, smallSegment)} {
		if err := os.WriteFile(filepath.Join(b.dir, segmentName(2)), content, 0o600); err != nil {
			t.Fatal(err)
		}
		b.reopen()
		b.wantRecords(1, "a")
	}
	s, err := createSegment(b.dir, 2, smallSegment) // a header but no records
	if err != nil {
		t.Fatal(err)
	}
	b.newestStore.first = 2
	_ = s.file.Close()
	b.reopen()
	b.wantRecords(1, "a")
	b.reopen()
	b.append(2, "b")
	b.wantRecords(1, "a", "b")
}

func TestFailedAppendLeavesNoRecords(t *testing.T) {
	t.Parallel()
	b := newTestLog(t)
	b.append(1, "a")
	s := b.segments[0]
	writable := s.file
	readOnly, err := os.Open(s.path)
	if err != nil {
		t.Fatal(err)
	}
	s.file = readOnly
	if err := b.Append(2, [][][]byte{{[]byte("b")}}); err == nil {
		t.Fatal("appended to a read-only file")
	}
	s.file = writable
	_ = readOnly.Close()
	if b.writeErr == nil { // an error other than a full disk is fatal
		t.Error("the log was not marked as failed")
	}
	b.writeErr = nil // continue as if the error had been recoverable
	b.append(2, "B")
	b.reopen()
	b.wantRecords(1, "a", "B")
	if err := os.Chmod(b.dir, 0o500); err != nil {
		t.Fatal(err)
	}
	big := [][][]byte{{make([]byte, smallSegment)}}
	// Root ignores permissions, so also block the name with a directory.
	if err := os.Mkdir(filepath.Join(b.dir, segmentName(3)), 0o700); err == nil {
		defer func() { _ = os.Remove(filepath.Join(b.dir, segmentName(3))) }()
	}
	if err := b.Append(3, big); err == nil {
		t.Fatal("a segment was made where there is a directory")
	}
	if err := errors.Join(os.Chmod(b.dir, 0o700), os.RemoveAll(filepath.Join(b.dir, segmentName(3)))); err != nil {
		t.Fatal(err)
	}
	if err := b.Append(3, big); err != nil {
		t.Errorf("retrying the segment creation: %v", err)
	}
}

func TestLogRejectsAppendsAfterFailedWrite(t *testing.T) {
	t.Parallel()
	b := newTestLog(t)
	b.append(1, "a")
	_ = b.segments[0].file.Close() // every write to it fails
	if err := b.Append(2, [][][]byte{{[]byte("b")}}); err == nil {
		t.Fatal("appended to a closed file")
	}
	if err := b.Append(2, [][][]byte{{[]byte("b")}}); !errors.Is(err, ErrFailed) {
		t.Errorf("appended after a failure: %v", err)
	}
	b.Log = nil
	b.reopen()
	b.wantRecords(1, "a")
}

// After random appends, truncations and reopens, the log must hold the same records as a slice.
func TestRandomOperationsMatchModel(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 0))
			b := newTestLog(t)
			model, first := []string{}, uint64(1)
			for range 150 {
				switch op := r.IntN(10); {
				case op < 6:
					if len(model) == 0 {
						first += r.Uint64N(5)
					}
					var add []string
					for range 1 + r.IntN(5) {
						add = append(add, string(bytes.Repeat([]byte{byte(r.Uint32())}, r.IntN(1500))))
					}
					b.append(first+uint64(len(model)), add...)
					model = append(model, add...)
				case op == 6 && len(model) > 0:
					n := r.IntN(len(model) + 1)
					if err := b.TruncateBack(first + uint64(len(model)-n)); err != nil {
						t.Fatal(err)
					}
					model = model[:len(model)-n]
				case op == 7 && len(model) > 0:
					n := r.IntN(len(model) + 1)
					if err := b.TruncateFront(first + uint64(n) - 1); err != nil {
						t.Fatal(err)
					}
					model, first = model[n:], first+uint64(n)
				case op == 8:
					before, _ := b.Bounds()
					b.reopen()
					after, _ := b.Bounds()
					if after > before { // reopening must not lose records at the front
						t.Fatalf("begins at %d, was %d", after, before)
					}
					if len(model) > 0 { // truncated records in a remaining file may have reappeared
						if err := b.TruncateFront(first - 1); err != nil {
							t.Fatal(err)
						}
					} else if after != 0 {
						if err := b.TruncateFront(first); err != nil {
							t.Fatal(err)
						}
					}
				}
				b.wantRecords(first, model...)
			}
		})
	}
}

// FuzzOpen checks that for any segment content, Open either fails or returns a log whose records are all
// readable.
func FuzzOpen(f *testing.F) {
	salt := [8]byte{1}
	header := make([]byte, segmentHeaderSize)
	copy(header, magic[:])
	binary.LittleEndian.PutUint64(header[8:], 1)
	f.Add(header)
	f.Add(appendRecord(slices.Clone(header), 1, segmentHeaderSize, salt, [][]byte{[]byte("abc")}))
	f.Fuzz(func(t *testing.T, content []byte) {
		b := &testLog{t: t, dir: filepath.Join(t.TempDir(), "log"), newestStore: &memoryNewestStore{first: 1}}
		if err := os.Mkdir(b.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(b.dir, segmentName(1)), content, 0o600); err != nil {
			t.Fatal(err)
		}
		if b.tryReopen() != nil {
			return
		}
		defer b.Close()
		first, last := b.Bounds()
		for i := first; i != 0 && i <= last; i++ {
			if _, err := b.Read(i); err != nil {
				t.Fatal(err)
			}
		}
	})
}
