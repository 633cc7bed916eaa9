package userinput

import (
	"testing"
	"time"
)

func TestFormatDuration(t *testing.T) {
	for _, want := range []string{"0s", "250ms", "10s", "1m", "10m", "1m30s", "1h", "10h", "1h30m", "1h0m5s"} {
		d, err := time.ParseDuration(want)
		if got := FormatDuration(d); err != nil || got != want {
			t.Errorf("FormatDuration(%v) = %q, want %q (%v)", d, got, want, err)
		}
	}
}

func TestFormatCount(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		n          int
		noun, want string
	}{
		{0, "job", "0 jobs"},
		{1, "function", "1 function"},
		{1, "process", "1 process"},
		{2, "process", "2 processes"},
	} {
		if got := FormatCount(c.n, c.noun); got != c.want {
			t.Errorf("FormatCount(%d, %q) = %q, want %q", c.n, c.noun, got, c.want)
		}
	}
}
