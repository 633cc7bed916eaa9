package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch/slots"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxPools is the most pools in one report. There is a pool for each function and for each
	// replica.
	maxPools = 8192
	// maxPooled is how many pools an assigner keeps. Further pools give out no slots.
	maxPooled = 1 << 17
)

// poolKey names a pool. A pool belongs to one life of a replica, or to the whole function if both
// fields are empty.
type poolKey struct{ replica, instance string }

// syncSlots says how many sync calls each edge may have under way, for functions with a limit. This
// state is not in the log. Each edge reports the slots it holds to a new leader. The leader gives
// out nothing until every edge has reported or lost its session.
type syncSlots struct {
	functions map[string]map[poolKey]*slots.Pool
	pools     int
	version   uint64              // number of the last order
	blind     map[uint64]struct{} // sessions of edges that have not reported their slots yet
	turn      time.Time           // when pools with fewer slots than edges are shared out again; zero: there are none
}

func newSyncSlots(sessions map[uint64]*session) syncSlots {
	s := syncSlots{functions: map[string]map[poolKey]*slots.Pool{}, blind: map[uint64]struct{}{}}
	for id, session := range sessions {
		if wire.SessionKind(session.Kind) == wire.SessionKind_SESSION_KIND_EDGE {
			s.blind[id] = struct{}{}
		}
	}
	return s
}

// greetSlots records an edge's slots when a stream begins. Unlisted slots from an earlier stream
// are freed.
func (o *assigner) greetSlots(s *session, r *wire.SlotReport, now time.Time) {
	o.slots.leave(s.ID)
	o.slots.take(s.ID, r, true)
	if _, blind := o.slots.blind[s.ID]; blind {
		delete(o.slots.blind, s.ID)
		o.planAllSlots(now)
		return
	}
	o.planSlots(now, functionsOf(r)...)
}

// hearSlots takes later reports of an edge.
func (o *assigner) hearSlots(s *session, r *wire.SlotReport, now time.Time) {
	s.seen = now
	o.slots.take(s.ID, r, false)
	o.planSlots(now, functionsOf(r)...)
}

// leaveSlots frees the slots of a session that has ended.
func (o *assigner) leaveSlots(s *session, now time.Time) {
	o.slots.leave(s.ID)
	delete(o.slots.blind, s.ID)
	o.planAllSlots(now)
}

func functionsOf(r *wire.SlotReport) []string {
	names := make([]string, len(r.GetFunctions()))
	for i, f := range r.GetFunctions() {
		names[i] = f.GetFunction()
	}
	return names
}

// take handles one report.
func (s *syncSlots) take(session uint64, r *wire.SlotReport, greeting bool) {
	left := maxPools
	for _, f := range r.GetFunctions() {
		pools := s.functions[f.GetFunction()]
		listed := make(map[poolKey]struct{}, len(f.GetPools()))
		for _, p := range f.GetPools() {
			left--
			if left < 0 || len(f.GetFunction()) > maxName || max(len(p.GetReplica()), len(p.GetInstance())) > maxName {
				continue
			}
			key := poolKey{p.GetReplica(), p.GetInstance()}
			pool := pools[key]
			if pool == nil {
				if s.pools >= maxPooled {
					continue
				}
				if pools == nil {
					pools = map[poolKey]*slots.Pool{}
					s.functions[f.GetFunction()] = pools
				}
				pool = &slots.Pool{}
				pools[key] = pool
				s.pools++
			}
			listed[key] = struct{}{}
			if held, wanted := min(p.GetHeld(), slots.Most), min(p.GetWanted(), slots.Most); greeting {
				pool.Greet(session, held, wanted)
			} else {
				pool.Say(session, held, wanted, r.GetApplied())
			}
		}
		for key, pool := range pools {
			if _, ok := listed[key]; !ok {
				pool.Say(session, 0, 0, r.GetApplied())
			}
		}
		s.tidy(f.GetFunction())
	}
}

func (s *syncSlots) leave(session uint64) {
	for name, pools := range s.functions {
		for _, pool := range pools {
			pool.Leave(session)
		}
		s.tidy(name)
	}
}

// tidy forgets pools in which no edge has a slot.
func (s *syncSlots) tidy(function string) {
	pools := s.functions[function]
	for key, pool := range pools {
		if pool.Empty() {
			delete(pools, key)
			s.pools--
		}
	}
	if len(pools) == 0 {
		delete(s.functions, function)
	}
}

func (o *assigner) planAllSlots(now time.Time) {
	names := make([]string, 0, len(o.slots.functions))
	for name := range o.slots.functions {
		names = append(names, name)
	}
	o.planSlots(now, names...)
}

// planSlots shares out the slots of functions, and tells the edges.
func (o *assigner) planSlots(now time.Time, functions ...string) {
	if len(o.slots.blind) > 0 || len(functions) == 0 {
		return
	}
	o.slots.version++
	bySession := map[uint64]*wire.SlotOrder{}
	for _, name := range functions {
		pools := o.slots.functions[name]
		if len(pools) == 0 {
			continue
		}
		f, known := o.byTableName(name)
		if !known || f.Spec == nil {
			continue // the limits are not known yet, or the function is gone: edges keep what they have
		}
		for key, pool := range pools {
			limit := f.Spec.NumberParallelRequestPerPodSync
			if key.replica == "" {
				limit = f.Spec.NumberParallelRequestSync
			}
			if limit <= 0 {
				continue // the function has no limit any more, or an edge heard of a limit first
			}
			orders, next := pool.Plan(uint32(limit), now, o.slots.version)
			for _, order := range orders {
				m := bySession[order.Session]
				if m == nil {
					m = &wire.SlotOrder{Version: o.slots.version}
					bySession[order.Session] = m
				}
				m.Shares = append(m.Shares, &wire.SlotShare{Function: name, Replica: key.replica, Instance: key.instance, Given: order.Given})
			}
			if !next.IsZero() && (o.slots.turn.IsZero() || next.Before(o.slots.turn)) {
				o.slots.turn = next
			}
		}
	}
	for id, m := range bySession {
		o.sessions[id].send(outgoing{down: &wire.DeliverDown{Down: &wire.DeliverDown_Slots{Slots: m}}})
	}
}

// tickSlots rotates the slots of pools with fewer slots than interested edges.
func (o *assigner) tickSlots(now time.Time) {
	if o.slots.turn.IsZero() || o.slots.turn.After(now) {
		return
	}
	o.slots.turn = time.Time{}
	o.planAllSlots(now)
}
