package decide

import "github.com/slimfaas/slimfaas/shared/function"

// isCalled reports whether f itself has a call or a wake request.
func (ev *Evaluator) isCalled(f *Function) bool {
	code := ev.workCause(f).code
	return code != "" && code != function.CodeKeepAwake
}

// liftUserStops finds the functions that may start although their user has stopped them: those that a call or wake is
// starting, with their wake groups and dependencies.
func (ev *Evaluator) liftUserStops(functions []*Function) {
	ev.liftedStops = map[string]bool{}
	isStartedByCall := func(f *Function) bool {
		canStart := !f.HasInvalidConfig && !f.Paused && (!f.ExitedSuccessfully || f.StartsWhenCalled)
		return canStart && (f.RequestedReplicas == 0 || f.WasAsleep) && ev.isCalled(f)
	}
	groups := map[function.GroupID]bool{}
	for _, f := range functions {
		if f.Spec.WakeGroup != "" && isStartedByCall(f) {
			groups[f.WakeGroupID()] = true
		}
	}
	for _, f := range functions {
		if isStartedByCall(f) || (groups[f.WakeGroupID()] && !f.Paused) {
			ev.liftedStops[f.Name] = true
			for _, name := range ev.transitiveDependencies(f) {
				ev.liftedStops[name] = true
			}
		}
	}
}

// staysStopped reports whether the user has stopped f, and no call or wake is undoing that.
func (ev *Evaluator) staysStopped(f *Function) bool {
	return f.StoppedByUser && !f.WasUndoingUserStop && !ev.liftedStops[f.Name]
}
