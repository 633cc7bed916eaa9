package wal

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

func TestASegmentThatCouldNotBeBegunIsNotInTheWay(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.append(1, "a")
	b.note.fails = syscall.ENOSPC
	if err := b.Append(2, [][][]byte{{make([]byte, smallSegment)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("appended without a note: %v", err)
	}
	b.append(2, "b", "c") // of another leader, and small enough for the segment before
	b.reopen()
	b.want(1, "a", "b", "c")
	// Earlier releases have left such a file, as the newest one.
	s, err := create(b.dir, 3, smallSegment)
	if err != nil {
		t.Fatal(err)
	}
	b.note.first = 3
	_ = s.file.Close()
	b.reopen()
	b.want(1, "a", "b", "c")

	b.note.fails = syscall.ENOSPC
	if err := b.Append(4, [][][]byte{{make([]byte, smallSegment)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("appended without a note: %v", err)
	}
	b.append(4, "d")
	long := strings.Repeat("x", smallSegment)
	b.append(5, long) // a file behind the one that could not be begun
	b.reopen()
	b.want(1, "a", "b", "c", "d", long)
}

func TestACutThatFindsTheDiskFullCanBeTriedAgain(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", smallSegment/2)
	b := setup(t)
	b.append(1, "a")
	b.append(2, long)
	b.append(3, long)
	for _, cut := range []struct {
		name string
		do   func() error
		left []string
	}{
		{"back", func() error { return b.CutBack(3) }, []string{"a", long}},
		{"front", func() error { return b.CutFront(2) }, nil},
	} {
		_, last := b.Bounds()
		b.note.fails = syscall.ENOSPC
		if err := cut.do(); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("%s: %v", cut.name, err)
		}
		if _, now := b.Bounds(); now != last {
			t.Fatalf("%s: the log ends at %d, not %d, and its files are there", cut.name, now, last)
		}
		if err := cut.do(); err != nil {
			t.Fatalf("%s, tried again: %v", cut.name, err)
		}
		b.reopen()
		b.want(1, cut.left...)
	}
}

// TestOnAFullDisk uses one of some kilobytes.
func TestOnAFullDisk(t *testing.T) {
	b := &bundle{t: t, dir: t.TempDir(), note: &note{}}
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", b.dir).CombinedOutput(); err != nil {
		t.Skipf("this machine mounts no file system of a test: %v %s", err, out)
	}
	defer func() {
		_ = b.Close()
		if out, err := exec.Command("umount", b.dir).CombinedOutput(); err != nil {
			t.Errorf("unmounting: %v %s", err, out)
		}
	}()
	b.reopen()
	b.append(1, "a", "b")
	foreign, err := os.Create(b.dir + "/foreign")
	if err != nil {
		t.Fatal(err)
	}
	defer foreign.Close()
	for err == nil {
		_, err = foreign.Write(make([]byte, 4096))
	}
	if err := b.Append(3, [][][]byte{{make([]byte, smallSegment)}}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("appended more than there is room for: %v", err)
	}
	b.append(3, "c")
	b.want(1, "a", "b", "c")
	b.reopen()
	b.want(1, "a", "b", "c")
	if err := b.CutBack(2); err != nil {
		t.Fatal(err)
	}
	b.reopen()
	b.want(1, "a")
	b.append(2, "d")
	b.segments[len(b.segments)-1].size = 1 << 20 // so the cut cannot reserve the rest of its segment again
	if err := b.CutBack(2); err != nil {
		t.Fatal(err)
	}
	if err := foreign.Truncate(0); err != nil {
		t.Fatal(err)
	}
	b.append(2, "e")
	b.reopen()
	b.want(1, "a", "e")
}
