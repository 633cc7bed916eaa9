package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestCheckRoomNamesMissingSpace(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	for _, c := range []struct {
		space     Space
		copyBytes int64
		want      string
	}{
		{Space{FreeBytes: 116 * mib, TotalBytes: gib}, 100 * mib, "<nil>"},
		{Space{FreeBytes: 100 * mib, TotalBytes: gib}, 100 * mib, "it needs 116 MiB, so free at least 16 MiB more"},
		{Space{FreeBytes: 2 * mib, TotalBytes: gib}, mib, "<nil>"},
		{Space{FreeBytes: 0, TotalBytes: gib}, 1, "it needs 1 MiB, so free at least 1 MiB more"},
		{Space{FreeBytes: 0, TotalBytes: gib}, 0, "<nil>"},
		{Space{}, gib, "<nil>"},
	} {
		if got := fmt.Sprint(c.space.CheckRoom(c.copyBytes)); !strings.HasSuffix(got, c.want) {
			t.Errorf("CheckRoom(%d) with %+v = %s, want %s", c.copyBytes, c.space, got, c.want)
		}
	}
}

func TestReclaimEndsRejectionWithoutHysteresis(t *testing.T) {
	t.Parallel()
	space := Space{TotalBytes: gib}
	d, err := NewDisk(t.TempDir(), Limits{RejectCallsPercent: 85, TransferLeadershipPercent: 90},
		func(string) (Space, error) { return space, nil }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		usedPercent float64
		refresh     func() error
		want        Level
	}{
		{96, d.Refresh, LevelFull},
		{94, d.RefreshAfterReclaim, LevelFull},
		{85.1, d.RefreshAfterReclaim, LevelRejectCalls},
		{84.9, d.Refresh, LevelRejectCalls},
		{84.9, d.RefreshAfterReclaim, LevelNormal},
		{84.9, d.Refresh, LevelNormal},
	} {
		space.UsedPercent = step.usedPercent
		if err := step.refresh(); err != nil {
			t.Fatal(err)
		}
		if got := d.Level(); got != step.want {
			t.Errorf("step %d: level at %g %% = %v, want %v", i, step.usedPercent, got, step.want)
		}
	}
}

func TestFlappingLevelIsLoggedOnceAMinuteAndEndsOnTheTruth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		space := Space{TotalBytes: gib}
		d, err := NewDisk(t.TempDir(), Limits{RejectCallsPercent: 85, TransferLeadershipPercent: 90},
			func(string) (Space, error) { return space, nil }, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		for second := range 90 {
			space.UsedPercent = 86
			if second < 30 && second%2 == 1 {
				space.UsedPercent = 50
			}
			if err := d.Refresh(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		if len(lines) != 3 {
			t.Fatalf("log has %d lines, want 3:\n%s", len(lines), log.String())
		}
		if want := " disk_level=refusing"; !strings.Contains(lines[2], want) {
			t.Errorf("last line = %q, want it to contain %q", lines[2], want)
		}
	})
}

func TestOnlyLinesAboutFullDisksAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := LimitFullDiskLines(slog.New(slog.NewTextHandler(&out, nil)))
		causes := map[string]error{
			"local":  fmt.Errorf("writing: %w", syscall.ENOSPC),
			"remote": errors.New("this node's disk is full"),
			"other":  syscall.EIO,
		}
		for range 130 {
			for message, err := range causes {
				log.With("node", "a").Warn(message, "err", err) //nolint:sloglint // the message is what is limited
			}
			time.Sleep(time.Second)
		}
		for message, want := range map[string]int{"local": 3, "remote": 3, "other": 130} {
			if got := strings.Count(out.String(), "msg="+message); got != want {
				t.Errorf("%d lines about the %s error in 130 s, want %d", got, message, want)
			}
		}
	})
}
