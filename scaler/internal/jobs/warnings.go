package jobs

// ConfigWarnings returns the warnings about each job's configuration, by job name.
func (c *Controller) ConfigWarnings() map[string][]string {
	jobs, _, _, _ := c.cache.snapshot()
	warnings := map[string][]string{}
	for name, configured := range jobs {
		warnings[name] = configured.ConfigWarnings
	}
	return warnings
}
