package health

import "fmt"

// findUnwatched reports the functions whose calls wait for a namespace that is not watched.
func findUnwatched(functions []string) []Issue {
	if len(functions) == 0 {
		return nil
	}
	return []Issue{{
		Kind: Unwatched, Severity: Warning,
		Text:   fmt.Sprintf("Async calls of %s wait for a namespace that is not watched.", joinNames(functions)),
		Reason: "The calls were accepted before the watched namespaces changed, and no other workload may get them.",
		Remedy: fmt.Sprintf(
			"Add the namespace to SCALER_NAMESPACES again, or cancel the calls. `slimfaas calls %s` lists them.",
			functions[0]),
	}}
}
