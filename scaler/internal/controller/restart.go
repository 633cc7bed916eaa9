package controller

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/restart"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// Restart begins to replace all replicas of a function. refusal says why a restart is impossible. It is empty
// if the restart has begun, or if there is no replica and the next call starts a new one anyway. The error is
// ErrNotLeading on a standby scaler.
func (c *Controller) Restart(ctx context.Context, function string) (refusal string, err error) {
	var stopFrozen *orchestrator.ScaleRequest // or else the next call would resume the old process
	err = c.runAsLeader(ctx, queueSnapshot{}, func(t *leaderTerm) {
		refusal = t.beginRestart(time.Now(), function)
		if f := t.Workloads.Snapshot().Functions[function]; f != nil && f.HasFrozenReplica && f.DesiredReplicas == 0 {
			stopFrozen = &orchestrator.ScaleRequest{Function: function, ForceStop: true, Epoch: t.epoch, IfRevision: f.Revision}
		}
	})
	if err != nil || refusal != "" || stopFrozen == nil {
		return refusal, err
	}
	if _, err := c.Orchestrator.Scale(ctx, *stopFrozen); err != nil {
		refusal = "its paused container was not stopped (" + err.Error() + "); try again"
	}
	return refusal, nil
}

func (t *leaderTerm) beginRestart(now time.Time, name string) (refusal string) {
	f, st := t.Workloads.Snapshot().Functions[name], t.states[name]
	if f == nil || st == nil {
		return t.workerFunctionRefusal(name) // if empty, the caller reports an unknown function
	}
	if st.decision.Kind == decide.Unmanaged {
		return st.decision.Reason
	}
	r := restart.Begin(st.restartInput(now, f))
	switch previous := st.restart; {
	case !r.IsReplacing():
		if !previous.IsReplacing() {
			st.restart = r
		}
		return ""
	case f.NoScaleDownReason != "":
		return "a restart scales it down first, and " + f.NoScaleDownReason
	case previous.IsReplacing() && previous.ReplicasAfterBatch >= 0 && st.operatorTimeout != nil:
		// The batch that is draining keeps its deadline.
		r.ReplicasAfterBatch = previous.ReplicasAfterBatch
		r.LastProgressAt = previous.LastProgressAt
	}
	st.restart = r
	t.Log.Info("restarting", "fn", name, "replicas", r.FinalReplicas)
	return ""
}

// restartInput gathers the inputs for package restart.
func (st *functionState) restartInput(now time.Time, f *workload.Function) restart.Input {
	in := restart.Input{
		Now:                 now,
		DesiredReplicas:     st.refreshScale(f).DesiredReplicas,
		Stopping:            st.stoppingReplicas,
		CannotChooseVictims: f.Kind == "StatefulSet" || f.ExternalAutoscaler != "",
		HasOnlyOldReady:     f.HasOnlyOldReady,
		NoScaleDownReason:   f.NoScaleDownReason,
		ReplicaCreateError:  f.ReplicaCreateError,
		Drain:               st.drain,
		WaitingFor:          st.waitingFor,
		IsForced:            st.operatorTimeout != nil && st.operatorTimeout.timeout == 0,
	}
	if st.stopErr != nil && st.retryDelay() == maxBackoff { // not for a brief failure
		in.StopError = st.stopErr.Error()
	}
	in.KubectlTarget = strings.ToLower(f.Kind) + "/" + strings.TrimSuffix(f.Name, "."+f.Namespace) + " -n " + f.Namespace
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.IsOldClone { // nothing would replace it
			continue
		}
		in.Replicas = append(in.Replicas, restart.Replica{
			Victim:        victimOf(r),
			IsReady:       r.Phase == orchestrator.Ready,
			IsPending:     r.Phase == orchestrator.Pending,
			IsTerminating: r.Phase == orchestrator.TerminatingOrFailed,
			MayBeRunning:  r.MayBeRunning(now),
			Cause:         r.Cause,
			Failure:       cmp.Or(r.Failure, r.Detail),
			CrashCount:    r.CrashCount,
			FailsToStart:  r.FailsToStart,
		})
	}
	in.StartTimeout = startTimeout(f)
	return in
}

// startTimeout returns how long a new replica may take to become ready. The local supervisor enforces a shorter
// startupTimeoutSeconds itself, and reports the replica as failed.
func startTimeout(f *workload.Function) time.Duration {
	timeout := decide.DefaultStartTimeout
	for i := range f.Replicas {
		if health := cmp.Or(f.Spec.Health, f.Replicas[i].ReadinessProbe); health != nil {
			timeout = max(timeout, health.StartupTimeout)
		}
	}
	return cmp.Or(f.StartTimeout, timeout)
}

func explainRestart(r *restart.Restart) *statusview.Restart {
	if r == nil {
		return nil
	}
	return &statusview.Restart{
		State:    statusview.RestartState(r.Status.State),
		Cause:    r.Status.Cause,
		Detail:   r.Status.Detail,
		Wanted:   r.Status.Wanted,
		NewReady: r.Status.NewReady,
		OldReady: r.Status.OldReady,
	}
}
