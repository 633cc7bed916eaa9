package replica

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// slotPool counts the concurrency slots that the queue has granted this edge for one limit, and how many are
// in use. The zero value has none.
type slotPool struct{ granted, used atomic.Int64 }

func (p *slotPool) hasCapacity() bool { return p.used.Load() < p.granted.Load() }

// held returns the number of slots that other edges cannot use.
func (p *slotPool) held() int64 { return max(p.granted.Load(), p.used.Load()) }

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
func (f *Function) syncLimits() (perFunction, perReplica int) {
	spec := f.Spec()
	return spec.NumberParallelRequestSync, spec.NumberParallelRequestPerPodSync
}

// HasSyncLimit reports whether the function's sync calls need concurrency slots.
func (f *Function) HasSyncLimit() bool {
	perFunction, perReplica := f.syncLimits()
	return perFunction > 0 || perReplica > 0
}

// RequestSlots asks the queue for concurrency slots because a call is waiting. It is cheap if the function
// has no limit.
func (f *Function) RequestSlots() {
	if f.HasSyncLimit() {
		f.set.markSlotsChanged(f.name)
	}
}

// heldSlots records which concurrency slots a lease holds.
type heldSlots struct{ function, replica bool }

// acquireSlots takes all concurrency slots that a call on r needs, or none.
func (f *Function) acquireSlots(r *Replica, kind load.Kind) (held heldSlots, ok bool) {
	perFunction, perReplica := f.syncLimits()
	if kind == load.Delivery || perFunction <= 0 && perReplica <= 0 { // the queue manages the slots of deliveries
		return held, true
	}
	for _, need := range []struct {
		limit    int
		slotPool *slotPool
		took     *bool
	}{{perFunction, &f.slots, &held.function}, {perReplica, &r.shared.slots, &held.replica}} {
		if need.limit <= 0 {
			continue
		}
		ok, revoked := need.slotPool.acquire()
		if revoked {
			f.set.markSlotsChanged(f.name)
		}
		if !ok {
			f.releaseSlots(r.shared, held)
			return heldSlots{}, false
		}
		*need.took = true
	}
	return held, true
}

func (f *Function) releaseSlots(s *replicaState, held heldSlots) {
	revoked := held.function && f.slots.release()
	revoked = held.replica && s.slots.release() || revoked
	if revoked {
		f.set.markSlotsChanged(f.name)
	}
}

// slotReportState tracks which functions hold or want concurrency slots, for the reports to the queue.
type slotReportState struct {
	mu       sync.Mutex
	dirty    map[string]struct{}            // functions to include in the next report
	reported map[string]*wire.FunctionSlots // each function's last report, unless it was empty
}

// markSlotsChanged includes a function in the next slot report and requests one.
func (s *Set) markSlotsChanged(name string) {
	s.slotReports.mu.Lock()
	if s.slotReports.dirty == nil {
		s.slotReports.dirty = map[string]struct{}{}
	}
	s.slotReports.dirty[name] = struct{}{}
	s.slotReports.mu.Unlock()
	if s.SlotsChanged != nil {
		s.SlotsChanged()
	}
}

// SlotReport returns the slots that this edge holds and wants, for the functions where that has changed or,
// if full is set, for all. It returns nil if there is nothing to report. Read the version of the last applied
// order before calling it, so that the report is at least as new as that version.
func (s *Set) SlotReport(full bool) []*wire.FunctionSlots {
	s.slotReports.mu.Lock()
	defer s.slotReports.mu.Unlock()
	names := s.slotReports.dirty
	s.slotReports.dirty = nil
	if full {
		names = maps.Clone(names)
		if names == nil {
			names = map[string]struct{}{}
		}
		for name := range s.slotReports.reported {
			names[name] = struct{}{}
		}
	}
	var out []*wire.FunctionSlots
	for _, name := range slices.Sorted(maps.Keys(names)) {
		current := &wire.FunctionSlots{Function: name}
		if f, ok := s.Get(name); ok {
			current.Pools = f.slotUsage()
		}
		before := s.slotReports.reported[name]
		if !full && equalSlots(before.GetPools(), current.Pools) {
			continue
		}
		if len(current.Pools) == 0 {
			delete(s.slotReports.reported, name)
		} else {
			if s.slotReports.reported == nil {
				s.slotReports.reported = map[string]*wire.FunctionSlots{}
			}
			s.slotReports.reported[name] = current
		}
		if len(current.Pools) > 0 || before != nil {
			out = append(out, current)
		}
	}
	return out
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
	perFunction, perReplica := f.syncLimits()
	parked := f.load.Pending()
	add := func(replica, instance string, g *slotPool, limit int, wanted bool) {
		if limit <= 0 || !wanted {
			g.granted.Store(0)
		}
		if limit <= 0 {
			return
		}
		used := g.used.Load()
		p := &wire.Slots{Replica: replica, Instance: instance, Held: uint32(g.held()), Wanted: uint32(used)}
		if wanted {
			p.Wanted = uint32(min(used+parked, int64(limit))) // more than the limit would be useless
		}
		if p.Held > 0 || p.Wanted > 0 {
			pools = append(pools, p)
		}
	}
	add("", "", &f.slots, perFunction, true)
	f.mu.Lock()
	defer f.mu.Unlock()
	live := map[string]bool{}
	for _, r := range f.view.Load().replicas {
		if r.State == wire.ReplicaState_REPLICA_STATE_STARTING || r.State == wire.ReplicaState_REPLICA_STATE_READY {
			live[r.IncarnationKey()] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(f.states)) {
		name, instance, _ := strings.Cut(key, "\x00")
		add(name, instance, &f.states[key].slots, perReplica, live[key])
	}
	return pools
}

// ApplySlotOrder applies the slot grants sent by the queue's leader. Grants for unknown functions or replicas
// are returned with the next report.
func (s *Set) ApplySlotOrder(order *wire.SlotOrder) {
	affected := map[*Function]struct{}{}
	for _, share := range order.GetShares() {
		s.markSlotsChanged(share.GetFunction())
		f, ok := s.Get(share.GetFunction())
		if !ok {
			continue
		}
		g := &f.slots
		if share.GetReplica() != "" {
			f.mu.Lock()
			state := f.states[incarnationKey(share.GetReplica(), share.GetInstance())]
			f.mu.Unlock()
			if state == nil {
				continue
			}
			g = &state.slots
		}
		g.granted.Store(int64(share.GetGiven()))
		affected[f] = struct{}{}
	}
	for f := range affected {
		s.notifyAvailable(f)
	}
}
