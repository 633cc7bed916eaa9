package dockeragent

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// reconcile starts the actions that w's planner calls for, schedules the next pass, and publishes w. The
// caller holds d.mu.
func (d *Driver) reconcile(w *workload) {
	if w.reconcileTimer != nil {
		w.reconcileTimer.Stop()
	}
	if w.planner.IsEmpty() {
		d.removeWorkload(w)
		return
	}
	d.prunes.observe(w)
	w.planner.EngineIsPodman = d.engine.IsPodman()
	if primary := w.primaryContainer(); primary != nil {
		w.planner.HasPort = primary.port > 0 || len(primary.exposedPorts) > 0
		w.planner.PausesToSleep = primary.pausesToSleep()
		w.planner.UnclonableReason = primary.unclonableReason()
		if w.hasClone() { // the hash is expensive, and only clones are compared with it
			w.planner.SettingsHash = primary.cloneSpec("", 0).Options.Config.Labels[label.SettingsHash]
			d.deployments.updateOverlaps(w)
		}
	}
	now := time.Now()
	if w.lacksPath() { // nothing must wait for it, neither a request nor an exclusive group
		w.planner.Scale(now, 0, nil)
	}
	deadlines := d.deployments.updateHolds(now, w)
	w.deploymentNeed = compose.Need{}
	if !d.engineUnreachable && !d.shuttingDown && d.hasSynced && len(w.problems()) == 0 {
		actions, nextActionAt := w.planner.BeginActions(now)
		for _, a := range actions {
			d.startAction(w, a)
		}
		if primary := w.primaryContainer(); primary != nil && w.planner.DesiredReplicas() > 0 { // a need wakes nothing
			w.deploymentNeed = d.deployments.NeedFor(now, primary.compose.Key)
		}
		deadlines = slices.DeleteFunc(append(deadlines, nextActionAt, w.deploymentNeed.Until), time.Time.IsZero)
		if len(deadlines) > 0 {
			w.reconcileTimer = time.AfterFunc(time.Until(slices.MinFunc(deadlines, time.Time.Compare)), func() {
				d.mu.Lock()
				defer d.mu.Unlock()
				if d.inventory.has(w) {
					d.reconcile(w)
				}
			})
		}
	}
	d.publishWorkload(w)
}

// startAction executes an action in the background, and reconciles w when it is done. The caller holds d.mu.
func (d *Driver) startAction(w *workload, a plan.Action) {
	var spec *engine.ContainerSpec
	target := w.containers[a.ID]
	if a.Kind == plan.CreateClone {
		target = w.primaryContainer()
		if target == nil {
			w.planner.RecordActionResult(time.Now(), a, "there is no container to clone")
			return
		}
		spec = target.cloneSpec(w.planner.CloneName(a.Number), a.Number)
	}
	if a.Kind == plan.Start {
		d.deployments.BeginAgentStart(time.Now(), a.ID)
	}
	if a.Kind == plan.Stop {
		d.deployments.RecordAgentStop(a.ID)
	}
	ctx, functionName := d.rootCtx, w.functionName
	d.wg.Go(func() {
		runsTarget := a.Kind == plan.Start || a.Kind == plan.CreateClone
		if runsTarget && !d.confirmStart(ctx, w, a, target) {
			return
		}
		if runsTarget && !d.confirmPaths(ctx, w, a, target) {
			return
		}
		id, failureText := d.actuator.run(ctx, functionName, a, target, spec)
		if ctx.Err() != nil {
			return
		}
		recordResult := func() {
			d.deployments.EndAgentStart(a.ID)
			w.planner.RecordActionResult(time.Now(), a, failureText)
		}
		if id != "" {
			d.refreshContainer(ctx, id, false, recordResult)
			return
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		recordResult()
		d.reconcile(w)
	})
}

// removeWorkload deletes a workload that has no containers left. The caller holds d.mu.
func (d *Driver) removeWorkload(w *workload) {
	if !d.inventory.has(w) { // an action on it has ended after its removal
		return
	}
	d.inventory.remove(w)
	d.naming.recordGone(w.service())
	if d.hasSynced {
		d.assignAddresses()
	}
	d.publisher.withdraw(w)
	d.inventory.removeName(w)
	d.republishAll()
}
