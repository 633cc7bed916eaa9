package dockeragent

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
)

// maxConcurrentInspects limits concurrent inspections during a full sync.
const maxConcurrentInspects = 8

// scheduleRefresh refreshes each container in the background, unless a refresh of it is already waiting.
func (d *Driver) scheduleRefresh(ctx context.Context, ids ...string) {
	for _, id := range ids {
		if d.refreshLocks.addWaiter(id) {
			d.wg.Go(func() { d.refreshContainer(ctx, id, false, nil) })
		}
	}
}

// refreshAll refreshes containers for a full sync, several at a time.
func (d *Driver) refreshAll(ctx context.Context, ids []string) {
	pendingIDs := make(chan string)
	var wg sync.WaitGroup
	for range min(maxConcurrentInspects, len(ids)) {
		wg.Go(func() {
			for id := range pendingIDs {
				d.refreshContainer(ctx, id, true, nil)
			}
		})
	}
	for _, id := range ids {
		pendingIDs <- id
	}
	close(pendingIDs)
	wg.Wait()
}

// refreshContainer inspects a container, applies the result and reconciles its workload. afterUpdate, if not
// nil, is called with d.mu held just before reconciling.
func (d *Driver) refreshContainer(ctx context.Context, id string, fullSync bool, afterUpdate func()) {
	release := d.refreshLocks.acquire(id)
	defer release()
	info, err := d.inspector.inspect(ctx, id)
	if err != nil && ctx.Err() == nil {
		d.opts.Log.Warn("cannot inspect container", "container", engine.ShortID(id), "err", err)
		info, err = d.inspector.describeUninspectable(ctx, id, err)
	}
	if err == nil {
		d.refreshReplacements(ctx, id, info)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		d.applyInspection(id, info, fullSync, afterUpdate)
		return
	}
	// The engine does not respond, so nothing is forgotten.
	if afterUpdate != nil {
		afterUpdate()
	}
	if w := d.inventory.workloadByContainer[id]; w != nil {
		d.reconcile(w)
	}
}

// refreshReplacements inspects the unknown containers of a service whose container is being removed, or has stopped
// beside its clones. Inspections finish in any order, and the clones would stop if no replacement were known. info is
// nil if the container is gone.
func (d *Driver) refreshReplacements(ctx context.Context, id string, info *containerInfo) {
	d.mu.Lock()
	removed, w := d.inventory.services[id], d.inventory.workloadByContainer[id]
	hasClone := w != nil && w.hasClone()
	d.mu.Unlock()
	isLeaving := info == nil || info.state.Status == plan.Removing || (info.state.Status == plan.Exited && hasClone)
	if removed == nil || w == nil || !isLeaving {
		return
	}
	// After an error, the replacement's own events still report it.
	list, _ := d.engine.ListByLabels(ctx,
		compose.LabelProject+"="+removed.Project, compose.LabelService+"="+removed.Service)
	for i := range list {
		d.mu.Lock()
		isUnknown := d.inventory.services[list[i].ID] == nil && isServiceContainer(list[i].Labels)
		d.mu.Unlock()
		if isUnknown {
			d.refreshContainer(ctx, list[i].ID, false, nil)
		}
	}
}

// applyInspection is the second half of refreshContainer. info is nil if the container no longer exists. The caller
// holds d.mu.
func (d *Driver) applyInspection(id string, info *containerInfo, fullSync bool, afterUpdate func()) {
	previousWorkload := d.inventory.workloadByContainer[id]
	previousService := d.inventory.services[id]
	isUsable, affectsFunctions := d.inventory.recordInspectProblem(id, info)
	if isUsable {
		affectsFunctions = d.updateService(id, info) || affectsFunctions
		d.updateContainer(id, info, fullSync)
	}
	if afterUpdate != nil {
		afterUpdate()
	}
	for _, w := range []*workload{previousWorkload, d.inventory.workloadByContainer[id]} {
		if w != nil {
			d.reconcile(w)
		}
	}
	if s := cmp.Or(d.inventory.services[id], previousService); s != nil && d.hasSynced {
		for w := range d.deployments.affectedBy(s.Key) {
			d.reconcile(w)
		}
	}
	if d.hasSynced && (affectsFunctions || previousWorkload != d.inventory.workloadByContainer[id]) {
		d.republishAll()
	}
}

// updateService stores a container's state if it belongs to a Compose service, and reports whether that may change the
// published state of other containers' functions. info is nil if the container is gone. The caller holds d.mu.
func (d *Driver) updateService(id string, info *containerInfo) (affectsFunctions bool) {
	now := time.Now()
	before, after, hasOtherAmbiguousNames := d.inventory.storeService(id, info)
	if after.Kind == compose.Service && after.IsDirectClient { // a function's depends_on may lead through it
		d.prunes.remember(info, true)
	}
	switch {
	case after.Service == "":
		d.deployments.Remove(now, id)
	case d.hasSynced:
		d.deployments.Observe(now, after.Container)
	default:
		d.deployments.Discover(now, after.Container)
	}
	if before.Service != after.Service && d.hasSynced { // the container is new or gone
		hasChanged := d.deployments.UpdateDependsOn()
		affectsFunctions = d.deployments.endStopsByCompose(now, after.Container)
		if hasChanged || !d.deployments.DependsOn(cmp.Or(before.Key, after.Key)).IsEmpty() {
			d.dependencies.invalidateGraph()
			affectsFunctions = true
		}
	}
	mayUseFunctions := len(d.dependencies.directDependencies(&after)) > 0 || before.oneOff != nil || after.oneOff != nil
	affectsFunctions = affectsFunctions || (before.state != after.state && mayUseFunctions)
	affectsFunctions = affectsFunctions || !before.sidecar.startedAt.Equal(after.sidecar.startedAt)
	return affectsFunctions || hasOtherAmbiguousNames
}

// updateContainer stores a container's current state. info is nil if the container no longer exists. The caller
// holds d.mu.
func (d *Driver) updateContainer(id string, info *containerInfo, fullSync bool) {
	if info != nil && !info.isManagedFunction(d.opts.Namespace) {
		if reason := function.DiagnoseFunctionAnnotation(info.labels); reason != "" && !(fullSync && d.hasSynced) {
			d.opts.Log.Warn("container is not a function", "container", info.functionName, "reason", reason)
		}
		info = nil
	}
	change := d.inventory.storeContainer(id, info)
	if change.affectsGraph {
		d.dependencies.invalidateGraph()
	}
	if info == nil {
		if d.inventory.services[id] == nil {
			d.refreshLocks.forget(id)
		}
		return
	}
	w := change.workload
	d.updateReadiness(w, info)
	info.state.WasReady = w.readiness[id].WasReady
	info.state.FormerName = d.inventory.renames[id].formerName
	w.planner.IdleTimeout = info.idleTimeout()
	previousReplicas := w.planner.DesiredReplicas()
	w.planner.Observe(time.Now(), info.state, d.inventory.restoredStopCauses[id], fullSync)
	if !d.hasSynced {
		return
	}
	if !info.state.IsClone {
		isFirstStart := change.previous == nil || change.previous.state.StartedAt.IsZero()
		isAdded := isFirstStart && info.labels[compose.LabelReplaces] == ""
		w.planner.AdjustAfterUserStart(time.Now(), previousReplicas, w.replicasAtStart(), isAdded)
	}
	if change.isNewWorkload {
		d.naming.add(w.service())
		d.applyNames()
	}
}
