package dispatch

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/dispatch/slots"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxPoolsPerReport is the maximum number of pools that are read from one report of an edge. A pool is the set of
	// slots that the edges share under one concurrency limit, either that of a function or that of one of its replicas.
	// A slot allows one call at a time.
	maxPoolsPerReport = 8192
	// maxTotalPools is the maximum number of pools that an assigner tracks. No slots are granted for further
	// pools.
	maxTotalPools = 1 << 17
)

// poolKey identifies a pool of a function. replica is a replica's name, and instance tells apart successive
// processes with that name. If both are empty, the pool belongs to the whole function.
type poolKey struct{ replica, instance string }

func functionPoolLast(a, b poolKey) int { return cmp.Compare(b.replica, a.replica) }

// syncSlots tracks how many concurrent sync calls (requests whose caller waits for the response) each edge may make to
// functions that have a concurrency limit.
//
// This state is not replicated. Instead, each edge reports the slots that it holds to a new leader, which
// grants none until every edge has reported or lost its session.
type syncSlots struct {
	poolsByFunction    map[string]map[poolKey]*slots.Pool
	poolCount          int
	version            uint64              // version of the latest slot assignment sent to the edges
	unreportedSessions map[uint64]struct{} // sessions of edges that have not reported their slots yet
	nextRotationAt     time.Time           // when slots next pass to waiting edges; zero if no pool is short of slots
}

func newSyncSlots(sessions map[uint64]*session) syncSlots {
	s := syncSlots{poolsByFunction: map[string]map[poolKey]*slots.Pool{}, unreportedSessions: map[uint64]struct{}{}}
	for id, session := range sessions {
		if wire.SessionKind(session.Kind) == wire.SessionKind_SESSION_KIND_EDGE {
			s.unreportedSessions[id] = struct{}{}
		}
	}
	return s
}

// handleInitialSlotReport records an edge's slots when it opens a stream to the assigner, the leader's
// component that hands out calls and slots. Slots from an earlier stream that the report does not list are
// freed.
func (a *assigner) handleInitialSlotReport(s *session, report *wire.SlotReport, now time.Time) {
	a.syncSlots.removeSession(s.ID)
	a.syncSlots.applyReport(s.ID, report, true)
	if _, isFirstReport := a.syncSlots.unreportedSessions[s.ID]; isFirstReport {
		delete(a.syncSlots.unreportedSessions, s.ID)
		a.redistributeAllSlots(now)
		return
	}
	a.redistributeSlots(now, functionsOf(report)...)
}

// handleSlotReport records an edge's later reports.
func (a *assigner) handleSlotReport(s *session, report *wire.SlotReport, now time.Time) {
	s.lastSeenAt = now
	a.syncSlots.applyReport(s.ID, report, false)
	a.redistributeSlots(now, functionsOf(report)...)
}

// releaseSessionSlots frees the slots of a session that has ended.
func (a *assigner) releaseSessionSlots(s *session, now time.Time) {
	a.syncSlots.removeSession(s.ID)
	delete(a.syncSlots.unreportedSessions, s.ID)
	a.redistributeAllSlots(now)
}

func functionsOf(report *wire.SlotReport) []string {
	names := make([]string, len(report.GetFunctions()))
	for i, f := range report.GetFunctions() {
		names[i] = f.GetFunction()
	}
	return names
}

// applyReport passes the report of the edge with this session ID to the pools, creating them as needed.
// isInitial is true for the first report on a stream, which replaces the edge's earlier share.
func (s *syncSlots) applyReport(session uint64, report *wire.SlotReport, isInitial bool) {
	remainingPools := maxPoolsPerReport
	appliedVersion := report.GetApplied() // the version of the last slot assignment that the edge has applied
	for _, f := range report.GetFunctions() {
		pools := s.poolsByFunction[f.GetFunction()]
		reportedPools := make(map[poolKey]struct{}, len(f.GetPools()))
		for _, p := range f.GetPools() {
			remainingPools--
			if remainingPools < 0 || len(f.GetFunction()) > maxNameLength ||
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
					s.poolsByFunction[f.GetFunction()] = pools
				}
				pool = &slots.Pool{}
				pools[key] = pool
				s.poolCount++
			}
			reportedPools[key] = struct{}{}
			// The edge holds the slots that it uses or may use, and wants one for each running or waiting
			// call.
			if held, wanted := min(p.GetHeld(), slots.MaxSlots), min(p.GetWanted(), slots.MaxSlots); isInitial {
				pool.ResetShare(session, held, wanted)
			} else {
				pool.RecordReport(session, held, wanted, appliedVersion)
			}
		}
		for key, pool := range pools {
			// In a pool that the report omits, the edge holds and wants no slots.
			if _, ok := reportedPools[key]; !ok {
				pool.RecordReport(session, 0, 0, appliedVersion)
			}
		}
		s.dropEmptyPools(f.GetFunction())
	}
}

func (s *syncSlots) removeSession(session uint64) {
	for name, pools := range s.poolsByFunction {
		for _, pool := range pools {
			pool.RemoveSession(session)
		}
		s.dropEmptyPools(name)
	}
}

// dropEmptyPools deletes the function's pools in which no edge holds or wants a slot.
func (s *syncSlots) dropEmptyPools(function string) {
	pools := s.poolsByFunction[function]
	for key, pool := range pools {
		if pool.IsEmpty() {
			delete(pools, key)
			s.poolCount--
		}
	}
	if len(pools) == 0 {
		delete(s.poolsByFunction, function)
	}
}

func (a *assigner) redistributeAllSlots(now time.Time) {
	names := make([]string, 0, len(a.syncSlots.poolsByFunction))
	for name := range a.syncSlots.poolsByFunction {
		names = append(names, name)
	}
	a.redistributeSlots(now, names...)
}

// redistributeSlots redistributes the slots of the given functions, and sends the changes to the edges.
func (a *assigner) redistributeSlots(now time.Time, functions ...string) {
	if len(a.syncSlots.unreportedSessions) > 0 || len(functions) == 0 {
		return
	}
	a.syncSlots.version++
	assignmentsBySession := map[uint64]*wire.SlotOrder{}
	for _, name := range functions {
		pools := a.syncSlots.poolsByFunction[name]
		if len(pools) == 0 {
			continue
		}
		// Edges report a function under its name in the function table, which may differ from the name under which its
		// calls are stored.
		f, isInTable := a.lookupByTableName(name)
		if !isInTable || f.Spec == nil {
			continue // the limits are unknown or the function was deleted, so the edges keep their slots
		}
		var replicaPools []*slots.Pool
		for _, key := range slices.SortedFunc(maps.Keys(pools), functionPoolLast) {
			pool := pools[key]
			limit := f.Spec.NumberParallelRequestPerPodSync
			var related slots.Related
			if key.replica == "" {
				limit = f.Spec.NumberParallelRequestSync
				related.Replicas = replicaPools
			} else if f.Spec.NumberParallelRequestSync > 0 {
				related.Function = pools[poolKey{}]
				replicaPools = append(replicaPools, pool)
			}
			if limit <= 0 {
				continue // the limit was removed, or an edge learned of a new limit before this node did
			}
			// Plan divides the limit fairly among the edges, and returns a grant for each edge whose number
			// of slots changes.
			grants, rotateAt := pool.Plan(uint32(limit), now, a.syncSlots.version, related)
			for _, grant := range grants {
				assignment := assignmentsBySession[grant.Session]
				if assignment == nil {
					assignment = &wire.SlotOrder{Version: a.syncSlots.version}
					assignmentsBySession[grant.Session] = assignment
				}
				assignment.Shares = append(assignment.Shares, &wire.SlotShare{
					Function: name,
					Replica:  key.replica,
					Instance: key.instance,
					Granted:  grant.Slots,
				})
			}
			if !rotateAt.IsZero() && (a.syncSlots.nextRotationAt.IsZero() || rotateAt.Before(a.syncSlots.nextRotationAt)) {
				a.syncSlots.nextRotationAt = rotateAt
			}
		}
	}
	for id, assignment := range assignmentsBySession {
		a.sessions[id].send(outboundItem{message: &wire.DeliverDown{Down: &wire.DeliverDown_Slots{Slots: assignment}}})
	}
}

// rotateSlots passes slots on to the next edges in turn, in pools that have fewer slots than edges that want
// one. It does nothing before nextRotationAt.
func (a *assigner) rotateSlots(now time.Time) {
	if a.syncSlots.nextRotationAt.IsZero() || a.syncSlots.nextRotationAt.After(now) {
		return
	}
	a.syncSlots.nextRotationAt = time.Time{}
	a.redistributeAllSlots(now)
}
