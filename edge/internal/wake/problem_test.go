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

// While a replica is wanted, the problem may be a step of a deployment, and requests keep waiting.
func TestProblemEndsPendingRequestsOnceNoReplicaIsWanted(t *testing.T) {
	for wanted, wantErr := range map[int32]error{0: replica.ErrInvalidConfig, 1: replica.ErrWaitTimeout} {
		synctest.Test(t, func(t *testing.T) {
			fx := newFixture(t)
			result := make(chan error)
			go func() {
				_, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, time.Minute)
				result <- err
			}()
			synctest.Wait()
			startedAt := time.Now()
			fx.functions.Apply(&wire.FunctionRecord{
				Name:            "fib",
				Version:         &wire.Version{Epoch: 1, Seq: fx.recordSeq + 1},
				DesiredReplicas: wanted,
				Problems:        []string{"its project directory no longer exists"},
			}, &function.Specification{})
			if err := <-result; !errors.Is(err, wantErr) {
				t.Errorf("with %d wanted, Acquire = %v, want %v", wanted, err, wantErr)
			}
			if waited := time.Since(startedAt); wanted == 0 && waited > 0 {
				t.Errorf("the request waited %v after the problem was known, want 0", waited)
			}
		})
	}
}
