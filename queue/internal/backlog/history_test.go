package backlog

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
)

const (
	startMs = 1_800_000_000_000
	dayMs   = 86_400_000
)

func TestPeaks(t *testing.T) {
	t.Parallel()
	var h History
	h.Record(map[string]uint64{"a": 9}, startMs)
	h.Record(map[string]uint64{"a": 4, "b": 2}, startMs+1000)
	h.Record(map[string]uint64{"b": 2}, startMs+25_000)
	for name, want := range map[string][]uint64{
		"a": {0, 9, 4, 4, 0}, "b": {0, 2, 2, 2, 2}, "": {0, 9, 6, 6, 2}, "unknown": {0, 0, 0, 0, 0},
	} {
		peaks, sinceMs := h.Peaks(name, stats.Hour, startMs+30_000)
		if got := peaks[355:]; !slices.Equal(got, want) || sinceMs != startMs {
			t.Errorf("%q: %v since %d, want %v", name, got, sinceMs, want)
		}
	}
}

func TestOnlyWhatStillShowsIsKept(t *testing.T) {
	t.Parallel()
	var h History
	h.Record(map[string]uint64{"gone": 1}, startMs)
	const endMs = startMs + 8*dayMs
	for nowMs := int64(startMs); nowMs <= endMs; nowMs += 10_000 {
		h.Record(map[string]uint64{"stuck": 3, "busy": uint64(nowMs % 7)}, nowMs)
	}
	if busy := h.byFunction["busy"]; len(busy[stats.Hour]) > 361 || len(busy[stats.Week]) > 1009 {
		t.Errorf("%d and %d points are kept", len(busy[stats.Hour]), len(busy[stats.Week]))
	}
	if h.byFunction["gone"] != nil {
		t.Error("a function that has had no backlog for a week is kept")
	}
	if peaks, _ := h.Peaks("stuck", stats.Week, endMs); slices.Min(peaks) != 3 {
		t.Errorf("a backlog that is older than the range: %v", peaks)
	}
}

func TestClockSetBack(t *testing.T) {
	t.Parallel()
	var h History
	h.Record(map[string]uint64{"a": 5}, startMs+dayMs)
	h.Record(map[string]uint64{"a": 5}, startMs)
	if peaks, _ := h.Peaks("a", stats.Hour, startMs); peaks[359] != 5 {
		t.Errorf("the current backlog is %d, want 5", peaks[359])
	}
}
