package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/restart"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Decide returns how many replicas f should have. f must be one of the functions passed to NewEvaluator.
//
// This is the order of the rules. Each may change the result of those before it, and nothing else changes it.
func (ev *Evaluator) Decide(f *Function) Decision {
	d := ev.decideDemand(f)  // what the function needs by itself
	f.Turn.apply(f, &d)      // one member of an exclusive group runs at a time
	ev.recordIntent(f, &d)   // notes what was asked for before any replica is spared
	ev.applyIdleCheck(f, &d) // replicas that may be working stay
	ev.applyRestart(f, &d)   // a restart takes over, unless all replicas are stopping anyway
	preventScaleDown(f, &d)  // a protected workload never loses a replica
	return d
}

// decideDemand returns the decision that follows from f's own state and from the needs of its dependents.
func (ev *Evaluator) decideDemand(f *Function) Decision {
	if f.Paused && !f.HasInvalidConfig && !f.ExternallyManaged {
		return ev.decidePaused(f)
	}
	if d, isUnmanaged := ev.decideUnmanaged(f); isUnmanaged {
		return d
	}
	unreadyDeps, warnings := ev.unreadyDependencies(f)
	d := ev.decideReplicas(f, ev.depsBlockingStart(f, unreadyDeps)) // override, wake, idle timeout, autoscaler
	d.Warnings = warnings
	ev.explainRateLimit(f, &d)
	ev.holdCallsForDependencies(f, &d, unreadyDeps)
	ev.followSchedule(f, &d)
	applyPlatformLimits(f, &d) // an external autoscaler, a full cluster, an old replica that must exit first
	return d
}

// decideUnmanaged returns the decision for a function that SlimFaas does not scale now, if f is one.
func (ev *Evaluator) decideUnmanaged(f *Function) (d Decision, isUnmanaged bool) {
	if f.HasInvalidConfig {
		return Decision{
			Replicas:          f.DesiredReplicas,
			Kind:              Unmanaged,
			Reason:            cmp.Or(f.SetupError, "it has invalid annotations, so SlimFaas does not scale it"),
			Code:              function.CodeInvalid,
			WhatWouldChangeIt: "scaling resumes when that is fixed",
		}, true
	}
	if f.ExternallyManaged {
		return Decision{
			Replicas:          f.DesiredReplicas,
			Kind:              Unmanaged,
			Reason:            "it is not scaled by SlimFaas (" + cmp.Or(f.ManagedBy, "debugUrl") + ")",
			Code:              function.CodeScaledExternally,
			WhatWouldChangeIt: "SlimFaas does not change its replica count",
		}, true
	}
	if f.isKeptStopped() {
		return ev.decideKeptStopped(f), true
	}
	if f.RanToCompletion && f.StartsWhenCalled && !ev.isCalled(f) && ev.wakeCause(f).code != function.CodeWoken {
		return Decision{
			Kind:              Unmanaged,
			Reason:            "it exited successfully",
			WhatWouldChangeIt: "starts on the next call or wake request",
			Code:              function.CodeCompleted,
		}, true
	}
	if f.RanToCompletion && !f.StartsWhenCalled {
		return Decision{
			Replicas:          f.DesiredReplicas,
			Kind:              Unmanaged,
			Reason:            "it exited successfully and is not restarted",
			Code:              function.CodeCompleted,
			WhatWouldChangeIt: "stays stopped until you start it again",
		}, true
	}
	return Decision{}, false
}

// depsBlockingStart returns those of the unready dependencies that must be ready before f starts.
func (ev *Evaluator) depsBlockingStart(f *Function, unreadyDeps []string) []string {
	switch f.KeepAwakeStage {
	case WakeAfterDependencies: // waiting for a paused function would leave f at zero after an uninstall
		return slices.DeleteFunc(slices.Clone(unreadyDeps), func(name string) bool {
			return ev.byName[name].Paused
		})
	case WakeIgnoringDependencies:
		return nil
	}
	return unreadyDeps
}

// holdCallsForDependencies names the dependencies because of which calls to f wait or are refused.
func (ev *Evaluator) holdCallsForDependencies(f *Function, d *Decision, unreadyDeps []string) {
	d.BlockingPausedFunction = ev.pausedDependency(f)
	d.BlockingStop = ev.stoppedDependency(f)
	for _, name := range unreadyDeps {
		dep := ev.byName[name]
		if f.DesiredReplicas == 0 || !ev.blocksCalls(dep) { // if f is asleep, the dependency delays only its start
			continue
		}
		d.DepsBlockingCalls = append(d.DepsBlockingCalls, name)
		if dep.DesiredReplicas > 0 && !dep.UnreadySince.IsZero() {
			d.ReevaluateAt = earliest(d.ReevaluateAt, dep.UnreadySince.Add(dep.effectiveStartTimeout()))
		}
	}
}

// blocksCalls reports whether the calls to awake functions wait for dep, their unready dependency. Once its start is
// overdue they no longer do, because the functions may work without it.
func (ev *Evaluator) blocksCalls(dep *Function) bool {
	staysAsleep := dep.Paused || (ev.staysStopped(dep) && dep.DesiredReplicas == 0)
	return dep.ReadyReplicas == 0 && !staysAsleep && !dep.isStartOverdue(ev.now)
}

// followSchedule asks for another decision when f's schedule next wakes it or changes its rules.
func (ev *Evaluator) followSchedule(f *Function, d *Decision) {
	// NextScheduleChange loads a time zone, so skip it when there are no rules.
	if rules := f.Spec.Schedule.Default; len(rules.WakeUp)+len(rules.ScaleDownTimeout) > 0 {
		if next, ok := f.Spec.NextScheduleChange(ev.now); ok {
			d.ReevaluateAt = earliest(d.ReevaluateAt, next)
		}
	}
}

func applyPlatformLimits(f *Function, d *Decision) {
	if f.ExternalAutoscaler != "" && d.Replicas != f.DesiredReplicas && d.Replicas > 0 && f.DesiredReplicas > 0 {
		d.Reason = fmt.Sprintf("%s scales it while it is awake; SlimFaas would decide: %s", f.ExternalAutoscaler, d.Reason)
		d.Code = function.CodeScaledExternally
		d.Replicas = f.DesiredReplicas
		d.Kind = NoChange
	}
	if d.Replicas > f.DesiredReplicas && f.SchedulingFailure != "" {
		d.Reason = fmt.Sprintf("it needs %d replicas, but a replica cannot be scheduled: %s", d.Replicas, f.SchedulingFailure)
		d.Code = function.CodeUnschedulable
		d.WhatWouldChangeIt = "scales up when there is capacity to schedule its replicas"
		d.Replicas = f.DesiredReplicas
		d.Kind = NoChange
	}
	if d.Replicas > 0 && f.BlockingReplica != "" {
		d.Reason = d.Code.Describe(d.Reason) + ", but its old replica " + f.BlockingReplica + " must exit first"
		if d.Code != function.CodeSleepRequested { // that request is still in effect
			d.Code = function.CodeOldReplica
		}
		d.WhatWouldChangeIt = "starts when that replica has exited"
	}
}

func (ev *Evaluator) recordIntent(f *Function, d *Decision) {
	_, isPinned := f.activeOverride(ev.now)
	skipsIdleCheck := f.Paused || (isPinned && f.ReplicaOverride.Force)
	d.NeedsIdleCheck = f.Spec.IdleCheck != nil && d.Replicas < f.DesiredReplicas && !skipsIdleCheck
	d.IsForcedToSleep = d.Replicas == 0 && (d.Kind == ManualOverride || d.Kind == Pause)
	d.EndsSleep = ev.endsSleep(f)
	// The idle timeout stops an unready function after its start timeout too, but counts it from the last call. That is
	// a moment before a wake, and may be long before the replacement of a replica.
	hadMostOfItsTime := d.Code == function.CodeIdleTimeout && f.isStartOverdue(ev.now.Add(f.effectiveStartTimeout()/2))
	d.HasStartTimedOut = len(f.ReadyFor) == 0 && !f.ExternallyManaged && (f.isStartOverdue(ev.now) || hadMostOfItsTime)
}

// applyRestart advances f's restart, and lets it decide while it has replicas to replace.
func (ev *Evaluator) applyRestart(f *Function, d *Decision) {
	d.Restart = f.Restart
	if !f.Restart.IsRunning() {
		return
	}
	demand := restart.Demand{
		Replicas: d.Replicas,
		IsIdle:   d.Kind == IdleScaleDown,
		StopsAll: f.Paused || (d.Replicas == 0 && d.Kind >= IdleScaleDown),
	}
	demand.HowToStopAll = "run " + ev.suggest.Command("sleep", f.Name)
	if f.Spec.ReplicasMin > 0 {
		demand.HowToStopAll = fmt.Sprintf("run %s and %s (%s rules out %s)", ev.suggest.Command("pause", f.Name),
			ev.suggest.Command("resume", f.Name), f.Spec.ReplicasMinKey(), ev.suggest.Command("sleep", f.Name))
	}
	if d.Kind == Unmanaged {
		demand.UnmanagedReason = d.Reason
	}
	r := restart.Step(f.Restart, *f.RestartInput, demand)
	d.Restart = r
	switch {
	case r.IsActive():
		*d = Decision{
			Replicas:          r.FinalReplicas,
			Kind:              Restart,
			Restart:           r,
			ReevaluateAt:      d.ReevaluateAt,
			WhatWouldChangeIt: "the restart ends when all old replicas have been replaced",
			DepsBlockingCalls: d.DepsBlockingCalls,
			Warnings:          d.Warnings,
			Intent:            d.Intent,
		}
		if r.ReplicasAfterBatch >= 0 {
			d.Replicas = r.ReplicasAfterBatch
		}
		if r.ReplicasAfterBatch > 0 {
			d.Kind = RollingRestart
		}
	case r.KeepsAwake:
		d.Replicas = f.DesiredReplicas
		d.Kind = NoChange
		d.WhatWouldChangeIt = "the restart ends when the new replicas are ready"
	default:
		return
	}
	d.Code = function.CodeRestarting
	d.Reason = "an operator is restarting it"
}

// preventScaleDown keeps the replicas of a workload that must not be scaled down. The orchestrator's driver refuses
// such a request anyway; this keeps them from being drained for nothing.
func preventScaleDown(f *Function, d *Decision) {
	switch {
	case f.NoScaleDownReason == "":
		return
	case d.Replicas < f.DesiredReplicas:
		d.Replicas = f.DesiredReplicas
		d.Kind = NoChange
		d.WhatWouldChangeIt = "scales down once the workload's configuration allows it"
	case d.Code == function.CodeIdle && d.Replicas > f.Spec.ReplicasMin: // clients would count down to its sleep
		d.WhatWouldChangeIt = "stays awake until the workload's configuration allows a scale-down"
	default:
		return
	}
	d.Code = function.CodeNoScaleDown
	d.Reason = f.NoScaleDownReason
}
