package upstream

import (
	"testing"
	"time"
)

func TestNormalClosesAreLimited(t *testing.T) {
	t.Parallel()
	limiter := newCloseLimiter()
	now := time.Now()
	for _, step := range []struct {
		pause time.Duration
		want  int
	}{{0, 1000}, {0, 0}, {10 * time.Millisecond, 1}, {time.Second, 100}, {time.Hour, 1000}} {
		now = now.Add(step.pause)
		got := 0
		for range 5000 {
			if limiter.AllowN(now, 1) {
				got++
			}
		}
		if got != step.want {
			t.Errorf("normal closes after a pause of %v = %d, want %d", step.pause, got, step.want)
		}
	}
}
