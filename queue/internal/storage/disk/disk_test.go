package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A Level says how the node restricts itself as its disk fills. LevelFull
// begins halfway between TransferLeadershipPercent and 100, here at 95. A level is only left once
// usage is more than hysteresisPercent below its threshold.
func TestLevelThresholdsAndHysteresis(t *testing.T) {
	t.Parallel()
	limits := Limits{RejectCallsPercent: 85, TransferLeadershipPercent: 90}
	for _, c := range []struct {
		usedPercent   float64
		previousLevel Level
		want          Level
	}{
		{84.9, LevelNormal, LevelNormal}, {85, LevelNormal, LevelRejectCalls}, {83.1, LevelRejectCalls, LevelRejectCalls},
		{82.9, LevelRejectCalls, LevelNormal},
		{90, LevelNormal, LevelTransferLeadership}, {88.5, LevelTransferLeadership, LevelTransferLeadership},
		{87.5, LevelTransferLeadership, LevelRejectCalls}, {95, LevelRejectCalls, LevelFull},
		{93.5, LevelFull, LevelFull},
		{92, LevelFull, LevelTransferLeadership}, {20, LevelFull, LevelNormal}, {100, LevelNormal, LevelFull},
	} {
		if got := limits.thresholdsFor(Space{TotalBytes: gib}).levelFor(c.usedPercent, c.previousLevel); got != c.want {
			t.Errorf("%g %% from %v: %v, want %v", c.usedPercent, c.previousLevel, got, c.want)
		}
	}
}

// The ballast is a file that reserves space, and is released to let essential writes succeed on a full disk.
func TestBallastShrinksWhenDiskFillsAndIsRestored(t *testing.T) {
	t.Parallel()
	space := Space{UsedPercent: 20, TotalBytes: 100 << 20}
	d := &Disk{
		dir: t.TempDir(),
		limits: Limits{
			RejectCallsPercent:        85,
			TransferLeadershipPercent: 90,
			BallastBytes:              1 << 20,
		},
		log:  slog.New(slog.DiscardHandler),
		stat: func(string) (Space, error) { return space, nil },
	}
	ballastFileSize := func() int64 {
		info, err := os.Stat(filepath.Join(d.dir, ballastFile))
		if errors.Is(err, os.ErrNotExist) {
			return 0
		}
		return info.Size()
	}
	for _, step := range []struct {
		usedPercent      float64
		wantBallastBytes int64
	}{{20, 1 << 20}, {86, 1 << 20}, {91, 1 << 19}, {92, 1 << 19}, {86, 1 << 19}, {82.5, 1 << 19}, {50, 1 << 20}} {
		space.UsedPercent = step.usedPercent
		if err := d.Refresh(); err != nil {
			t.Fatal(err)
		}
		if got := ballastFileSize(); got != step.wantBallastBytes || got != d.BallastBytes() {
			t.Fatalf("at %g %%: a ballast of %d bytes on disk, %d known, want %d",
				step.usedPercent, got, d.BallastBytes(), step.wantBallastBytes)
		}
	}
}

func TestWriteRetriesAfterReleasingBallast(t *testing.T) {
	t.Parallel()
	d, err := NewDisk(t.TempDir(), Limits{RejectCallsPercent: 98, TransferLeadershipPercent: 99, BallastBytes: 4096},
		Stat, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if d.BallastBytes() == 0 {
		t.Skip("this machine's disk is too full for a ballast")
	}
	attempts := 0
	diskFullErr := fmt.Errorf("writing: %w", syscall.ENOSPC)
	write := func() error {
		attempts++
		if d.BallastBytes() > 0 {
			return diskFullErr
		}
		return nil
	}
	if err := d.WriteUsingBallast(write); err != nil || attempts != 2 {
		t.Fatalf("WriteUsingBallast() = %v after %d attempts, want nil after 2", err, attempts)
	}
	if err := d.WriteUsingBallast(func() error { return diskFullErr }); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("without a ballast: %v", err)
	}
}

func TestWriteWatchReportsAgeOfOldestWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// A WriteWatch detects stalled writes. It has one slot for each writer, here two.
		w := NewWriteWatch(2)
		release := make(chan struct{})
		go func() { _ = w.Slot(0).TrackWrite(func() error { <-release; return nil }) }()
		time.Sleep(2 * time.Second) // fake time
		go func() { _ = w.Slot(1).TrackWrite(func() error { <-release; return nil }) }()
		time.Sleep(time.Second)
		if got := w.OldestWriteAge(); got != 3*time.Second {
			t.Errorf("OldestWriteAge() = %v, want 3s", got)
		}
		close(release)
		synctest.Wait()
		if got := w.OldestWriteAge(); got != 0 {
			t.Errorf("after the end %v", got)
		}
	})
}

// The identity file records which node and cluster a data directory belongs to.
func TestIdentityRoundTripAndCorruption(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, found, err := ReadIdentity(dir); found || err != nil {
		t.Fatalf("ReadIdentity() of an empty directory: found = %t, error = %v, want false, nil", found, err)
	}
	want := Identity{
		Version:     identityVersion,
		NodeName:    "queue-0",
		DirectoryID: "d",
		ClusterID:   "c",
		Epoch:       7,
		IsRefilling: true,
	}
	if err := WriteIdentity(dir, want); err != nil {
		t.Fatal(err)
	}
	if got, found, err := ReadIdentity(dir); got != want || !found || err != nil {
		t.Fatalf("ReadIdentity() = %+v, %t, %v, want %+v, true, nil", got, found, err, want)
	}
	path := filepath.Join(dir, IdentityFile)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for offset := range len(good) - 1 { // skip the final newline
		bad := append([]byte{}, good...)
		bad[offset] ^= 4
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, _, err := ReadIdentity(dir); !errors.Is(err, ErrInvalidIdentity) && got != want {
			t.Fatalf("byte %d flipped: %+v, %v", offset, got, err)
		}
	}
}

// After a failed write, the page cache may hold data that is not on disk. MarkWriteFailure leaves a marker
// file, which the next EvictPageCacheIfWriteFailed acts on and removes.
func TestPageCacheIsEvictedOnceAfterWriteFailure(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "lost+found"), 0); err != nil { // unreadable, like the real one
		t.Fatal(err)
	}
	for _, step := range []struct{ markFailure, wantDropped bool }{{false, false}, {true, true}, {false, false}} {
		if err := os.MkdirAll(filepath.Join(dir, "log"), 0o700); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, "log", "entries")
		if err := os.WriteFile(path, []byte("written"), 0o600); err != nil {
			t.Fatal(err)
		}
		if step.markFailure {
			if err := errors.Join(MarkWriteFailure(dir), MarkWriteFailure(dir)); err != nil {
				t.Fatal(err)
			}
		}
		if dropped, err := EvictPageCacheIfWriteFailed(dir); dropped != step.wantDropped || err != nil {
			t.Errorf("marked %t: dropped %t, %v", step.markFailure, dropped, err)
		}
		if content, err := os.ReadFile(path); string(content) != "written" {
			t.Errorf("a file has %q now, %v", content, err)
		}
	}
}
