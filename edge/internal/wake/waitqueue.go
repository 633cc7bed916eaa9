package wake

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// waitQueue is the FIFO queue of one function's pending requests, those that wait for a replica. One
// goroutine serves it while a request is waiting or an explicit wake (Waker.Wake) is outstanding. A wake is a
// bus message that asks the scalers to start the function.
type waitQueue struct {
	waker    *Waker
	function *replica.Function
	recheck  notify.Signal // makes the serving goroutine check the queue again

	mu                   sync.Mutex // guards the fields below; never held across I/O
	waiters              []*waiter
	isGoroutineRunning   bool
	explicitWakeDeadline time.Time // until when the wake requested by Waker.Wake is repeated; zero if none
	keepAwakeUntil       time.Time // until when wakes are repeated even if the function is awake; see Waker.ExpectRetry
	lastKeepAwakeAt      time.Time // when a wake was last published for a function that was awake
	startEstimator       startEstimator

	probeBackoff probeBackoff

	// The fields below are used only by the serving goroutine. scaleUpSeenAt is when it first saw a desired
	// replica count above 0, and addressSeenAt when it first saw a replica with an address.
	scaleUpSeenAt, addressSeenAt time.Time
	nextWakeAt                   time.Time // when the wake is next published; zero means immediately
	unansweredWakes              int       // published since a scaler last asked for replicas
}

// waitRequest describes a request that needs a replica.
type waitRequest struct {
	caller          quota.Caller      // the zero value has no per-caller limit
	ignoreCrashLoop bool              // keep waiting even if the function is in a crash loop
	origin          *replica.Function // see Waker.AcquireNested; may be nil
	firstHold       time.Duration     // see replica.Function.ReleaseDueAt; zero if it waits for the end of a drain
}

// waiter is one pending request.
type waiter struct {
	waitRequest
	enqueuedAt time.Time
	result     chan waitResult // capacity 1
}

// waitResult is a lease (the request's claim on a replica), or the reason why the waiter gets none.
type waitResult struct {
	lease     *replica.Lease
	waitTimes replica.WaitTimes
	err       error
}

// enqueue adds a request to the end of the queue. It returns replica.ErrTooManyPending if the queue is full,
// and quota.ErrCallerLimit if the caller has used up its share.
func (wq *waitQueue) enqueue(request waitRequest) (*waiter, error) {
	w := &waiter{waitRequest: request, enqueuedAt: time.Now(), result: make(chan waitResult, 1)}
	wq.mu.Lock()
	if len(wq.waiters) >= wq.waker.MaxPendingPerFunction {
		wq.mu.Unlock()
		return nil, replica.ErrTooManyPending
	}
	if limit := wq.waker.CallerQuota.CallerLimit(int64(wq.waker.MaxPendingPerFunction)); w.caller != (quota.Caller{}) &&
		wq.countWaitersOf(w.caller) >= limit {
		wq.mu.Unlock()
		return nil, quota.ErrCallerLimit
	}
	if len(wq.waiters) == 0 && !slices.ContainsFunc(wq.function.Replicas(), (*replica.Replica).Usable) {
		wq.startEstimator.beginColdStart(w.enqueuedAt)
	}
	wq.waiters = append(wq.waiters, w)
	wq.mu.Unlock()
	wq.ensureRunning()
	return w, nil
}

// countWaitersOf returns the number of a caller's pending requests. wq.mu must be held.
func (wq *waitQueue) countWaitersOf(caller quota.Caller) (n int64) {
	for _, w := range wq.waiters {
		if w.caller == caller {
			n++
		}
	}
	return n
}

// remove takes a waiter out of the queue. It returns false if the waiter has already been sent its result.
func (wq *waitQueue) remove(w *waiter) bool {
	wq.mu.Lock()
	defer wq.mu.Unlock()
	i := slices.Index(wq.waiters, w)
	if i < 0 {
		return false
	}
	wq.waiters = slices.Delete(wq.waiters, i, i+1)
	return true
}

// ensureRunning starts the serving goroutine if needed, and makes it check the queue now.
func (wq *waitQueue) ensureRunning() {
	wq.mu.Lock() // held during the attempt, or Waker.Run could rely on one that then fails
	defer wq.mu.Unlock()
	if !wq.isGoroutineRunning {
		wq.isGoroutineRunning = wq.waker.startServing(wq)
	}
	wq.recheck.Send()
}

// run serves the queue until it is empty and no explicit wake is outstanding.
func (wq *waitQueue) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wq.probeBackoff.reset()
	wq.scaleUpSeenAt = time.Time{}
	wq.addressSeenAt = time.Time{}
	wq.nextWakeAt = time.Time{}
	wq.unansweredWakes = 0
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wq.recordPhases()
		wq.grantLeases()
		if wq.stopIfDone() {
			return
		}
		sleepFor := fallbackPollInterval
		if untilNextWake, wakeNeeded := wq.publishWakeIfDue(); wakeNeeded {
			sleepFor = min(sleepFor, untilNextWake)
		}
		wq.publishKeepAwakeIfDue()
		if wq.startProbes(ctx, &probes) {
			sleepFor = min(sleepFor, probeInterval)
		}
		if wq.function.ReleasesHeldCalls() || wq.function.StoppedBy(time.Now()) != "" {
			sleepFor = min(sleepFor, releasePollInterval)
		}
		timer.Reset(sleepFor)
		select {
		case <-ctx.Done():
			wq.mu.Lock()
			wq.isGoroutineRunning = false
			wq.mu.Unlock()
			return
		case <-wq.recheck:
		case <-timer.C:
		}
	}
}

// grantLeases hands out as many leases as are available, in arrival order, and fails the waiters that can no
// longer expect one.
func (wq *waitQueue) grantLeases() {
	wq.mu.Lock()
	defer wq.mu.Unlock()
	if wq.function.Record().GetDeleted() {
		wq.failWaiters(replica.ErrFunctionRemoved, func(*waiter) bool { return true })
		return
	}
	wq.grantNestedLeases()
	if wq.function.RefusesCalls() { // a program whose call stayed held would be killed before it has saved its state
		wq.failWaiters(replica.ErrProjectStopping, func(*waiter) bool { return true })
		return
	}
	if wq.function.PausedBy() != "" {
		wq.explicitWakeDeadline = time.Time{}
		wq.keepAwakeUntil = time.Time{}
		wq.failWaiters(replica.ErrPaused, func(w *waiter) bool { return !w.mayPassPause(wq.function) })
		return
	}
	if wq.function.StoppedBy(time.Now()) != "" {
		wq.explicitWakeDeadline = time.Time{}
		wq.keepAwakeUntil = time.Time{}
		wq.failWaiters(replica.ErrStopped, func(w *waiter) bool { return time.Since(w.enqueuedAt) >= startNoticeDelay })
		return
	}
	grantedCount := 0
	for _, w := range wq.waiters {
		lease, ok := wq.function.TryLeaseReplica(loadreport.Sync, nil) // nil excludes no replica
		if !ok {
			break
		}
		wq.startEstimator.endColdStart(time.Now())
		w.result <- waitResult{lease: lease, waitTimes: wq.splitWaitTime(w)} // never blocks: each waiter gets one result
		grantedCount++
	}
	wq.waiters = slices.Delete(wq.waiters, 0, grantedCount)
	record := wq.function.Record()
	// The wake itself may have found the problem.
	isGivenUp := len(record.GetProblems()) > 0 && record.GetDesiredReplicas() == 0
	if isGivenUp && !slices.ContainsFunc(wq.function.Replicas(), isStartingOrReady) {
		wq.failWaiters(replica.ErrInvalidConfig, func(*waiter) bool { return true })
	}
	if wq.function.InCrashLoop(time.Now()) {
		wq.failWaiters(replica.ErrCrashLoop, func(w *waiter) bool { return !w.ignoreCrashLoop })
	}
}

// failWaiters removes the matching waiters and sends them err. wq.mu must be held.
func (wq *waitQueue) failWaiters(err error, match func(*waiter) bool) {
	wq.waiters = slices.DeleteFunc(wq.waiters, func(w *waiter) bool {
		if !match(w) {
			return false
		}
		w.result <- waitResult{err: err}
		return true
	})
}

// recordPhases notes when the cold start reaches each phase, for the Server-Timing header.
func (wq *waitQueue) recordPhases() {
	now := time.Now()
	replicas := wq.function.Replicas()
	if wq.addressSeenAt.IsZero() && slices.ContainsFunc(replicas, isStartingOrReady) {
		wq.addressSeenAt = now
	}
	if wq.scaleUpSeenAt.IsZero() && (wq.scalerWantsReplicas() || !wq.addressSeenAt.IsZero()) {
		wq.scaleUpSeenAt = now
	}
}

// splitWaitTime splits the wait of w into the phases of the cold start.
func (wq *waitQueue) splitWaitTime(w *waiter) replica.WaitTimes {
	now := time.Now()
	clamp := func(t time.Time) time.Time {
		if t.IsZero() || t.After(now) {
			return now
		}
		if t.Before(w.enqueuedAt) {
			return w.enqueuedAt
		}
		return t
	}
	scaleUpSeenAt, addressSeenAt := clamp(wq.scaleUpSeenAt), clamp(wq.addressSeenAt)
	return replica.WaitTimes{
		Wake:  scaleUpSeenAt.Sub(w.enqueuedAt),
		Start: max(0, addressSeenAt.Sub(scaleUpSeenAt)),
		Probe: now.Sub(addressSeenAt),
	}
}

// stopIfDone marks the queue as no longer being served if there is nothing left to do, and reports whether it
// did.
func (wq *waitQueue) stopIfDone() bool {
	wq.mu.Lock()
	defer wq.mu.Unlock()
	now := time.Now()
	repeatsWake := now.Before(wq.keepAwakeUntil) || (now.Before(wq.explicitWakeDeadline) && !wq.scalerWantsReplicas())
	if len(wq.waiters) > 0 || (repeatsWake && !wq.function.Record().GetDeleted()) {
		return false
	}
	wq.isGoroutineRunning = false
	wq.explicitWakeDeadline = time.Time{}
	return true
}

// scalerWantsReplicas reports whether the function table shows a desired replica count above 0. The
// function's record must be from the current epoch (that is, the current leading scaler), since an older one
// may be the decision of a scaler that has died.
func (wq *waitQueue) scalerWantsReplicas() bool {
	rec := wq.function.Record()
	return rec.GetDesiredReplicas() >= 1 && rec.GetVersion().GetEpoch() >= wq.waker.Epoch()
}

// publishWakeIfDue publishes a wake, with exponential backoff, and returns the time until the next one.
// wakeNeeded is false if a scaler has already asked for replicas, so that no further wake is planned.
func (wq *waitQueue) publishWakeIfDue() (untilNextWake time.Duration, wakeNeeded bool) {
	now := time.Now()
	if wq.scalerWantsReplicas() && !wq.hasOnlyDrainingReplicas() {
		wq.nextWakeAt = time.Time{}
		wq.unansweredWakes = 0
		return 0, false
	}
	if now.Before(wq.nextWakeAt) {
		return wq.nextWakeAt.Sub(now), true
	}
	delay := minWakeBackoff // if the bus is down, retry soon, until the callers time out
	if err := wq.publishWake(now); err == nil {
		wq.unansweredWakes++
		delay = backoff.Delay(wq.unansweredWakes, minWakeBackoff, maxWakeBackoff)
	}
	wq.nextWakeAt = now.Add(delay)
	return delay, true
}

func (wq *waitQueue) publishWake(now time.Time) error {
	wake := &wire.Wake{Functions: []string{wq.function.Name()}, Edge: wq.waker.EdgeName}
	if wokenAt := wq.function.RecentOperatorWake(now); !wokenAt.IsZero() {
		wake.OperatorUnixMs = wokenAt.UnixMilli()
	}
	return wq.waker.Publish(wake)
}

// publishKeepAwakeIfDue publishes a wake for a function that is awake and must stay so.
func (wq *waitQueue) publishKeepAwakeIfDue() {
	wq.mu.Lock()
	isWanted := time.Now().Before(wq.keepAwakeUntil)
	wq.mu.Unlock()
	if isWanted {
		wq.publishKeepAwake()
	}
}

// publishKeepAwake tells the scalers that an awake function is in use, at most once per keepAwakeInterval, and reports
// whether it did. An operator's wake is never skipped, because the function may have been stopped a moment ago.
func (wq *waitQueue) publishKeepAwake() bool {
	now := time.Now()
	wq.mu.Lock()
	hasNewOperatorWake := wq.function.RecentOperatorWake(now).After(wq.lastKeepAwakeAt)
	isDue := wq.scalerWantsReplicas() && (hasNewOperatorWake || now.Sub(wq.lastKeepAwakeAt) >= keepAwakeInterval)
	if isDue {
		wq.lastKeepAwakeAt = now
	}
	wq.mu.Unlock()
	if isDue {
		// If this wake is lost, the next one or the edge's next load report makes up for it.
		_ = wq.publishWake(now)
	}
	return isDue
}

func isStartingOrReady(r *replica.Replica) bool {
	return r.State == wire.ReplicaState_REPLICA_STATE_STARTING || r.State == wire.ReplicaState_REPLICA_STATE_READY
}

// hasOnlyDrainingReplicas reports whether all live replicas are draining. A wake is then needed even if the
// desired replica count is above 0, so that the scaler cancels a drain.
func (wq *waitQueue) hasOnlyDrainingReplicas() bool {
	anyDraining := false
	for _, r := range wq.function.Record().GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING,
			wire.ReplicaState_REPLICA_STATE_READY:
			return false
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			anyDraining = true
		}
	}
	return anyDraining
}
