package plan

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/function"
)

// waitingCondition says why a wanted container is not running.
func (ctr *trackedContainer) waitingCondition() function.Condition {
	hasCrashed := ctr.Status == Restarting || ctr.stopCause == CauseCrash
	keepsExitingEarly := ctr.hasExited() && ctr.ExitCode == 0 && ctr.crashCount > 1 && !ctr.WasReady
	if keepsExitingEarly && !hasCrashed && ctr.lastError == "" {
		return function.Condition{
			Cause:  function.CauseOther,
			Detail: "it exits with code 0 before it is ready; its command must stay in the foreground",
		}
	}
	if ctr.lastError != "" || !hasCrashed {
		return failedAction(ctr.lastError)
	}
	c := function.Condition{Cause: function.CauseOfExit(ctr.ExitCode, ctr.OOMKilled), CrashCount: max(ctr.crashCount, 1)}
	exit := fmt.Sprintf("it exited with code %d", ctr.ExitCode)
	if ctr.OOMKilled {
		exit += " (OOMKilled: it needs more memory)"
	}
	c.Detail = fmt.Sprintf("%s and is being restarted; crash %d; see docker logs %s", exit, c.CrashCount, ctr.Name)
	c.Failure = exit + "; see docker logs " + ctr.Name
	return c
}

// failedAction returns the condition for the engine's error, which may be empty.
func failedAction(errorText string) function.Condition {
	if errorText == "" {
		return function.Condition{}
	}
	return function.Condition{Cause: function.CauseCannotRun, Detail: errorText}
}
