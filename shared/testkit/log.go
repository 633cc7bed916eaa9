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

func (b *tailBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.buf)+len(line) > 2*logTailBytes {
		cut := max(0, len(b.buf)-logTailBytes)
		cut += bytes.IndexByte(b.buf[cut:], '\n') + 1
		b.buf = append(b.buf[:0], b.buf[cut:]...)
	}
	b.buf = append(b.buf, line...)
	return len(line), nil
}

func (b *tailBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.buf)
}
