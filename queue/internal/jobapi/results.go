package jobapi

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// summarizeResults returns the newest of a job's finished runs, and how many have failed since the last success. A
// cancelled run counts as neither.
func summarizeResults(finished []*wire.JobRun) (last *wire.JobRun, consecutiveFailures uint32) {
	if len(finished) == 0 {
		return nil, 0
	}
	for _, run := range slices.Backward(finished) {
		if run.GetState() == wire.JobRunState_JOB_RUN_STATE_SUCCEEDED {
			break
		}
		if run.GetState() == wire.JobRunState_JOB_RUN_STATE_FAILED {
			consecutiveFailures++
		}
	}
	return runSummaries(finished[len(finished)-1:])[0], consecutiveFailures
}
