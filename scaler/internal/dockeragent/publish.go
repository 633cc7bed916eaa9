package dockeragent

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// publishWorkload makes a function's state visible to the connected scalers, and logs new problems and
// warnings. The caller holds d.mu.
func (d *Driver) publishWorkload(w *workload) {
	if d.inventory.workloadByName[w.functionName] != w { // not named yet, or removed
		return
	}
	if !w.currentClaim().equal(w.claim) {
		d.assignAddresses()
	}
	if w.planner.IsOrphaned() {
		d.publishedState.PublishDeleted(w.orphansToWire())
		return
	}
	w.planner.IsOneShot = d.dependencies.graph().services[w.functionName].IsOneShot
	previousState, state := d.publishedState.Workload(w.functionName), w.toWire()
	d.dependencies.resolveDependsOn(w, state.Annotations)
	d.dependencies.dependOnNetworkOwner(w, state.Annotations)
	state.Warnings = append(state.Warnings, d.dependencies.dependentWarnings(w)...)
	if w.holdWarning != "" {
		state.Warnings = append(state.Warnings, w.holdWarning)
	}
	state.Warnings = append(state.Warnings, d.inventory.inspectWarnings(w)...)
	state.ReadyFor = d.dependencies.readyFor(w)
	state.FailedFor = d.dependencies.failedFor(w)
	state.RememberedDependsOn = d.dependencies.graph().rememberedDependencies(w.functionName)
	state.Project = w.project
	state.Alias = d.naming.entryOf(w).Alias()
	state.RefusedHosts, state.RefusedPorts = w.refusalsToWire()
	if w.role == names.Pending {
		state.ClaimedName = w.name
	}
	d.naming.recordSleep(w, &state)
	state.Busy = d.busyReason(w, time.Now())
	// Unlike Busy, this wakes no other function, and no exclusive group waits for it to end.
	state.NeededByDeployment = cmp.Or(w.deploymentNeed.Reason, d.inventory.sidecarReason(w))
	state.HeldByDeployment = w.holdWarning
	state.AmbiguousNames = d.inventory.ambiguousNamesOf(w)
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

// republishAll publishes all functions and jobs again after a service was added, renamed or removed, because they may
// depend on it, or it on them. The caller holds d.mu.
func (d *Driver) republishAll() {
	d.dependencies.invalidateGraph()
	for _, w := range d.inventory.workloads {
		d.publishWorkload(w)
	}
	d.runs.RequestSync()
}

// nameInitialWorkloads names the workloads of the first sync, and notes which services vanished while the agent was
// not running. The caller holds d.mu.
func (d *Driver) nameInitialWorkloads() {
	d.naming.addInitial(d.inventory.workloadsByPrecedence(d.own.identity().project))
	d.applyNames()
}

// applyNames saves the names, and then publishes the workloads whose names have changed. The caller holds d.mu.
func (d *Driver) applyNames() {
	d.naming.save()
	hasChanged := false
	for _, w := range d.inventory.workloads {
		entry := d.naming.entryOf(w)
		if w.role == entry.Role {
			continue
		}
		if w.functionName != entry.FunctionName() {
			d.unpublish(w)
		}
		d.inventory.setName(w, entry)
		hasChanged = true
		if w.role == names.Duplicate {
			d.opts.Log.Info("short name belongs to another project", "fn", w.functionName, "name", w.name)
		}
	}
	if hasChanged {
		d.republishAll()
	}
}

// unpublish removes w's function. The caller holds d.mu.
func (d *Driver) unpublish(w *workload) {
	d.publishedState.Delete(w.functionName)
	d.inventory.removeName(w)
}

// assignAddresses decides who has each host name and edge port, saves that, and publishes the claimants that have
// changed. The caller holds d.mu.
func (d *Driver) assignAddresses() {
	result := d.addressBook.assign(time.Now())
	d.scheduleRefresh(d.rootCtx, result.toInspect...)
	// In this order, a host name that changes hands is always either vacant or some function's.
	slices.SortFunc(result.changed, func(a, b *workload) int { return len(a.refusals) - len(b.refusals) })
	d.publishVacantHosts(slices.Concat(d.vacantHosts, result.vacantHosts))
	for _, w := range result.changed {
		d.publishWorkload(w)
	}
	d.publishVacantHosts(result.vacantHosts)
}

// publishVacantHosts tells the scalers if hosts differ from the last ones. The caller holds d.mu.
func (d *Driver) publishVacantHosts(hosts []string) {
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	if !slices.Equal(hosts, d.vacantHosts) {
		d.vacantHosts = hosts
		d.publishedState.PublishVacantHosts(hosts)
	}
}
