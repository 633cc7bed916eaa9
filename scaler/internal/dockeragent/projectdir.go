package dockeragent

// lacksPath reports whether none of w's containers runs, and none may be started because its project directory or a
// path that it mounts is gone. Each full sync inspects such containers again.
func (w *workload) lacksPath() bool {
	for _, info := range w.containers {
		if info.missing.Path == "" {
			return false
		}
	}
	return len(w.containers) > 0
}

// lacksProjectDir reports whether w's project has moved or was deleted. A function that only waits for a disk keeps its
// addresses.
func (w *workload) lacksProjectDir() bool {
	primary := w.primaryContainer()
	return primary != nil && primary.missing.IsProjectDir && w.lacksPath()
}
