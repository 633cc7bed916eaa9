package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch/slots"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxPoolsPerReport is the maximum number of pools that are read from one report. There is a pool for
	// each function and for each replica.
	maxPoolsPerReport = 8192
	// maxTotalPools is the maximum number of pools that an assigner tracks. No slots are granted for further
	// pools.
	maxTotalPools = 1 << 17
)

// poolKey identifies a pool of a function. The pool belongs to one incarnation of a replica, or to the whole
// function if both fields are empty.
type poolKey struct{ replica, instance string }

// syncSlots tracks how many concurrent sync calls each edge may make to functions that have a concurrency
// limit. This state is not replicated. Instead, each edge reports the slots that it holds to a new leader,
// which grants none until every edge has reported or lost its session.
type syncSlots struct {
	functions    map[string]map[poolKey]*slots.Pool
	poolCount    int
	version      uint64              // of the latest wire.SlotOrder
	unreported   map[uint64]struct{} // sessions of edges that have not reported their slots yet
	nextRotation time.Time           // when oversubscribed pools rotate their slots; zero if there are none
}

func newSyncSlots(sessions map[uint64]*session) syncSlots {
	s := syncSlots{functions: map[string]map[poolKey]*slots.Pool{}, unreported: map[uint64]struct{}{}}
	for id, session := range sessions {
		if wire.SessionKind(session.Kind) == wire.SessionKind_SESSION_KIND_EDGE {
			s.unreported[id] = struct{}{}
		}
	}
	return s
}

// handleInitialSlotReport records an edge's slots at the start of a stream. Slots from an earlier stream that
// it does not list are freed.
func (a *assigner) handleInitialSlotReport(s *session, r *wire.SlotReport, now time.Time) {
	a.syncSlots.removeSession(s.ID)
	a.syncSlots.applyReport(s.ID, r, true)
	if _, unreported := a.syncSlots.unreported[s.ID]; unreported {
		delete(a.syncSlots.unreported, s.ID)
		a.planAllSlots(now)
		return
	}
	a.planSlots(now, functionsOf(r)...)
}

// handleSlotReport records an edge's later reports.
func (a *assigner) handleSlotReport(s *session, r *wire.SlotReport, now time.Time) {
	s.lastSeen = now
	a.syncSlots.applyReport(s.ID, r, false)
	a.planSlots(now, functionsOf(r)...)
}

// releaseSessionSlots frees the slots of a session that has ended.
func (a *assigner) releaseSessionSlots(s *session, now time.Time) {
	a.syncSlots.removeSession(s.ID)
	delete(a.syncSlots.unreported, s.ID)
	a.planAllSlots(now)
}

func functionsOf(r *wire.SlotReport) []string {
	names := make([]string, len(r.GetFunctions()))
	for i, f := range r.GetFunctions() {
		names[i] = f.GetFunction()
	}
	return names
}

// applyReport passes an edge's report to the pools, creating them as needed.
func (s *syncSlots) applyReport(session uint64, r *wire.SlotReport, initial bool) {
	remaining := maxPoolsPerReport
	for _, f := range r.GetFunctions() {
		pools := s.functions[f.GetFunction()]
		listed := make(map[poolKey]struct{}, len(f.GetPools()))
		for _, p := range f.GetPools() {
			remaining--
			if remaining < 0 || len(f.GetFunction()) > maxNameLength ||
				max(len(p.GetReplica()), len(p.GetInstance())) > maxNameLength {
				continue
			}
			key := poolKey{p.GetReplica(), p.GetInstance()}
			pool := pools[key]
			if pool == nil {
				if s.poolCount >= maxTotalPools {
					continue
				}
				if pools == nil {
					pools = map[poolKey]*slots.Pool{}
					s.functions[f.GetFunction()] = pools
				}
				pool = &slots.Pool{}
				pools[key] = pool
				s.poolCount++
			}
			listed[key] = struct{}{}
			if held, wanted := min(p.GetHeld(), slots.MaxSlots), min(p.GetWanted(), slots.MaxSlots); initial {
				pool.ResetShare(session, held, wanted)
			} else {
				pool.Report(session, held, wanted, r.GetApplied())
			}
		}
		for key, pool := range pools {
			if _, ok := listed[key]; !ok {
				pool.Report(session, 0, 0, r.GetApplied())
			}
		}
		s.dropEmptyPools(f.GetFunction())
	}
}

func (s *syncSlots) removeSession(session uint64) {
	for name, pools := range s.functions {
		for _, pool := range pools {
			pool.RemoveSession(session)
		}
		s.dropEmptyPools(name)
	}
}

// dropEmptyPools deletes the function's pools in which no edge holds or wants a slot.
func (s *syncSlots) dropEmptyPools(function string) {
	pools := s.functions[function]
	for key, pool := range pools {
		if pool.IsEmpty() {
			delete(pools, key)
			s.poolCount--
		}
	}
	if len(pools) == 0 {
		delete(s.functions, function)
	}
}

func (a *assigner) planAllSlots(now time.Time) {
	names := make([]string, 0, len(a.syncSlots.functions))
	for name := range a.syncSlots.functions {
		names = append(names, name)
	}
	a.planSlots(now, names...)
}

// planSlots redistributes the slots of the given functions, and sends the changes to the edges.
func (a *assigner) planSlots(now time.Time, functions ...string) {
	if len(a.syncSlots.unreported) > 0 || len(functions) == 0 {
		return
	}
	a.syncSlots.version++
	bySession := map[uint64]*wire.SlotOrder{}
	for _, name := range functions {
		pools := a.syncSlots.functions[name]
		if len(pools) == 0 {
			continue
		}
		f, known := a.lookupByTableName(name)
		if !known || f.Spec == nil {
			continue // the limits are unknown or the function was deleted, so the edges keep their slots
		}
		for key, pool := range pools {
			limit := f.Spec.NumberParallelRequestPerPodSync
			if key.replica == "" {
				limit = f.Spec.NumberParallelRequestSync
			}
			if limit <= 0 {
				continue // the limit was removed, or an edge learned of a new limit before this node did
			}
			grants, next := pool.Plan(uint32(limit), now, a.syncSlots.version)
			for _, grant := range grants {
				m := bySession[grant.Session]
				if m == nil {
					m = &wire.SlotOrder{Version: a.syncSlots.version}
					bySession[grant.Session] = m
				}
				m.Shares = append(m.Shares, &wire.SlotShare{
					Function: name, Replica: key.replica, Instance: key.instance, Given: grant.Slots,
				})
			}
			if !next.IsZero() && (a.syncSlots.nextRotation.IsZero() || next.Before(a.syncSlots.nextRotation)) {
				a.syncSlots.nextRotation = next
			}
		}
	}
	for id, m := range bySession {
		a.sessions[id].send(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_Slots{Slots: m}}})
	}
}

// rotateSlots rotates the slots of pools with fewer slots than interested edges.
func (a *assigner) rotateSlots(now time.Time) {
	if a.syncSlots.nextRotation.IsZero() || a.syncSlots.nextRotation.After(now) {
		return
	}
	a.syncSlots.nextRotation = time.Time{}
	a.planAllSlots(now)
}
