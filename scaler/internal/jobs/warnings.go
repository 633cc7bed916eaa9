package jobs

import "slices"

// ConfigWarnings returns the warnings about each job's configuration, by job name.
func (c *Controller) ConfigWarnings() map[string][]string {
	jobs, _, _, _ := c.cache.snapshot()
	warnings := c.cache.ignoredJobs()
	for name, configured := range jobs {
		if len(configured.ConfigWarnings) > 0 {
			warnings[c.listedName(jobs, name)] = configured.ConfigWarnings
		}
	}
	return warnings
}

// StartErrors returns, by job name, the error of the oldest run that the orchestrator has not accepted yet.
func (c *Controller) StartErrors() map[string]string {
	lastPass := c.lastPass.Load()
	if lastPass == nil {
		return nil
	}
	jobs, _, _, _ := c.cache.snapshot()
	byJob := map[string]string{}
	for _, run := range slices.Backward(lastPass.input.Runs) {
		if reason := lastPass.startErrors[run.Name]; reason != "" {
			byJob[c.listedName(jobs, run.Job)] = reason
		}
	}
	return byJob
}
