package replica

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// slotPool enforces this edge's part of one concurrency limit. The queue divides each limit among the edges
// as slots, one per concurrent call. slotPool counts the slots granted to this edge and those in use. The
// zero value has none.
type slotPool struct{ granted, used atomic.Int64 }

func (p *slotPool) hasCapacity() bool { return p.used.Load() < p.granted.Load() }

// reservedCount returns the number of slots that other edges cannot use: those granted, or those still in use
// if the grant was lowered.
func (p *slotPool) reservedCount() int64 { return max(p.granted.Load(), p.used.Load()) }

// acquire takes a slot. revoked reports that the grant was lowered concurrently, which must be reported to
// the queue.
func (p *slotPool) acquire() (ok, revoked bool) {
	for {
		used := p.used.Load()
		if used >= p.granted.Load() {
			return false, false
		}
		if !p.used.CompareAndSwap(used, used+1) {
			continue
		}
		// Check again after counting, so that whoever lowers granted and then reads used sees every call.
		if used < p.granted.Load() {
			return true, false
		}
		p.used.Add(-1)
		return false, true
	}
}

// release frees a slot. It returns true if the slot had been revoked, which must be reported to the queue.
func (p *slotPool) release() bool { return p.used.Add(-1) >= p.granted.Load() }

// syncLimits returns the function's concurrency limits for sync calls. Zero means no limit.
func (f *Function) syncLimits() (functionLimit, replicaLimit int) {
	spec := f.Spec()
	return spec.NumberParallelRequestSync, spec.NumberParallelRequestPerPodSync
}

// HasSyncLimit reports whether the function's sync calls need concurrency slots.
func (f *Function) HasSyncLimit() bool {
	functionLimit, replicaLimit := f.syncLimits()
	return functionLimit > 0 || replicaLimit > 0
}

// RequestSlots asks the queue for concurrency slots because a call is waiting. It is cheap if the function
// has no limit.
func (f *Function) RequestSlots() {
	if f.HasSyncLimit() {
		f.set.markSlotsChanged(f.name)
	}
}

// WantSlot asks the queue for a slot for a non-waking request, until stop is called. Unlike a pending request, that is
// no load of the function.
func (f *Function) WantSlot() (stop func()) {
	f.nonWakingWaiters.Add(1)
	f.RequestSlots()
	return func() {
		f.nonWakingWaiters.Add(-1)
		f.RequestSlots()
	}
}

// needsSlot reports whether the limits on sync calls apply to a kind of call. The queue itself limits async calls and
// events.
func needsSlot(kind loadreport.Kind) bool {
	return kind == loadreport.Sync || kind == loadreport.NonWaking
}

// heldSlots records which concurrency slots a lease holds.
type heldSlots struct{ function, replica bool }

// acquireSlots takes all concurrency slots that a call on r needs, or none.
func (f *Function) acquireSlots(r *Replica, kind loadreport.Kind) (held heldSlots, ok bool) {
	functionLimit, replicaLimit := f.syncLimits()
	if !needsSlot(kind) || (functionLimit <= 0 && replicaLimit <= 0) {
		return held, true
	}
	for _, requirement := range []struct {
		limit    int
		slotPool *slotPool
		acquired *bool
	}{{functionLimit, &f.slots, &held.function}, {replicaLimit, &r.state.slots, &held.replica}} {
		if requirement.limit <= 0 {
			continue
		}
		ok, revoked := requirement.slotPool.acquire()
		if revoked {
			f.set.markSlotsChanged(f.name)
		}
		if !ok {
			f.releaseSlots(r.state, held)
			return heldSlots{}, false
		}
		*requirement.acquired = true
	}
	return held, true
}

func (f *Function) releaseSlots(state *replicaState, held heldSlots) {
	revoked := held.function && f.slots.release()
	revoked = (held.replica && state.slots.release()) || revoked
	if revoked {
		f.set.markSlotsChanged(f.name)
	}
}

// slotReportState tracks which functions hold or want concurrency slots, for the reports to the queue.
type slotReportState struct {
	mu               sync.Mutex
	changedFunctions map[string]struct{}            // functions to include in the next report
	lastReported     map[string]*wire.FunctionSlots // each function's last report, unless it was empty
}

// markSlotsChanged includes a function in the next slot report and requests one.
func (s *Set) markSlotsChanged(name string) {
	s.slotReports.mu.Lock()
	if s.slotReports.changedFunctions == nil {
		s.slotReports.changedFunctions = map[string]struct{}{}
	}
	s.slotReports.changedFunctions[name] = struct{}{}
	s.slotReports.mu.Unlock()
	if s.OnSlotsChanged != nil {
		s.OnSlotsChanged()
	}
}

// TakeSlotReport returns the slots that this edge holds and wants, for the functions where that has changed or,
// if isFullReport is set, for all. It returns nil if there is nothing to report.
//
// The report is sent together with the version of the last wire.SlotOrder (the queue's assignment of slots)
// that was applied. Read that version before calling TakeSlotReport, so that the report is at least as new.
func (s *Set) TakeSlotReport(isFullReport bool) []*wire.FunctionSlots {
	s.slotReports.mu.Lock()
	defer s.slotReports.mu.Unlock()
	names := s.slotReports.changedFunctions
	s.slotReports.changedFunctions = nil
	if isFullReport {
		names = maps.Clone(names)
		if names == nil {
			names = map[string]struct{}{}
		}
		for name := range s.slotReports.lastReported {
			names[name] = struct{}{}
		}
	}
	var reports []*wire.FunctionSlots
	for _, name := range slices.Sorted(maps.Keys(names)) {
		current := &wire.FunctionSlots{Function: name}
		if f, ok := s.Get(name); ok {
			current.Pools = f.slotUsage()
		}
		lastReport := s.slotReports.lastReported[name]
		if !isFullReport && equalSlots(lastReport.GetPools(), current.Pools) {
			continue
		}
		if len(current.Pools) == 0 {
			delete(s.slotReports.lastReported, name)
		} else {
			if s.slotReports.lastReported == nil {
				s.slotReports.lastReported = map[string]*wire.FunctionSlots{}
			}
			s.slotReports.lastReported[name] = current
		}
		if len(current.Pools) > 0 || lastReport != nil {
			reports = append(reports, current)
		}
	}
	return reports
}

func equalSlots(a, b []*wire.Slots) bool {
	return slices.EqualFunc(a, b, func(a, b *wire.Slots) bool {
		return a.GetReplica() == b.GetReplica() && a.GetInstance() == b.GetInstance() && a.GetHeld() == b.GetHeld() &&
			a.GetWanted() == b.GetWanted()
	})
}

// slotUsage returns the held and wanted slots of each of the function's pools. It gives up the grants for
// replicas that are going away.
func (f *Function) slotUsage() (pools []*wire.Slots) {
	functionLimit, replicaLimit := f.syncLimits()
	pendingRequests := f.load.Pending() + f.nonWakingWaiters.Load()
	addPool := func(replica, instance string, pool *slotPool, limit int, acceptsCalls bool) {
		if limit <= 0 || !acceptsCalls {
			pool.granted.Store(0)
		}
		if limit <= 0 {
			return
		}
		used := pool.used.Load()
		usage := &wire.Slots{Replica: replica, Instance: instance, Held: uint32(pool.reservedCount()), Wanted: uint32(used)}
		if acceptsCalls {
			usage.Wanted = uint32(min(used+pendingRequests, int64(limit))) // more than the limit would be useless
		}
		if usage.Held > 0 || usage.Wanted > 0 {
			pools = append(pools, usage)
		}
	}
	// The function-wide pool has no replica name or instance, and always accepts calls.
	addPool("", "", &f.slots, functionLimit, true)
	f.mu.Lock()
	defer f.mu.Unlock()
	acceptsCallsByKey := map[string]bool{}
	admitsHandlerCalls := f.IsRestartingSubscriber()
	for _, r := range f.snapshot.Load().replicas {
		if r.State == wire.ReplicaState_REPLICA_STATE_STARTING || r.State == wire.ReplicaState_REPLICA_STATE_READY ||
			r.KeepsSessions() || r.takesNested() || r.state.isServing() || (admitsHandlerCalls && r.takesEvents()) {
			acceptsCallsByKey[r.IncarnationKey()] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(f.replicaStates)) {
		name, instance, _ := strings.Cut(key, "\x00")
		addPool(name, instance, &f.replicaStates[key].slots, replicaLimit, acceptsCallsByKey[key])
	}
	return pools
}

// ApplySlotAssignment applies an assignment of slots sent by the queue's leader. Slots for unknown functions or
// replicas are given back with the next report.
func (s *Set) ApplySlotAssignment(assignment *wire.SlotOrder) {
	affected := map[*Function]struct{}{}
	for _, grant := range assignment.GetShares() {
		s.markSlotsChanged(grant.GetFunction())
		f, ok := s.Get(grant.GetFunction())
		if !ok {
			continue
		}
		pool := &f.slots
		if grant.GetReplica() != "" {
			f.mu.Lock()
			state := f.replicaStates[incarnationKey(grant.GetReplica(), grant.GetInstance())]
			f.mu.Unlock()
			if state == nil {
				continue
			}
			pool = &state.slots
		}
		pool.granted.Store(int64(grant.GetGranted()))
		affected[f] = struct{}{}
	}
	for f := range affected {
		s.notifyAvailable(f)
	}
}
