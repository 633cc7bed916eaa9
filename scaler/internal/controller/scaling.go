package controller

import (
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// prepareScalingInputs returns the autoscaler's inputs for f, and creates, resets or drops its history. A non-empty
// incompleteReason says why the call counts may be too low. The result is nil if f has neither a scaling target nor
// metric triggers, or sleeps and can be woken only by a call.
func (t *leaderTerm) prepareScalingInputs(
	now time.Time, st *functionState, f *decide.Function, incompleteReason string,
) *decide.AutoscalerInputs {
	rules := f.Spec.Scale
	if rules == nil || (rules.Target == nil && len(rules.Triggers) == 0) {
		st.scalingHistory = nil
		return nil
	}
	if st.scalingHistory == nil {
		st.scalingHistory = &scale.History{}
	}
	var triggers []scale.TriggerReading
	if len(rules.Triggers) > 0 && (f.DesiredReplicas > 0 || rules.ScaleFromZero) {
		triggers = t.Triggers.Readings(now, f.Name, rules)
	}
	if f.DesiredReplicas == 0 {
		st.scalingHistory.ResetForSleep()
		if len(triggers) == 0 {
			return nil
		}
		return &decide.AutoscalerInputs{History: st.scalingHistory, Triggers: triggers}
	}
	counts := t.EdgeLoads.Counts(now, f.Name)
	var oldestQueuedAge time.Duration
	if !f.AsyncCalls.OldestDueAt.IsZero() {
		oldestQueuedAge = max(now.Sub(f.AsyncCalls.OldestDueAt), 0)
	}
	toCallCounters := func(c demand.CallCounters, open int) scale.CallCounters {
		return scale.CallCounters{Started: c.Started, BusyTime: c.BusyTime, InProgress: open}
	}
	return &decide.AutoscalerInputs{
		History:          st.scalingHistory,
		IncompleteReason: incompleteReason,
		Triggers:         triggers,
		Counts: scale.Counts{
			SyncCalls:          toCallCounters(counts.SyncCalls, f.OpenCalls.InFlight),
			AsyncAndEventCalls: toCallCounters(counts.AsyncAndEventCalls, f.OpenCalls.AsyncAndEventCalls),
			WaitingForReplica:  f.OpenCalls.WaitingForReplica,
			Queued:             int(min(f.AsyncCalls.Queued, 1<<31)),
			OldestQueuedAge:    oldestQueuedAge,
		},
	}
}

// updateSourceWarnings notes which metrics sources of f cannot be read, whether it is awake or asleep.
func (t *leaderTerm) updateSourceWarnings(f *workload.Function, st *functionState) {
	var warnings []string
	if rules := f.Spec.Scale; rules != nil && len(rules.Sources) > 0 {
		warnings = t.Triggers.SourceWarnings(f.Name)
	}
	if len(warnings) > len(st.sourceWarnings) {
		t.Log.Warn("cannot read a metrics source", "fn", f.Name, "reason", strings.Join(warnings, "; "))
	}
	st.sourceWarnings = warnings
}

// updateTimeAtReplicaMax updates and returns the total time in this term for which the function has wanted more than
// ReplicaMax.
func (st *functionState) updateTimeAtReplicaMax(now time.Time) time.Duration {
	d := st.decision.Scaling
	if d == nil || !slices.ContainsFunc(d.Limits, func(l scale.Limit) bool { return l.Name == "ReplicaMax" }) {
		st.lastCappedAt = time.Time{}
		return st.timeAtReplicaMax
	}
	if !st.lastCappedAt.IsZero() {
		st.timeAtReplicaMax += now.Sub(st.lastCappedAt)
	}
	st.lastCappedAt = now
	return st.timeAtReplicaMax
}

func (st *functionState) explainScaling(now time.Time) *statusview.ScalingExplanation {
	d := st.decision.Scaling
	if d == nil {
		return nil
	}
	s := &statusview.ScalingExplanation{
		Recommended: d.RecommendedReplicas,
		Replicas:    d.Replicas,
		SuggestOnly: st.decisionInput.Spec.Scale.Suggest,
		Signals:     []statusview.Signal{},
		Limits:      []statusview.Limit{},
		Changes:     []statusview.Change{},
	}
	for _, signal := range d.Signals {
		s.Signals = append(s.Signals, statusview.Signal{
			Name:          signal.Name,
			Value:         signal.Value,
			Target:        signal.Target,
			Formula:       signal.Formula(),
			Replicas:      signal.Replicas,
			UnknownReason: signal.UnknownReason,
		})
	}
	for _, limit := range d.Limits {
		s.Limits = append(s.Limits, statusview.Limit{
			Name:        limit.Name,
			Replicas:    limit.Replicas,
			Description: limit.Describe(),
		})
	}
	for _, change := range st.scalingHistory.Changes() {
		s.Changes = append(s.Changes, statusview.Change{
			AgoMs:  max(now.Sub(change.At), 0).Milliseconds(),
			From:   change.From,
			To:     change.To,
			Reason: change.Reason,
		})
	}
	return s
}
