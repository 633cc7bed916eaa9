package async

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutContextIsSharedForFivePercent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const d = 20 * time.Second
		var shared sharedTimeout
		began := time.Now()
		first := shared.contextFor(d)
		time.Sleep(d / 20)
		if shared.contextFor(d) != first {
			t.Error("context not shared within a twentieth of the timeout")
		}
		time.Sleep(time.Nanosecond)
		second := shared.contextFor(d)
		if second == first {
			t.Error("context still shared after a twentieth of the timeout")
		}
		<-first.Done()
		//nolint:errorlint // the cause is not wrapped
		if elapsed := time.Since(began); elapsed != d || context.Cause(first) != context.DeadlineExceeded {
			t.Errorf("first context expired after %v: %v", elapsed, context.Cause(first))
		}
		<-second.Done()
	})
}
