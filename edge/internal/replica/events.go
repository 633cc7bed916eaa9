package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// EventTargets returns the replicas that receive events and broadcasts: the usable ones, those that drain but may still
// have clients or return to service, and every connected worker. An unresponsive worker is included, because the edge
// that it is connected to buffers its events.
func (f *Function) EventTargets() []*Replica {
	return slices.DeleteFunc(slices.Clone(f.Replicas()), func(r *Replica) bool {
		return !r.IsWorker() && !r.Usable() && !r.takesEvents()
	})
}

// takesEvents reports whether the function table wants the replica to get events. It stays true while a ready replica
// begins to drain, or returns to service, so that no event falls between the two states.
func (r *Replica) takesEvents() bool { return !r.IsHinted && r.state.takesEvents.Load() }

// TryLeaseForEvent leases the named replica for an event or a broadcast. It returns false if the replica is no longer
// among the EventTargets.
func (f *Function) TryLeaseForEvent(name string, kind function.ActivityKind) (*Lease, bool) {
	if !f.HasWorkers() {
		if lease, ok := f.TryLeaseNamedReplica(name, loadreport.Delivery); ok {
			f.NoteCall(Call{Kind: kind, At: time.Now()})
			lease.countOrdinaryEvent()
			return lease, true
		}
	}
	for _, r := range f.Replicas() {
		switch {
		case r.Name != name:
		case r.IsWorker():
			call, _ := f.load.BeginCall(&r.state.load, loadreport.Delivery)
			return &Lease{Replica: r, Function: f, countedCall: call}, true
		case r.takesEvents():
			return f.admitEvent(r)
		}
	}
	return nil, false
}

// HasLeft reports whether the replica is being stopped or is gone, and is no longer among the EventTargets.
func (l *Lease) HasLeft() bool { return l.IsShuttingDown() && !l.takesEvents() }

// countOrdinaryEvent notes that a call on a usable replica is an event. This count begins after that of the call and
// ends before it, so that no report takes a request for an event.
func (l *Lease) countOrdinaryEvent() {
	admitted := &l.state.admitted
	admitted.mu.Lock()
	defer admitted.mu.Unlock()
	l.isOrdinaryEvent = true
	if l.isServed {
		admitted.servedEvents++
	} else {
		admitted.earlierEvents++
	}
}

func (l *Lease) endOrdinaryEvent() {
	admitted := &l.state.admitted
	admitted.mu.Lock()
	defer admitted.mu.Unlock()
	l.isOrdinaryEvent = false
	if l.isServed {
		admitted.servedEvents--
		admitted.hasTakenEvent.Store(true)
	} else {
		admitted.earlierEvents--
	}
}

// admitEvent leases a draining replica for an event. The delivery is no activity of the function, because that would
// cancel a drain for sleep. As in leaseIfWithinLimits, it is counted before the replica is checked again.
func (f *Function) admitEvent(r *Replica) (*Lease, bool) {
	admitted := &r.state.admitted
	admitted.mu.Lock()
	defer admitted.mu.Unlock()
	call, _ := f.load.BeginCall(&r.state.load, loadreport.NonWaking)
	if !r.takesEvents() {
		call.End()
		return nil, false
	}
	admitted.events++
	return &Lease{Replica: r, Function: f, countedCall: call, isAdmitted: true, isEvent: true}, true
}

// IsRestartingSubscriber reports whether the function subscribes to events or broadcasts, and a restart holds back its
// calls while the old replicas drain. Handlers may be running on them, whichever edge has made the delivery.
func (f *Function) IsRestartingSubscriber() bool {
	replicas := f.Replicas()
	isDraining := func(r *Replica) bool { return r.awaitsRestart && r.State == wire.ReplicaState_REPLICA_STATE_DRAINING }
	return slices.ContainsFunc(replicas, isDraining) && !slices.ContainsFunc(replicas, (*Replica).Usable) &&
		f.Spec().SubscribesEveryReplica() && f.PausedBy() == ""
}

// admitHandlerCall leases a draining replica that takes events, for a call that the function makes to itself. An event
// handler may be waiting for it. It is no request, or a stream of events could keep the drain from ending.
func (f *Function) admitHandlerCall(r *Replica) (*Lease, bool) {
	admitted := &r.state.admitted
	admitted.mu.Lock()
	defer admitted.mu.Unlock()
	lease, ok := f.leaseIfWithinLimits(r, loadreport.NonWaking, leaseHandler)
	if ok {
		lease.isAdmitted = true
		lease.isHandlerCall = true
		admitted.handlerCalls++
	}
	return lease, ok
}

// foldHandlerCalls makes the handler calls among a report's open calls part of an open delivery, or of a single one if
// there is none. The drain must wait for them, but would take several for events that pile up.
func foldHandlerCalls(report *wire.DrainReport, handlerCalls uint32) {
	report.Open -= handlerCalls
	if handlerCalls > 0 && report.GetEvents()+report.GetServedEvents() == 0 {
		report.Open++
		report.Events++
	}
}

const (
	// maxUnreadySends is how many broadcasts may be open on one unready replica.
	maxUnreadySends = 64
	// maxRememberedSends is how many broadcasts an unready replica is remembered to have got, before the list begins anew.
	maxRememberedSends = 1024
)

// unreadySends tracks the broadcasts that a replica gets while it is unready.
type unreadySends struct {
	mu   sync.Mutex
	open int
	sent map[callid.ID]struct{}
}

// begin reports whether the message may be sent, after which end must be called.
func (u *unreadySends) begin(message callid.ID) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, wasSent := u.sent[message]; wasSent || u.open >= maxUnreadySends {
		return false
	}
	if u.sent == nil || len(u.sent) >= maxRememberedSends {
		u.sent = map[callid.ID]struct{}{}
	}
	u.sent[message] = struct{}{}
	u.open++
	return true
}

func (u *unreadySends) end() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.open--
}

// TryLeaseUnready leases r for a broadcast, if it was ready and is unready now. Such a process may return to service
// with the state that it had. It returns false if r has got the message in this way before, or has maxUnreadySends
// open. The lease is no load, so it keeps nothing awake and delays no drain.
func (f *Function) TryLeaseUnready(r *Replica, message callid.ID) (*Lease, bool) {
	isUnready := r.State == wire.ReplicaState_REPLICA_STATE_STARTING && r.state.wasReady.Load()
	if !isUnready || !r.state.unreadySends.begin(message) {
		return nil, false
	}
	return &Lease{Replica: r, Function: f, isUnreadySend: true}, true
}
