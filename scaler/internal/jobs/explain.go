package jobs

import (
	"fmt"
	"slices"

	"github.com/google/uuid"
)

// maxExplainedRuns limits how many running runs, and how many queued ones, an explanation lists.
const maxExplainedRuns = 10

// Explanation explains why a job's runs are waiting. It is the JSON response of GET /explain/job/{name}.
type Explanation struct {
	Job               string         `json:"Job"`
	Running           int            `json:"Running"`
	Queued            int            `json:"Queued"` // counts only the oldest, which the last pass read
	NumberParallelJob int            `json:"NumberParallelJob"`
	Reason            string         `json:"Reason"` // in one sentence
	DependsOn         []string       `json:"DependsOn"`
	Awaited           []string       `json:"Awaited"`  // dependencies that are not ready
	Runs              []ExplainedRun `json:"Runs"`     // running, then queued; oldest first
	Problems          []string       `json:"Problems"` // of its configuration
	Leader            string         `json:"Leader"`
}

// ExplainedRun is one run that has not ended.
type ExplainedRun struct {
	ID    string `json:"Id"`
	Name  string `json:"Name"`
	State string `json:"State"` // Running or Queued
	Why   string `json:"Why"`   // what it waits for, or its status in the orchestrator
}

// passResult is the outcome of a reconcile pass, kept for Explain.
type passResult struct {
	facts   Facts
	waiting map[string]string
}

// Explain explains why a job's runs are waiting, as of the last pass. found is true if the job is configured
// or has runs.
func (c *Controller) Explain(name, leader string) (e Explanation, found bool) {
	jobs, seen, _, _ := c.view.snapshot()
	last := c.lastPass.Load()
	configured, found := jobs[name]
	e = Explanation{
		Job: name, NumberParallelJob: configured.Configuration.NumberParallelJob,
		DependsOn: append([]string{}, configured.Configuration.DependsOn...),
		Awaited:   []string{}, Runs: []ExplainedRun{}, Problems: append([]string{}, configured.Problems...), Leader: leader,
	}
	for _, function := range c.Resolve(configured.Namespace, e.DependsOn) {
		if !c.Ready(function) {
			e.Awaited = append(e.Awaited, function)
		}
	}
	if last == nil {
		return e, found
	}
	var begun, queued []ExplainedRun
	for _, run := range last.facts.Runs {
		if run.Job != name || run.Ended {
			continue
		}
		one := ExplainedRun{ID: uuid.UUID(run.ID).String(), Name: run.Name, State: "Queued", Why: last.waiting[run.Name]}
		if run.Begun {
			one.State, one.Why = "Running", seen[run.Name].Detail
			begun = append(begun, one)
			continue
		}
		queued = append(queued, one)
	}
	e.Running, e.Queued = len(begun), len(queued)
	switch {
	case len(queued) > 0 && queued[0].Why != "":
		e.Reason = fmt.Sprintf("the oldest of %d runs waits: %s", len(queued), queued[0].Why)
	case len(begun)+len(queued) > 0:
		e.Reason = "no run waits for anything"
	default:
		e.Reason = "nobody has asked for a run, and none is due"
	}
	e.Runs = append(e.Runs,
		slices.Concat(begun[:min(len(begun), maxExplainedRuns)], queued[:min(len(queued), maxExplainedRuns)])...)
	return e, found || len(e.Runs) > 0
}
