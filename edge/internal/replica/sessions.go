package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// admittedCalls counts the open calls that a replica has taken during a drain. The scaler subtracts them from all open
// calls to see whether earlier work is left, so these counts all change under mu.
type admittedCalls struct {
	mu     sync.Mutex
	count  uint32 // for its sessions, or as nested calls
	served uint32 // while it served everybody
	events uint32 // see admitEvent

	handlerCalls                uint32      // see admitHandlerCall
	earlierEvents, servedEvents uint32      // see countOrdinaryEvent
	hasTakenEvent               atomic.Bool // a delivery of the current drain has ended
}

// KeepsSessions reports whether the replica is draining, but still takes the requests of its sessions.
func (r *Replica) KeepsSessions() bool { return r.state.routingMode.Load() == routingSessionsOnly }

// TryLeaseForSession leases r for a request of one of its sessions, regardless of its load. r may be draining, as long
// as it KeepsSessions. It returns false if r is not available now.
func (f *Function) TryLeaseForSession(r *Replica) (*Lease, bool) {
	if !r.KeepsSessions() {
		return f.TryLeaseNamedReplica(r.Name, loadreport.Sync)
	}
	return f.admit(r, loadreport.Sync, leaseDraining)
}

// lease leases a usable replica.
func (f *Function) lease(r *Replica, kind loadreport.Kind, mode leaseMode) (*Lease, bool) {
	if r.state.isServing() {
		return f.admit(r, kind, mode)
	}
	return f.leaseIfWithinLimits(r, kind, mode)
}

// admit leases a replica for a call that a drain must not take for earlier work.
func (f *Function) admit(r *Replica, kind loadreport.Kind, mode leaseMode) (*Lease, bool) {
	admitted := &r.state.admitted
	admitted.mu.Lock()
	defer admitted.mu.Unlock()
	f.load.AddAdmitted(1) // first, so that no report takes the call for earlier work
	lease, ok := f.leaseIfWithinLimits(r, kind, mode)
	if !ok {
		f.load.AddAdmitted(-1)
		return nil, false
	}
	lease.isAdmitted = true
	lease.isServed = mode == leaseBalanced || mode == leaseNamed || r.state.isServing()
	if lease.isServed {
		admitted.served++
		f.load.AddAdmitted(-1) // a group switch must wait for it as for any request
	} else {
		admitted.count++
	}
	return lease, true
}

// endCall stops counting the lease's call. Further calls do nothing.
func (l *Lease) endCall() {
	if l.isLate {
		l.isLate = false
		l.state.endedLateCalls.Add(1)
	}
	if l.isOrdinaryEvent {
		l.endOrdinaryEvent()
	}
	if l.isUnreadySend {
		l.isUnreadySend = false
		l.state.unreadySends.end()
	}
	if !l.isAdmitted {
		l.countedCall.End()
		return
	}
	l.isAdmitted = false
	if l.pace != nil {
		l.pace.end(time.Now())
	}
	admitted := &l.state.admitted
	admitted.mu.Lock()
	defer admitted.mu.Unlock()
	l.countedCall.End()
	switch {
	case l.isEvent:
		admitted.events--
		admitted.hasTakenEvent.Store(true)
	case l.isHandlerCall:
		admitted.handlerCalls--
	case l.isServed:
		admitted.served--
	default:
		admitted.count--
		l.Function.load.AddAdmitted(-1)
	}
}

// drainReport returns the counts of a draining replica's open calls, all taken at the same moment.
func (s *replicaState) drainReport() *wire.DrainReport {
	s.connections.mu.Lock()
	defer s.connections.mu.Unlock()
	s.admitted.mu.Lock()
	defer s.admitted.mu.Unlock()
	report := &wire.DrainReport{
		Open:          uint32(max(0, s.load.OpenCalls())),
		Admitted:      s.admitted.count,
		Served:        s.admitted.served,
		Events:        s.admitted.events,
		EarlierEvents: s.admitted.earlierEvents,
		ServedEvents:  s.admitted.servedEvents,
		HasTakenEvent: s.admitted.hasTakenEvent.Load(),
		Connections:   s.connections.standingCount,
		ClosedSilent:  s.connections.closedSilent,
	}
	handlerCalls := s.admitted.handlerCalls
	for c := range s.connections.open {
		if !c.isStanding || !c.wasAdmitted {
			continue
		}
		switch {
		case c.lease.isHandlerCall:
			handlerCalls--
		case c.lease.isServed:
			report.Served--
		case s.connections.endsAdmitted:
			report.Admitted--
		}
		if c.hasExpired {
			report.Expired++
		} else if c.lease.isServed {
			report.ServedConnections++
		}
	}
	foldHandlerCalls(report, handlerCalls)
	return report
}
