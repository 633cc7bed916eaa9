package jobs

import (
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"
)

// maxExplainedRuns limits how many running runs, and how many queued ones, an explanation lists.
const maxExplainedRuns = 10

// Explanation explains why a job's runs are waiting. It is the JSON response of GET /explain/job/{name}.
type Explanation struct {
	Job                 string         `json:"Job"`
	Running             int            `json:"Running"`
	Queued              int            `json:"Queued"` // only the oldest queued runs, as many as the last pass read
	NumberParallelJob   int            `json:"NumberParallelJob"`
	Reason              string         `json:"Reason"` // in one sentence
	DependsOn           []string       `json:"DependsOn"`
	UnreadyDependencies []string       `json:"Awaited"`  // dependencies that are not ready
	Runs                []ExplainedRun `json:"Runs"`     // running, then queued; oldest first
	Problems            []string       `json:"Problems"` // of its configuration
	Leader              string         `json:"Leader"`
}

// ExplainedRun is one run that has not ended.
type ExplainedRun struct {
	ID     string `json:"Id"`
	Name   string `json:"Name"`
	State  string `json:"State"` // Running or Queued
	Reason string `json:"Why"`   // what it waits for, or its status in the orchestrator
}

// reconcileResult is the outcome of a reconcile pass, kept for Explain.
type reconcileResult struct {
	input       PlanInput
	waitReasons map[string]string
}

// Explain explains why a job's runs are waiting, as of the last pass. found is true if the job is configured
// or has runs.
func (c *Controller) Explain(name, leader string) (e Explanation, found bool) {
	jobs, observedRuns, _, _ := c.cache.snapshot()
	maps.DeleteFunc(observedRuns, isDeletedRun)
	lastPass := c.lastPass.Load()
	name = c.resolveName(jobs, name)
	configured, found := jobs[name]
	e = Explanation{
		Job: c.listedName(jobs, name), NumberParallelJob: configured.Configuration.NumberParallelJob,
		DependsOn:           append([]string{}, configured.Configuration.DependsOn...),
		UnreadyDependencies: []string{}, Runs: []ExplainedRun{}, Problems: append([]string{}, configured.ConfigWarnings...),
		Leader: leader,
	}
	dependencies := c.ResolveDependencies(configured.Namespace, e.DependsOn)
	if err := c.CheckDependencies(dependencies); err != nil {
		e.Problems = append(e.Problems, err.Error())
	}
	for _, function := range dependencies {
		e.Problems = append(e.Problems, c.DependencyWarnings(function)...)
		if !c.IsFunctionReady(function) {
			e.UnreadyDependencies = append(e.UnreadyDependencies, function)
		}
	}
	if lastPass == nil {
		return e, found
	}
	var running, queued []ExplainedRun
	for _, run := range lastPass.input.Runs {
		if run.Job != name || run.HasEnded {
			continue
		}
		explained := ExplainedRun{
			ID: uuid.UUID(run.ID).String(), Name: run.Name, State: "Queued", Reason: lastPass.waitReasons[run.Name],
		}
		if run.HasBegun {
			explained.State, explained.Reason = "Running", observedRuns[run.Name].Detail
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
