package app

import (
	"bytes"
	"log/slog"
	"testing"
)

func TestConnectionLimitFitsTheOpenFileLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ configuredLimit, maxOpenFiles, want int }{
		{10_000, 1 << 20, 10_000}, {10_000, 15_064, 10_000}, {10_000, 1024, 640}, {10_000, 64, 20}, {0, 256, 0},
	} {
		var log bytes.Buffer
		got := fitConnectionLimit(c.configuredLimit, c.maxOpenFiles, slog.New(slog.NewTextHandler(&log, nil)))
		if got != c.want || (log.Len() > 0) != (got != c.configuredLimit) {
			t.Errorf("%+v: got %d, and logged %q", c, got, log.String())
		}
	}
}
