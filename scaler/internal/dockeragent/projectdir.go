package dockeragent

import (
	"context"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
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
func (in *inspector) findMissingProjectDir(ctx context.Context, info *containerInfo) string {
	if dir := engine.MountedProjectDir(info.inspected); info.isStopped() && in.engine.IsDirMissing(ctx, dir) {
		return dir
	}
	return ""
}
