package testkit_test

import (
	"context"
	"errors"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestPercentile(t *testing.T) {
	samples := []int{40, 10, 30, 20}
	for p, want := range map[int]int{0: 10, 25: 10, 50: 20, 51: 30, 100: 40} {
		if got := testkit.Percentile(samples, p); got != want {
			t.Errorf("Percentile(%d) = %d, want %d", p, got, want)
		}
	}
	if got := testkit.Percentile([]int(nil), 50); got != 0 {
		t.Errorf("Percentile of no samples = %d, want 0", got)
	}
}

func TestCPUTimeReportsMissingProcess(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	testkit.Eventually(t, time.Minute, "this process has used CPU time", func() bool {
		used, err := testkit.CPUTime(os.Getpid())
		return err == nil && used > 0
	})
	if used, err := testkit.CPUTime(os.Getpid(), -1); err == nil || used == 0 {
		t.Errorf("CPUTime = %v, %v; want this process's time and an error", used, err)
	}
}

func TestPollReturnsLastErrorAtTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, failure := time.Now(), errors.New("not ready")
		err := testkit.Poll(context.Background(), time.Second, 300*time.Millisecond, func() error { return failure })
		if !errors.Is(err, failure) || time.Since(start) != time.Second {
			t.Errorf("Poll returned %v after %v, want %v after 1s", err, time.Since(start), failure)
		}
	})
}
