package filewatch

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestAChangeThatIsToldLateIsJudgedByItsOwnTime(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	less, more := map[int]amount{7: {calls: 1}}, map[int]amount{7: {calls: 2}}
	w := witness{looks: []sample{
		{at: at(0), of: less}, {at: at(100), of: less}, {at: at(200), of: more}, {at: at(300), of: more}, {at: at(400), of: more},
	}}
	for changed, want := range map[int64]bool{150: true, 210: true, 250: false, 450: false} {
		if got := between(w.before(at(changed)), sample{of: more}, "").active(); got != want {
			t.Errorf("a change at %d ms is the function's: %t", changed, got)
		}
	}
}

func TestAProcessThatHasJustEndedMayHaveWritten(t *testing.T) {
	w := witness{looks: []sample{{at: time.UnixMilli(0), of: map[int]amount{7: {}}}, {at: time.UnixMilli(100)}}}
	wrote := func(ms int64) bool { return between(w.before(time.UnixMilli(ms)), sample{}, "").active() }
	if !wrote(50) || wrote(150) {
		t.Error("only a change before the end of the process can be its own")
	}
}

func TestAFileThatIsBeingOpenedIsNoChangeYet(t *testing.T) {
	w := newWitness(Options{Processes: func() []int { return []int{math.MaxInt32} }}) // a process of which /proc shows no write
	for content, want := range map[string]bool{"": true, "saved": false} {
		path := filepath.Join(t.TempDir(), "upload.png")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := w.of(path, time.Now(), false).wrote; got != want {
			t.Errorf("a file with %q may be the function's: %t", content, got)
		}
	}
}

func TestLoggingExplainsWrites(t *testing.T) {
	page := int64(os.Getpagesize())
	before := sample{of: map[int]amount{7: {}}, files: map[string]int64{"app.log": page - 10}, output: map[string]int64{"out": 5}}
	after := sample{
		of:    map[int]amount{7: {calls: 130, disks: uint64(page)}},
		files: map[string]int64{"app.log": page + 90, "just-opened": 1 << 20}, output: map[string]int64{"out": 35},
	}
	if got, want := between(before, after, "config.json"), (activity{bytes: 30, printed: 30}); got != want {
		t.Errorf("100 bytes logged to a file and 30 printed: got %+v, want %+v", got, want)
	}
	if got, want := between(before, after, "app.log"), (activity{bytes: 130, pages: page, printed: 30}); got != want {
		t.Errorf("a file's growth must not explain its own change: got %+v, want %+v", got, want)
	}
}
