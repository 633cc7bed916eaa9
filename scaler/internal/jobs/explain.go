package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"uuid"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// maxExplainedRuns limits how many running runs, and how many queued ones, an explanation lists.
const maxExplainedRuns = 10

// reconcileResult is the outcome of a reconcile pass, kept for Explain.
type reconcileResult struct {
	input       PlanInput
	waitReasons map[string]string
	startErrors map[string]string
}

// Explain explains why a job's runs are waiting, as of the last pass. found is true if the job is configured
// or has runs.
func (c *Controller) Explain(name, leader string) (e statusview.JobExplanation, found bool) {
	jobs, observedRuns, _, _ := c.cache.snapshot()
	takeDeletedRuns(observedRuns)
	lastPass := c.lastPass.Load()
	name = c.resolveName(jobs, name)
	configured, found := jobs[name]
	e = statusview.JobExplanation{
		Job:                 c.listedName(jobs, name),
		NumberParallelJob:   configured.Configuration.NumberParallelJob,
		DependsOn:           append([]string{}, configured.Configuration.DependsOn...),
		UnreadyDependencies: []string{},
		Runs:                []statusview.ExplainedRun{},
		Problems:            append([]string{}, configured.ConfigWarnings...),
		Leader:              leader,
	}
	dependencies := c.ResolveDependencies(configured.Namespace, e.DependsOn)
	if err := c.CheckDependencies(dependencies); err != nil {
		e.Problems = append(e.Problems, err.Error())
	}
	for _, function := range dependencies {
		e.Problems = append(e.Problems, c.DependencyWarnings(function)...)
		if !c.IsFunctionReady(function, name) {
			e.UnreadyDependencies = append(e.UnreadyDependencies, function)
		}
	}
	if lastPass == nil {
		return e, found
	}
	var running, queued []statusview.ExplainedRun
	for _, run := range lastPass.input.Runs {
		if run.Job != name || run.HasEnded {
			continue
		}
		startError := lastPass.startErrors[run.Name]
		explained := statusview.ExplainedRun{
			ID:     uuid.UUID(run.ID).String(),
			Name:   run.Name,
			State:  "Queued",
			Reason: cmp.Or(startError, lastPass.waitReasons[run.Name]),
		}
		if run.HasBegun && startError == "" {
			explained.State = "Running"
			explained.Reason = cmp.Or(observedRuns[run.Name].Detail, explained.Reason)
			running = append(running, explained)
			continue
		}
		queued = append(queued, explained)
	}
	e.Running, e.Queued = len(running), len(queued)
	switch {
	case len(queued) > 0 && queued[0].Reason != "":
		e.Reason = fmt.Sprintf("the oldest of %d queued runs is waiting: %s", len(queued), queued[0].Reason)
	case len(running)+len(queued) > 0:
		e.Reason = "no run is waiting"
	default:
		e.Reason = "no run is queued or due"
	}
	e.Runs = append(e.Runs,
		slices.Concat(running[:min(len(running), maxExplainedRuns)], queued[:min(len(queued), maxExplainedRuns)])...)
	return e, found || len(e.Runs) > 0
}

// DependenciesByJob returns the functions that each job depends on, by the name under which users see the job.
func (c *Controller) DependenciesByJob() map[string][]string {
	jobs, _, _, _ := c.cache.snapshot()
	byJob := map[string][]string{}
	for name, configured := range jobs {
		if dependsOn := configured.Configuration.DependsOn; len(dependsOn) > 0 {
			byJob[c.listedName(jobs, name)] = c.ResolveDependencies(configured.Namespace, dependsOn)
		}
	}
	return byJob
}
