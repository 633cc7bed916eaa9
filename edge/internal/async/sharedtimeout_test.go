package async

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestContextIsReusedDuringFirstTwentiethOfTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 20 * time.Second
		var cache timeoutContextCache
		startedAt := time.Now()
		first := cache.contextWithTimeout(timeout)
		time.Sleep(timeout / 20)
		if cache.contextWithTimeout(timeout) != first {
			t.Error("context not shared within a twentieth of the timeout")
		}
		time.Sleep(time.Nanosecond)
		second := cache.contextWithTimeout(timeout)
		if second == first {
			t.Error("context still shared after a twentieth of the timeout")
		}
		<-first.Done()
		//nolint:errorlint // the cause is not wrapped
		if elapsed := time.Since(startedAt); elapsed != timeout || context.Cause(first) != context.DeadlineExceeded {
			t.Errorf("first context expired after %v: %v", elapsed, context.Cause(first))
		}
		<-second.Done()
	})
}
