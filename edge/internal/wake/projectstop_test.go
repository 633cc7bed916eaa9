package wake_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOnlyARefusalEndsPendingRequests(t *testing.T) {
	beginStop := func(stop wire.LocalStop) func(*fixture) {
		return func(fx *fixture) { fx.functions.BeginStop(&stop) }
	}
	for name, c := range map[string]struct {
		change   func(*fixture)
		wantErr  error
		wantWait time.Duration
	}{
		"its step": {
			beginStop(wire.LocalStop{Functions: []string{"fib"}, RefusesCalls: true}), replica.ErrProjectStopping, 0,
		},
		"another function's step": {
			beginStop(wire.LocalStop{Functions: []string{"other"}, RefusesCalls: true}), replica.ErrWaitTimeout, time.Minute,
		},
		"the drain": {beginStop(wire.LocalStop{IsWholeStack: true}), replica.ErrWaitTimeout, time.Minute},
		"a container that is being reconnected": {
			func(fx *fixture) {
				fx.functions.Apply(&wire.FunctionRecord{
					Name:              "fib",
					DesiredReplicas:   1,
					UnreachableReason: "it shares no network with SlimFaas",
				}, &function.Specification{})
			},
			replica.ErrWaitTimeout, time.Minute,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			fx := newFixture(t)
			startedAt := time.Now()
			result := make(chan error)
			go func() {
				_, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, time.Minute)
				result <- err
			}()
			synctest.Wait()
			c.change(fx)
			if err := <-result; !errors.Is(err, c.wantErr) || time.Since(startedAt) != c.wantWait {
				t.Errorf("%s: Acquire = %v after %v, want %v after %v", name, err, time.Since(startedAt), c.wantErr, c.wantWait)
			}
		})
	}
}
