package decide

import "github.com/slimfaas/slimfaas/shared/function"

// KeepAwakeStage is the stage of an operator's request to keep every function awake (slimfaas wake-all).
type KeepAwakeStage int

// The stages of the request.
const (
	KeepAwakeOff             KeepAwakeStage = iota // there is no request
	WakeAfterDependencies                          // functions wait for their dependencies
	WakeIgnoringDependencies                       // the wait for dependencies has timed out
)

// decidePaused holds a paused function at zero replicas. The controller waits for open sync calls when it
// drains the replicas. It cannot see async calls that await their callback, because they have no open
// connection, so the decision keeps the replicas until the started async calls have finished.
func (ev *Evaluator) decidePaused(f *Function) Decision {
	d := Decision{
		Kind:                   Pause,
		BlockingPausedFunction: f.Name,
		Reason:                 "an operator paused it",
		Code:                   function.CodePaused,
		WhatWouldChangeIt:      "stays at 0 replicas until you run: " + ev.suggest.Line("resume", f.Name),
	}
	mayWait := f.PauseDeadline.IsZero() || ev.now.Before(f.PauseDeadline)
	if mayWait && f.DesiredReplicas > 0 && f.AsyncCalls.Running+f.AsyncCalls.OwedCallbacks() > 0 {
		d.ReevaluateAt = f.PauseDeadline
		d.Replicas = f.DesiredReplicas
		d.Kind = NoChange
		d.Reason += "; its running async calls finish first"
	}
	if f.StartedWhilePaused {
		d.Warnings = []string{
			"something started it during the pause, such as kubectl or docker; SlimFaas stops it again",
		}
	}
	return d
}

// pausedDependency returns a paused function without which the sleeping function f cannot start, or "".
func (ev *Evaluator) pausedDependency(f *Function) string {
	if !ev.anyPaused || f.DesiredReplicas > 0 {
		return ""
	}
	unreadyDeps, _ := ev.unreadyDependencies(f) // excludes cycles, so the recursion ends
	for _, name := range unreadyDeps {
		if ev.byName[name].Paused {
			return name
		}
		if paused := ev.pausedDependency(ev.byName[name]); paused != "" {
			return paused
		}
	}
	return ""
}
