package dockeragent

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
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

// refreshMatching refreshes some containers of functions in the background. The caller holds d.mu.
func (d *Driver) refreshMatching(ctx context.Context, matches func(*containerInfo) bool) {
	for id, w := range d.workloadByContainer {
		if matches(w.containers[id]) {
			d.scheduleRefresh(ctx, id)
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
	if err == nil && (info == nil || info.state.Status == plan.Removing) {
		d.refreshReplacements(ctx, id)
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
	if w := d.workloadByContainer[id]; w != nil {
		d.reconcile(w)
	}
}

// refreshReplacements inspects the unknown containers of a service whose container is being removed. Inspections
// finish in any order, and a function that disappeared for a moment would fail its waiting calls.
func (d *Driver) refreshReplacements(ctx context.Context, removedID string) {
	d.mu.Lock()
	removed, w := d.services[removedID], d.workloadByContainer[removedID]
	d.mu.Unlock()
	if removed == nil || w == nil {
		return
	}
	// After an error, the replacement's own events still report it.
	list, _ := d.engine.ListByLabels(ctx,
		compose.LabelProject+"="+removed.Project, compose.LabelService+"="+removed.Service)
	for i := range list {
		d.mu.Lock()
		isUnknown := d.services[list[i].ID] == nil && isServiceContainer(list[i].Labels)
		d.mu.Unlock()
		if isUnknown {
			d.refreshContainer(ctx, list[i].ID, false, nil)
		}
	}
}

// applyInspection is the second half of refreshContainer. info is nil if the container no longer exists. The caller
// holds d.mu.
func (d *Driver) applyInspection(id string, info *containerInfo, fullSync bool, afterUpdate func()) {
	previousWorkload := d.workloadByContainer[id]
	previousService := d.services[id]
	isUsable, affectsFunctions := d.recordInspectProblem(id, info)
	if isUsable {
		affectsFunctions = d.updateService(id, info) || affectsFunctions
		d.updateContainer(id, info, fullSync)
	}
	if afterUpdate != nil {
		afterUpdate()
	}
	for _, w := range []*workload{previousWorkload, d.workloadByContainer[id]} {
		if w != nil {
			d.reconcile(w)
		}
	}
	if s := cmp.Or(d.services[id], previousService); s != nil && d.hasSynced {
		d.reconcileDeployment(s.Key)
	}
	if d.hasSynced && (affectsFunctions || previousWorkload != d.workloadByContainer[id]) {
		d.republishAll()
	}
}

// updateService stores a container's state if it belongs to a Compose service, and reports whether that may change the
// published state of other containers' functions. info is nil if the container is gone. The caller holds d.mu.
func (d *Driver) updateService(id string, info *containerInfo) (affectsFunctions bool) {
	now := time.Now()
	var before, after serviceContainer
	if known := d.services[id]; known != nil {
		before = *known
	}
	delete(d.services, id)
	if info != nil && isServiceContainer(info.labels) {
		d.services[id] = newServiceContainer(info)
		after = *d.services[id]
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
		affectsFunctions = d.endStopsByCompose(now, after.Container)
		if hasChanged || !d.deployments.DependsOn(cmp.Or(before.Key, after.Key)).IsEmpty() {
			d.cachedGraph = nil
			affectsFunctions = true
		}
	}
	mayUseFunctions := len(d.directDependencies(&after)) > 0 || before.oneOff != nil || after.oneOff != nil
	affectsFunctions = affectsFunctions || (before.state != after.state && mayUseFunctions)
	affectsFunctions = affectsFunctions || !before.sidecar.startedAt.Equal(after.sidecar.startedAt)
	if before.name != after.name || !maps.EqualFunc(before.aliases, after.aliases, slices.Equal) {
		names := findAmbiguousNames(d.services)
		affectsFunctions = affectsFunctions || !reflect.DeepEqual(names, d.ambiguousNames)
		d.ambiguousNames = names
	}
	return affectsFunctions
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
	if old := d.workloadByContainer[id]; old != nil && info != nil {
		d.renames.record(time.Now(), old.containers[id], info)
		if old.containers[id].isOnlyListed { // its history was unknown
			old.planner.RemoveContainer(id)
			d.cachedGraph = nil
		}
	}
	if old := d.workloadByContainer[id]; old != nil && (info == nil || old.workloadKey != info.workloadKey()) {
		old.planner.RemoveContainer(id)
		if r := old.readiness[id]; r != nil {
			r.Close()
		}
		d.cachedGraph = nil
		delete(old.containers, id)
		delete(old.readiness, id)
		delete(d.workloadByContainer, id)
	}
	if info == nil {
		if d.services[id] == nil {
			d.refreshLocks.forget(id)
		}
		return
	}
	w := d.workloads[info.workloadKey()]
	isNewWorkload := w == nil
	if isNewWorkload {
		w = &workload{
			workloadKey: info.workloadKey(),
			containers:  map[string]*containerInfo{},
			readiness:   map[string]*readiness.State{},
		}
		d.workloads[w.workloadKey] = w
	}
	old := w.containers[id]
	if old == nil || old.state.Name != info.state.Name || info.state.Status == plan.Removing {
		d.cachedGraph = nil // the function may have another primary container
	}
	d.workloadByContainer[id], w.containers[id] = w, info
	d.updateReadiness(w, info)
	info.state.WasReady = w.readiness[id].WasReady
	info.state.FormerName = d.renames[id].formerName
	w.planner.IdleTimeout = info.idleTimeout()
	previousReplicas := w.planner.DesiredReplicas()
	w.planner.Observe(time.Now(), info.state, d.restoredStopCauses[id], fullSync)
	if !d.hasSynced {
		return
	}
	if !info.state.IsClone {
		w.planner.AdjustAfterUserStart(time.Now(), previousReplicas, w.replicasAtStart(),
			old == nil || old.state.StartedAt.IsZero())
	}
	if isNewWorkload {
		d.names.Add(w.service(), d.opts.Namespace)
		d.applyNames()
	}
}
