package dockeragent

import (
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// toWire returns the workload as it is published to scalers.
func (w *workload) toWire() wire.LocalWorkload {
	state := wire.LocalWorkload{
		Name:             w.functionName,
		Annotations:      w.annotations(),
		DesiredReplicas:  w.planner.DesiredReplicas(),
		Replicas:         []wire.LocalReplica{},
		StoppedByUser:    w.planner.StoppedByUser(),
		RanToCompletion:  w.planner.HasFinished(),
		SetupErrors:      w.problems(),
		StartsWhenCalled: w.planner.StartsWhenCalled(),
		RegularlyKilled:  w.planner.RegularlyKilled(),
	}
	if since := w.planner.KeptStoppedSince(); !since.IsZero() {
		state.KeptStoppedUnixMs = since.UnixMilli()
	}
	if primary := w.primaryContainer(); primary != nil {
		state.Namespace = primary.namespace
		state.Image = primary.image
		state.ConfigID = primary.state.ID
		state.WasRestored = engine.WasRestored(primary.inspected) && time.Since(primary.createdAt) < vanishedRetention
		if w.lacksPath() && !primary.missing.IsProjectDir {
			state.MissingPath = primary.missing.Path
		}
		state.DriverWarnings = append(primary.portChoiceWarnings(w.otherOpenPorts), primary.warnings...)
		w.closeIfAccessRulesConflict(primary, &state)
	}
	if w.planner.HasFrozenReplica() {
		state.Annotations[orchestrator.AnnotationFrozen] = "true"
	}
	for _, r := range w.planner.Replicas() {
		state.Replicas = append(state.Replicas, w.replicaToWire(r))
	}
	return state
}

// orphansToWire returns the clones that are still running after the user's containers have been removed.
func (w *workload) orphansToWire() wire.LocalWorkload {
	state := wire.LocalWorkload{Name: w.functionName, Annotations: map[string]string{}}
	for _, r := range w.planner.Replicas() {
		if clone := w.containers[r.ID]; clone != nil && len(clone.addresses) > 0 {
			r.Phase = plan.Stopping
			state.Replicas = append(state.Replicas, w.replicaToWire(r))
			state.Namespace = clone.namespace
			maps.Copy(state.Annotations, clone.annotations())
		}
	}
	return state
}

func (w *workload) replicaToWire(r plan.Replica) wire.LocalReplica {
	published := wire.LocalReplica{
		Name:          r.Name,
		Instance:      r.Name,
		State:         wire.LocalBackoff, // not running; replaced below if it is
		Unschedulable: r.Phase == plan.Uncreatable,
		IsOldClone:    r.IsOldClone,
	}
	published.SetCondition(r.Condition)
	info := w.containers[r.ID]
	if info == nil {
		return published
	}
	published.Instance = info.instanceID()
	if r.PauseCount > 0 {
		published.Instance += "-" + strconv.Itoa(r.PauseCount)
	}
	if !info.state.StartedAt.IsZero() {
		published.StartedUnixMs = info.state.StartedAt.UnixMilli()
	}
	published.Host = info.address
	published.Port = info.port
	published.ReadinessProbe = info.checks.Probe
	published.Addresses = strings.Join(info.addresses, " ")
	switch r.Phase {
	case plan.Up:
		readiness := w.readiness[r.ID]
		published.WasReady = readiness.WasReady
		switch {
		case readiness.IsReady:
			published.State = wire.LocalReady
		case readiness.WasReady:
			published.State = wire.LocalNotReady
			published.SetCondition(readiness.Condition(&info.checks))
		default:
			published.State = wire.LocalStarting
			published.SetCondition(readiness.Condition(&info.checks))
		}
	case plan.Stopping:
		published.State = wire.LocalStopping
	case plan.Held:
		published.State = wire.LocalStarting // scalers take a detail in any other state for a failure
		fallthrough
	case plan.Waiting, plan.Uncreatable:
		published.Host = ""
		published.Port = 0
	}
	if info.borrowsNetwork() {
		published.SharedHost = published.Host
		published.Host = ""
	}
	return published
}
