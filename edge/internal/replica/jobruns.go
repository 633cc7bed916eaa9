package replica

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// runAddressTimeout is how long the edge expects to learn the IP address of a job run (one execution of a
// job) after the run appears in the function table.
const runAddressTimeout = 10 * time.Second

// expectedRunAddresses tracks job runs that are starting and may already be calling the edge, although the function
// table does not have their addresses yet. The zero value is ready to use.
type expectedRunAddresses struct {
	expectedUntil atomic.Int64 // Unix nanoseconds until which an address is expected; 0 if none is

	mu      sync.Mutex
	changed chan struct{} // closed when the runs change; nil if nobody is waiting
}

// update recomputes the deadline after a job's record has changed, and wakes the waiters. oldSnapshot is that
// job's former state, or nil if it is new.
func (e *expectedRunAddresses) update(now time.Time, oldSnapshot *functionSnapshot, jobs map[string]*functionSnapshot) {
	expectedUntil := int64(0)
	for _, job := range jobs {
		for _, run := range job.record.GetReplicas() {
			if !lacksAddress(run) {
				continue
			}
			expectedUntil = max(expectedUntil, e.expectedUntil.Load())
			if oldSnapshot == nil || !slices.ContainsFunc(oldSnapshot.record.GetReplicas(), func(r *wire.Replica) bool {
				return r.GetName() == run.GetName()
			}) {
				expectedUntil = now.Add(runAddressTimeout).UnixNano()
			}
		}
	}
	e.expectedUntil.Store(expectedUntil)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}

func lacksAddress(run *wire.Replica) bool {
	return run.GetHost() == "" && run.GetState() == wire.ReplicaState_REPLICA_STATE_STARTING
}

func (e *expectedRunAddresses) changeSignal() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.changed == nil {
		e.changed = make(chan struct{})
	}
	return e.changed
}

// MayBeNewJobRun reports whether a caller at addr could be a job run whose address is not in the function table
// yet.
func (s *Set) MayBeNewJobRun(addr netip.Addr) bool {
	expectedUntil := s.expectedRuns.expectedUntil.Load()
	return expectedUntil != 0 && time.Now().UnixNano() < expectedUntil && len(s.ownersOf(addr)) == 0
}

// WaitForJobRunAddress waits until addr is known, no run's address is expected any more, or ctx ends.
func (s *Set) WaitForJobRunAddress(ctx context.Context, addr netip.Addr) {
	for {
		changed := s.expectedRuns.changeSignal()
		if !s.MayBeNewJobRun(addr) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
