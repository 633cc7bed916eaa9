package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

// unconfirmedStartTimeout is how long a member keeps its group after a start request that got no response. The
// request is normally repeated long before that.
const unconfirmedStartTimeout = time.Minute

// planTurns advances the exclusive groups, and returns what they require of each affected function.
func (t *leaderTerm) planTurns(
	now time.Time, workloads *workload.Snapshot, evaluator *decide.Evaluator, inputs []*decide.Function,
	scaleDownBlocker string,
) map[string]decide.Turn {
	var members []decide.Member
	for _, name := range workloads.GroupMembers {
		f, st := workloads.Functions[name], t.states[name]
		i, _ := slices.BinarySearchFunc(inputs, name, func(f *decide.Function, name string) int {
			return strings.Compare(f.Name, name)
		})
		st.plannedRevision = st.refreshScale(f).Revision
		if inputs[i].DesiredReplicas > 0 {
			st.startUnconfirmedUntil = time.Time{}
		}
		members = append(members, decide.Member{
			Function:              inputs[i],
			Namespace:             f.Namespace,
			HasProcess:            f.HasProcess(),
			ScaleInFlight:         st.scaleRequestInFlight || st.scaleOutcomeUnknown,
			FailsToStart:          failsToStart(f),
			AwaitsDeployment:      f.HeldByDeployment != "",
			IsBusyAfterDrain:      st.isBusyAfterDrain(now),
			StartUnconfirmed:      now.Before(st.startUnconfirmedUntil),
			AwaitsEarlierRequests: st.drain != nil && st.drain.AwaitsEarlierRequests,
		})
	}
	drainLimits := t.drainLimits(drain.GroupSwitch, nil)
	limits := decide.GroupLimits{
		NoStart:           !workloads.WatchConnected || !workloads.PausesKnown(),
		NoStop:            scaleDownBlocker != "",
		DrainTimeout:      drainLimits.Requests.Timeout,
		ConnectionTimeout: drainLimits.Connections.Timeout,
		IsFixed:           drainLimits.IsFixed(),
	}
	if t.followsLeader { // the previous leader's last start may not be visible yet
		limits.NoStartBefore = t.startedAt.Add(decide.GroupSettleTime)
	}
	return t.groups.Plan(evaluator, members, limits)
}

// debounce returns how long bus messages are collected before the next pass. While the member of a group drains,
// callers of the next member are waiting for the edges' reports, so those are handled at once.
func (t *leaderTerm) debounce() time.Duration {
	if t.lastWorkloads != nil && slices.ContainsFunc(t.lastWorkloads.GroupMembers, func(name string) bool {
		return t.states[name] != nil && t.states[name].drain != nil
	}) {
		return 0
	}
	return busDebounce
}

// failsToStart reports whether the function's replica cannot be created, cannot be started or has crashed.
func failsToStart(f *workload.Function) bool {
	return f.ReplicaCreateError != "" || slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool {
		return r.Unschedulable || r.FailsToStart || r.CrashCount > 0
	})
}

// sleepConfirmations returns the requests that must succeed before a member of a group starts, one for each of the
// other members. They change nothing. They make an agent confirm that the member is still at zero replicas, and
// reject all later requests of previous leaders, whose starts could otherwise overlap with this one.
func (t *leaderTerm) sleepConfirmations(starting *workload.Function) (requests []orchestrator.ScaleRequest) {
	workloads := t.Workloads.Snapshot()
	for _, name := range workloads.GroupMembers {
		f, st := workloads.Functions[name], t.states[name]
		if name == starting.Name || f.Namespace != starting.Namespace || f.Spec.Group.Name != starting.Spec.Group.Name ||
			st == nil || st.decisionInput.HasInvalidConfig || f.ExternallyManaged || f.RanToCompletion {
			continue
		}
		// The revision must be the one on which the turn was granted, and not that of a newer snapshot.
		requests = append(requests, orchestrator.ScaleRequest{Function: name, Epoch: t.epoch, IfRevision: st.plannedRevision})
	}
	return requests
}

// scaleAfter sends request once all confirmations have succeeded. It may be called from any goroutine.
func (t *leaderTerm) scaleAfter(
	ctx context.Context, confirmations []orchestrator.ScaleRequest, request orchestrator.ScaleRequest,
) (orchestrator.ScaleResult, error) {
	for _, confirmation := range confirmations {
		_, err := t.Orchestrator.Scale(ctx, confirmation)
		switch {
		case errors.As(err, new(*orchestrator.ConflictError)): // not wrapped, because it describes another function
			return orchestrator.ScaleResult{}, fmt.Errorf("%s of the same exclusive group has changed", confirmation.Function)
		case err != nil && !errors.Is(err, orchestrator.ErrNotFound):
			return orchestrator.ScaleResult{}, fmt.Errorf("confirming that %s is asleep: %w", confirmation.Function, err)
		}
	}
	if len(confirmations) > 0 && !t.holdsLock() {
		return orchestrator.ScaleResult{}, ErrNotLeading
	}
	return t.Orchestrator.Scale(ctx, request)
}
