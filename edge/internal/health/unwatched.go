package health

import "fmt"

// findUnwatchedNamespaces returns one issue that names the given functions, or nil if there are none. These
// functions have queued async calls that cannot be delivered, because their Kubernetes namespace is no longer
// among those that the scaler watches (SCALER_NAMESPACES).
func findUnwatchedNamespaces(functionNames []string) []Issue {
	if len(functionNames) == 0 {
		return nil
	}
	return []Issue{{
		Kind: NamespaceNotWatched, Severity: Warning,
		Text:   fmt.Sprintf("Async calls of %s wait for a namespace that is not watched.", joinNames(functionNames)),
		Reason: "The calls were accepted before the watched namespaces changed, and no other workload may get them.",
		Remedy: fmt.Sprintf(
			"Add the namespace to SCALER_NAMESPACES again, or cancel the calls. `slimfaas calls %s` lists them.",
			functionNames[0]),
	}}
}
