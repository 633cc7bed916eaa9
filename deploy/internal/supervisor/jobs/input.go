package jobs

import (
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/job"
)

// exitCodeRefused is the exit code of a run that fails checkInput. A shell uses it for a command that it cannot invoke.
const exitCodeRefused = 126

// shellCodeVariables are evaluated by a shell even if its script never mentions them: PS4 when it traces, which
// SHELLOPTS can turn on, and BASH_ENV when bash starts. ENV is missing because only an interactive shell reads it.
var shellCodeVariables = []string{"BASH_ENV", "PS4"}

// checkInput returns an error if a shell would execute what the run's caller has sent, or ignore an argument.
func checkInput(j manifest.Job, requested job.Run) error {
	for _, variable := range requested.Environments {
		if slices.Contains(shellCodeVariables, variable.Name) {
			return fmt.Errorf("a run cannot set %s, because a shell executes its value: set it in the job's environment",
				variable.Name)
		}
	}
	return j.CheckArgs(requested.Args)
}
