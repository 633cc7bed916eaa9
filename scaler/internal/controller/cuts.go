package controller

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// maxCuts is how many of a function's cuts an explanation lists.
const maxCuts = 5

// recordedCut describes work that was ended in order to stop a replica.
type recordedCut struct {
	detail string
	at     time.Time
}

// cutHistory is what the leader remembers about the cuts of one function.
type cutHistory struct {
	latest []recordedCut
	// notices are published with the replicas that are stopped during requests, for the errors of those requests.
	notices map[drain.Victim]string
	// stoppedByAgent lists the replicas that the agent was stopping by itself in the last pass.
	stoppedByAgent []drain.Victim
}

func (h *cutHistory) add(now time.Time, detail string) {
	h.latest = append(h.latest[max(len(h.latest)+1-maxCuts, 0):], recordedCut{detail: detail, at: now})
}

// explain returns the latest cuts with their ages.
func (h *cutHistory) explain(now time.Time) (cuts []statusview.Cut) {
	for _, cut := range h.latest {
		cuts = append(cuts, statusview.Cut{AgoMs: now.Sub(cut.at).Milliseconds(), Detail: cut.detail})
	}
	return cuts
}

// retainNotices forgets the notices of replicas that are not draining, and returns a copy of the others.
func (h *cutHistory) retainNotices(draining []drain.Victim) map[drain.Victim]string {
	maps.DeleteFunc(h.notices, func(victim drain.Victim, _ string) bool { return !slices.Contains(draining, victim) })
	return maps.Clone(h.notices)
}

// reportCuts logs and remembers what the drain's latest step has decided to end.
func (t *leaderTerm) reportCuts(now time.Time, f *workload.Function, st *functionState, reason drain.Reason) {
	if st.drain == nil {
		return
	}
	for _, cut := range st.drain.Cuts {
		detail := cut.Describe(reason)
		st.cuts.add(now, detail)
		if cut.Kind != drain.CutRequests && cut.Kind != drain.CutCallbacks {
			t.Log.Info("closing connections to stop a replica", "fn", f.Name, "detail", detail)
			continue
		}
		t.Log.Warn("stopping a replica with work in progress", "fn", f.Name, "detail", detail)
		if st.cuts.notices == nil {
			st.cuts.notices = map[drain.Victim]string{}
		}
		st.cuts.notices[cut.Victim] = cut.Notice(reason)
	}
}

// reportCutsOfDependents logs the work of a group member's dependents that has outlasted their drain, and remembers it
// for both functions. The member is about to stop.
func (t *leaderTerm) reportCutsOfDependents(now time.Time, f *workload.Function, st *functionState) {
	if st.failedRequests > 0 { // the stop is being repeated
		return
	}
	limits := t.drainLimits(drain.GroupSwitch, nil)
	member := drain.Victim{Name: f.Name}
	for _, dependent := range st.turn.Dependents {
		calls := dependent.OpenCalls
		for _, cut := range []drain.Cut{
			{Victim: member, Kind: drain.CutRequests, Count: dependent.RunningRequests(), Limit: limits.Requests},
			{Victim: member, Kind: drain.CutConnections, Count: calls.Standing - calls.Silent, Limit: limits.Connections},
		} {
			if cut.Count <= 0 || !cut.Limit.IsSet() || now.Sub(st.turn.DependentsDrainSince()) < cut.Limit.Timeout {
				continue
			}
			detail := cut.DescribeForDependent(drain.GroupSwitch, dependent.Name)
			st.cuts.add(now, detail)
			t.states[dependent.Name].cuts.add(now, detail)
			t.Log.Warn("stopping a dependency of work in progress", "fn", dependent.Name, "detail", detail)
		}
	}
}

// reportAgentCuts logs and remembers a stop by the agent that begins while the function has open calls.
func (t *leaderTerm) reportAgentCuts(now time.Time, f *workload.Function, st *functionState) {
	var stopping []drain.Victim
	var isLeaving bool
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.AwaitsDisconnect {
			isLeaving = r.IsLeaving
			stopping = append(stopping, victimOf(r))
		}
	}
	isNew := len(stopping) > 0 && !slices.Contains(st.cuts.stoppedByAgent, stopping[0])
	st.cuts.stoppedByAgent = stopping
	calls := st.decisionInput.OpenCalls
	// Idle TCP connections are closed too, but are not in flight.
	open := max(st.decisionInput.RunningRequests()+calls.Standing, calls.Connections)
	if isNew && open > 0 {
		detail := fmt.Sprintf("with calls open (%d), %s", open, drain.AgentNotice(isLeaving))
		st.cuts.add(now, detail)
		t.Log.Info("stopping a replica with open calls", "fn", f.Name, "detail", detail)
	}
}
