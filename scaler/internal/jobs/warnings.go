package jobs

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
