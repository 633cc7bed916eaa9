package health

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/function"
)

// StartFailed is the kind of the note about a function whose last start failed.
const StartFailed Kind = "start-failed"

// FailedStart is the last failed start of the named function.
type FailedStart struct {
	Function string
	function.FailedStart
	CannotWake bool // it is paused, or another controller scales it
}

// describeFailedStarts returns a note for each failed start, unless the function is reported as crashing.
func describeFailedStarts(in *Installation) (notes []Issue) {
	isCrashing := map[string]bool{}
	for _, issue := range in.Issues {
		if issue.Kind == Crashing {
			isCrashing[issue.Function] = true
		}
	}
	for _, start := range in.FailedStarts {
		if isCrashing[start.Function] {
			continue
		}
		remedy := fmt.Sprintf("Fix the cause, and try again with %s.", in.Suggest.Command("wake", start.Function))
		if start.CannotWake {
			remedy = "Fix the cause before its next start."
		}
		notes = append(notes, Issue{
			Kind:     StartFailed,
			Severity: Note,
			Function: start.Function,
			Text:     fmt.Sprintf("The last start of %s failed (%s).", start.Function, start.Cause),
			Reason:   formatDetail("Cause: ", start.Detail),
			Remedy:   remedy,
		})
	}
	return notes
}
