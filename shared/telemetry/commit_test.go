package telemetry

import (
	"testing"
	"time"
)

func TestCommitTime(t *testing.T) {
	committed := time.Date(2026, 12, 31, 23, 36, 46, 0, time.UTC)
	for _, c := range []struct {
		name, version, timestamp string
		want                     time.Time
	}{
		{"built by make", "5a1969cd-dirty", "20261231233646", committed},
		{"go install before any tag", "v0.0.0-20261231233646-5a1969cd0000", "", committed},
		{"go install after a tag", "v0.1.1-0.20261231233646-5a1969cd0000", "", committed},
		{"go install of a tag", "v0.1.0", "", time.Time{}},
		{"built from a copy of the files", "dev", "", time.Time{}},
	} {
		got, ok := commitTime(c.timestamp, c.version)
		if !got.Equal(c.want) || ok == c.want.IsZero() {
			t.Errorf("%s: commitTime = %v, %t, want %v", c.name, got, ok, c.want)
		}
	}
}
