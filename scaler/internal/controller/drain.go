package controller

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

// advanceDrain advances the function's drain.
func (t *term) advanceDrain(now time.Time, f *workload.Function, st *functionState, hold string) drain.Action {
	current := st.currentScale(f)
	st.preventScaleDown(f, current.Wanted)
	st.pruneLeaving(now, f, current)
	st.waitingFor = ""
	if st.requestInFlight {
		return drain.Wait
	}
	if st.outcomeUnknown {
		if st.lastResponse == nil && f.Revision != st.published.function.Revision {
			st.assumeVictimsStopped(now) // the watch shows a change
		} else {
			st.waitingFor = "the orchestrator's answer"
			return drain.Wait
		}
	}
	if st.decision.Kind == decide.Untouched {
		t.cancelDrain(f, st)
		return drain.Wait
	}
	var callTime time.Duration
	if st.scaling != nil {
		callTime = st.scaling.CallTime()
	}
	previous := st.drain
	var action drain.Action
	st.drain, action, st.waitingFor = drain.Step(st.drain, drain.Input{
		Now: now, Target: st.decision.Replicas, Wanted: current.Wanted, Replicas: t.drainCandidates(f, st, current),
		Ordered:  f.Kind == "StatefulSet",
		Together: st.decision.Kind == decide.Idle, Hold: hold, Timeout: t.drainTimeout(st), CallTime: callTime,
		Edges: t.liveEdgeNames(), Reported: t.drainReportLookup(f.Name), EdgesReadAt: t.queueState.readAt,
	})
	if previous != nil && st.drain == nil {
		t.counters.cancelled.Add(1)
		t.Log.Info("drain cancelled", "fn", f.Name, "reason", st.decision.Reason)
	}
	if previous == nil && st.drain != nil {
		t.Log.Info("draining", "fn", f.Name, "to", st.decision.Replicas, "victims", st.drain.Victims,
			"reason", st.decision.Reason)
	}
	if action == drain.Stop && now.Before(st.retryAt) {
		return drain.Wait
	}
	return action
}

func (t *term) cancelDrain(f *workload.Function, st *functionState) {
	if st.drain != nil {
		t.counters.cancelled.Add(1)
		t.Log.Info("drain cancelled", "fn", f.Name, "reason", st.decision.Reason)
		st.drain = nil
	}
}

// drainTimeout returns how long a drain waits for open work, or 0 for no limit. The autoscaler never stops a
// replica that still has calls.
func (t *term) drainTimeout(st *functionState) time.Duration {
	switch st.decision.Kind {
	case decide.Operator:
		return t.ShrinkDrain
	case decide.Load:
		return 0
	default:
		return t.IdleDrain
	}
}

// drainDeadline returns when the function's drain stops waiting for open work. It returns the zero time if
// there is no drain or no limit.
func (t *term) drainDeadline(st *functionState) time.Time {
	if timeout := t.drainTimeout(st); st.drain != nil && timeout > 0 {
		return st.drain.Since.Add(timeout)
	}
	return time.Time{}
}

// drainCandidates returns the replicas that exist and were not asked to stop. The list is needed only
// for a shrink, and is nil otherwise.
func (t *term) drainCandidates(f *workload.Function, st *functionState, current orchestrator.Scaled) []drain.Replica {
	if st.decision.Replicas >= current.Wanted {
		return nil
	}
	open := t.Loads.OpenByReplica(f.Name)
	all := make([]drain.Replica, 0, len(f.Replicas))
	for i := range f.Replicas {
		r := &f.Replicas[i]
		victim := drain.Victim{Name: r.Name, Instance: r.Instance}
		if r.Phase == orchestrator.Gone || slices.Contains(st.leaving, victim) {
			continue
		}
		all = append(all, drain.Replica{
			Victim: victim, Routable: publisher.Routable(r), Open: open[r.Name], Old: st.restart.replaces(victim),
		})
	}
	return all
}

func (t *term) liveEdgeNames() []string {
	names := make([]string, 0, len(t.queueState.liveEdges))
	for _, edge := range t.queueState.liveEdges {
		names = append(names, edge.Name)
	}
	return names
}

// drainReportLookup returns a lookup of what an edge has reported about a victim of the function.
func (t *term) drainReportLookup(function string) func(edge string, victim drain.Victim) drain.Report {
	return func(edge string, victim drain.Victim) drain.Report {
		i := slices.IndexFunc(t.queueState.liveEdges, func(e demand.Edge) bool { return e.Name == edge })
		if i < 0 {
			return drain.Report{}
		}
		version, open, ok := t.Loads.Draining(t.queueState.liveEdges[i], function, victim.Name)
		return drain.Report{Version: drain.Version{Epoch: version.GetEpoch(), Seq: version.GetSeq()}, Open: open, Known: ok}
	}
}

// pruneLeaving forgets victims that are gone, and victims the orchestrator has kept after all.
func (st *functionState) pruneLeaving(now time.Time, f *workload.Function, current orchestrator.Scaled) {
	if len(st.leaving) == 0 {
		return
	}
	const grace = 3 * time.Second // the orchestrator may take a moment to start stopping a victim
	var alive []drain.Victim
	existing := 0
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase == orchestrator.Gone {
			continue
		}
		existing++
		if victim := (drain.Victim{Name: r.Name, Instance: r.Instance}); slices.Contains(st.leaving, victim) {
			alive = append(alive, victim)
		}
	}
	if st.lastResponse == nil && !st.requestInFlight && !st.outcomeUnknown {
		if surplus := max(existing-current.Wanted, 0); surplus < len(alive) && now.Sub(st.leavingSince) > grace {
			alive = alive[:surplus]
		}
		st.leaving = alive
	}
}

// assumeVictimsStopped clears outcomeUnknown by assuming that the last request took effect.
func (st *functionState) assumeVictimsStopped(now time.Time) {
	st.outcomeUnknown = false
	if st.drain != nil {
		st.leaving, st.leavingSince, st.drain = append(st.leaving, st.drain.Stoppable...), now, st.drain.Remainder()
	}
}
