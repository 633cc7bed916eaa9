package decide

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A stop by the user has two strengths. While the function is kept stopped, nothing starts it. Once the orchestrator
// has ceased to keep it so, as after its own restart, a call or a wake does, but SlimFaas/ReplicasMin does not.

// UserStop is the stop that keeps a function from starting: its own, or that of a dependency. The zero value is none.
type UserStop struct {
	Function string
	Since    time.Time
}

func (f *Function) isKeptStopped() bool { return !f.KeptStoppedSince.IsZero() }

// decideKeptStopped returns the decision for a function that is kept stopped.
func (ev *Evaluator) decideKeptStopped(f *Function) Decision {
	return Decision{
		Replicas:          f.DesiredReplicas,
		Kind:              Unmanaged,
		Reason:            "it was stopped manually, and no call starts it",
		Code:              function.CodeStoppedByUser,
		WhatWouldChangeIt: "stays stopped until you run " + function.HowToStartStopped,
		BlockingStop:      UserStop{Function: f.Name, Since: f.KeptStoppedSince},
	}
}

// stoppedDependency returns the earliest stop of a dependency without which the sleeping function f cannot start.
func (ev *Evaluator) stoppedDependency(f *Function) (stop UserStop) {
	if !ev.anyKeptStopped || f.DesiredReplicas > 0 {
		return UserStop{}
	}
	unreadyDeps, _ := ev.unreadyDependencies(f) // excludes cycles, so the recursion ends
	for _, name := range unreadyDeps {
		dep := ev.byName[name]
		found := UserStop{Function: name, Since: dep.KeptStoppedSince}
		if !dep.isKeptStopped() {
			found = ev.stoppedDependency(dep)
		}
		if found.Function != "" && (stop.Function == "" || found.Since.Before(stop.Since)) {
			stop = found
		}
	}
	return stop
}

// needWhileKeptStopped returns the need of a function that is kept stopped. It wakes no other function. The stop may
// be part of a restart, so its running dependencies count it, and the calls that wait meanwhile, as activity.
func (ev *Evaluator) needWhileKeptStopped(f *Function) wakeNeed {
	lastActivityAt := latestTime(f.KeptStoppedSince, f.LastObservedActivityAt)
	return wakeNeed{lastActivityAt: earliest(lastActivityAt, f.KeptStoppedSince.Add(wire.UserStopWait))}
}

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
		canStart := !f.HasInvalidConfig && !f.Paused && !f.isKeptStopped() && (!f.RanToCompletion || f.StartsWhenCalled)
		return canStart && (f.DesiredReplicas == 0 || f.WasAsleep) && ev.isCalled(f)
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
	if f.isKeptStopped() {
		return true
	}
	return f.StoppedByUser && !f.WasUndoingUserStop && !ev.liftedStops[f.Name]
}
