package replica

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxFullScan is the largest number of replicas that are all compared. With more, two are picked at
	// random.
	maxFullScan = 8
	// A replica becomes suspected after one failed dial, or after failureThreshold consecutive calls that
	// failed or timed out before a response. While there are alternatives, it is avoided for minSuspicion and
	// then gets single trial calls until one is answered. Each trial doubles the time to the next, up to
	// maxSuspicion.
	failureThreshold = 3
	minSuspicion     = time.Second
	maxSuspicion     = 30 * time.Second
	// slowStart is how long a replica that joins others takes to ramp up from initialWeight to fullWeight.
	slowStart     = 5 * time.Second
	fullWeight    = 100
	initialWeight = fullWeight / 10
)

// Lease is one call's claim on a replica. It counts as load until End, which must be called when the call is
// over, including its body.
type Lease struct {
	*Replica
	Function        *Function
	call            load.Call
	slots           heldSlots
	holdsDialPermit bool // counted by the replica's dialLimiter
}

// Choose leases the least loaded usable replica. skip, if not nil, excludes replicas that were already tried.
// It returns false if no replica is available now, a sync concurrency limit is reached, or the function is
// waiting for a dependency.
func (f *Function) Choose(kind load.Kind, skip func(*Replica) bool) (*Lease, bool) {
	if kind == load.Sync && len(f.PendingDependencies()) > 0 {
		return nil, false
	}
	if f.Spec().NumberParallelRequestSync > 0 && !f.slots.hasCapacity() {
		return nil, false
	}
	// tryLease fails only if the table changed, a limit was reached or a trial began since pickReplica, so a
	// few attempts are enough.
	for range 4 {
		r := f.pickReplica(skip)
		if r == nil {
			return nil, false
		}
		if lease, ok := f.tryLease(r, kind, true); ok {
			return lease, true
		}
	}
	return nil, false
}

// Reserve leases the named replica regardless of its load and warm-up limit. It returns false if the replica
// is not available now.
func (f *Function) Reserve(name string, kind load.Kind) (*Lease, bool) {
	for _, r := range f.Replicas() {
		if r.Name == name && r.Usable() {
			return f.tryLease(r, kind, false)
		}
	}
	return nil, false
}

// tryLease leases r if its limits allow. It counts the call before checking that r is still usable, so that a
// draining replica gets no call after it was reported with zero open calls.
func (f *Function) tryLease(r *Replica, kind load.Kind, enforceWarmup bool) (*Lease, bool) {
	slots, ok := f.acquireSlots(r, kind)
	if !ok {
		return nil, false
	}
	holdsDialPermit := false
	if kind != load.Delivery { // the queue limits deliveries
		holdsDialPermit, ok = r.shared.dials.acquire()
		if !ok {
			f.releaseSlots(r.shared, slots)
			return nil, false
		}
	}
	call, open := f.load.Begin(&r.shared.load, kind)
	if !r.shared.isUsable() ||
		enforceWarmup && (r.shared.warmingUp.Load() && open > f.warmupLimit() || !r.shared.admitTrial()) {
		call.End()
		f.releaseSlots(r.shared, slots)
		if holdsDialPermit {
			r.shared.dials.release()
		}
		return nil, false
	}
	return &Lease{Replica: r, Function: f, call: call, slots: slots, holdsDialPermit: holdsDialPermit}, true
}

// warmupLimit returns the maximum number of open calls on a replica that is warming up.
func (f *Function) warmupLimit() int64 { return int64(max(1, f.Spec().NumberParallelRequestPerPod)) }

// pickReplica returns the best replica for a call, or nil if there is none. It also returns nil if the best
// one refuses connections while another is merely busy, because waiting for that one is better.
func (f *Function) pickReplica(skip func(*Replica) bool) *Replica {
	best := f.leastLoaded(skip)
	if best != nil && best.shared.refusingSince.Load() != 0 && best.isSuspected() && f.HasFullBacklog() {
		return nil
	}
	return best
}

// leastLoaded returns the available replica with the fewest open calls, breaking ties round-robin.
func (f *Function) leastLoaded(skip func(*Replica) bool) *Replica {
	all := f.Replicas()
	if len(all) == 0 {
		return nil
	}
	offset := int(f.roundRobin.Add(1))
	if len(all) > maxFullScan {
		a, b := all[rand.IntN(len(all))], all[rand.IntN(len(all))]
		if best := f.preferredOf(f.preferredOf(nil, a, skip), b, skip); best != nil {
			return best
		}
		// Neither is available, so scan them all.
	}
	var best *Replica
	for i := range all {
		best = f.preferredOf(best, all[(offset+i)%len(all)], skip)
	}
	return best
}

// preferredOf returns r if it is available and preferable to best, and best otherwise. best may be nil.
func (f *Function) preferredOf(best, r *Replica, skip func(*Replica) bool) *Replica {
	if !r.Usable() || !r.shared.dials.hasCapacity() || skip != nil && skip(r) {
		return best
	}
	if r.shared.warmingUp.Load() && r.shared.load.Open() >= f.warmupLimit() {
		return best
	}
	if f.Spec().NumberParallelRequestPerPodSync > 0 && !r.shared.slots.hasCapacity() {
		return best
	}
	if best == nil {
		return r
	}
	if a, b := r.isSuspected(), best.isSuspected(); a != b {
		if b {
			return r
		}
		return best
	}
	if r.shared.isLessLoaded(best.shared) {
		return r
	}
	return best
}

func (r *Replica) isSuspected() bool {
	until := r.shared.suspectedUntil.Load()
	return until != 0 && time.Now().UnixNano() < until
}

// isLessLoaded reports whether s is less loaded than other, taking slow-start weights into account.
func (s *replicaState) isLessLoaded(other *replicaState) bool {
	mine, others := s.load.Open(), other.load.Open()
	if s.slowStartSince.Load() == 0 && other.slowStartSince.Load() == 0 {
		return mine < others
	}
	now := time.Now()
	return (mine+1)*other.weight(now) < (others+1)*s.weight(now)
}

// weight returns the replica's relative share of calls, up to fullWeight.
func (s *replicaState) weight(now time.Time) int64 {
	joined := s.slowStartSince.Load()
	if joined == 0 {
		return fullWeight
	}
	age := now.UnixNano() - joined
	if age >= int64(slowStart) {
		s.slowStartSince.Store(0)
		return fullWeight
	}
	return max(initialWeight, fullWeight*age/int64(slowStart))
}

// admitTrial reports whether a call may go to the chosen replica. When a suspicion has expired, only the
// first call is admitted, as a trial, and the suspicion is extended.
func (s *replicaState) admitTrial() bool {
	until := s.suspectedUntil.Load()
	if until == 0 {
		return true
	}
	now := time.Now()
	if now.UnixNano() < until {
		return true // it was chosen despite the suspicion, so there is no alternative
	}
	if !s.suspectedUntil.CompareAndSwap(until, now.Add(suspicionDuration(s.suspicions.Load()+1)).UnixNano()) {
		return false
	}
	s.suspicions.Add(1)
	return true
}

// suspicionDuration returns the length of the nth consecutive suspicion, counting from 1.
func suspicionDuration(n int32) time.Duration {
	return min(minSuspicion<<min(max(n-1, 0), 10), maxSuspicion)
}

// markSuspected starts a suspicion of the replica, unless one is in effect.
func (l *Lease) markSuspected() {
	s := l.shared
	until, now := s.suspectedUntil.Load(), time.Now()
	if now.UnixNano() >= until &&
		s.suspectedUntil.CompareAndSwap(until, now.Add(suspicionDuration(s.suspicions.Load()+1)).UnixNano()) {
		s.suspicions.Add(1)
		l.Function.set.suspicions.Add(1)
	}
}

// MarkResponded records that a response header arrived. This clears the replica's failure state and counts
// towards the end of its warm-up.
func (l *Lease) MarkResponded() {
	l.MarkReached()
	s := l.shared
	if s.refusingSince.Load() != 0 {
		wasConfirmed := s.isRefusalConfirmed()
		s.refusingSince.Store(0)
		if wasConfirmed {
			l.Function.load.MarkChanged()
		}
	}
	if s.failures.Load() != 0 || s.suspectedUntil.Load() != 0 {
		s.failures.Store(0)
		s.suspicions.Store(0)
		s.suspectedUntil.Store(0)
	}
	if s.warmingUp.Load() && s.warmupResponses.Add(1) >= WarmupResponses && s.warmingUp.Swap(false) {
		l.Function.set.notifyAvailable(l.Function)
	}
}

// MarkDialFailed records a failed dial, so that other replicas are preferred for a while. If the connection
// was refused, nothing listens there and a hint for the replica is dropped. Otherwise the replica is busy
// (see dialLimiter), or unreachable if it has never accepted a connection.
func (l *Lease) MarkDialFailed(refused bool) {
	l.markSuspected()
	if !refused {
		l.shared.firstTimeout.CompareAndSwap(0, time.Now().UnixNano())
		l.shared.dials.onDialTimeout()
	} else {
		now, wasConfirmed := time.Now().UnixNano(), l.shared.isRefusalConfirmed()
		l.shared.refusingSince.CompareAndSwap(0, now)
		l.shared.lastRefusal.Store(now)
		if !wasConfirmed && l.shared.isRefusalConfirmed() {
			l.Function.load.MarkChanged() // report it now, for the explain route
		}
		l.Function.dropHint(l.IncarnationKey())
	}
}

// restartWindow is how long a ready replica may refuse connections and still be assumed to be restarting.
// After that it probably has another fault, such as a wrong port.
const restartWindow = 10 * time.Second

// MayBeRestarting reports whether a replica began refusing connections only recently. Its process has
// probably exited and will be back soon, and the orchestrator has not noticed yet.
func (f *Function) MayBeRestarting() bool {
	now := time.Now().UnixNano()
	return slices.ContainsFunc(f.Replicas(), func(r *Replica) bool {
		since := r.shared.refusingSince.Load()
		return r.Usable() && since != 0 && now-since < int64(restartWindow)
	})
}

// MarkFailed records that the call failed or timed out before a response, through no fault of the caller.
func (l *Lease) MarkFailed() {
	if l.shared.failures.Add(1) >= failureThreshold {
		l.markSuspected()
	}
}

// IsLeaving reports whether the table shows the replica as draining or gone, or no longer lists it.
func (l *Lease) IsLeaving() bool {
	for _, r := range l.Function.Replicas() {
		if r.Name == l.Name {
			return r.State == wire.ReplicaState_REPLICA_STATE_DRAINING || r.State == wire.ReplicaState_REPLICA_STATE_GONE
		}
	}
	return true
}

// MarkStreaming records that the response header was sent or the connection was upgraded.
func (l *Lease) MarkStreaming() { l.call.MarkStreaming() }

// MarkIdle stops a silent stream from keeping the function awake, until MarkActive. It must not be called
// concurrently with End.
func (l *Lease) MarkIdle() { l.call.MarkIdle() }

// MarkActive undoes MarkIdle.
func (l *Lease) MarkActive() { l.call.MarkActive() }

// End releases the lease. Only the first call changes the load counts.
func (l *Lease) End() {
	l.call.End()
	slots := l.slots
	l.slots = heldSlots{}
	l.Function.releaseSlots(l.shared, slots)
	l.releaseDialPermit()
	dialsLimited := l.shared.dials.limit.Load() != 0
	if dialsLimited {
		l.shared.dials.onCallEnded()
	}
	if dialsLimited || l.shared.warmingUp.Load() || slots != (heldSlots{}) && l.Function.load.Pending() > 0 {
		l.Function.set.notifyAvailable(l.Function)
	}
}
