package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// dialLimiter caps concurrent dials to a replica whose accept backlog is full, which shows as dials that are
// neither accepted nor refused. Other calls then wait in the edge instead of competing for the backlog. The
// cap starts at 1, doubles after each fast dial, and is removed at uncapThreshold. The zero value has no cap.
//
// A network policy drops packets in the same way, so a replica to which the edge has never connected is reported as
// unreachable instead of full.
type dialLimiter struct {
	limit          atomic.Int32 // maximum concurrent dials; 0 means no cap, and dials are not counted
	permitsInUse   atomic.Int32 // dials in progress that count against limit
	lastTimeoutAt  atomic.Int64 // Unix nanoseconds
	endedCallCount atomic.Uint32
	backlogFreed   notify.Signal // a call has ended, so the replica may accept a connection now
}

const (
	// uncapThreshold is the value at which the growing cap is removed.
	uncapThreshold = 32
	// skipEveryNthSignal is how often the backlogFreed signal is skipped: every fourth call that ends wakes
	// no waiting dialer, so that other edges get a chance to use the freed backlog entry.
	skipEveryNthSignal = 4
	// timeoutReportWindow is how long a replica is reported as full or unreachable after a dial timeout.
	timeoutReportWindow = time.Minute
)

// hasCapacity reports whether another dial may start.
func (d *dialLimiter) hasCapacity() bool {
	limit := d.limit.Load()
	return limit == 0 || d.permitsInUse.Load() < limit
}

// acquire reports whether a dial may start. If holdsPermit is true, a cap is in effect and release must be
// called.
func (d *dialLimiter) acquire() (holdsPermit, ok bool) {
	limit := d.limit.Load()
	if limit == 0 {
		return false, true
	}
	if d.permitsInUse.Add(1) > limit {
		d.permitsInUse.Add(-1)
		return false, false
	}
	return true, true
}

func (d *dialLimiter) release() { d.permitsInUse.Add(-1) }

func (d *dialLimiter) onDialTimeout() {
	d.lastTimeoutAt.Store(time.Now().UnixNano())
	d.limit.Store(1)
}

// raiseLimit doubles the cap after a dial that connected without delay.
func (d *dialLimiter) raiseLimit() {
	limit := d.limit.Load()
	newLimit := 2 * limit
	if newLimit >= uncapThreshold {
		newLimit = 0
	}
	d.limit.CompareAndSwap(limit, newLimit) // a concurrent timeout or raise takes precedence
}

// onCallEnded wakes one waiting dialer, except on every Nth call (see skipEveryNthSignal).
func (d *dialLimiter) onCallEnded() {
	if d.endedCallCount.Add(1)%skipEveryNthSignal != 0 {
		d.backlogFreed.Send()
	}
}

// IsDialLimited reports whether the lease holds one of the few permits to dial a replica with a full backlog.
func (l *Lease) IsDialLimited() bool { return l.holdsDialPermit }

// BacklogFreed returns a channel that signals when the replica may have room for a dial-limited call.
func (l *Lease) BacklogFreed() <-chan struct{} { return l.state.dialLimiter.backlogFreed }

// TryRedial reports whether the call may dial its replica again after a timeout, acquiring a permit if
// needed. It returns false if other calls hold all permits or the replica is no longer usable. A call to a
// secondary port never redials, but queues again, so that it does not keep other calls from the replica.
func (l *Lease) TryRedial() bool {
	if l.usesSecondaryPort {
		return false
	}
	if l.holdsDialPermit || !l.Usable() {
		return l.holdsDialPermit && l.Usable()
	}
	holdsPermit, ok := l.state.dialLimiter.acquire()
	l.holdsDialPermit = holdsPermit
	return ok
}

// MarkConnected records that the replica accepted the connection, and releases the dial permit. Unless the
// dial was delayed by earlier timeouts, it also raises the dial cap.
func (l *Lease) MarkConnected(dialWasDelayed bool) {
	if !l.holdsDialPermit {
		return
	}
	if !dialWasDelayed {
		l.state.dialLimiter.raiseLimit()
	}
	l.releaseDialPermit()
	l.Function.set.notifyAvailable(l.Function)
}

func (l *Lease) releaseDialPermit() {
	if l.holdsDialPermit {
		l.holdsDialPermit = false
		l.state.dialLimiter.release()
	}
}

// isBacklogFull reports whether the replica is usable and has a dial cap, but does not refuse connections.
func (r *Replica) isBacklogFull() bool {
	return r.Usable() && r.state.dialLimiter.limit.Load() != 0 && r.state.refusingSince.Load() == 0
}

// HasFullAcceptBacklog reports whether dials to any of the function's replicas are capped because that
// replica's TCP accept backlog is full.
func (f *Function) HasFullAcceptBacklog() bool {
	return slices.ContainsFunc(f.Replicas(), (*Replica).isBacklogFull)
}

// timedOutRecently reports whether the replica has lately neither accepted nor refused a connection in time.
func (r *Replica) timedOutRecently() bool {
	return r.state.dialLimiter.lastTimeoutAt.Load() > time.Now().Add(-timeoutReportWindow).UnixNano() && r.Usable() &&
		r.state.refusingSince.Load() == 0
}

// ReplicasWithRecentDialTimeouts lists the replicas that this edge has reached before, and to which a dial
// has timed out within timeoutReportWindow. Their accept backlog was probably full. Unlike with
// HasFullAcceptBacklog, it does not matter whether their dials are still capped.
func (f *Function) ReplicasWithRecentDialTimeouts() (names []string) {
	for _, r := range f.Replicas() {
		if r.timedOutRecently() && r.wasReached() {
			names = append(names, r.Name)
		}
	}
	return names
}
