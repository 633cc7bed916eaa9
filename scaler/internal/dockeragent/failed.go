package dockeragent

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
	"github.com/slimfaas/slimfaas/shared/job"
)

// hasFailed reports whether waiting for w is futile: one of its replicas has failed, and no other is still starting.
func (w *workload) hasFailed(now time.Time) (hasFailed bool) {
	for _, r := range w.planner.Replicas() {
		info, readiness := w.containers[r.ID], w.readiness[r.ID]
		if info == nil || r.Phase == plan.Stopping || readiness.IsReady {
			continue
		}
		isOverdue := !readiness.WasReady && now.Sub(info.state.StartedAt) > decide.DefaultStartTimeout
		isBroken := readiness.IsBroken(now, info.readinessTarget())
		if !r.KeepsFailing && !(r.Phase == plan.Up && (isBroken || isOverdue)) {
			return false
		}
		hasFailed = true
	}
	return hasFailed
}

// failedFor returns the functions and jobs that no longer wait for w because it has failed. The caller holds Driver.mu.
func (deps *dependencies) failedFor(w *workload) []string {
	if !w.hasFailed(time.Now()) {
		return nil
	}
	g := deps.graph()
	dependents := slices.Clone(deps.lenientJobs[w.functionName])
	for name, added := range g.added {
		if slices.Contains(added, w.functionName) && g.needsOf(name, added)[w.functionName] != compose.NeedsReady {
			dependents = append(dependents, name)
		}
	}
	slices.Sort(dependents)
	return dependents
}

// updateLenientJobs records which jobs do not wait for a dependency that has failed, and reports whether that has
// changed. The caller holds Driver.mu.
func (deps *dependencies) updateLenientJobs(jobs []*runs.Template) (hasChanged bool) {
	lenient := map[string][]string{}
	for _, t := range jobs {
		if len(t.ComposeDependencies) == 0 {
			continue
		}
		g, labels := deps.graph(), t.SourceContainer.Config.Labels
		needs := g.needsOf(g.key(labels[compose.LabelProject], labels[compose.LabelService]), t.Configuration.DependsOn)
		for _, name := range t.ComposeDependencies {
			if needs[name] != compose.NeedsReady {
				lenient[name] = append(lenient[name], job.FunctionKeyPrefix+t.Name)
				slices.Sort(lenient[name])
			}
		}
	}
	hasChanged = !maps.EqualFunc(lenient, deps.lenientJobs, slices.Equal)
	deps.lenientJobs = lenient
	return hasChanged
}
