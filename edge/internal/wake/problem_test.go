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

// applyWhilePending publishes a record while a request is pending. It returns how long the request went on waiting,
// and its error.
func applyWhilePending(t *testing.T, record *wire.FunctionRecord) (time.Duration, error) {
	t.Helper()
	fx := newFixture(t)
	result := make(chan error)
	go func() {
		_, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, time.Minute)
		result <- err
	}()
	synctest.Wait()
	appliedAt := time.Now()
	record.Name = "fib"
	record.Version = &wire.Version{Epoch: 1, Seq: fx.recordSeq + 1}
	fx.functions.Apply(record, &function.Specification{})
	err := <-result
	return time.Since(appliedAt), err
}

// While a replica is wanted, the problem may be a step of a deployment, and requests keep waiting.
func TestProblemEndsPendingRequestsOnceNoReplicaIsWanted(t *testing.T) {
	for wanted, wantErr := range map[int32]error{0: replica.ErrInvalidConfig, 1: replica.ErrWaitTimeout} {
		synctest.Test(t, func(t *testing.T) {
			waited, err := applyWhilePending(t, &wire.FunctionRecord{
				DesiredReplicas: wanted,
				Problems:        []string{"its project directory no longer exists"},
			})
			if !errors.Is(err, wantErr) {
				t.Errorf("with %d wanted, Acquire = %v, want %v", wanted, err, wantErr)
			}
			if wanted == 0 && waited > 0 {
				t.Errorf("the request waited %v after the problem was known, want 0", waited)
			}
		})
	}
}

// A local program that calls a stopping function would otherwise be held, and killed before it has saved its state.
func TestPendingRequestsEndWhenTheFunctionLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waited, err := applyWhilePending(t, &wire.FunctionRecord{
			DesiredReplicas:   1,
			UnreachableReason: "its project is stopping",
			IsLeaving:         true,
		})
		if !errors.Is(err, replica.ErrUnreachable) || waited > 0 {
			t.Errorf("Acquire = %v after %v, want %v at once", err, waited, replica.ErrUnreachable)
		}
	})
}

func TestPendingRequestsWaitForAContainerThatIsReconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := applyWhilePending(t, &wire.FunctionRecord{
			DesiredReplicas:   1,
			UnreachableReason: "it shares no network with SlimFaas",
		})
		if !errors.Is(err, replica.ErrWaitTimeout) {
			t.Errorf("Acquire = %v, want %v", err, replica.ErrWaitTimeout)
		}
	})
}
