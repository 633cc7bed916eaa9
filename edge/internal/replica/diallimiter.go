package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// dialLimiter caps concurrent dials to a replica whose accept backlog is full, which shows as dials that are
// neither accepted nor refused. Other calls then wait in the edge instead of competing for the backlog. The
// cap starts at 1, doubles after each fast dial, and is lifted at liftLimitAt. The zero value has no cap.
type dialLimiter struct {
	limit        atomic.Int32 // maximum concurrent dials; 0 means no cap, and dials are not counted
	dialing      atomic.Int32 // permits in use
	lastTimeout  atomic.Int64 // Unix nanoseconds
	callsEnded   atomic.Uint32
	backlogFreed notify.Signal // a call has ended, so the replica may accept a connection now
}

const (
	// liftLimitAt is the value at which the growing cap is removed.
	liftLimitAt = 32
	// yieldPeriod leaves one in every yieldPeriod freed backlog entries to other edges.
	yieldPeriod = 4
	// timeoutMemory is how long a replica is reported as full or unreachable after a dial timeout.
	timeoutMemory = time.Minute
)

// hasCapacity reports whether another dial may start.
func (d *dialLimiter) hasCapacity() bool {
	limit := d.limit.Load()
	return limit == 0 || d.dialing.Load() < limit
}

// acquire reports whether a dial may start. If counted is true, a cap is in effect and release must be
// called.
func (d *dialLimiter) acquire() (counted, ok bool) {
	limit := d.limit.Load()
	if limit == 0 {
		return false, true
	}
	if d.dialing.Add(1) > limit {
		d.dialing.Add(-1)
		return false, false
	}
	return true, true
}

func (d *dialLimiter) release() { d.dialing.Add(-1) }

func (d *dialLimiter) onDialTimeout() {
	d.lastTimeout.Store(time.Now().UnixNano())
	d.limit.Store(1)
}

// raiseLimit doubles the cap after a dial that connected without delay.
func (d *dialLimiter) raiseLimit() {
	limit := d.limit.Load()
	next := 2 * limit
	if next >= liftLimitAt {
		next = 0
	}
	d.limit.CompareAndSwap(limit, next) // a concurrent timeout or raise takes precedence
}

// onCallEnded wakes one waiting dialer. It skips every yieldPeriod-th call, so that other edges get a share
// of the backlog.
func (d *dialLimiter) onCallEnded() {
	if d.callsEnded.Add(1)%yieldPeriod != 0 {
		d.backlogFreed.Send()
	}
}

// IsDialLimited reports whether the lease holds one of the few permits to dial a replica with a full backlog.
func (l *Lease) IsDialLimited() bool { return l.holdsDialPermit }

// BacklogFreed returns a channel that signals when the replica may have room for a dial-limited call.
func (l *Lease) BacklogFreed() <-chan struct{} { return l.shared.dials.backlogFreed }

// TryRedial reports whether the call may dial its replica again after a timeout, acquiring a permit if
// needed. It returns false if other calls hold all permits or the replica is no longer usable.
func (l *Lease) TryRedial() bool {
	if l.holdsDialPermit || !l.Usable() {
		return l.holdsDialPermit && l.Usable()
	}
	counted, ok := l.shared.dials.acquire()
	l.holdsDialPermit = counted
	return ok
}

// MarkConnected records that the replica accepted the connection, and releases the dial permit. Unless the
// connection was delayed, it also raises the dial cap.
func (l *Lease) MarkConnected(delayed bool) {
	if !l.holdsDialPermit {
		return
	}
	if !delayed {
		l.shared.dials.raiseLimit()
	}
	l.releaseDialPermit()
	l.Function.set.notifyAvailable(l.Function)
}

func (l *Lease) releaseDialPermit() {
	if l.holdsDialPermit {
		l.holdsDialPermit = false
		l.shared.dials.release()
	}
}

// isBacklogFull reports whether the replica is usable and has a dial cap, but does not refuse connections.
func (r *Replica) isBacklogFull() bool {
	return r.Usable() && r.shared.dials.limit.Load() != 0 && r.shared.refusingSince.Load() == 0
}

// HasFullBacklog reports whether dials to any of the function's replicas are capped because its backlog is
// full.
func (f *Function) HasFullBacklog() bool {
	return slices.ContainsFunc(f.Replicas(), (*Replica).isBacklogFull)
}

// timedOutRecently reports whether the replica has lately neither accepted nor refused a connection in time.
func (r *Replica) timedOutRecently() bool {
	return r.shared.dials.lastTimeout.Load() > time.Now().Add(-timeoutMemory).UnixNano() && r.Usable() &&
		r.shared.refusingSince.Load() == 0
}

// FullReplicas lists the replicas that this edge has reached before, and whose dials have lately timed out.
func (f *Function) FullReplicas() (names []string) {
	for _, r := range f.Replicas() {
		if r.timedOutRecently() && r.wasReached() {
			names = append(names, r.Name)
		}
	}
	return names
}
