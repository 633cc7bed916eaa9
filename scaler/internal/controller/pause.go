package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// supportCheckAttempts is how often the leader asks the other programs whether they support pauses before it
// concludes that a scaler that does not respond runs an earlier release.
const supportCheckAttempts = 4

// CheckPause returns why a function cannot be paused, or "" if it can. It returns ErrNotLeading on a standby
// scaler.
func (c *Controller) CheckPause(ctx context.Context, function string) (refusal string, err error) {
	var scalers []string
	err = c.runAsLeader(ctx, queueSnapshot{}, func(t *leaderTerm) {
		refusal, scalers = t.pauseRefusal(function), t.scalerNames()
	})
	if err != nil || refusal != "" {
		return refusal, err
	}
	return c.checkPauseSupport(ctx, scalers)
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

// scalerNames lists the running scalers. It normally takes them from their sessions with the queue service.
// On Kubernetes they have none, so their pods are used.
func (t *leaderTerm) scalerNames() []string {
	if len(t.queueState.scalers) > 0 {
		return t.queueState.scalers
	}
	var names []string
	for name, alive := range t.Workloads.Snapshot().ComponentAlive {
		if alive && strings.Contains(name, "scaler") {
			names = append(names, name)
		}
	}
	return names
}

// checkPauseSupport returns a reason to refuse the pause if an edge, queue node or scaler would ignore it.
// Edges and queue nodes of earlier releases respond without SupportsPause, and scalers of those releases do
// not respond at all.
func (c *Controller) checkPauseSupport(ctx context.Context, scalers []string) (refusal string, err error) {
	upToDateScalers := map[string]bool{c.Name: true}
	for range supportCheckAttempts {
		// A TableAsk requests a digest of the function table from every program. Each digest says whether its
		// sender supports pauses.
		responses, err := c.Bus.RequestMany(ctx, wire.SubjectDigestRequest, &wire.TableAsk{Scaler: c.Name},
			digestRequestTimeout)
		if err != nil {
			return "", fmt.Errorf("asking which programs support pauses: %w", err)
		}
		for _, response := range responses {
			var digest wire.TableDigest
			switch {
			case proto.Unmarshal(response, &digest) != nil:
			case !digest.GetSupportsPause():
				return digest.GetSender() + " runs an earlier release and would ignore the pause; finish the upgrade first", nil
			// In a response to TableAsk, Leader is the name of the responding scaler.
			case digest.GetLeader() != "":
				upToDateScalers[digest.GetLeader()] = true
			}
		}
		if len(upToDateScalers) >= len(scalers) {
			return "", nil
		}
	}
	silentScalers := slices.DeleteFunc(slices.Sorted(slices.Values(scalers)), func(name string) bool {
		return upToDateScalers[name]
	})
	return strings.Join(silentScalers,
		", ") + " does not respond, and may be a scaler of an earlier release that would wake it; " +
		"finish the upgrade first, or try again if that scaler is restarting", nil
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
