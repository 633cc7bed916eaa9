package replica

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ErrProjectStopping means that a local stack stops the function permanently.
var ErrProjectStopping = errors.New("its project is stopping")

// BeginStop applies a stage of a local stack's stop until end is called. It also covers functions that appear later.
func (s *Set) BeginStop(stop *wire.LocalStop) (end func()) {
	s.editStops(func(stops []*wire.LocalStop) []*wire.LocalStop { return append(stops, stop) })
	for _, f := range s.CoveredBy(stop) {
		s.notifyAvailable(f) // its pending requests may have to fail
	}
	return func() {
		s.editStops(func(stops []*wire.LocalStop) []*wire.LocalStop {
			return slices.DeleteFunc(stops, func(other *wire.LocalStop) bool { return other == stop })
		})
	}
}

func (s *Set) editStops(edit func([]*wire.LocalStop) []*wire.LocalStop) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stops.Store(new(edit(slices.Clone(s.currentStops()))))
}

func (s *Set) currentStops() []*wire.LocalStop {
	if stops := s.stops.Load(); stops != nil {
		return *stops
	}
	return nil
}

// CoveredBy returns the functions to which stop applies.
func (s *Set) CoveredBy(stop *wire.LocalStop) []*Function {
	return slices.DeleteFunc(s.All(), func(f *Function) bool { return !stop.Covers(f.name) })
}

// IsStopping reports whether the function's project has begun to stop, so that it gets no deliveries.
func (f *Function) IsStopping() bool {
	return slices.ContainsFunc(f.set.currentStops(), func(stop *wire.LocalStop) bool { return stop.Covers(f.name) })
}

// RefusesCalls reports whether the stop of the function's project has reached it, so that it takes only nested calls.
// Workers stop with their processes, so for them that is when the last one has left.
func (f *Function) RefusesCalls() bool {
	return slices.ContainsFunc(f.set.currentStops(), func(stop *wire.LocalStop) bool {
		return stop.Covers(f.name) && (stop.RefusesCalls || (f.HasWorkers() && len(f.Replicas()) == 0))
	})
}

// RefusesCallbacks reports whether the stop of the function's project has ceased to wait for its attempts. A handler
// may have been refused since, so its call must be repeated whatever it reports.
func (f *Function) RefusesCallbacks() bool {
	return slices.ContainsFunc(f.set.currentStops(), func(stop *wire.LocalStop) bool {
		return stop.Covers(f.name) && !stop.RefusesCalls && time.Now().After(stop.Deadline)
	})
}

// IsStackStopping reports whether a whole local stack has begun to stop.
func (s *Set) IsStackStopping() bool {
	return slices.ContainsFunc(s.currentStops(), func(stop *wire.LocalStop) bool { return stop.IsWholeStack })
}

// stopForbids reports whether the stop of the function's project rules out a lease.
func (f *Function) stopForbids(kind loadreport.Kind, mode leaseMode) bool {
	if kind == loadreport.Delivery {
		return f.IsStopping()
	}
	return mode != leaseStopping && f.RefusesCalls()
}

// admitDuringStop leases a replica of a function that RefusesCalls, if a call that the stop waits for may need that.
func (f *Function) admitDuringStop(origin *Function) (*Lease, bool) {
	isAwaited := origin.IsStopping() || f.HasOpenCalls()
	if !isAwaited || !origin.HasOpenCalls() {
		return nil, false
	}
	r := f.pickReplica(loadreport.Sync, nil)
	if r == nil {
		return nil, false
	}
	return f.leaseIfWithinLimits(r, loadreport.Sync, leaseStopping)
}

// markIfLate notes a call that has arrived during a stop. One that was pending may be older, and is not marked.
func (l *Lease) markIfLate() {
	if l.Function.IsStopping() && l.Function.load.Pending() == 0 {
		l.isLate = true
		l.state.begunLateCalls.Add(1)
	}
}

// HasOpenCalls reports whether any call or connection is open on a replica.
func (f *Function) HasOpenCalls() bool {
	return slices.ContainsFunc(f.allReplicaStates(), func(s *replicaState) bool { return s.load.OpenCalls() > 0 })
}

// HasCallsFromBeforeStop reports whether a request or a delivery from before the stop of its project is pending or
// open. Standing connections do not count. Nor do later calls, or a busy caller would prolong every stop.
func (f *Function) HasCallsFromBeforeStop() bool {
	return f.load.Pending() > 0 || slices.ContainsFunc(f.allReplicaStates(), (*replicaState).hasCallsFromBeforeStop)
}

func (s *replicaState) hasCallsFromBeforeStop() bool {
	s.connections.mu.Lock()
	defer s.connections.mu.Unlock()
	// In this order, a late call that begins or ends meanwhile can only raise the count.
	begunLate := s.begunLateCalls.Load()
	count := s.load.OpenCalls()
	count -= begunLate - s.endedLateCalls.Load()
	for c := range s.connections.open {
		if c.isStanding && !c.lease.isLate {
			count--
		}
	}
	return count > 0
}

// CloseStandingConnections closes the function's WebSockets, event streams and TCP connections.
func (f *Function) CloseStandingConnections() {
	f.closeStandingIf(func(*Connection) bool { return true })
}

// CloseConnectionsSilentSince closes the function's WebSockets and event streams that have had no traffic since then.
func (f *Function) CloseConnectionsSilentSince(since time.Time) {
	f.closeStandingIf(func(c *Connection) bool {
		return c.kind <= WebSocket && c.lastActivityAt.Load() <= since.UnixNano()
	})
}

func (f *Function) closeStandingIf(matches func(*Connection) bool) {
	for _, s := range f.allReplicaStates() {
		s.connections.mu.Lock()
		for c := range s.connections.open {
			if c.isStanding && !c.MustClose() && matches(c) {
				c.close()
			}
		}
		s.connections.mu.Unlock()
	}
}

// allReplicaStates includes the replicas that have left the function table with open calls.
func (f *Function) allReplicaStates() []*replicaState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.replicaStates))
}
