package jobs

import (
	"fmt"
	"slices"

	"github.com/google/uuid"
)

// explainedRuns is how many runs an explanation lists.
const explainedRuns = 10

// Explanation is why the runs of a job wait. Its JSON is what `GET /explain/job/{name}` answers.
type Explanation struct {
	Job               string         `json:"Job"`
	Running           int            `json:"Running"`
	Queued            int            `json:"Queued"` // Queued counts those that were looked at: the oldest
	NumberParallelJob int            `json:"NumberParallelJob"`
	Reason            string         `json:"Reason"` // in one sentence
	DependsOn         []string       `json:"DependsOn"`
	Awaited           []string       `json:"Awaited"`  // of them: not ready
	Runs              []ExplainedRun `json:"Runs"`     // first those that have begun, then those that wait, the oldest first
	Problems          []string       `json:"Problems"` // of its configuration
	Leader            string         `json:"Leader"`
}

// ExplainedRun is one run that has not ended.
type ExplainedRun struct {
	ID    string `json:"Id"`
	Name  string `json:"Name"`
	State string `json:"State"` // Running or Queued
	Why   string `json:"Why"`   // what it waits for, or what the orchestrator says of it
}

// look is what the last look at everything has found.
type look struct {
	facts   Facts
	waiting map[string]string
}

// Explain says why the runs of a job wait, as of the last look. found: there is such a job, or it has runs.
func (c *Controller) Explain(name, leader string) (e Explanation, found bool) {
	jobs, seen, _, _ := c.view.state()
	last := c.last.Load()
	configured, found := jobs[name]
	e = Explanation{
		Job: name, NumberParallelJob: configured.Configuration.NumberParallelJob, DependsOn: append([]string{}, configured.Configuration.DependsOn...),
		Awaited: []string{}, Runs: []ExplainedRun{}, Problems: append([]string{}, configured.Problems...), Leader: leader,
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
		if run.Job != name || run.Over {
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
	e.Runs = append(e.Runs, slices.Concat(begun[:min(len(begun), explainedRuns)], queued[:min(len(queued), explainedRuns)])...)
	return e, found || len(e.Runs) > 0
}
