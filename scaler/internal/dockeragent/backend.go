package dockeragent

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Watch implements agentapi.Backend.
func (d *Driver) Watch() *agentapi.Watcher { return d.publishedState.Watch() }

// Unwatch implements agentapi.Backend.
func (d *Driver) Unwatch(w *agentapi.Watcher) { d.publishedState.Unwatch(w) }

// Revision implements agentapi.Backend.
func (d *Driver) Revision() uint64 { return d.publishedState.Revision() }

// Status implements agentapi.Backend.
func (d *Driver) Status() ([]wire.LocalComponent, []wire.LocalWorkload) {
	return d.publishedState.Components(), d.publishedState.Workloads()
}

// CopyReplicaLog implements agentapi.Backend. It copies the log of the named replica to w, or that of the most
// recently started one if replica is empty. A stopped container keeps its log, so following continues across
// sleep and wake.
func (d *Driver) CopyReplicaLog(
	ctx context.Context, w io.Writer, function, replica string, options logquery.Options,
) error {
	d.mu.Lock()
	var source *containerInfo
	if active := d.workloadByName[function]; active != nil {
		for _, info := range active.containers {
			if info.state.Name == replica ||
				(replica == "" && (source == nil || info.state.StartedAt.After(source.state.StartedAt))) {
				source = info
			}
		}
	}
	d.mu.Unlock()
	if source == nil {
		return fmt.Errorf("%w: %s has no container %q", agentapi.ErrUnknownFunction, function, replica)
	}
	return d.engine.StreamLogs(ctx, w, source.state.ID, options, func(*container.InspectResponse) bool { return true })
}

// publishWorkload makes a function's state visible to the connected scalers, and logs new problems and
// warnings. The caller holds d.mu.
func (d *Driver) publishWorkload(w *workload) {
	if d.workloadByName[w.functionName] != w { // not named yet, or removed
		return
	}
	if !w.currentClaim().equal(w.claim) {
		d.assignAddresses()
	}
	if w.planner.IsOrphaned() {
		d.publishedState.PublishDeleted(w.orphansToWire())
		return
	}
	w.planner.IsOneShot = d.serviceGraph().services[w.functionName].IsOneShot
	previousState, state := d.publishedState.Workload(w.functionName), w.toWire()
	d.resolveDependsOn(w, state.Annotations)
	d.dependOnNetworkOwner(w, state.Annotations)
	state.Warnings = append(state.Warnings, d.dependentWarnings(w)...)
	if w.holdWarning != "" {
		state.Warnings = append(state.Warnings, w.holdWarning)
	}
	state.Warnings = append(state.Warnings, d.inspectWarnings(w)...)
	state.ReadyFor = d.readyFor(w)
	state.FailedFor = d.failedFor(w)
	state.RememberedDependsOn = d.serviceGraph().rememberedDependencies(w.functionName)
	state.Project = w.project
	state.Alias = d.names[w.service()].Alias()
	state.RefusedHosts, state.RefusedPorts = w.refusalsToWire()
	if w.role == names.Pending {
		state.ClaimedName = w.name
	}
	d.recordSleep(w, &state)
	state.Busy = d.busyReason(w, time.Now())
	// Unlike Busy, this wakes no other function, and no exclusive group waits for it to end.
	state.NeededByDeployment = cmp.Or(w.deploymentNeed.Reason, d.sidecarReason(w))
	state.HeldByDeployment = w.holdWarning
	state.AmbiguousNames = d.ambiguousNamesOf(w)
	d.describeReachability(w, &state)
	if !d.publishedState.Publish(state) {
		return
	}
	for _, r := range state.Replicas {
		alreadyLogged := slices.ContainsFunc(previousState.Replicas, func(old wire.LocalReplica) bool {
			return old.Name == r.Name && old.Detail == r.Detail
		})
		if r.State == wire.LocalBackoff && r.Detail != "" && !alreadyLogged {
			d.opts.Log.Warn("replica is not running", "fn", w.functionName, "replica", r.Name, "detail", r.Detail)
		}
	}
	if diagnostics := strings.Join(slices.Concat(state.Problems, state.Warnings),
		"\n"); diagnostics != w.loggedDiagnostics {
		w.loggedDiagnostics = diagnostics
		for _, problem := range state.Problems {
			d.opts.Log.Error("function is misconfigured and will not be scaled", "fn", w.functionName, "problem", problem)
		}
		for _, warning := range state.Warnings {
			d.opts.Log.Warn("function configuration warning", "fn", w.functionName, "warning", warning)
		}
	}
}

// toWire returns the workload as it is published to scalers.
func (w *workload) toWire() wire.LocalWorkload {
	state := wire.LocalWorkload{
		Name:             w.functionName,
		Annotations:      w.annotations(),
		Wanted:           w.planner.DesiredReplicas(),
		Replicas:         []wire.LocalReplica{},
		StoppedByUser:    w.planner.StoppedByUser(),
		Finished:         w.planner.HasFinished(),
		Problems:         w.problems(),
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
		state.Warnings = append(primary.portChoiceWarnings(w.otherOpenPorts), primary.warnings...)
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
		Name:     r.Name,
		Instance: r.Name,
		State:    wire.LocalBackoff,           // not running; replaced below if it is
		Unplaced: r.Phase == plan.Uncreatable, // the replica cannot be created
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
	published.Health = info.checks.Probe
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
