package dockeragent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// lacksProjectDir reports whether none of w's containers runs, and none may be started because its project directory
// is gone. Each full sync inspects such containers again.
func (w *workload) lacksProjectDir() bool {
	for _, info := range w.containers {
		if info.missingProjectDir == "" {
			return false
		}
	}
	return len(w.containers) > 0
}

// findMissingProjectDir returns the project directory that a stopped container needs, if it is gone.
func (d *Driver) findMissingProjectDir(ctx context.Context, info *containerInfo) string {
	if dir := engine.MountedProjectDir(info.inspected); info.isStopped() && d.engine.IsDirMissing(ctx, dir) {
		return dir
	}
	return ""
}

// confirmProjectDir reports whether an action may run target, or a clone of it, as far as its project directory is
// concerned. Otherwise it ends the action. No event announces that a directory has gone, so each start has to ask.
func (d *Driver) confirmProjectDir(ctx context.Context, w *workload, a plan.Action, target *containerInfo) bool {
	d.mu.Lock()
	if primary := w.primaryContainer(); target.state.IsClone && primary != nil { // a clone lacks Compose's labels
		target = primary
	}
	dir, name := engine.MountedProjectDir(target.inspected), target.state.Name
	ids := slices.Collect(maps.Keys(w.containers))
	d.mu.Unlock()
	if !d.engine.IsDirMissing(ctx, dir) {
		return true
	}
	for _, id := range ids {
		d.refreshContainer(ctx, id, false, nil)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	failureText := ""
	if !w.lacksProjectDir() { // otherwise it is a problem of the whole function
		failureText = engine.MissingDirProblem(dir, name)
	}
	d.deployments.CancelAgentStart(a.ID)
	w.planner.RecordActionResult(time.Now(), a, failureText)
	d.reconcile(w)
	return false
}
