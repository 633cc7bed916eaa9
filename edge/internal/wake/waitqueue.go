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
func (q *waitQueue) enqueue(caller quota.Caller, ignoreCrashLoop bool) (*waiter, error) {
	x := &waiter{caller: caller, ignoreCrashLoop: ignoreCrashLoop, since: time.Now(), result: make(chan waitResult, 1)}
	q.mu.Lock()
	if len(q.waiting) >= q.w.MaxPerFunction {
		q.mu.Unlock()
		return nil, replica.ErrTooManyPending
	}
	if limit := q.w.Rule.CallerLimit(int64(q.w.MaxPerFunction)); caller != (quota.Caller{}) && q.countOf(caller) >= limit {
		q.mu.Unlock()
		return nil, quota.ErrCallerLimit
	}
	if len(q.waiting) == 0 && !slices.ContainsFunc(q.f.Replicas(), (*replica.Replica).Usable) {
		q.starts.begin(x.since)
	}
	q.waiting = append(q.waiting, x)
	q.mu.Unlock()
	q.ensureRunning()
	return x, nil
}

// countOf returns the number of a caller's pending requests. q.mu must be held.
func (q *waitQueue) countOf(caller quota.Caller) (n int64) {
	for _, x := range q.waiting {
		if x.caller == caller {
			n++
		}
	}
	return n
}

// remove takes a waiter out of the queue. It returns false if the waiter has already been sent its result.
func (q *waitQueue) remove(x *waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiting, x)
	if i < 0 {
		return false
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return true
}

// ensureRunning starts the serving goroutine if needed, and makes it check the queue now.
func (q *waitQueue) ensureRunning() {
	q.mu.Lock()
	run := !q.running
	q.running = true
	q.mu.Unlock()
	if run && !q.w.startServing(q) {
		q.mu.Lock()
		q.running = false
		q.mu.Unlock()
		return
	}
	q.recheck.Send()
}

// run serves the queue until it is empty and no explicit wake is outstanding.
func (q *waitQueue) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	q.backoff.reset()
	q.wantedAt, q.addressedAt, q.nextWake, q.wakeBackoff = time.Time{}, time.Time{}, time.Time{}, minWakeBackoff
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		q.recordPhases()
		q.grantLeases()
		if q.stopIfDone() {
			return
		}
		wait := fallbackPollInterval
		if left, wanted := q.publishWakeIfDue(); wanted {
			wait = min(wait, left)
		}
		if q.startProbes(ctx, &probes) {
			wait = min(wait, probeInterval)
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			q.mu.Lock()
			q.running = false
			q.mu.Unlock()
			return
		case <-q.recheck:
		case <-timer.C:
		}
	}
}

// grantLeases hands out as many leases as are available, in arrival order, and fails the waiters that can no
// longer expect one.
func (q *waitQueue) grantLeases() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.f.Record().GetDeleted() {
		q.failWaiters(replica.ErrGone, func(*waiter) bool { return true })
		return
	}
	if q.f.PausedBy() != "" {
		q.wakeUntil = time.Time{}
		q.failWaiters(replica.ErrPaused, func(*waiter) bool { return true })
		return
	}
	granted := 0
	for _, x := range q.waiting {
		lease, ok := q.f.Choose(load.Sync, nil)
		if !ok {
			break
		}
		q.starts.end(time.Now())
		x.result <- waitResult{lease: lease, waited: q.waitTimes(x)} // never blocks: each waiter gets one result
		granted++
	}
	q.waiting = slices.Delete(q.waiting, 0, granted)
	if q.f.InCrashLoop(time.Now()) {
		q.failWaiters(replica.ErrCrashLoop, func(x *waiter) bool { return !x.ignoreCrashLoop })
	}
}

// failWaiters removes the matching waiters and sends them err. q.mu must be held.
func (q *waitQueue) failWaiters(err error, match func(*waiter) bool) {
	q.waiting = slices.DeleteFunc(q.waiting, func(x *waiter) bool {
		if !match(x) {
			return false
		}
		x.result <- waitResult{err: err}
		return true
	})
}

// recordPhases notes when the cold start reaches each phase, for the Server-Timing header.
func (q *waitQueue) recordPhases() {
	now := time.Now()
	all := q.f.Replicas()
	if q.addressedAt.IsZero() && slices.ContainsFunc(all, isStartingOrReady) {
		q.addressedAt = now
	}
	if q.wantedAt.IsZero() && (q.isWanted() || !q.addressedAt.IsZero()) {
		q.wantedAt = now
	}
}

// waitTimes splits the wait of x into the phases of the cold start.
func (q *waitQueue) waitTimes(x *waiter) replica.WaitTimes {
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
	wantedAt, addressedAt := clamp(q.wantedAt), clamp(q.addressedAt)
	return replica.WaitTimes{
		Wake: wantedAt.Sub(x.since), Start: max(0, addressedAt.Sub(wantedAt)), Probe: now.Sub(addressedAt),
	}
}

// stopIfDone marks the queue as not running if there is nothing left to do, and reports whether it did.
func (q *waitQueue) stopIfDone() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) > 0 || time.Now().Before(q.wakeUntil) && !q.isWanted() && !q.f.Record().GetDeleted() {
		return false
	}
	q.running, q.wakeUntil = false, time.Time{}
	return true
}

// isWanted reports whether the table shows that replicas are wanted. The record must be from the current
// epoch, since an older one may be the decision of a scaler that has died.
func (q *waitQueue) isWanted() bool {
	rec := q.f.Record()
	return rec.GetWanted() >= 1 && rec.GetVersion().GetEpoch() >= q.w.Epoch()
}

// publishWakeIfDue publishes a wake, with exponential backoff, and returns the time until the next one.
// wanted is false if no wake is needed.
func (q *waitQueue) publishWakeIfDue() (left time.Duration, wanted bool) {
	now := time.Now()
	if q.isWanted() && !q.hasOnlyDraining() {
		q.nextWake, q.wakeBackoff = time.Time{}, minWakeBackoff
		return 0, false
	}
	if now.Before(q.nextWake) {
		return q.nextWake.Sub(now), true
	}
	delay := q.wakeBackoff
	if err := q.w.Publish(&wire.Wake{Functions: []string{q.f.Name()}, Edge: q.w.Name}); err != nil {
		delay = minWakeBackoff // the bus is down; retry soon, until the callers time out
	} else {
		q.wakeBackoff = min(2*q.wakeBackoff, maxWakeBackoff)
	}
	q.nextWake = now.Add(delay)
	return delay, true
}

func isStartingOrReady(r *replica.Replica) bool {
	return r.State == wire.ReplicaState_REPLICA_STATE_STARTING || r.State == wire.ReplicaState_REPLICA_STATE_READY
}

// hasOnlyDraining reports whether all live replicas are draining. A wake is then needed even though replicas
// are wanted, so that the scaler keeps one.
func (q *waitQueue) hasOnlyDraining() bool {
	draining := false
	for _, r := range q.f.Record().GetReplicas() {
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
