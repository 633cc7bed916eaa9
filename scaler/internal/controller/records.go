package controller

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// recordInputs holds the values that a function's last record was built from. While they stay the same, no
// new record is needed.
type recordInputs struct {
	function *workload.Function
	reason   string
	awaited  []string
	wanted   int
	draining []drain.Victim
	version  drain.Version
	// obstacles explain to users why no replica takes calls.
	obstacles []string
	pausedBy  string
	keepAwake wire.KeepAwake
}

// publishReplicaChanges republishes the functions whose replicas have changed, using the last decision, so
// that edges learn of a ready or terminating pod before the next pass.
func (t *term) publishReplicaChanges() {
	if !t.holdsLock() {
		return
	}
	view := t.Workloads.View()
	for name, fn := range view.Functions {
		st := t.states[name]
		if st == nil || st.outcomeUnknown || st.published.function == nil || st.published.function == fn {
			continue
		}
		if record := t.updateRecord(fn, st); record != nil {
			t.announceRecord(record)
		}
	}
}

// updateRecord builds the function's record and sets it in the table. The result is nil if nothing has
// changed.
func (t *term) updateRecord(f *workload.Function, st *functionState) *wire.FunctionRecord {
	wanted := st.currentScale(f).Wanted
	draining := st.leaving
	if st.drain != nil {
		draining = append(slices.Clone(draining), st.drain.Victims...)
		// Edges repeat a wake until the record wants replicas. Replicas that are draining must not count as
		// wanted, or the edges would stop asking and the drain would not be cancelled.
		wanted = min(wanted, st.decision.Replicas)
	}
	if st.decision.PausedBy == f.Name {
		draining, wanted = allReplicas(f), 0
	}
	inputs := recordInputs{
		function: f, reason: st.decision.Reason, awaited: st.decision.CallsWaitFor, wanted: wanted, draining: draining,
		version: st.published.version, obstacles: st.listObstacles(f),
	}
	inputs.pausedBy, inputs.keepAwake = st.decision.PausedBy, st.keepAwakeState()
	sameObstacles := slices.Equal(st.published.obstacles, inputs.obstacles)
	if st.published.function == f && st.published.reason == inputs.reason && st.published.wanted == wanted &&
		st.published.pausedBy == inputs.pausedBy && st.published.keepAwake == inputs.keepAwake &&
		slices.Equal(st.published.awaited, inputs.awaited) && slices.Equal(st.published.draining, draining) && sameObstacles {
		return nil
	}
	if !sameObstacles && len(inputs.obstacles) > 0 {
		t.Log.Warn("function cannot take calls", "fn", f.Name, "reason", strings.Join(inputs.obstacles, "; "))
	}
	next := publisher.Record(f, wanted, inputs.reason, inputs.obstacles, func(name, instance string) bool {
		return slices.Contains(draining, drain.Victim{Name: name, Instance: instance})
	})
	next.Awaited, next.PausedBy, next.KeepAwake = inputs.awaited, inputs.pausedBy, inputs.keepAwake
	if subject := t.Workloads.PauseSubject(f); subject != f.Name {
		next.PauseSubject = subject
	}
	record, changed := t.Publisher.Set(next)
	inputs.version = drain.Version{Epoch: record.GetVersion().GetEpoch(), Seq: record.GetVersion().GetSeq()}
	st.published = inputs
	if !changed {
		return nil
	}
	return record
}
