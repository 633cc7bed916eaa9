package replica

import (
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
)

// admittedCalls counts the open calls that a draining replica has taken for its sessions, or as nested calls. The
// scaler subtracts them from all open calls to see whether earlier work is left, so both counts change under mu.
type admittedCalls struct {
	mu    sync.Mutex
	count uint32
}

// KeepsSessions reports whether the replica is draining, but still takes the requests of its sessions.
func (r *Replica) KeepsSessions() bool { return r.state.routingMode.Load() == routingSessionsOnly }

// TryLeaseForSession leases r for a request of one of its sessions, regardless of its load. r may be draining, as long
// as it KeepsSessions. It returns false if r is not available now.
func (f *Function) TryLeaseForSession(r *Replica) (*Lease, bool) {
	if !r.KeepsSessions() {
		return f.TryLeaseNamedReplica(r.Name, load.Sync)
	}
	return f.admit(r, leaseDraining)
}

// admit leases a replica that takes no other new calls.
func (f *Function) admit(r *Replica, mode leaseMode) (*Lease, bool) {
	admitted := &r.state.admitted
	admitted.mu.Lock()
	defer admitted.mu.Unlock()
	f.load.AddAdmitted(1) // first, so that no report takes the call for earlier work
	lease, ok := f.leaseIfWithinLimits(r, load.Sync, mode)
	if !ok {
		f.load.AddAdmitted(-1)
		return nil, false
	}
	lease.isAdmitted = true
	admitted.count++
	return lease, true
}

// endCall stops counting the lease's call. Further calls do nothing.
func (l *Lease) endCall() {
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
	admitted.count--
	l.Function.load.AddAdmitted(-1)
}

// countCalls returns the number of open calls, and how many of them were admitted during a drain.
func (s *replicaState) countCalls() (open, admitted uint32) {
	s.admitted.mu.Lock()
	defer s.admitted.mu.Unlock()
	return uint32(max(0, s.load.OpenCalls())), s.admitted.count
}
