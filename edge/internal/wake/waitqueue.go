package wake

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// waitQueue is the FIFO queue of one function's pending requests. One goroutine serves it while a request is
// waiting or an explicit wake is outstanding.
type waitQueue struct {
	w       *Waker
	f       *replica.Function
	recheck notify.Signal // wakes the serving goroutine

	mu            sync.Mutex // guards the fields below; never held across I/O
	waiting       []*waiter
	running       bool
	wakeUntil     time.Time // an explicit wake is repeated until then
	lastKeepAwake time.Time // when a wake was last published for a function that was awake
	starts        startEstimator

	backoff probeBackoff

	// The fields below are used only by the serving goroutine.
	wantedAt, addressedAt time.Time // when replicas were first wanted, and one first had an address
	nextWake              time.Time
	wakeBackoff           time.Duration
}

// waiter is one pending request.
type waiter struct {
	caller          quota.Caller
	ignoreCrashLoop bool // keep waiting even if the function is in a crash loop
	since           time.Time
	result          chan waitResult // capacity 1
}

// waitResult is a lease, or the reason why the waiter gets none.
type waitResult struct {
	lease  *replica.Lease
	waited replica.WaitTimes
	err    error
}

// enqueue adds a request to the end of the queue. It returns replica.ErrTooManyPending if the queue is full,
// and quota.ErrCallerLimit if the caller has used up its share.
func (wq *waitQueue) enqueue(caller quota.Caller, ignoreCrashLoop bool) (*waiter, error) {
	x := &waiter{caller: caller, ignoreCrashLoop: ignoreCrashLoop, since: time.Now(), result: make(chan waitResult, 1)}
	wq.mu.Lock()
	if len(wq.waiting) >= wq.w.MaxPerFunction {
		wq.mu.Unlock()
		return nil, replica.ErrTooManyPending
	}
	if limit := wq.w.Rule.CallerLimit(int64(wq.w.MaxPerFunction)); caller != (quota.Caller{}) && wq.countOf(caller) >= limit {
		wq.mu.Unlock()
		return nil, quota.ErrCallerLimit
	}
	if len(wq.waiting) == 0 && !slices.ContainsFunc(wq.f.Replicas(), (*replica.Replica).Usable) {
		wq.starts.begin(x.since)
	}
	wq.waiting = append(wq.waiting, x)
	wq.mu.Unlock()
	wq.ensureRunning()
	return x, nil
}

// countOf returns the number of a caller's pending requests. q.mu must be held.
func (wq *waitQueue) countOf(caller quota.Caller) (n int64) {
	for _, x := range wq.waiting {
		if x.caller == caller {
			n++
		}
	}
	return n
}

// remove takes a waiter out of the queue. It returns false if the waiter has already been sent its result.
func (wq *waitQueue) remove(x *waiter) bool {
	wq.mu.Lock()
	defer wq.mu.Unlock()
	i := slices.Index(wq.waiting, x)
	if i < 0 {
		return false
	}
	wq.waiting = slices.Delete(wq.waiting, i, i+1)
	return true
}

// ensureRunning starts the serving goroutine if needed, and makes it check the queue now.
func (wq *waitQueue) ensureRunning() {
	wq.mu.Lock()
	run := !wq.running
	wq.running = true
	wq.mu.Unlock()
	if run && !wq.w.startServing(wq) {
		wq.mu.Lock()
		wq.running = false
		wq.mu.Unlock()
		return
	}
	wq.recheck.Send()
}

// run serves the queue until it is empty and no explicit wake is outstanding.
func (wq *waitQueue) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wq.backoff.reset()
	wq.wantedAt, wq.addressedAt, wq.nextWake, wq.wakeBackoff = time.Time{}, time.Time{}, time.Time{}, minWakeBackoff
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wq.recordPhases()
		wq.grantLeases()
		if wq.stopIfDone() {
			return
		}
		wait := fallbackPollInterval
		if left, wanted := wq.publishWakeIfDue(); wanted {
			wait = min(wait, left)
		}
		if wq.startProbes(ctx, &probes) {
			wait = min(wait, probeInterval)
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			wq.mu.Lock()
			wq.running = false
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
	if wq.f.Record().GetDeleted() {
		wq.failWaiters(replica.ErrGone, func(*waiter) bool { return true })
		return
	}
	if wq.f.PausedBy() != "" {
		wq.wakeUntil = time.Time{}
		wq.failWaiters(replica.ErrPaused, func(*waiter) bool { return true })
		return
	}
	granted := 0
	for _, x := range wq.waiting {
		lease, ok := wq.f.Choose(load.Sync, nil)
		if !ok {
			break
		}
		wq.starts.end(time.Now())
		x.result <- waitResult{lease: lease, waited: wq.waitTimes(x)} // never blocks: each waiter gets one result
		granted++
	}
	wq.waiting = slices.Delete(wq.waiting, 0, granted)
	if wq.f.InCrashLoop(time.Now()) {
		wq.failWaiters(replica.ErrCrashLoop, func(x *waiter) bool { return !x.ignoreCrashLoop })
	}
}

// failWaiters removes the matching waiters and sends them err. q.mu must be held.
func (wq *waitQueue) failWaiters(err error, match func(*waiter) bool) {
	wq.waiting = slices.DeleteFunc(wq.waiting, func(x *waiter) bool {
		if !match(x) {
			return false
		}
		x.result <- waitResult{err: err}
		return true
	})
}

// recordPhases notes when the cold start reaches each phase, for the Server-Timing header.
func (wq *waitQueue) recordPhases() {
	now := time.Now()
	all := wq.f.Replicas()
	if wq.addressedAt.IsZero() && slices.ContainsFunc(all, isStartingOrReady) {
		wq.addressedAt = now
	}
	if wq.wantedAt.IsZero() && (wq.isWanted() || !wq.addressedAt.IsZero()) {
		wq.wantedAt = now
	}
}

// waitTimes splits the wait of x into the phases of the cold start.
func (wq *waitQueue) waitTimes(x *waiter) replica.WaitTimes {
	now := time.Now()
	clamp := func(t time.Time) time.Time {
		if t.IsZero() || t.After(now) {
			return now
		}
		if t.Before(x.since) {
			return x.since
		}
		return t
	}
	wantedAt, addressedAt := clamp(wq.wantedAt), clamp(wq.addressedAt)
	return replica.WaitTimes{
		Wake: wantedAt.Sub(x.since), Start: max(0, addressedAt.Sub(wantedAt)), Probe: now.Sub(addressedAt),
	}
}

// stopIfDone marks the queue as not running if there is nothing left to do, and reports whether it did.
func (wq *waitQueue) stopIfDone() bool {
	wq.mu.Lock()
	defer wq.mu.Unlock()
	if len(wq.waiting) > 0 || time.Now().Before(wq.wakeUntil) && !wq.isWanted() && !wq.f.Record().GetDeleted() {
		return false
	}
	wq.running, wq.wakeUntil = false, time.Time{}
	return true
}

// isWanted reports whether the table shows that replicas are wanted. The record must be from the current
// epoch, since an older one may be the decision of a scaler that has died.
func (wq *waitQueue) isWanted() bool {
	rec := wq.f.Record()
	return rec.GetWanted() >= 1 && rec.GetVersion().GetEpoch() >= wq.w.Epoch()
}

// publishWakeIfDue publishes a wake, with exponential backoff, and returns the time until the next one.
// wanted is false if no wake is needed.
func (wq *waitQueue) publishWakeIfDue() (left time.Duration, wanted bool) {
	now := time.Now()
	if wq.isWanted() && !wq.hasOnlyDraining() {
		wq.nextWake, wq.wakeBackoff = time.Time{}, minWakeBackoff
		return 0, false
	}
	if now.Before(wq.nextWake) {
		return wq.nextWake.Sub(now), true
	}
	delay := wq.wakeBackoff
	if err := wq.w.Publish(&wire.Wake{Functions: []string{wq.f.Name()}, Edge: wq.w.Name}); err != nil {
		delay = minWakeBackoff // the bus is down; retry soon, until the callers time out
	} else {
		wq.wakeBackoff = min(2*wq.wakeBackoff, maxWakeBackoff)
	}
	wq.nextWake = now.Add(delay)
	return delay, true
}

func isStartingOrReady(r *replica.Replica) bool {
	return r.State == wire.ReplicaState_REPLICA_STATE_STARTING || r.State == wire.ReplicaState_REPLICA_STATE_READY
}

// hasOnlyDraining reports whether all live replicas are draining. A wake is then needed even though replicas
// are wanted, so that the scaler keeps one.
func (wq *waitQueue) hasOnlyDraining() bool {
	draining := false
	for _, r := range wq.f.Record().GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING,
			wire.ReplicaState_REPLICA_STATE_READY:
			return false
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			draining = true
		}
	}
	return draining
}
