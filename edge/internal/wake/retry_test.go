package wake_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestFunctionStaysAwakeUntilExpectedRetry(t *testing.T) {
	t.Parallel()
	const retryAfter = 20 * time.Second
	for _, idleSeconds := range []int{0, 5, 300} {
		synctest.Test(t, func(t *testing.T) {
			fx := newFixture(t)
			fx.functions.Apply(&wire.FunctionRecord{
				Name:            "fib",
				Version:         &wire.Version{Epoch: 1, Seq: 2},
				DesiredReplicas: 1,
				Replicas:        []*wire.Replica{newReplica(1, ready)},
			}, &function.Specification{TimeoutSecondBeforeSetReplicasMin: idleSeconds})
			fx.waker.ExpectRetry(fx.fn, retryAfter)
			time.Sleep(time.Minute)
			wakes, idleTimeout := fx.takeWakeTimes(), time.Duration(idleSeconds)*time.Second
			if idleTimeout > retryAfter {
				if len(wakes) > 0 {
					t.Errorf("wakes at %v ms, although the idle timeout is long enough", wakes)
				}
				return
			}
			var sleepsAt time.Duration
			if len(wakes) > 0 {
				sleepsAt = time.Duration(wakes[len(wakes)-1])*time.Millisecond + idleTimeout
			}
			if sleepsAt <= retryAfter || sleepsAt > retryAfter+3*time.Second {
				t.Errorf("with an idle timeout of %v it sleeps after %v; wakes at %v ms", idleTimeout, sleepsAt, wakes)
			}
		})
	}
}
