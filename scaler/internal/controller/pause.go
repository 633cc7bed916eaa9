package controller

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// CheckPause returns why a function cannot be paused, or "" if it can. It returns ErrNotLeading on a standby
// scaler.
func (c *Controller) CheckPause(ctx context.Context, function string) (refusal string, err error) {
	err = c.runAsLeader(ctx, queueSnapshot{}, func(t *leaderTerm) { refusal = t.pauseRefusal(function) })
	return refusal, err
}

func (t *leaderTerm) pauseRefusal(name string) string {
	f, st := t.Workloads.Snapshot().Functions[name], t.states[name]
	if f == nil || st == nil {
		return t.workerFunctionRefusal(name) // if empty, the caller reports an unknown function
	}
	if st.decisionInput.HasInvalidConfig || st.decisionInput.ExternallyManaged {
		return st.decision.Reason
	}
	return f.NoScaleDownReason
}

// stopFrozenIfPaused stops the frozen replicas of a function that was already asleep when an operator paused it.
// It returns when to check again, or the zero time.
func (t *leaderTerm) stopFrozenIfPaused(
	ctx context.Context, now time.Time, f *workload.Function, st *functionState,
) time.Time {
	current := st.refreshScale(f)
	mustStop := f.HasFrozenReplica && st.decisionInput.Paused && st.decision.Kind != decide.Unmanaged
	if !mustStop || current.DesiredReplicas > 0 || st.scaleRequestInFlight {
		return time.Time{}
	}
	if now.Before(st.retryAt) {
		return st.retryAt
	}
	t.sendScaleRequest(ctx, f, st, orchestrator.ScaleRequest{
		Function:   f.Name,
		ForceStop:  true,
		Epoch:      t.epoch,
		IfRevision: current.Revision,
	})
	return time.Time{}
}

// keepAwakeStage returns the stage of an operator's request to keep every function awake, and when the stage
// next changes.
//
// The stored request outlives an uninstall and must not affect the next installation. It therefore applies
// only if it was made while this process was running, or if the previous leader followed it. The latter is
// read from the function table, which is kept only in memory and is lost when all programs stop.
func (t *leaderTerm) keepAwakeStage(now time.Time) (stage decide.KeepAwakeStage, nextStageAt time.Time) {
	request := t.queueState.keepAwake
	switch {
	case t.queueState.readAt.IsZero() && t.inheritedKeepAwake:
		return decide.WakeAfterDependencies, time.Time{}
	case request == nil || (!t.inheritedKeepAwake && request.requestedAt.Before(t.processStartedAt)):
		return decide.KeepAwakeOff, time.Time{}
	case now.Before(request.dependencyWaitEndsAt):
		return decide.WakeAfterDependencies, request.dependencyWaitEndsAt
	}
	return decide.WakeIgnoringDependencies, time.Time{}
}

// keepAwakeStatus returns the function's keep-awake status for its record.
func (st *functionState) keepAwakeStatus() wire.KeepAwake {
	switch {
	case st.decisionInput.KeepAwakeStage == decide.KeepAwakeOff:
		return wire.KeepAwake_KEEP_AWAKE_UNSPECIFIED
	case st.decisionInput.Paused || st.decision.Kind == decide.Unmanaged || st.turn.Holder != "":
		return wire.KeepAwake_KEEP_AWAKE_SKIPPED
	}
	return wire.KeepAwake_KEEP_AWAKE_KEPT
}

// allReplicaIDs identifies every replica of f. A paused function publishes them all as draining, so that it
// takes no new calls even before its drain begins.
func allReplicaIDs(f *workload.Function) []drain.Victim {
	var victims []drain.Victim
	for i := range f.Replicas {
		victims = append(victims, victimOf(&f.Replicas[i]))
	}
	return victims
}
