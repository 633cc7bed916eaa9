package wake_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	pending  = wire.ReplicaState_REPLICA_STATE_PENDING
	starting = wire.ReplicaState_REPLICA_STATE_STARTING
	ready    = wire.ReplicaState_REPLICA_STATE_READY
	draining = wire.ReplicaState_REPLICA_STATE_DRAINING
)

// fixture is a running Waker for the function "fib", with a fake bus that records the wakes, which are the
// messages that ask the scalers to start the function.
type fixture struct {
	functions   *replica.Set
	fn          *replica.Function
	loadTracker *loadreport.Tracker
	waker       *wake.Waker
	recordSeq   uint64

	mu          sync.Mutex
	startedAt   time.Time
	wakeOffsets []time.Duration // when each wake was published, relative to startedAt
	publishErr  error           // returned by Publish
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureWithDialer(t, new(socket.Dialer).DialContext)
}

func newFixtureWithDialer(
	t *testing.T, dial func(ctx context.Context, network, address string) (net.Conn, error),
) *fixture {
	t.Helper()
	fx := &fixture{loadTracker: loadreport.NewTracker(), startedAt: time.Now()}
	fx.functions = replica.NewSet(fx.loadTracker)
	fx.waker = wake.New(wake.Options{
		EdgeName:              "edge-0",
		Epoch:                 fx.functions.Epoch,
		MaxPendingPerFunction: 5,
		MaxPendingTotal:       8,
		Dial:                  dial,
		Publish: func(m *wire.Wake) error {
			fx.mu.Lock()
			defer fx.mu.Unlock()
			if len(m.Functions) != 1 || m.Edge != "edge-0" {
				t.Errorf("published wake = %v, want one for one function, from edge-0", m)
			}
			fx.wakeOffsets = append(fx.wakeOffsets, time.Since(fx.startedAt))
			return fx.publishErr
		},
	})
	fx.functions.OnAvailable = fx.waker.RetryPending
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); fx.waker.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	fx.applyRecord(1, 0)
	fx.fn, _ = fx.functions.Get("fib")
	return fx
}

// applyRecord publishes a new function table record for "fib". epoch identifies the leading scaler, and
// desiredReplicas is the replica count that this scaler has asked for.
func (fx *fixture) applyRecord(epoch uint64, desiredReplicas int32, replicas ...*wire.Replica) {
	fx.recordSeq++
	fx.functions.Apply(&wire.FunctionRecord{
		Name:            "fib",
		Version:         &wire.Version{Epoch: epoch, Seq: fx.recordSeq},
		DesiredReplicas: desiredReplicas,
		Replicas:        replicas,
	}, &function.Specification{NumberParallelRequestPerPod: 2})
}

// takeWakeTimes returns when the wakes since the last call were published, in milliseconds after startedAt.
func (fx *fixture) takeWakeTimes() []int64 {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	var ms []int64
	for _, d := range fx.wakeOffsets {
		ms = append(ms, d.Milliseconds())
	}
	fx.wakeOffsets = nil
	return ms
}

func (fx *fixture) setPublishError(err error) {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.publishErr = err
}

// newReplica returns the function table entry of the nth replica of "fib".
func newReplica(n int, state wire.ReplicaState) *wire.Replica {
	return &wire.Replica{
		Name:     fmt.Sprint("fn-fib-", n),
		Instance: "a",
		Host:     "10.0.0.1",
		Ports:    []uint32{uint32(8000 + n)},
		State:    state,
	}
}

type acquireResult struct {
	lease     *replica.Lease
	waitTimes replica.WaitTimes
	err       error
	elapsed   time.Duration
}

// acquireAsync calls Acquire in the background.
func (fx *fixture) acquireAsync(ctx context.Context, timeout time.Duration) <-chan acquireResult {
	c := make(chan acquireResult, 1)
	startedAt := time.Now()
	go func() {
		lease, waitTimes, err := fx.waker.Acquire(ctx, fx.fn, quota.Caller{}, timeout)
		c <- acquireResult{lease, waitTimes, err, time.Since(startedAt)}
	}()
	return c
}

// runWithFakeClock runs f as a subtest with a new fixture and synctest's fake clock.
func runWithFakeClock(t *testing.T, name string, f func(t *testing.T, fx *fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			fx := newFixture(t)
			synctest.Wait()
			f(t, fx)
		})
	})
}

func TestWaking(t *testing.T) {
	t.Parallel()
	runWithFakeClock(t, "a warm call does not wait", func(t *testing.T, fx *fixture) {
		fx.applyRecord(1, 1, newReplica(1, ready))
		res := <-fx.acquireAsync(t.Context(), time.Second)
		if res.err != nil {
			t.Errorf("Acquire() with a ready replica: %v", res.err)
		}
		if res.waitTimes != (replica.WaitTimes{}) {
			t.Errorf("wait times of Acquire() = %+v, want all zero", res.waitTimes)
		}
		if times := fx.takeWakeTimes(); len(times) != 0 {
			t.Errorf("wakes at %v ms, want none", times)
		}
	})
	runWithFakeClock(t, "pending requests share one wake, repeated with backoff until the scaler scales up",
		func(t *testing.T, fx *fixture) {
			var calls []<-chan acquireResult
			for range 3 {
				calls = append(calls, fx.acquireAsync(t.Context(), time.Minute))
				synctest.Wait() // so that they queue in this order
			}
			time.Sleep(3500 * time.Millisecond)
			want := []int64{0, 50, 150, 350, 750, 1550, 2550}
			if times := fx.takeWakeTimes(); fmt.Sprint(times) != fmt.Sprint(want) {
				t.Errorf("wakes at %v ms, want %v", times, want)
			}
			fx.applyRecord(1, 1, newReplica(1, pending))
			time.Sleep(5 * time.Second)
			if times := fx.takeWakeTimes(); len(times) != 0 {
				t.Errorf("still waking a function that is wanted: %v", times)
			}
			fx.applyRecord(1, 1, newReplica(1, starting)) // without a probe, only the orchestrator decides
			time.Sleep(2 * time.Second)
			fx.applyRecord(1, 1, newReplica(1, ready))
			first := <-calls[0]
			if first.err != nil {
				t.Fatal(first.err)
			}
			if w := first.waitTimes; w.Wake != 3500*time.Millisecond || w.Start < 4900*time.Millisecond ||
				w.Probe != 2*time.Second {
				t.Errorf("wait times = %+v, want Wake 3.5s, Start at least 4.9s and Probe 2s", w)
			}
			const wantTiming = "wake;dur=3500.0, start;dur=5000.0, probe;dur=2000.0"
			if got := first.waitTimes.ServerTiming(); got != wantTiming {
				t.Errorf("ServerTiming() = %q, want %q", got, wantTiming)
			}
			first.lease.MarkResponded()
			first.lease.End()
			for _, c := range calls[1:] {
				(<-c).lease.End()
			}
			if n := fx.loadTracker.ActiveCount(); n != 0 {
				t.Errorf("ActiveCount() after all calls ended = %d, want 0", n)
			}
		})
	runWithFakeClock(t, "a scale-up by a former leading scaler does not stop the wakes", func(t *testing.T, fx *fixture) {
		fx.applyRecord(1, 1)
		fx.functions.Apply(&wire.FunctionRecord{Name: "other", Version: &wire.Version{Epoch: 2, Seq: 1}},
			&function.Specification{})
		fx.startedAt = time.Now()
		c := fx.acquireAsync(t.Context(), 200*time.Millisecond)
		res := <-c
		if !errors.Is(res.err, replica.ErrWaitTimeout) {
			t.Errorf("Acquire() = %v, want ErrWaitTimeout", res.err)
		}
		if res.elapsed != 200*time.Millisecond {
			t.Errorf("Acquire() returned after %v, want 200ms", res.elapsed)
		}
		if times := fx.takeWakeTimes(); fmt.Sprint(times) != "[0 50 150]" {
			t.Errorf("wakes at %v ms, want [0 50 150]", times)
		}
	})
	runWithFakeClock(t, "failed publishes are retried without backoff", func(t *testing.T, fx *fixture) {
		fx.setPublishError(errors.New("away"))
		ctx, cancel := context.WithCancel(t.Context())
		c := fx.acquireAsync(ctx, time.Minute)
		time.Sleep(1010 * time.Millisecond)
		if n := len(fx.takeWakeTimes()); n != 21 {
			t.Errorf("%d attempts in a second", n)
		}
		fx.setPublishError(nil)
		time.Sleep(300 * time.Millisecond)
		if n := len(fx.takeWakeTimes()); n == 0 || n > 4 {
			t.Errorf("%d wakes after the bus is back", n)
		}
		cancel()
		if res := <-c; !errors.Is(res.err, context.Canceled) {
			t.Errorf("Acquire() after its caller left = %v, want context.Canceled", res.err)
		}
		fx.takeWakeTimes()
		time.Sleep(5 * time.Second)
		if times := fx.takeWakeTimes(); len(times) != 0 {
			t.Errorf("wakes without a pending request: %v", times)
		}
	})
	runWithFakeClock(t, "a crash loop fails Acquire but not AcquireDespiteCrashLoop", func(t *testing.T, fx *fixture) {
		first := fx.acquireAsync(t.Context(), time.Minute)
		despiteCrashLoopErr := make(chan error, 1)
		go func() {
			_, _, err := fx.waker.AcquireDespiteCrashLoop(t.Context(), fx.fn, quota.Caller{}, time.Minute)
			despiteCrashLoopErr <- err
		}()
		for crashCount := range 4 {
			r := newReplica(1, pending)
			r.Detail = fmt.Sprint("exit status 1; crash ", crashCount)
			r.Cause = "Crashed"
			r.CrashCount = uint32(crashCount)
			fx.applyRecord(1, 1, r)
			time.Sleep(time.Second)
		}
		if res := <-first; !errors.Is(res.err, replica.ErrCrashLoop) || res.elapsed < 30*time.Second ||
			res.elapsed > 31*time.Second {
			t.Errorf("pending Acquire: %+v", res)
		}
		if res := <-fx.acquireAsync(t.Context(), time.Minute); !errors.Is(res.err, replica.ErrCrashLoop) || res.elapsed != 0 {
			t.Errorf("later Acquire: %+v", res)
		}
		if err := <-despiteCrashLoopErr; !errors.Is(err, replica.ErrWaitTimeout) || time.Since(fx.startedAt) != time.Minute {
			t.Errorf("AcquireDespiteCrashLoop: %v after %v", err, time.Since(fx.startedAt))
		}
	})
	runWithFakeClock(t, "a call wakes a draining function and proceeds when the drain is canceled",
		func(t *testing.T, fx *fixture) {
			fx.applyRecord(1, 1, newReplica(1, ready))
			fx.applyRecord(1, 1, newReplica(1, draining)) // although the desired replica count is still 1
			fx.startedAt = time.Now()
			c := fx.acquireAsync(t.Context(), time.Minute)
			time.Sleep(60 * time.Millisecond)
			if times := fx.takeWakeTimes(); fmt.Sprint(times) != "[0 50]" {
				t.Errorf("wakes at %v ms, want [0 50]", times)
			}
			fx.applyRecord(1, 1, newReplica(1, ready))
			res := <-c
			if res.err != nil {
				t.Errorf("Acquire() after the drain was canceled: %v", res.err)
			}
			if res.elapsed != 60*time.Millisecond {
				t.Errorf("Acquire() returned after %v, want 60ms", res.elapsed)
			}
		})
	runWithFakeClock(t, "a replica announced ahead of the function table releases pending requests",
		func(t *testing.T, fx *fixture) {
			c := fx.acquireAsync(t.Context(), time.Minute)
			time.Sleep(20 * time.Millisecond)
			fx.functions.AddHint(&wire.ReplicaHint{Function: "fib", Replica: newReplica(1, ready)})
			res := <-c
			if res.err != nil {
				t.Fatalf("Acquire() after the replica was announced: %v", res.err)
			}
			if want := "10.0.0.1:8001"; res.lease.Address != want {
				t.Errorf("address of the lease = %q, want %q", res.lease.Address, want)
			}
			time.Sleep(31 * time.Second)
			if res := <-fx.acquireAsync(t.Context(), time.Second); !errors.Is(res.err, replica.ErrWaitTimeout) {
				t.Errorf("a hint is used after 30 s without a record: %+v", res)
			}
		})
	runWithFakeClock(t, "requests are served in order within the warm-up limit", func(t *testing.T, fx *fixture) {
		order := make(chan int, 5)
		release := make(chan struct{})
		for i := range 5 {
			go func() {
				lease, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, time.Minute)
				if err != nil {
					t.Error(err)
					return
				}
				order <- i
				<-release
				lease.MarkResponded()
				lease.End()
			}()
			synctest.Wait()
		}
		if n := fx.fn.Load().Pending(); n != 5 {
			t.Errorf("Pending() = %d, want 5", n)
		}
		fx.applyRecord(1, 1, newReplica(1, ready)) // the new replica is limited to two open calls
		for i := range 5 {
			synctest.Wait()
			if open := i + len(order); open > 5 || len(order) > 2 {
				t.Errorf("%d at one time", len(order))
			}
			// Two requests are released at a time, so the two of a pair (i and i^1) may swap places.
			if n := <-order; n != i && n != i^1 {
				t.Errorf("position %d went to request %d", i, n)
			}
			release <- struct{}{}
		}
	})
	runWithFakeClock(t, "requests over the per-function or total limit are rejected immediately",
		func(t *testing.T, fx *fixture) {
			ctx, cancel := context.WithCancel(t.Context())
			var calls []<-chan acquireResult
			for range 5 {
				calls = append(calls, fx.acquireAsync(ctx, time.Minute))
			}
			synctest.Wait()
			if res := <-fx.acquireAsync(ctx, time.Minute); !errors.Is(res.err, replica.ErrTooManyPending) || res.elapsed != 0 {
				t.Errorf("the sixth: %+v", res)
			}
			fx.functions.Apply(&wire.FunctionRecord{Name: "other", Version: &wire.Version{Epoch: 1, Seq: 1}},
				&function.Specification{})
			other, _ := fx.functions.Get("other")
			for i := range 4 {
				c := make(chan error, 1)
				go func() {
					_, _, err := fx.waker.Acquire(ctx, other, quota.Caller{}, time.Minute)
					c <- err
				}()
				synctest.Wait()
				select {
				case err := <-c:
					if i < 3 {
						t.Errorf("Acquire() %d for the other function = %v, want it to stay pending", i, err)
					} else if !errors.Is(err, replica.ErrTooManyPending) {
						t.Errorf("Acquire() over the total limit = %v, want ErrTooManyPending", err)
					}
				default:
					if i == 3 {
						t.Error("nine requests are pending with a limit of eight")
					}
				}
			}
			cancel()
			for _, c := range calls {
				<-c
			}
			synctest.Wait()
			if n := fx.loadTracker.ActiveCount(); n != 0 {
				t.Errorf("ActiveCount() after all callers left = %d, want 0", n)
			}
		})
	runWithFakeClock(t, "deleting the function fails its pending requests", func(t *testing.T, fx *fixture) {
		c := fx.acquireAsync(t.Context(), time.Minute)
		synctest.Wait()
		fx.functions.Apply(&wire.FunctionRecord{Name: "fib", Version: &wire.Version{Epoch: 1, Seq: 99}, Deleted: true}, nil)
		res := <-c
		if !errors.Is(res.err, replica.ErrFunctionRemoved) {
			t.Errorf("Acquire() = %v, want ErrFunctionRemoved", res.err)
		}
		if res.elapsed != 0 {
			t.Errorf("Acquire() returned after %v, want at once", res.elapsed)
		}
	})
	runWithFakeClock(t, "explicit wakes are merged, end after thirty seconds, and keep a function awake",
		func(t *testing.T, fx *fixture) {
			for range 10 {
				fx.waker.Wake(fx.fn)
			}
			time.Sleep(100 * time.Millisecond)
			if times := fx.takeWakeTimes(); fmt.Sprint(times) != "[0 50]" {
				t.Errorf("wakes at %v", times)
			}
			time.Sleep(time.Minute)
			times := fx.takeWakeTimes()
			if n := len(times); n < 30 || times[n-1] > 30_100 {
				t.Errorf("%d wakes, the last at %v ms", n, times[n-1])
			}
			fx.applyRecord(1, 1, newReplica(1, ready))
			for range 5 {
				fx.waker.Wake(fx.fn)
			}
			if n := len(fx.takeWakeTimes()); n != 1 {
				t.Errorf("%d wakes of a function that is awake", n)
			}
		})
}

func TestAwaitReportedReady(t *testing.T) {
	t.Parallel()
	runWithFakeClock(t, "returns at the first poll after a replica is ready", func(t *testing.T, fx *fixture) {
		time.AfterFunc(120*time.Millisecond, func() { fx.applyRecord(1, 1, newReplica(1, ready)) })
		err := fx.waker.AwaitReportedReady(t.Context(), fx.fn, quota.Caller{}, time.Second)
		if elapsed := time.Since(fx.startedAt); err != nil || elapsed != 150*time.Millisecond {
			t.Errorf("got %v after %v, want nil after 150ms", err, elapsed)
		}
		if times := fx.takeWakeTimes(); fmt.Sprint(times) != "[0 50]" {
			t.Errorf("wakes at %v", times)
		}
	})
	runWithFakeClock(t, "fails at the first poll after the timeout", func(t *testing.T, fx *fixture) {
		err := fx.waker.AwaitReportedReady(t.Context(), fx.fn, quota.Caller{}, 990*time.Millisecond)
		if elapsed := time.Since(fx.startedAt); !errors.Is(err, replica.ErrWaitTimeout) || elapsed != time.Second {
			t.Errorf("got %v after %v, want ErrWaitTimeout after 1s", err, elapsed)
		}
	})
}

func TestConcurrentAcquireWhileReplicaStateChanges(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	stop := make(chan struct{})
	var tableUpdater sync.WaitGroup
	tableUpdater.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				fx.applyRecord(1, 1, newReplica(1, ready))
				return
			default:
			}
			fx.applyRecord(1, 1, newReplica(1, []wire.ReplicaState{ready, draining, starting, pending}[i%4]))
		}
	})
	var callers sync.WaitGroup
	for range 5 {
		callers.Go(func() {
			for range 300 {
				lease, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, testkit.Deadline)
				if err != nil {
					t.Error(err)
					return
				}
				lease.MarkResponded()
				lease.End()
			}
		})
	}
	callers.Wait()
	close(stop)
	tableUpdater.Wait()
	if n := fx.loadTracker.ActiveCount(); n != 0 {
		t.Errorf("ActiveCount() after all calls ended = %d, want 0", n)
	}
}
