package crashloop_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/crashloop"
)

func TestBackoffDoublesToHalfAMinute(t *testing.T) {
	t.Parallel()
	for failures, seconds := range map[int]time.Duration{0: 0, 1: 1, 2: 2, 5: 16, 6: 30, 500: 30} {
		if got := crashloop.Delay(failures); got != seconds*time.Second {
			t.Errorf("after %d failures: %v, want %v", failures, got, seconds*time.Second)
		}
	}
}

func TestCrashCountResetsAfterTenSecondsOfUptime(t *testing.T) {
	t.Parallel()
	for uptime, want := range map[time.Duration]int{0: 4, 10 * time.Second: 4, 10*time.Second + 1: 1} {
		if got := crashloop.NextCrashCount(3, uptime); got != want {
			t.Errorf("crash count after an uptime of %v = %d, want %d", uptime, got, want)
		}
	}
}
