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

func TestRequestsWaitThirtySecondsAfterAManualStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.functions.Apply(&wire.FunctionRecord{
			Name:            "fib",
			Version:         &wire.Version{Epoch: 1, Seq: 100},
			StoppedBy:       "fib",
			StoppedAtUnixMs: time.Now().UnixMilli(),
		}, &function.Specification{})
		expectFailure := func(when string, want error, minWait, maxWait time.Duration) {
			t.Helper()
			start := time.Now()
			_, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, 25*time.Second)
			if waited := time.Since(start); !errors.Is(err, want) || waited < minWait || waited > maxWait {
				t.Errorf("Acquire() %s = %v after %v, want %v after %v to %v", when, err, waited, want, minWait, maxWait)
			}
		}
		expectFailure("right after the stop", replica.ErrWaitTimeout, 25*time.Second, 25*time.Second)
		expectFailure("25 s after the stop", replica.ErrStopped, 5*time.Second, 6*time.Second)
		expectFailure("later", replica.ErrStopped, 500*time.Millisecond, 600*time.Millisecond)
		fx.fn.NoteOperatorWake(time.Now())
		expectFailure("after an operator's wake", replica.ErrWaitTimeout, 25*time.Second, 25*time.Second)
		expectFailure("if that wake has no effect", replica.ErrStopped, 5*time.Second, 6*time.Second)
	})
}

func TestRequestRightAfterAManualStartIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.functions.Apply(&wire.FunctionRecord{
			Name:            "fib",
			Version:         &wire.Version{Epoch: 1, Seq: 1},
			StoppedBy:       "fib",
			StoppedAtUnixMs: time.Now().Add(-time.Hour).UnixMilli(),
		}, &function.Specification{})
		if _, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, 0); !errors.Is(err, replica.ErrStopped) {
			t.Errorf("Acquire() without a wait = %v, want %v", err, replica.ErrStopped)
		}
		go func() {
			time.Sleep(400 * time.Millisecond)
			fx.applyRecord(1, 1)
			time.Sleep(5 * time.Second)
			fx.applyRecord(1, 1, &wire.Replica{Name: "r", Host: "10.0.0.1", Ports: []uint32{80}, State: ready})
		}()
		lease, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, time.Minute)
		if err != nil {
			t.Fatalf("Acquire() = %v, want a lease", err)
		}
		lease.End()
	})
}
