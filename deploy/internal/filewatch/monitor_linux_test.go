package filewatch

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestDelayedEventIsClassifiedByChangeTime(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	less, more := map[int]ioCounters{7: {written: 1}}, map[int]ioCounters{7: {written: 2}}
	w := writeMonitor{samples: []sample{
		{at: at(0), counters: less}, {at: at(100), counters: less}, {at: at(200), counters: more},
		{at: at(300), counters: more}, {at: at(400), counters: more},
	}}
	for changed, want := range map[int64]bool{150: true, 210: true, 250: false, 450: false} {
		if got := activityBetween(w.sampleBefore(at(changed)), sample{counters: more}, "").isActive(); got != want {
			t.Errorf("change at %d ms: attributed to the application = %t", changed, got)
		}
	}
}

func TestJustExitedProcessCountsAsWriter(t *testing.T) {
	w := writeMonitor{
		samples: []sample{{at: time.UnixMilli(0), counters: map[int]ioCounters{7: {}}}, {at: time.UnixMilli(100)}},
	}
	wrote := func(ms int64) bool {
		return activityBetween(w.sampleBefore(time.UnixMilli(ms)), sample{}, "").isActive()
	}
	if !wrote(50) || wrote(150) {
		t.Error("only a change before the process exited may be attributed to it")
	}
}

func TestTruncatedFileIsNotYetAUserChange(t *testing.T) {
	w := newWriteMonitor(Options{Processes: func() []int { return []int{math.MaxInt32} }}) // a pid without any writes
	for content, want := range map[string]bool{"": true, "saved": false} {
		path := filepath.Join(t.TempDir(), "upload.png")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := w.evidenceFor(path, time.Now(), false).wrote; got != want {
			t.Errorf("a file with %q may be the function's: %t", content, got)
		}
	}
}

func TestLoggingExplainsWrites(t *testing.T) {
	page := int64(os.Getpagesize())
	before := sample{
		counters: map[int]ioCounters{7: {}}, files: map[string]int64{"app.log": page - 10},
		output: map[string]int64{"out": 5},
	}
	after := sample{
		counters: map[int]ioCounters{7: {written: 130, dirtied: uint64(page)}},
		files:    map[string]int64{"app.log": page + 90, "just-opened": 1 << 20}, output: map[string]int64{"out": 35},
	}
	if got, want := activityBetween(before, after, "config.json"), (activity{bytes: 30, printed: 30}); got != want {
		t.Errorf("100 bytes logged to a file and 30 printed: got %+v, want %+v", got, want)
	}
	if got, want := activityBetween(before, after,
		"app.log"), (activity{bytes: 130, pages: page, printed: 30}); got != want {
		t.Errorf("a file's growth must not explain its own change: got %+v, want %+v", got, want)
	}
}
