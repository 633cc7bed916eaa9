package decide

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/function"
)

// WakeCause returns why f wakes, with a text for users. f must have been asleep until this moment.
func (ev *Evaluator) WakeCause(f *Function) (kind function.ActivityKind, text string) {
	if replicas, isPinned := f.activeOverride(ev.now); isPinned && replicas > 0 {
		return function.ActivityOperator, fmt.Sprintf("an operator asked for %d", f.ReplicaOverride.Replicas)
	}
	need := ev.needs[f.Name]
	awake := need.awakeReason()
	switch awake.code {
	case function.CodeCalls, function.CodeOpenStream, function.CodeOpenConnection, function.CodeWakeRequested,
		function.CodeWoken:
		// LastWakeRequestAt tells nothing here, because queued calls and jobs set it too.
		switch {
		case f.OpenCalls.WaitingForReplica+f.OpenCalls.InFlight > 0:
		case awake.code == function.CodeCalls:
			return function.ActivityAsyncCall, "a queued call"
		case f.NeededByJob:
			return function.ActivityDependent, "a job that depends on it"
		}
		return function.ActivityRequest, "a call or a wake request"
	case function.CodeKeepAwake:
		return function.ActivityOperator, awake.text
	case function.CodeSchedule:
		return function.ActivitySchedule, awake.text
	case function.CodeNeededByOthers:
		return function.ActivityDependent, awake.text
	case function.CodeTrigger:
		return function.ActivityTrigger, awake.text
	case function.CodeDeployed:
		return function.ActivityPlatform, awake.text
	}
	if f.Spec.ReplicasMin > 0 {
		return function.ActivityMinimum, fmt.Sprintf("%s is %d", f.Spec.ReplicasMinKey(), f.Spec.ReplicasMin)
	}
	return function.ActivityPlatform, "it was deployed, or started outside SlimFaas"
}
