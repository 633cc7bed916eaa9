package replica

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxReplicasForFullScan is the largest number of replicas that are all compared. With more, two are picked at
	// random.
	maxReplicasForFullScan = 8
	// A replica becomes suspected (of being faulty) after one failed dial, or after failureThreshold
	// consecutive calls that failed or timed out before a response. While there are alternatives, it is
	// avoided for minSuspicionDuration and then gets single trial calls until one gets a response. Each trial
	// doubles the time to the next, up to maxSuspicionDuration.
	failureThreshold     = 3
	minSuspicionDuration = time.Second
	maxSuspicionDuration = 30 * time.Second
	// slowStartDuration is how long a replica that joins others takes to ramp up from initialWeight to fullWeight.
	slowStartDuration = 5 * time.Second
	fullWeight        = 100
	initialWeight     = fullWeight / 10
)

// Lease is one call's claim on a replica. It counts as load until End, which must be called when the call is
// over, including its body.
type Lease struct {
	*Replica
	Function          *Function
	countedCall       loadreport.Call
	connection        *Connection  // nil unless TrackConnection watches the call
	pace              *releasePace // nil unless it comes from TryLeaseReleased
	slots             heldSlots
	holdsDialPermit   bool // counted by the replica's dialLimiter
	usesSecondaryPort bool // see UsePort
	isAdmitted        bool // counted in the replica's admittedCalls
	isServed          bool // admitted while the replica served everybody
	isEvent           bool // admitted by admitEvent
	isHandlerCall     bool // admitted by admitHandlerCall
	isOrdinaryEvent   bool // see countOrdinaryEvent
	isUnreadySend     bool // see TryLeaseUnready
	isLate            bool // see markIfLate
}

// leaseMode says how a call has come to its replica.
type leaseMode uint8

const (
	leaseBalanced leaseMode = iota // chosen by load
	leaseNamed                     // chosen by the caller
	leaseDraining                  // it has the caller's session, and KeepsSessions
	leaseNested                    // see Function.TakesNested
	leaseHandler                   // see Function.admitHandlerCall
	leaseStopping                  // see Function.admitDuringStop
)

// TryLeaseReplica leases the least loaded usable replica. skip, if not nil, excludes replicas that were already tried.
// It returns false if no replica is available now, a sync concurrency limit is reached, or the function is
// waiting for a dependency.
func (f *Function) TryLeaseReplica(kind loadreport.Kind, skip func(*Replica) bool) (*Lease, bool) {
	if kind == loadreport.Sync && len(f.PendingDependencies()) > 0 {
		return nil, false
	}
	if f.Spec().NumberParallelRequestSync > 0 && needsSlot(kind) && !f.slots.hasCapacity() {
		return nil, false
	}
	// leaseIfWithinLimits fails only if the function table changed, a limit was reached or a trial call began
	// since pickReplica, so a few attempts are enough.
	for range 4 {
		r := f.pickReplica(kind, skip)
		if r == nil {
			return nil, false
		}
		if lease, ok := f.lease(r, kind, leaseBalanced); ok {
			return lease, true
		}
	}
	return nil, false
}

// TryLeaseNamedReplica leases the named replica regardless of its load and warm-up limit. It returns false if
// the replica is not available now.
func (f *Function) TryLeaseNamedReplica(name string, kind loadreport.Kind) (*Lease, bool) {
	for _, r := range f.Replicas() {
		if r.Name == name && r.Usable() {
			return f.lease(r, kind, leaseNamed)
		}
	}
	return nil, false
}

// leaseIfWithinLimits leases r if its limits allow. With leaseBalanced, it also refuses a call that exceeds
// r's warm-up limit, or that loses the race to be the trial call after a suspicion of r has expired. It
// counts the call before checking that r is still usable, so that a draining replica gets no call after it
// was reported with zero open calls.
func (f *Function) leaseIfWithinLimits(r *Replica, kind loadreport.Kind, mode leaseMode) (*Lease, bool) {
	slots, ok := f.acquireSlots(r, kind)
	if !ok {
		return nil, false
	}
	holdsDialPermit := false
	if kind != loadreport.Delivery { // async calls and events are not subject to the dial cap
		holdsDialPermit, ok = r.state.dialLimiter.acquire()
		if !ok {
			f.releaseSlots(r.state, slots)
			return nil, false
		}
	}
	call, openCalls := f.load.BeginCall(&r.state.load, kind)
	takesCall := r.state.isUsable()
	switch mode {
	case leaseDraining:
		takesCall = r.KeepsSessions()
	case leaseNested:
		takesCall = r.takesNested()
	case leaseHandler:
		takesCall = r.takesEvents()
	}
	if !takesCall || f.stopForbids(kind, mode) ||
		(mode == leaseBalanced && (f.exceedsWarmupLimit(r.state, openCalls) || !r.state.admitUnlessTrialTaken())) {
		call.End()
		f.releaseSlots(r.state, slots)
		if holdsDialPermit {
			r.state.dialLimiter.release()
		}
		return nil, false
	}
	lease := &Lease{Replica: r, Function: f, countedCall: call, slots: slots, holdsDialPermit: holdsDialPermit}
	lease.markIfLate()
	return lease, true
}

// pickReplica returns the best replica for a call, or nil if there is none. It also returns nil if the best
// replica refuses connections while another merely has a full TCP accept backlog, because waiting for the
// latter is better.
func (f *Function) pickReplica(kind loadreport.Kind, skip func(*Replica) bool) *Replica {
	best := f.pickAvailableReplica(kind, skip)
	if best != nil && best.state.refusingSince.Load() != 0 && best.isSuspected() && f.HasFullAcceptBacklog() {
		return nil
	}
	return best
}

// pickAvailableReplica returns an available replica, or nil. It prefers one that is not suspected of being
// faulty, then the one with the fewest open calls relative to its slow-start weight, and breaks ties
// round-robin. With more than maxReplicasForFullScan replicas, it compares only two random ones, unless
// neither is available.
func (f *Function) pickAvailableReplica(kind loadreport.Kind, skip func(*Replica) bool) *Replica {
	replicas := f.Replicas()
	if len(replicas) == 0 {
		return nil
	}
	offset := int(f.roundRobinCounter.Add(1))
	if len(replicas) > maxReplicasForFullScan {
		a, b := replicas[rand.IntN(len(replicas))], replicas[rand.IntN(len(replicas))]
		if best := f.preferredOf(f.preferredOf(nil, a, kind, skip), b, kind, skip); best != nil {
			return best
		}
		// Neither is available, so scan them all.
	}
	if slices.ContainsFunc(replicas, (*Replica).returnsErrors) {
		replicas = f.rotation(replicas, kind, skip)
	}
	var best *Replica
	for i := range replicas {
		best = f.preferredOf(best, replicas[(offset+i)%len(replicas)], kind, skip)
	}
	return best
}

// rotation returns the replicas that take turns: the available ones, without the suspected if there are others. Among
// all replicas, one that returnsErrors would also get the turns of the unavailable ones before it.
func (f *Function) rotation(replicas []*Replica, kind loadreport.Kind, skip func(*Replica) bool) []*Replica {
	available := slices.DeleteFunc(slices.Clone(replicas), func(r *Replica) bool {
		return f.preferredOf(nil, r, kind, skip) == nil
	})
	if trusted := slices.DeleteFunc(slices.Clone(available), (*Replica).isSuspected); len(trusted) > 0 {
		return trusted
	}
	return available
}

// preferredOf returns r if it is available and preferable to best, and best otherwise. best may be nil.
func (f *Function) preferredOf(best, r *Replica, kind loadreport.Kind, skip func(*Replica) bool) *Replica {
	if !r.Usable() || !r.state.dialLimiter.hasCapacity() || (skip != nil && skip(r)) {
		return best
	}
	if f.exceedsWarmupLimit(r.state, r.state.load.OpenCalls()+1) {
		return best
	}
	if f.Spec().NumberParallelRequestPerPodSync > 0 && needsSlot(kind) && !r.state.slots.hasCapacity() {
		return best
	}
	if best == nil {
		return r
	}
	if candidateIsSuspected, bestIsSuspected := r.isSuspected(),
		best.isSuspected(); candidateIsSuspected != bestIsSuspected {
		if bestIsSuspected {
			return r
		}
		return best
	}
	if r.state.isLessLoaded(best.state) && !r.returnsErrors() {
		return r
	}
	return best
}

// returnsErrors reports whether the replica's last failureThreshold sync responses were 5xx. Failing fast keeps its
// open calls low, so it no longer wins by them, and is chosen only when it is compared first. It is not suspected,
// because the cause may be a broken route or an overload that all replicas share.
func (r *Replica) returnsErrors() bool { return r.state.serverErrorCount.Load() >= failureThreshold }

// isSuspected reports whether the replica is currently avoided as possibly faulty. See failureThreshold.
func (r *Replica) isSuspected() bool {
	suspectedUntil := r.state.suspectedUntil.Load()
	return suspectedUntil != 0 && time.Now().UnixNano() < suspectedUntil
}

// isLessLoaded reports whether s is less loaded than other, taking slow-start weights into account.
func (s *replicaState) isLessLoaded(other *replicaState) bool {
	openCalls, otherOpenCalls := s.load.OpenCalls(), other.load.OpenCalls()
	if s.slowStartSince.Load() == 0 && other.slowStartSince.Load() == 0 {
		return openCalls < otherOpenCalls
	}
	now := time.Now()
	return (openCalls+1)*other.weight(now) < (otherOpenCalls+1)*s.weight(now)
}

// weight returns the replica's relative share of calls, up to fullWeight.
func (s *replicaState) weight(now time.Time) int64 {
	joinedAt := s.slowStartSince.Load()
	if joinedAt == 0 {
		return fullWeight
	}
	ageNanos := now.UnixNano() - joinedAt
	if ageNanos >= int64(slowStartDuration) {
		s.slowStartSince.Store(0)
		return fullWeight
	}
	return max(initialWeight, fullWeight*ageNanos/int64(slowStartDuration))
}

// admitUnlessTrialTaken reports whether a call may go to the chosen replica. The first call after a suspicion
// has expired is a trial: it renews the suspicion, so that other calls prefer other replicas until this one
// responds. The result is false only for a call that loses the race to be that trial.
func (s *replicaState) admitUnlessTrialTaken() bool {
	suspectedUntil := s.suspectedUntil.Load()
	if suspectedUntil == 0 {
		return true
	}
	now := time.Now()
	if now.UnixNano() < suspectedUntil {
		return true // it was chosen despite the suspicion, so there is no alternative
	}
	if !s.suspectedUntil.CompareAndSwap(suspectedUntil, now.Add(suspicionDuration(s.suspicionCount.Load()+1)).UnixNano()) {
		return false
	}
	s.suspicionCount.Add(1)
	return true
}

// suspicionDuration returns the length of the nth consecutive suspicion, counting from 1.
func suspicionDuration(n int32) time.Duration {
	return backoff.Delay(int(n), minSuspicionDuration, maxSuspicionDuration)
}

// markSuspected starts a suspicion of the replica, unless one is in effect.
func (l *Lease) markSuspected() {
	state := l.state
	suspectedUntil, now := state.suspectedUntil.Load(), time.Now()
	if now.UnixNano() >= suspectedUntil &&
		state.suspectedUntil.CompareAndSwap(suspectedUntil,
			now.Add(suspicionDuration(state.suspicionCount.Load()+1)).UnixNano()) {
		state.suspicionCount.Add(1)
		l.Function.set.timesReplicasAvoided.Add(1)
	}
}

// MarkResponded records that a response header arrived. This clears the replica's failure state and counts
// towards the end of its warm-up.
func (l *Lease) MarkResponded() {
	l.MarkReached()
	state := l.state
	if l.usesSecondaryPort {
		// The suspicion still ends below, because this call may have been the replica's trial.
		state.secondaryRefusingSince.Store(0)
	} else if state.refusingSince.Load() != 0 {
		refusalWasConfirmed := state.isRefusalConfirmed()
		state.refusingSince.Store(0)
		if refusalWasConfirmed {
			l.Function.load.MarkChanged()
		}
	}
	if state.failureCount.Load() != 0 || state.suspectedUntil.Load() != 0 {
		state.failureCount.Store(0)
		state.suspicionCount.Store(0)
		state.suspectedUntil.Store(0)
	}
	if state.isWarmingUp.Load() && state.warmupResponseCount.Add(1) >= warmupResponses {
		l.Function.endWarmup(state)
	}
}

// MarkSyncResponse is MarkResponded for a sync call, whose status decides whether the replica returnsErrors.
func (l *Lease) MarkSyncResponse(status int) {
	l.MarkResponded()
	switch count := &l.state.serverErrorCount; {
	case status/100 == 5 && count.Load() < failureThreshold:
		count.Add(1)
	case status/100 != 5 && count.Load() != 0:
		count.Store(0)
	}
}

// UsesSecondaryPort reports whether the call is for another port than the replica's main one.
func (l *Lease) UsesSecondaryPort() bool { return l.usesSecondaryPort }

// MarkDialFailed records a failed dial, and suspects the replica so that others are preferred for a while.
//
// If refused is false, the dial timed out, and the replica's dialLimiter caps concurrent dials. If it is
// true, nothing listens there. MarkDialFailed then records since when the replica has been refusing, has that
// reported to the scalers once it persists, and drops the replica's hint, which is a scaler's early
// announcement of it.
func (l *Lease) MarkDialFailed(refused bool) {
	if l.usesSecondaryPort {
		if refused {
			l.state.secondaryRefusingSince.CompareAndSwap(0, time.Now().UnixNano())
		}
		return
	}
	l.markSuspected()
	if !refused {
		l.state.firstDialTimeoutAt.CompareAndSwap(0, time.Now().UnixNano())
		l.state.dialLimiter.onDialTimeout()
	} else {
		now, refusalWasConfirmed := time.Now().UnixNano(), l.state.isRefusalConfirmed()
		l.state.refusingSince.CompareAndSwap(0, now)
		l.state.lastRefusalAt.Store(now)
		if !refusalWasConfirmed && l.state.isRefusalConfirmed() {
			l.Function.load.MarkChanged() // report it now, so that GET /explain can show it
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
		refusingSince := max(r.state.refusingSince.Load(), r.state.secondaryRefusingSince.Load())
		return r.Usable() && refusingSince != 0 && now-refusingSince < int64(restartWindow)
	})
}

// MarkFailed records that the call failed or timed out before a response, through no fault of the caller.
func (l *Lease) MarkFailed() {
	if !l.usesSecondaryPort && l.state.failureCount.Add(1) >= failureThreshold {
		l.markSuspected()
	}
}

// IsShuttingDown reports whether the function table shows the replica as draining or gone, or no longer lists
// it. A replica that serves during a restart is not shutting down yet.
func (l *Lease) IsShuttingDown() bool {
	for _, r := range l.Function.Replicas() {
		if r.Name == l.Name {
			isDraining := r.State == wire.ReplicaState_REPLICA_STATE_DRAINING && !r.state.isServing()
			return isDraining || r.State == wire.ReplicaState_REPLICA_STATE_GONE
		}
	}
	return true
}

// MarkStreaming records that the response header was sent or the connection was upgraded.
func (l *Lease) MarkStreaming() { l.countedCall.MarkStreaming() }

// End releases the lease. Only the first call changes the load counts.
func (l *Lease) End() {
	if l.connection != nil {
		l.connection.end()
	} else {
		l.endCall()
	}
	slots := l.slots
	l.slots = heldSlots{}
	l.Function.releaseSlots(l.state, slots)
	l.releaseDialPermit()
	dialsLimited := l.state.dialLimiter.limit.Load() != 0
	if dialsLimited {
		l.state.dialLimiter.onCallEnded()
	}
	if dialsLimited || l.state.isWarmingUp.Load() || (slots != (heldSlots{}) && l.Function.load.Pending() > 0) {
		l.Function.set.notifyAvailable(l.Function)
	}
}
