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

// waiters are the requests that wait for one function, first come first served. One goroutine serves them while somebody waits or a
// wake is wanted.
type waiters struct {
	w    *Waker
	f    *replica.Function
	kick notify.Signal // capacity 1: look again

	mu      sync.Mutex // guards the fields below; never held across I/O
	waiting []*waiter
	running bool
	until   time.Time // a wake without a request is wanted until then
	touched time.Time // last publication for a function that was awake already
	starts  starts

	missing missing

	// Of the serving goroutine only.
	woken, addressed time.Time // when the table first showed wanted ≥ 1, a replica its address; zero before
	nextWake         time.Time
	pause            time.Duration
}

// waiter is one parked request.
type waiter struct {
	caller  quota.Caller
	insists bool // on its time, whatever the function does
	since   time.Time
	lease   chan leased // capacity 1
}

// leased is what a waiter gets: a lease, or why there will be none.
type leased struct {
	lease  *replica.Lease
	waited replica.Waited
	err    error
}

// push parks at the end. Errors: replica.ErrParkedFull when as many wait as may, quota.ErrShare when as many of the caller do.
func (l *waiters) push(caller quota.Caller, insists bool) (*waiter, error) {
	x := &waiter{caller: caller, insists: insists, since: time.Now(), lease: make(chan leased, 1)}
	l.mu.Lock()
	if len(l.waiting) >= l.w.MaxPerFunction {
		l.mu.Unlock()
		return nil, replica.ErrParkedFull
	}
	if most := l.w.Rule.Part(int64(l.w.MaxPerFunction)); caller != (quota.Caller{}) && l.of(caller) >= most {
		l.mu.Unlock()
		return nil, quota.ErrShare
	}
	if len(l.waiting) == 0 && !slices.ContainsFunc(l.f.Replicas(), (*replica.Replica).Usable) {
		l.starts.begin(x.since)
	}
	l.waiting = append(l.waiting, x)
	l.mu.Unlock()
	l.start()
	return x, nil
}

// of counts the requests of a caller that wait. Holds mu.
func (l *waiters) of(caller quota.Caller) (n int64) {
	for _, x := range l.waiting {
		if x.caller == caller {
			n++
		}
	}
	return n
}

// leave takes a waiter off; false when it has been given a lease already.
func (l *waiters) leave(x *waiter) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiting, x)
	if i < 0 {
		return false
	}
	l.waiting = slices.Delete(l.waiting, i, i+1)
	return true
}

// start makes sure the waiters are served and looks now.
func (l *waiters) start() {
	l.mu.Lock()
	run := !l.running
	l.running = true
	l.mu.Unlock()
	if run && !l.w.serve(l) {
		l.mu.Lock()
		l.running = false
		l.mu.Unlock()
		return
	}
	l.kick.Send()
}

// run serves the waiters until nobody waits and no wake is wanted.
func (l *waiters) run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.missing.forget()
	l.woken, l.addressed, l.nextWake, l.pause = time.Time{}, time.Time{}, time.Time{}, firstPause
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		l.mark()
		l.release()
		if l.finished() {
			return
		}
		wait := idlePause
		if left, wanted := l.wake(); wanted {
			wait = min(wait, left)
		}
		if l.probe(ctx, &probes) {
			wait = min(wait, probeEvery)
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			l.mu.Lock()
			l.running = false
			l.mu.Unlock()
			return
		case <-l.kick:
		case <-timer.C:
		}
	}
}

// release gives leases in order, as many as there are. Who can expect none any more is told so.
func (l *waiters) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.f.Record().GetDeleted() {
		l.sendAway(replica.ErrGone, func(*waiter) bool { return true })
		return
	}
	if l.f.PausedBy() != "" {
		l.until = time.Time{}
		l.sendAway(replica.ErrPaused, func(*waiter) bool { return true })
		return
	}
	given := 0
	for _, x := range l.waiting {
		lease, ok := l.f.Choose(load.Sync, nil)
		if !ok {
			break
		}
		l.starts.end(time.Now())
		x.lease <- leased{lease: lease, waited: l.timing(x)} // never blocks: a waiter is given one lease
		given++
	}
	l.waiting = slices.Delete(l.waiting, 0, given)
	if l.f.Hopeless(time.Now()) {
		l.sendAway(replica.ErrCrashes, func(x *waiter) bool { return !x.insists })
	}
}

// sendAway tells waiters why they get no lease. Holds mu.
func (l *waiters) sendAway(why error, whom func(*waiter) bool) {
	l.waiting = slices.DeleteFunc(l.waiting, func(x *waiter) bool {
		if !whom(x) {
			return false
		}
		x.lease <- leased{err: why}
		return true
	})
}

// mark notes when the way to a replica was got past, for Server-Timing.
func (l *waiters) mark() {
	now := time.Now()
	all := l.f.Replicas()
	if l.addressed.IsZero() && slices.ContainsFunc(all, coming) {
		l.addressed = now
	}
	if l.woken.IsZero() && (l.raised() || !l.addressed.IsZero()) {
		l.woken = now
	}
}

// timing splits the wait: until somebody raised the function, until a replica had an address, until it could be used.
func (l *waiters) timing(x *waiter) replica.Waited {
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
	woken, addressed := clamp(l.woken), clamp(l.addressed)
	return replica.Waited{Wake: woken.Sub(x.since), Start: max(0, addressed.Sub(woken)), Probe: now.Sub(addressed)}
}

// finished ends the service; the next push starts another.
func (l *waiters) finished() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) > 0 || time.Now().Before(l.until) && !l.raised() && !l.f.Record().GetDeleted() {
		return false
	}
	l.running, l.until = false, time.Time{}
	return true
}

// raised says whether the table shows the function wanted, under the current epoch: an older record may be what a dead
// scaler wished.
func (l *waiters) raised() bool {
	rec := l.f.Record()
	return rec.GetWanted() >= 1 && rec.GetVersion().GetEpoch() >= l.w.Epoch()
}

// wake publishes when due and says when it is due next; false when no wake is needed now.
func (l *waiters) wake() (left time.Duration, wanted bool) {
	now := time.Now()
	if l.raised() && !l.onlyDraining() {
		l.nextWake, l.pause = time.Time{}, firstPause
		return 0, false
	}
	if now.Before(l.nextWake) {
		return l.nextWake.Sub(now), true
	}
	pause := l.pause
	if err := l.w.Publish(&wire.Wake{Functions: []string{l.f.Name()}, Edge: l.w.Name}); err != nil {
		pause = firstPause // the bus is away; the loop is the retry, and the wait is bounded by the caller's patience
	} else {
		l.pause = min(2*l.pause, lastPause)
	}
	l.nextWake = now.Add(pause)
	return pause, true
}

// coming: a replica that is on its way or here, not one on its way out.
func coming(r *replica.Replica) bool {
	return r.State == wire.ReplicaState_REPLICA_STATE_STARTING || r.State == wire.ReplicaState_REPLICA_STATE_READY
}

// onlyDraining: the scaler is asked to keep one, though it wants some.
func (l *waiters) onlyDraining() bool {
	draining := false
	for _, r := range l.f.Record().GetReplicas() {
		switch r.GetState() {
		case wire.ReplicaState_REPLICA_STATE_PENDING, wire.ReplicaState_REPLICA_STATE_STARTING, wire.ReplicaState_REPLICA_STATE_READY:
			return false
		case wire.ReplicaState_REPLICA_STATE_DRAINING:
			draining = true
		}
	}
	return draining
}
