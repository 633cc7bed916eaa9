package process

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPauseAfterSweepIsProportionalAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quit := make(chan struct{})
		check := func(took, want time.Duration) {
			startedAt := time.Now()
			pauseAfterSweep(quit, took)
			if got := time.Since(startedAt); got != want {
				t.Errorf("pause after a sweep of %v = %v, want %v", took, got, want)
			}
		}
		check(10*time.Millisecond, 190*time.Millisecond)
		check(time.Minute, time.Second)
		close(quit)
		check(time.Minute, 0)
	})
}
