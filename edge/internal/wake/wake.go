// Package wake holds requests for functions that have no ready replica, and wakes those functions (scale from
// zero). These pending requests are limited in number and served in arrival order. For each function, one
// goroutine publishes wakes (bus messages that ask the scalers to start it), probes the starting replicas,
// and hands out leases as soon as a replica is usable.
//
// Waking needs neither a leading scaler nor the queue: any scaler that receives a wake starts the function.
// In case it was lost, a wake is repeated until the function table shows a desired replica count above 0.
package wake

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	minWakeBackoff       = 50 * time.Millisecond // first delay before a wake is repeated; doubles each time
	maxWakeBackoff       = time.Second
	fallbackPollInterval = time.Second // longest time between two checks of a waitQueue, in case a signal is missed
	// explicitWakeTimeout is how long a wake without a pending request is repeated.
	explicitWakeTimeout = 30 * time.Second
	// keepAwakeInterval is the minimum time between wakes for a function that is already awake. Such a wake
	// tells every scaler that the function is in use.
	keepAwakeInterval = time.Second
	// startNoticeDelay is how long a request waits even for a function that is kept stopped. It may follow a
	// `docker start` of which the function table has yet to learn.
	startNoticeDelay = 500 * time.Millisecond
	// retryMargin allows for the interval between wakes, and for a caller that retries a little late.
	retryMargin = 3 * time.Second
)

// Options configures a Waker.
type Options struct {
	EdgeName string
	// Publish sends a wake on the bus.
	Publish func(*wire.Wake) error
	// Epoch returns the function table's current epoch, which increases whenever another scaler becomes the
	// leader.
	Epoch func() uint64
	// OnWaited, if not nil, is called for each request that got its replica after a wait.
	OnWaited func(replica.WaitTimes)
	// Dial opens the connections for probes. If it is nil, a default net.Dialer is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// MaxPendingPerFunction and MaxPendingTotal limit the pending requests, and CallerQuota limits one
	// caller's share of each.
	MaxPendingPerFunction, MaxPendingTotal int
	CallerQuota                            quota.Rule
}

// Waker holds pending requests and wakes functions. Requests are served only while Run is running.
type Waker struct {
	Options
	// The probers differ in their connect timeout; see shortConnectTimeout.
	longTimeoutProber, shortTimeoutProber prober
	pendingQuota                          *quota.Pool // enforces MaxPendingTotal

	mu              sync.Mutex // guards the fields below
	queues          map[*replica.Function]*waitQueue
	runCtx          context.Context // nil before and after Run
	queueGoroutines sync.WaitGroup
}

// New returns a Waker; it does nothing before Run.
func New(o Options) *Waker {
	if o.Dial == nil {
		o.Dial = (&net.Dialer{}).DialContext
	}
	return &Waker{
		Options:            o,
		longTimeoutProber:  newProber(o.Dial, probeTimeout),
		shortTimeoutProber: newProber(o.Dial, shortConnectTimeout),
		queues:             map[*replica.Function]*waitQueue{},
		pendingQuota:       quota.NewPool("requests waiting for a replica", int64(o.MaxPendingTotal), o.CallerQuota),
	}
}

// Run serves pending requests until ctx ends, and then waits for its goroutines to exit.
func (w *Waker) Run(ctx context.Context) {
	w.mu.Lock()
	w.runCtx = ctx
	queues := slices.Collect(maps.Values(w.queues))
	w.mu.Unlock()
	for _, q := range queues { // requests may have arrived before Run
		q.ensureRunning()
	}
	<-ctx.Done()
	w.mu.Lock()
	w.runCtx = nil
	w.mu.Unlock()
	w.queueGoroutines.Wait()
}

// startServing starts the goroutine that serves q. It returns false if Run is not running.
func (w *Waker) startServing(q *waitQueue) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.runCtx == nil {
		return false
	}
	ctx := w.runCtx
	w.queueGoroutines.Go(func() { q.run(ctx) })
	return true
}

func (w *Waker) getOrCreateQueue(f *replica.Function) *waitQueue {
	w.mu.Lock()
	defer w.mu.Unlock()
	q := w.queues[f]
	if q == nil {
		q = &waitQueue{waker: w, function: f, recheck: notify.NewSignal()}
		w.queues[f] = q
	}
	return q
}

// RetryPending makes the function's pending requests try again. Call it after anything that may have made a
// replica available, such as a function table update, a successful probe or a finished call. It is cheap if
// no request is waiting.
func (w *Waker) RetryPending(f *replica.Function) {
	w.mu.Lock()
	q := w.queues[f]
	if q != nil && f.Record().GetDeleted() {
		delete(w.queues, f)
	}
	w.mu.Unlock()
	if q != nil {
		q.recheck.Send()
	}
}

// Acquire leases a usable replica of f. If there is none, it wakes the function and waits up to timeout,
// counting the request against the caller's quota. It fails with quota.ErrCallerLimit, ctx's error, or one of
// replica.ErrTooManyPending, ErrWaitTimeout, ErrFunctionRemoved, ErrInvalidConfig, ErrCrashLoop,
// ErrUnreachable, ErrPaused, ErrStopped and ErrProjectStopping.
func (w *Waker) Acquire(
	ctx context.Context, f *replica.Function, caller quota.Caller, timeout time.Duration,
) (*replica.Lease, replica.WaitTimes, error) {
	return w.acquire(ctx, f, waitRequest{caller: caller}, timeout)
}

// WakeAndWait wakes a function and waits until one of its replicas can be called.
func (w *Waker) WakeAndWait(ctx context.Context, f *replica.Function, timeout time.Duration) error {
	// The zero quota.Caller means that no per-caller limit applies to the wait.
	lease, _, err := w.Acquire(ctx, f, quota.Caller{}, timeout)
	if err != nil {
		return err
	}
	// The lease only proves that a replica is available, so release it at once.
	lease.End()
	return nil
}

// AcquireDespiteCrashLoop is like Acquire, but keeps waiting while the function is in a crash loop. It is for
// callers that have asked for a specific timeout.
func (w *Waker) AcquireDespiteCrashLoop(
	ctx context.Context, f *replica.Function, caller quota.Caller, timeout time.Duration,
) (*replica.Lease, replica.WaitTimes, error) {
	return w.acquire(ctx, f, waitRequest{caller: caller, ignoreCrashLoop: true}, timeout)
}

// TryAcquire leases a replica only if that is possible without waiting. It does not wake the function.
func TryAcquire(f *replica.Function) (*replica.Lease, bool) {
	if f.Load().Pending() > 0 {
		return nil, false // pending requests go first
	}
	return f.TryLeaseReplica(loadreport.Sync, nil) // nil excludes no replica
}

// acquire implements Acquire and its variants.
func (w *Waker) acquire(
	ctx context.Context, f *replica.Function, request waitRequest, timeout time.Duration,
) (*replica.Lease, replica.WaitTimes, error) {
	if lease, ok := TryAcquire(f); ok {
		return lease, replica.WaitTimes{}, nil
	}
	if f.Record().GetDeleted() {
		return nil, replica.WaitTimes{}, replica.ErrFunctionRemoved
	}
	if f.RefusesCalls() {
		return nil, replica.WaitTimes{}, replica.ErrProjectStopping
	}
	if f.PausedBy() != "" && !request.mayPassPause(f) {
		return nil, replica.WaitTimes{}, replica.ErrPaused
	}
	if reason := f.Record().GetUnreachableReason(); reason != "" {
		return nil, replica.WaitTimes{}, fmt.Errorf("%w: %s", replica.ErrUnreachable, reason)
	}
	configErrors := f.Record().GetProblems()
	if len(configErrors) > 0 && !slices.ContainsFunc(f.Replicas(), isStartingOrReady) {
		return nil, replica.WaitTimes{}, replica.ErrInvalidConfig // no scaler starts it, so waiting is pointless
	}
	if !request.ignoreCrashLoop && f.InCrashLoop(time.Now()) {
		return nil, replica.WaitTimes{}, replica.ErrCrashLoop
	}
	release, err := w.ReservePending(request.caller)
	if err != nil {
		return nil, replica.WaitTimes{}, err
	}
	defer release()
	defer f.Load().BeginPending()()
	// If the function limits its concurrent calls, ask the queue for concurrency slots. This must follow
	// BeginPending, because the pending count determines how many are requested.
	f.RequestSlots()
	return w.waitForLease(ctx, w.getOrCreateQueue(f), request, timeout)
}

// ReservePending counts a request against the limit on pending requests over all functions, until release is
// called. It fails with quota.ErrCallerLimit or replica.ErrTooManyPending.
func (w *Waker) ReservePending(caller quota.Caller) (release func(), err error) {
	switch err := w.pendingQuota.Take(caller, 1); {
	case errors.Is(err, quota.ErrCallerLimit):
		return nil, err
	case err != nil:
		return nil, replica.ErrTooManyPending
	}
	return func() { w.pendingQuota.Release(caller, 1) }, nil
}

func (w *Waker) waitForLease(
	ctx context.Context, q *waitQueue, request waitRequest, timeout time.Duration,
) (*replica.Lease, replica.WaitTimes, error) {
	waiter, err := q.enqueue(request)
	if err != nil {
		return nil, replica.WaitTimes{}, err
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case result := <-waiter.result:
		return w.finishWait(result)
	case <-timer.C:
		err = replica.ErrWaitTimeout
		if q.function.StoppedBy(time.Now()) != "" {
			err = replica.ErrStopped
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	if q.remove(waiter) {
		q.recheck.Send()
		return nil, replica.WaitTimes{}, err
	}
	result := <-waiter.result // the result was sent just as the wait ended
	if ctx.Err() != nil && result.lease != nil {
		result.lease.End()
		q.recheck.Send()
		return nil, replica.WaitTimes{}, err
	}
	return w.finishWait(result)
}

// finishWait reports a successful wait to OnWaited, and unpacks result into the return values of Acquire.
func (w *Waker) finishWait(result waitResult) (*replica.Lease, replica.WaitTimes, error) {
	if result.err != nil {
		return nil, replica.WaitTimes{}, result.err
	}
	if w.OnWaited != nil {
		w.OnWaited(result.waitTimes)
	}
	return result.lease, result.waitTimes, nil
}

// EstimateRemaining estimates the time left until the function's cold start completes. ok is false if this
// edge has not seen an earlier start.
func (w *Waker) EstimateRemaining(f *replica.Function) (timeLeft time.Duration, ok bool) {
	w.mu.Lock()
	q := w.queues[f]
	w.mu.Unlock()
	if q == nil {
		return 0, false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.startEstimator.estimateRemaining(time.Now())
}

// TypicalStartDuration returns the function's typical cold start time as seen by this edge, or 0 if it has seen none.
func (w *Waker) TypicalStartDuration(f *replica.Function) time.Duration {
	q := w.getOrCreateQueue(f)
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.startEstimator.typicalDuration
}

// Wake starts the function without calling it, and returns immediately. The wake is repeated until the
// function table shows a desired replica count above 0, for at most 30 s, and concurrent wakes are merged.
// For a function that is already awake, it counts as activity.
func (w *Waker) Wake(f *replica.Function) {
	if f.PausedBy() != "" || f.StoppedBy(time.Now()) != "" {
		return
	}
	f.Load().RecordActivity()
	q := w.getOrCreateQueue(f)
	q.mu.Lock()
	q.explicitWakeDeadline = time.Now().Add(explicitWakeTimeout)
	q.mu.Unlock()
	if !q.publishKeepAwake() {
		q.ensureRunning()
	}
}

// ExpectRetry keeps a starting function awake for a caller that was told to retry after delay. If its idle timeout is
// shorter than that, it could otherwise be asleep again at every retry.
func (w *Waker) ExpectRetry(f *replica.Function, delay time.Duration) {
	now := time.Now()
	until := now.Add(delay + retryMargin - f.Spec().IdleTimeout(now)) // the idle timeout covers the rest
	if !until.After(now) {
		return
	}
	q := w.getOrCreateQueue(f)
	q.mu.Lock()
	if until.After(q.keepAwakeUntil) {
		q.keepAwakeUntil = until
	}
	q.mu.Unlock()
	q.ensureRunning()
}
