package jobs

import (
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// isWithheld reports whether a job's namespace is withheld; see Options.IsWithheld.
func (c *Controller) isWithheld(jobName string) bool {
	_, namespace, isQualified := strings.Cut(jobName, ".")
	return isQualified && c.IsWithheld != nil && c.IsWithheld(namespace)
}

// withhold removes the jobs of withheld namespaces from a pass, and returns the test for the queue's runs. Their
// observed runs go too, or they would be stopped for lack of a record.
func (t *leaderTerm) withhold(
	jobs map[string]orchestrator.Job, observedRuns map[string]orchestrator.Run,
) (isWithheld func(jobName string) bool) {
	verdicts := map[string]bool{} // one for each job, so that a pass never has half of its runs
	isWithheld = func(jobName string) bool {
		if _, isKnown := verdicts[jobName]; !isKnown {
			verdicts[jobName] = t.isWithheld(jobName)
		}
		return verdicts[jobName]
	}
	var withheld []string
	for name := range jobs {
		if isWithheld(name) {
			withheld = append(withheld, name)
			delete(jobs, name)
		}
	}
	slices.Sort(withheld)
	if !slices.Equal(withheld, t.withheldJobs) {
		t.withheldJobs = withheld
		t.sentJobsVersion = 0
	}
	maps.DeleteFunc(observedRuns, func(_ string, run orchestrator.Run) bool { return isWithheld(run.Job) })
	return isWithheld
}
