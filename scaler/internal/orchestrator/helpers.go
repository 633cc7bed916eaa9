package orchestrator

import "context"

// HelperRunner is an Orchestrator that also runs the helper processes of a local manifest.
type HelperRunner interface {
	// HelperWarnings returns, by the name of a process, a problem that does not keep it from running.
	HelperWarnings(ctx context.Context) (map[string]string, error)
}
