package wake_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/wake"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	pending  = wire.ReplicaState_REPLICA_STATE_PENDING
	starting = wire.ReplicaState_REPLICA_STATE_STARTING
	ready    = wire.ReplicaState_REPLICA_STATE_READY
	draining = wire.ReplicaState_REPLICA_STATE_DRAINING
)

// fixture is a running Waker for the function "fib", with a fake bus that records the wakes.
type fixture struct {
	set     *replica.Set
	fn      *replica.Function
	tracker *load.Tracker
	waker   *wake.Waker
	seq     uint64

	mu         sync.Mutex
	start      time.Time
	wakes      []time.Duration // when each wake was published
	publishErr error           // returned by Publish
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureWithDialer(t, nil)
}

func newFixtureWithDialer(
	t *testing.T, dial func(ctx context.Context, network, address string) (net.Conn, error),
) *fixture {
	t.Helper()
	fx := &fixture{tracker: load.NewTracker(), start: time.Now()}
	fx.set = replica.NewSet(fx.tracker)
	fx.waker = wake.New(wake.Options{
		Name: "edge-0", Epoch: fx.set.Epoch, MaxPerFunction: 5, MaxTotal: 8, Dial: dial,
		Publish: func(m *wire.Wake) error {
			fx.mu.Lock()
			defer fx.mu.Unlock()
			if len(m.Functions) != 1 || m.Edge != "edge-0" {
				t.Errorf("wake %v", m)
			}
			fx.wakes = append(fx.wakes, time.Since(fx.start))
			return fx.publishErr
		},
	})
	fx.set.OnAvailable = fx.waker.Recheck
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); fx.waker.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	fx.apply(1, 0)
	fx.fn, _ = fx.set.Get("fib")
	return fx
}

func (fx *fixture) apply(epoch uint64, wanted int32, replicas ...*wire.Replica) {
	fx.seq++
	fx.set.Apply(&wire.FunctionRecord{
		Name: "fib", Version: &wire.Version{Epoch: epoch, Seq: fx.seq}, Wanted: wanted, Replicas: replicas,
	}, &function.Specification{NumberParallelRequestPerPod: 2})
}

// takeWakeTimes returns when the wakes since the last call were published, in milliseconds after start.
func (fx *fixture) takeWakeTimes() []int64 {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	var ms []int64
	for _, d := range fx.wakes {
		ms = append(ms, d.Milliseconds())
	}
	fx.wakes = nil
	return ms
}

func (fx *fixture) setPublishError(err error) {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.publishErr = err
}

func newReplica(n int, state wire.ReplicaState) *wire.Replica {
	return &wire.Replica{
		Name: fmt.Sprint("fn-fib-", n), Instance: "a", Host: "10.0.0.1", Ports: []uint32{uint32(8000 + n)}, State: state,
	}
}

type acquireResult struct {
	lease   *replica.Lease
	waited  replica.WaitTimes
	err     error
	elapsed time.Duration
}

// acquireAsync calls Acquire in the background.
func (fx *fixture) acquireAsync(ctx context.Context, timeout time.Duration) <-chan acquireResult {
	c := make(chan acquireResult, 1)
	since := time.Now()
	go func() {
		lease, waited, err := fx.waker.Acquire(ctx, fx.fn, quota.Caller{}, timeout)
		c <- acquireResult{lease, waited, err, time.Since(since)}
	}()
	return c
}

// runInBubble runs f as a subtest with a new fixture and synctest's fake clock.
func runInBubble(t *testing.T, name string, f func(t *testing.T, fx *fixture)) {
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
	runInBubble(t, "a warm call does not wait", func(t *testing.T, fx *fixture) {
		fx.apply(1, 1, newReplica(1, ready))
		res := <-fx.acquireAsync(t.Context(), time.Second)
		if res.err != nil || res.waited != (replica.WaitTimes{}) || len(fx.takeWakeTimes()) != 0 {
			t.Errorf("%+v", res)
		}
	})
	runInBubble(t, "pending requests share one wake, repeated with backoff until replicas are wanted",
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
			fx.apply(1, 1, newReplica(1, pending))
			time.Sleep(5 * time.Second)
			if times := fx.takeWakeTimes(); len(times) != 0 {
				t.Errorf("still waking a function that is wanted: %v", times)
			}
			fx.apply(1, 1, newReplica(1, starting)) // without a probe, only the orchestrator decides
			time.Sleep(2 * time.Second)
			fx.apply(1, 1, newReplica(1, ready))
			first := <-calls[0]
			if first.err != nil {
				t.Fatal(first.err)
			}
			if w := first.waited; w.Wake != 3500*time.Millisecond || w.Start < 4900*time.Millisecond ||
				w.Probe != 2*time.Second {
				t.Errorf("waited %+v", w)
			}
			if s := first.waited.ServerTiming(); s != "wake;dur=3500.0, start;dur=5000.0, probe;dur=2000.0" {
				t.Error(s)
			}
			first.lease.MarkResponded()
			first.lease.End()
			for _, c := range calls[1:] {
				(<-c).lease.End()
			}
			if n := fx.tracker.Open(); n != 0 {
				t.Errorf("%d open", n)
			}
		})
	runInBubble(t, "a record from an older epoch does not stop the wakes", func(t *testing.T, fx *fixture) {
		fx.apply(1, 1)
		fx.set.Apply(&wire.FunctionRecord{Name: "other", Version: &wire.Version{Epoch: 2, Seq: 1}}, &function.Specification{})
		fx.start = time.Now()
		c := fx.acquireAsync(t.Context(), 200*time.Millisecond)
		if res := <-c; !errors.Is(res.err, replica.ErrWaitTimeout) || res.elapsed != 200*time.Millisecond {
			t.Errorf("%+v", res)
		}
		if times := fx.takeWakeTimes(); fmt.Sprint(times) != "[0 50 150]" {
			t.Errorf("wakes at %v", times)
		}
	})
	runInBubble(t, "failed publishes are retried without backoff", func(t *testing.T, fx *fixture) {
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
			t.Errorf("%+v", res)
		}
		fx.takeWakeTimes()
		time.Sleep(5 * time.Second)
		if times := fx.takeWakeTimes(); len(times) != 0 {
			t.Errorf("wakes without a pending request: %v", times)
		}
	})
	runInBubble(t, "a crash loop fails Acquire but not AcquireDespiteCrashLoop", func(t *testing.T, fx *fixture) {
		first := fx.acquireAsync(t.Context(), time.Minute)
		persistent := make(chan error, 1)
		go func() {
			_, _, err := fx.waker.AcquireDespiteCrashLoop(t.Context(), fx.fn, quota.Caller{}, time.Minute)
			persistent <- err
		}()
		for times := range 4 {
			r := newReplica(1, pending)
			r.Detail = fmt.Sprint("exit status 1; crash ", times)
			fx.apply(1, 1, r)
			time.Sleep(time.Second)
		}
		if res := <-first; !errors.Is(res.err, replica.ErrCrashLoop) || res.elapsed < 30*time.Second ||
			res.elapsed > 31*time.Second {
			t.Errorf("pending Acquire: %+v", res)
		}
		if res := <-fx.acquireAsync(t.Context(), time.Minute); !errors.Is(res.err, replica.ErrCrashLoop) || res.elapsed != 0 {
			t.Errorf("later Acquire: %+v", res)
		}
		if err := <-persistent; !errors.Is(err, replica.ErrWaitTimeout) || time.Since(fx.start) != time.Minute {
			t.Errorf("AcquireDespiteCrashLoop: %v after %v", err, time.Since(fx.start))
		}
	})
	runInBubble(t, "a call wakes a draining function and proceeds when the drain is canceled",
		func(t *testing.T, fx *fixture) {
			fx.apply(1, 1, newReplica(1, ready))
			fx.apply(1, 1, newReplica(1, draining)) // although the record still wants one replica
			fx.start = time.Now()
			c := fx.acquireAsync(t.Context(), time.Minute)
			time.Sleep(60 * time.Millisecond)
			if times := fx.takeWakeTimes(); fmt.Sprint(times) != "[0 50]" {
				t.Errorf("wakes at %v", times)
			}
			fx.apply(1, 1, newReplica(1, ready))
			if res := <-c; res.err != nil || res.elapsed != 60*time.Millisecond {
				t.Errorf("%+v", res)
			}
		})
	runInBubble(t, "a hint releases pending requests without a record", func(t *testing.T, fx *fixture) {
		c := fx.acquireAsync(t.Context(), time.Minute)
		time.Sleep(20 * time.Millisecond)
		fx.set.AddHint(&wire.ReplicaHint{Function: "fib", Replica: newReplica(1, ready)})
		if res := <-c; res.err != nil || res.lease.Address != "10.0.0.1:8001" {
			t.Errorf("%+v", res)
		}
		time.Sleep(31 * time.Second)
		if res := <-fx.acquireAsync(t.Context(), time.Second); !errors.Is(res.err, replica.ErrWaitTimeout) {
			t.Errorf("a hint is used after 30 s without a record: %+v", res)
		}
	})
	runInBubble(t, "requests are served in order within the warm-up limit", func(t *testing.T, fx *fixture) {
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
		if fx.fn.Load().Pending() != 5 {
			t.Errorf("%d pending", fx.fn.Load().Pending())
		}
		fx.apply(1, 1, newReplica(1, ready)) // two at a time
		for i := range 5 {
			synctest.Wait()
			if open := i + len(order); open > 5 || len(order) > 2 {
				t.Errorf("%d at one time", len(order))
			}
			if n := <-order; n != i && n != i^1 {
				t.Errorf("position %d went to request %d", i, n)
			}
			release <- struct{}{}
		}
	})
	runInBubble(t, "requests over the per-function or total limit are rejected immediately",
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
			fx.set.Apply(&wire.FunctionRecord{Name: "other", Version: &wire.Version{Epoch: 1, Seq: 1}},
				&function.Specification{})
			other, _ := fx.set.Get("other")
			for i := range 4 {
				c := make(chan error, 1)
				go func() {
					_, _, err := fx.waker.Acquire(ctx, other, quota.Caller{}, time.Minute)
					c <- err
				}()
				synctest.Wait()
				select {
				case err := <-c:
					if i < 3 || !errors.Is(err, replica.ErrTooManyPending) {
						t.Errorf("%d: %v", i, err)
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
			if n := fx.tracker.Open(); n != 0 {
				t.Errorf("%d open", n)
			}
		})
	runInBubble(t, "deleting the function fails its pending requests", func(t *testing.T, fx *fixture) {
		c := fx.acquireAsync(t.Context(), time.Minute)
		synctest.Wait()
		fx.set.Apply(&wire.FunctionRecord{Name: "fib", Version: &wire.Version{Epoch: 1, Seq: 99}, Deleted: true}, nil)
		if res := <-c; !errors.Is(res.err, replica.ErrGone) || res.elapsed != 0 {
			t.Errorf("%+v", res)
		}
	})
	runInBubble(t, "explicit wakes are merged, end after thirty seconds, and keep a function awake",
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
			fx.apply(1, 1, newReplica(1, ready))
			for range 5 {
				fx.waker.Wake(fx.fn)
			}
			if n := len(fx.takeWakeTimes()); n != 1 {
				t.Errorf("%d wakes of a function that is awake", n)
			}
		})
}

// startingReplicaAt returns a starting replica with the given address and probe.
func startingReplicaAt(t *testing.T, address string, probe *wire.Probe) *wire.Replica {
	t.Helper()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	n, _ := strconv.Atoi(port)
	r := newReplica(1, starting)
	r.Host, r.Ports, r.Probe = host, []uint32{uint32(n)}, probe
	return r
}

func TestEdgeProbesReleasePendingRequests(t *testing.T) {
	t.Parallel()
	t.Run("http: the first 2xx or 3xx releases the request", func(t *testing.T) {
		t.Parallel()
		fx := newFixture(t)
		var probes atomic.Int32
		start := time.Now()
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health" {
				t.Errorf("asked %s", r.URL.Path)
			}
			switch probes.Add(1) {
			case 1:
				w.WriteHeader(http.StatusServiceUnavailable)
			case 2, 3:
				<-r.Context().Done() // with two probes open, no third starts until one times out
			default:
				// Check by time, because the server sees a probe end later than the edge does.
				if took := time.Since(start); took < time.Second {
					t.Errorf("a third probe came after %v, while two were open", took)
				}
				w.WriteHeader(http.StatusEarlyHints)
				http.Redirect(w, r, "http://elsewhere.invalid/", http.StatusFound)
			}
		}))
		defer srv.Close()
		c := fx.acquireAsync(t.Context(), 10*time.Second)
		fx.apply(1, 1, startingReplicaAt(t, srv.Listener.Addr().String(), &wire.Probe{
			Kind: wire.ProbeKind_PROBE_KIND_HTTP, Path: "/health",
		}))
		res := <-c
		if res.err != nil {
			t.Fatal(res.err)
		}
		if probes.Load() < 4 {
			t.Errorf("%d probes", probes.Load())
		}
		res.lease.End()
	})
	t.Run("http: a missing path is probed with backoff and found soon after it appears", func(t *testing.T) {
		t.Parallel()
		fx := newFixture(t)
		var probes atomic.Int32
		const pathDelay = 800 * time.Millisecond
		start := time.Now()
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			probes.Add(1)
			if time.Since(start) < pathDelay {
				http.NotFound(w, r)
			}
		}))
		defer srv.Close()
		c := fx.acquireAsync(t.Context(), 10*time.Second)
		fx.apply(1, 1, startingReplicaAt(t, srv.Listener.Addr().String(), &wire.Probe{
			Kind: wire.ProbeKind_PROBE_KIND_HTTP, Path: "/health",
		}))
		res := <-c
		if took := time.Since(start); res.err != nil || probes.Load() > 20 || took > 2*pathDelay {
			t.Fatalf("%d probes in %v, %v", probes.Load(), took, res.err)
		}
		res.lease.End()
	})
	t.Run("tcp: the request is released once the port is open", func(t *testing.T) {
		t.Parallel()
		fx := newFixture(t)
		address := testkit.FreeAddresses(t, 1)[0]
		c := fx.acquireAsync(t.Context(), 10*time.Second)
		fx.apply(1, 1, startingReplicaAt(t, address, &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP}))
		select {
		case res := <-c:
			t.Fatalf("released though nobody listens: %+v", res)
		case <-time.After(80 * time.Millisecond):
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Skip("the port was taken by another: ", err)
		}
		defer l.Close()
		since := time.Now()
		res := <-c
		if res.err != nil {
			t.Fatal(res.err)
		}
		if delay := time.Since(since); delay > time.Second {
			t.Errorf("released %v after the listener was there", delay)
		}
		res.lease.End()
	})
}

// A network that drops the first packets to a new address must cost only one short probe, not the kernel's
// one-second retransmission. A network on which connecting is slow must still work.
func TestProbesCopeWithDroppedPacketsAndSlowConnects(t *testing.T) {
	t.Parallel()
	for name, network := range map[string]struct {
		dropFor, connectTime, maxWait time.Duration
	}{
		"brief packet loss": {dropFor: 200 * time.Millisecond, maxWait: 275 * time.Millisecond},
		"long packet loss":  {dropFor: 5 * time.Second, maxWait: 5075 * time.Millisecond},
		"slow connect":      {connectTime: 300 * time.Millisecond, maxWait: 300 * time.Millisecond},
	} {
		for _, kind := range []wire.ProbeKind{wire.ProbeKind_PROBE_KIND_TCP, wire.ProbeKind_PROBE_KIND_HTTP} {
			t.Run(name+"/"+kind.String(), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					var open atomic.Int32
					start := time.Now()
					fx := newFixtureWithDialer(t, func(ctx context.Context, _, _ string) (net.Conn, error) {
						if open.Add(1) > 2 {
							t.Error("more than two connect at one time")
						}
						defer open.Add(-1)
						var connected <-chan time.Time
						if time.Since(start) >= network.dropFor {
							connected = time.After(network.connectTime)
						}
						select {
						case <-ctx.Done():
							return nil, ctx.Err()
						case <-connected:
						}
						ours, theirs := net.Pipe()
						go func() {
							defer theirs.Close()
							if _, err := http.ReadRequest(bufio.NewReader(theirs)); err == nil {
								_, _ = io.WriteString(theirs, "HTTP/1.1 204 No Content\r\n\r\n")
							}
						}()
						return ours, nil
					})
					c := fx.acquireAsync(t.Context(), 20*time.Second)
					r := newReplica(1, starting)
					r.Probe = &wire.Probe{Kind: kind, Path: "/health"}
					fx.apply(1, 1, r)
					res := <-c
					if res.err != nil || res.elapsed > network.maxWait {
						t.Fatalf("%v after %v, want after %v at most", res.err, res.elapsed, network.maxWait)
					}
					res.lease.End()
				})
			})
		}
	}
}

func TestConcurrentAcquireWhileReplicaStateChanges(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	stop := make(chan struct{})
	var table sync.WaitGroup
	table.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				fx.apply(1, 1, newReplica(1, ready))
				return
			default:
			}
			fx.apply(1, 1, newReplica(1, []wire.ReplicaState{ready, draining, starting, pending}[i%4]))
		}
	})
	var callers sync.WaitGroup
	for range 5 {
		callers.Go(func() {
			for range 300 {
				lease, _, err := fx.waker.Acquire(t.Context(), fx.fn, quota.Caller{}, 10*time.Second)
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
	table.Wait()
	if n := fx.tracker.Open(); n != 0 {
		t.Errorf("%d open", n)
	}
}
