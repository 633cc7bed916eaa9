package testkit

import (
	"bytes"
	"log/slog"
	"sync"
	"testing"
)

// logTailBytes is roughly how much of the end of a test's log is kept.
const logTailBytes = 64 << 10

// Log returns a logger whose most recent lines are printed if the test fails, which helps to diagnose rare
// failures.
func Log(t testing.TB) *slog.Logger {
	lines := &tailBuffer{}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the end of the log:\n%s", lines)
		}
	})
	return slog.New(slog.NewTextHandler(lines, nil))
}

// tailBuffer is a writer that keeps only the most recent lines.
type tailBuffer struct {
	mu  sync.Mutex
	buf []byte
}

func (w *tailBuffer) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.buf)+len(line) > 2*logTailBytes {
		cut := max(0, len(w.buf)-logTailBytes)
		cut += bytes.IndexByte(w.buf[cut:], '\n') + 1
		w.buf = append(w.buf[:0], w.buf[cut:]...)
	}
	w.buf = append(w.buf, line...)
	return len(line), nil
}

func (w *tailBuffer) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return string(w.buf)
}
