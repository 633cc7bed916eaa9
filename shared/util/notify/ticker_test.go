package notify_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const ms = time.Millisecond

func TestAlignedDeadlineIsAlignedAndNeverLate(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ now, d, want time.Duration }{
		{0, time.Second, time.Second},
		{300 * ms, time.Second, time.Second},
		{300 * ms, 5 * time.Second, 5 * time.Second},
		{1300 * ms, 5 * time.Second, 6 * time.Second},
		{330 * ms, 100 * ms, 400 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			<-time.After(x.now)
			if got := notify.AlignedDeadline(x.d).Sub(start); got != x.want {
				t.Errorf("at %v, AlignedDeadline(%v) is %v, want %v", x.now, x.d, got, x.want)
			}
		})
	}
}

func TestTickerStaysAlignedWithSlowReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		<-time.After(300 * ms)
		ticker := notify.NewTicker(2 * time.Second)
		expectTick := func(want time.Duration) {
			t.Helper()
			if got := (<-ticker.C).Sub(start); got != want {
				t.Errorf("a tick at %v, want %v", got, want)
			}
		}
		expectTick(2 * time.Second)
		<-time.After(6500 * ms)
		expectTick(4 * time.Second)
		expectTick(10 * time.Second)
		ticker.Stop()
		select {
		case <-ticker.C:
			t.Error("a tick after Stop")
		case <-time.After(time.Minute):
		}
	})
}
