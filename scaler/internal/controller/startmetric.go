package controller

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
)

// abandonedStartRetention is how long a start that ended in a sleep stays in the metrics. The scaler gives up on a
// hanging start when its timeout expires, so an alert would otherwise never see it fail.
const abandonedStartRetention = 5 * time.Minute

// abandonedStart is a start that the scaler has ended because no replica became ready. It is zero if there is none.
type abandonedStart struct {
	at         time.Time
	unreadyFor time.Duration
}

// FailedStartDuration returns how long the function has had no ready replica, or 0 if it is starting within its
// timeout. ok is false if the function is ready or asleep, unless its last start was abandoned a short while ago.
func (m *FunctionMetrics) FailedStartDuration(now time.Time) (duration time.Duration, ok bool) {
	if now.Before(m.abandonedStart.at.Add(abandonedStartRetention)) {
		duration, ok = m.abandonedStart.unreadyFor, true
	}
	if m.UnreadySince.IsZero() {
		return duration, ok
	}
	if unreadyFor := now.Sub(m.UnreadySince); unreadyFor >= m.startAllowance {
		duration = max(duration, unreadyFor)
	}
	return duration, true
}

// startAllowance returns how long the function may have no ready replica before its start counts as failed. That is 0
// if a replica has failed, or if none is on its way to becoming ready for the first time.
func (st *functionState) startAllowance(f *workload.Function) (allowance time.Duration) {
	if st.decisionInput.UnreadySince.IsZero() || st.starts.hasReplicaFailed {
		return 0
	}
	for i := range f.Replicas {
		switch r := &f.Replicas[i]; {
		case r.Phase == orchestrator.TerminatingOrFailed:
		case r.Cause.IsFailure():
			return 0
		case r.WasReady:
		case r.Cause == function.CauseUnschedulable: // a new node may come while the callers still wait
			allowance = max(allowance, callTimeout(f))
		default:
			allowance = max(allowance, callTimeout(f), startTimeout(f))
		}
	}
	return allowance
}

// trackAbandonedStart notes when the scaler gives up on a start. It forgets that once a replica is ready, or an
// operator pauses the function or puts it to sleep.
func (st *functionState) trackAbandonedStart(now time.Time) {
	in, d := st.decisionInput, &st.decision
	// If dependents need not wait for the function, its idle timeout ends a start without regard to the start timeout.
	isCutShort := d.Kind == decide.IdleScaleDown && len(in.ReadyFor) > 0
	switch {
	case in.ReadyReplicas > 0 || in.RanToCompletion || d.IsForcedToSleep:
		st.abandonedStart = abandonedStart{}
	case in.UnreadySince.IsZero() || d.Replicas > 0:
	case d.HasStartTimedOut || isCutShort:
		st.abandonedStart = abandonedStart{at: now, unreadyFor: now.Sub(in.UnreadySince)}
	}
}
