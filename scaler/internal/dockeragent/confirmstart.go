package dockeragent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// confirmStart reports whether an action may run the container target, or a clone of it. Otherwise it ends the action.
//
// On a busy host, events arrive late, so a hold can expire although Compose has taken its next step. The first start of
// a container, and any start during a deployment by Compose 1, therefore rests on the current state of its project.
func (d *Driver) confirmStart(ctx context.Context, w *workload, a plan.Action, target *containerInfo) bool {
	id, plannedName := target.state.ID, target.state.Name
	if target.state.Status == plan.Created {
		d.restorer.awaitVerification()
	}
	d.mu.Lock()
	held := d.inventory.services[id]
	isNew := held != nil && held.HasNeverRun
	mayBeReplaced := a.Kind == plan.Start && d.deployments.MayBeReplaced(time.Now(), id)
	d.mu.Unlock()
	if !isNew && !mayBeReplaced {
		return true
	}
	err := d.refreshProject(ctx, held.Key)
	d.mu.Lock()
	defer d.mu.Unlock()
	failureText := ""
	switch current, info := d.inventory.services[id], w.containers[id]; {
	case ctx.Err() != nil:
		return false
	case err != nil:
		failureText = fmt.Sprintf("Docker could not %v it: %v", a.Kind, err)
	case info == nil: // it was removed
	case info.state.Name != plannedName: // the planner decides anew
	case isNew && current != nil && !current.HasNeverRun && a.Kind == plan.Start: // Compose has started it
	case d.deployments.holdFor(time.Now(), info).Reason == "":
		return true
	}
	d.deployments.CancelAgentStart(a.ID)
	w.planner.RecordActionResult(time.Now(), a, failureText)
	d.reconcile(w)
	return false
}

// refreshProject inspects a service's depends_on chain, and the other containers of its project that are new, renamed
// or gone.
func (d *Driver) refreshProject(ctx context.Context, service compose.Key) error {
	list, err := d.engine.ListByLabels(ctx, compose.LabelProject+"="+service.Project)
	if err != nil {
		return err
	}
	d.mu.Lock()
	ids := d.deployments.containersToConfirm(service, list)
	d.mu.Unlock()
	for _, id := range ids {
		d.refreshContainer(ctx, id, false, nil)
	}
	return nil
}

// confirmPaths reports whether an action may run target, or a clone of it, as far as the paths that it mounts are
// concerned. Otherwise it ends the action. No event announces that a path has gone, so each start has to ask.
func (d *Driver) confirmPaths(ctx context.Context, w *workload, a plan.Action, target *containerInfo) bool {
	d.mu.Lock()
	if primary := w.primaryContainer(); target.state.IsClone && primary != nil { // a clone lacks Compose's labels
		target = primary
	}
	inspected, name := target.inspected, target.state.Name
	ids := slices.Collect(maps.Keys(w.containers))
	d.mu.Unlock()
	missing := d.engine.FindMissingPath(ctx, inspected)
	if missing.Path == "" {
		return true
	}
	for _, id := range ids {
		d.refreshContainer(ctx, id, false, nil)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	failureText := ""
	if !w.lacksPath() { // otherwise it is a problem of the whole function
		failureText = missing.Problem(name)
	}
	d.deployments.CancelAgentStart(a.ID)
	w.planner.RecordActionResult(time.Now(), a, failureText)
	d.reconcile(w)
	return false
}
