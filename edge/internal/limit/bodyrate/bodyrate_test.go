package bodyrate

import (
	"testing"
	"time"
)

func TestDeadlineEnforcesIdleTimeoutAndMinimumRate(t *testing.T) {
	t.Parallel()
	const idleTimeout = 30 * time.Second
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		elapsed      time.Duration
		bytesRead    int64
		wantDeadline time.Duration // relative to start
	}{
		{0, 0, 30 * time.Second},
		{20 * time.Second, 1 << 20, 50 * time.Second},                           // fast: the idle timeout applies
		{20 * time.Second, 20, 30 * time.Second},                                // 1 B/s: only the grace period
		{29 * time.Second, 1000 * MinBytesPerSecond, 59 * time.Second},          // far ahead of the rate
		{100 * time.Second, 80 * MinBytesPerSecond, 110 * time.Second},          // 80 s of data plus grace period
		{200 * time.Second, 160 * MinBytesPerSecond, 190 * time.Second},         // too slow already
		{24 * time.Hour, 86400 * MinBytesPerSecond, 24*time.Hour + idleTimeout}, // exactly the rate, for a day
		{24 * time.Hour, 10_000 * 86400, 24*time.Hour + idleTimeout},            // 10 KB a second
	} {
		if got := Deadline(start, start.Add(c.elapsed), c.bytesRead, idleTimeout).Sub(start); got != c.wantDeadline {
			t.Errorf("%d bytes in %v: deadline after %v, want %v", c.bytesRead, c.elapsed, got, c.wantDeadline)
		}
	}
}
