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

// runAddressTimeout is how long the address of a job run is expected after the run appears in the table.
const runAddressTimeout = 10 * time.Second

// expectedRuns tracks job runs that are starting and may already be calling the edge, although the function
// table does not have their addresses yet. The zero value is ready to use.
type expectedRuns struct {
	until atomic.Int64 // Unix nanoseconds until which an address is expected; 0 if none is

	mu      sync.Mutex
	changed chan struct{} // closed when the runs change; nil if nobody is waiting
}

// update recomputes the deadline after a job's record has changed, and wakes the waiters. previous is that
// job's former view, or nil if it is new.
func (e *expectedRuns) update(now time.Time, previous *view, jobs map[string]*view) {
	until := int64(0)
	for _, v := range jobs {
		for _, run := range v.record.GetReplicas() {
			if !lacksAddress(run) {
				continue
			}
			until = max(until, e.until.Load())
			if previous == nil || !slices.ContainsFunc(previous.record.GetReplicas(), func(r *wire.Replica) bool {
				return r.GetName() == run.GetName()
			}) {
				until = now.Add(runAddressTimeout).UnixNano()
			}
		}
	}
	e.until.Store(until)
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

func (e *expectedRuns) changeSignal() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.changed == nil {
		e.changed = make(chan struct{})
	}
	return e.changed
}

// MayBeNewRun reports whether a caller at addr could be a job run whose address is not in the table yet.
func (s *Set) MayBeNewRun(addr netip.Addr) bool {
	until := s.expectedRuns.until.Load()
	return until != 0 && time.Now().UnixNano() < until && len(s.ownersOf(addr)) == 0
}

// WaitForRunAddress waits until addr is known, no run's address is expected any more, or ctx ends.
func (s *Set) WaitForRunAddress(ctx context.Context, addr netip.Addr) {
	for {
		changed := s.expectedRuns.changeSignal()
		if !s.MayBeNewRun(addr) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
