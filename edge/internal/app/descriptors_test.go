package app

import (
	"bytes"
	"log/slog"
	"testing"
)

func TestConnectionLimitFitsTheOpenFileLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ wanted, openFiles, want int }{
		{10_000, 1 << 20, 10_000}, {10_000, 20_064, 10_000}, {10_000, 1024, 480}, {10_000, 64, 16}, {0, 256, 0},
	} {
		var log bytes.Buffer
		got := fitConnectionLimit(c.wanted, c.openFiles, slog.New(slog.NewTextHandler(&log, nil)))
		if got != c.want || (log.Len() > 0) != (got != c.wanted) {
			t.Errorf("%+v: got %d, and logged %q", c, got, log.String())
		}
	}
}
