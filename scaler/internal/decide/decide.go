package decide

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/restart"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Kind classifies a decision by its cause.
type Kind int

// The kinds of decision. Those from IdleScaleDown on can lower the replica count.
const (
	NoChange       Kind = iota // the function keeps its current replica count
	ScaleUp                    // scale up for a wake or for a minimum
	Unmanaged                  // SlimFaas does not scale it: it is misconfigured, stopped, completed or scaled externally
	IdleScaleDown              // the idle timeout has passed
	ManualOverride             // an operator pinned the count
	Pause                      // an operator paused the function
	Autoscale                  // chosen by the autoscaler
	GroupSwitch                // another member of its exclusive group gets a turn
	Restart                    // a restart stops all replicas at once, or is between two batches
	RollingRestart             // a restart stops some replicas while the others serve
)

var stopReasons = [...]drain.Reason{
	IdleScaleDown:  drain.Sleep,
	ManualOverride: drain.Override,
	Pause:          drain.Pause,
	Autoscale:      drain.Autoscale,
	GroupSwitch:    drain.GroupSwitch,
	Restart:        drain.Restart,
	RollingRestart: drain.RollingRestart,
}

// Decision is how many replicas a function should have.
type Decision struct {
	Replicas int
	Kind     Kind
	// Reason explains the decision to users. The text is stable while nothing important changes.
	Reason string
	// Code is what programs read instead of Reason.
	Code function.ReasonCode
	// AwakeReason is the part of Reason that says what prevails over an operator's replica count, or empty.
	AwakeReason string
	// WhatWouldChangeIt tells users what happens next, as in "sleeps after 5m without activity".
	WhatWouldChangeIt string
	// ReevaluateAt is when the passing of time alone may change the decision, or zero if it cannot.
	ReevaluateAt time.Time
	// DepsBlockingStart names the functions that must be ready before this one may start.
	DepsBlockingStart []string
	// DepsBlockingCalls names dependencies that are still starting. Calls wait for them even though this function
	// has replicas.
	DepsBlockingCalls []string
	Warnings          []string
	// BlockingPausedFunction names the paused function that prevents calls: this one, or a dependency without
	// which it cannot start.
	BlockingPausedFunction string
	// BlockingStop is like BlockingPausedFunction, for a function that is kept stopped.
	BlockingStop UserStop
	// Scaling is the autoscaler's decision. It is nil if the function is asleep, has no Target or triggers,
	// or is scaled by something else.
	Scaling *scale.Decision
	// UndoesUserStop is true while a function that its user has stopped is about to start. The call that caused this
	// may end first.
	UndoesUserStop bool
	// HeldByIdleCheck is true if replicas that would be stopped are kept until they pass their idle check.
	HeldByIdleCheck bool
	// DrainsBusyReplicas is true if replicas are drained even if their idle check reports work, as the autoscaler's
	// always are. They still stop only after passing it.
	DrainsBusyReplicas bool
	// Restart is the next state of Function.Restart.
	Restart *restart.Restart
	Intent
}

// Intent is what the function's demand and its group have asked for, even if a later rule keeps its replicas.
type Intent struct {
	NeedsIdleCheck   bool // it is to lose replicas that have an idle check
	IsForcedToSleep  bool // an operator asks for zero replicas, and no work prevents that
	EndsSleep        bool // a call or wake ends its override, which later passes must leave out
	HasStartTimedOut bool // it has had its time to become ready
}

// StopReason returns why replicas stop, if the decision lowers their count.
func (d *Decision) StopReason() drain.Reason { return stopReasons[d.Kind] }

// StopsAllAtOnce reports whether the replicas must stop in one request. Otherwise each stops as soon as it is idle.
func (d *Decision) StopsAllAtOnce() bool {
	return d.Kind == IdleScaleDown || d.Kind == GroupSwitch || (d.Kind == Restart && d.Replicas == 0)
}

// decideReplicas applies overrides, wakes, the idle timeout and autoscaling, in that order. unreadyDeps lists
// the dependencies that must be ready before f starts.
func (ev *Evaluator) decideReplicas(f *Function, unreadyDeps []string) Decision {
	need := ev.needs[f.Name]
	awake := need.awakeReason()
	startCount, minReplicas := f.Spec.ActiveReplicas(), f.Spec.ReplicasMin
	minimumKey := f.Spec.ReplicasMinKey()
	idleTimeout := f.Spec.IdleTimeout(ev.now)
	isIdle := !ev.now.Before(need.lastActivityAt.Add(idleTimeout)) && need.cause.code == ""
	mustRun := need.cause.code != "" ||
		(need.lastWokenByOthersAt.After(f.ForcedToSleepAt) && ev.now.Before(need.lastWokenByOthersAt.Add(idleTimeout)))

	pinnedReplicas, isPinned := f.activeOverride(ev.now)
	if isPinned && (pinnedReplicas > 0 || f.KeepAwakeStage == KeepAwakeOff) && !ev.endsSleep(f) {
		return ev.decideOverride(f, need, pinnedReplicas, startCount)
	}
	if ev.staysStopped(f) && f.DesiredReplicas < max(minReplicas, 1) && ev.workCause(f).code == "" {
		return Decision{
			Replicas:          f.DesiredReplicas,
			Reason:            "it was stopped manually",
			Code:              function.CodeStoppedByUser,
			WhatWouldChangeIt: "starts on the next call or wake request, or when you start it",
		}
	}
	if f.DesiredReplicas < max(minReplicas, 1) && (mustRun || f.DesiredReplicas < minReplicas) {
		return ev.decideStart(f, mustRun, unreadyDeps)
	}
	if f.StayAwakeReason != "" && f.DesiredReplicas > minReplicas {
		d := Decision{
			Replicas:          f.DesiredReplicas,
			Reason:            f.StayAwakeReason,
			Code:              function.CodeNoScaleDown,
			WhatWouldChangeIt: "stays awake until that changes, and then its idle timeout begins",
		}
		ev.applyActiveMinimum(f, &d, unreadyDeps)
		ev.applyAutoscaling(f, &d)
		return d
	}
	if isIdle && f.DesiredReplicas > minReplicas {
		startDeadline := latestTime(need.lastActivityAt, f.LastWakeRequestAt).Add(max(idleTimeout, f.effectiveStartTimeout()))
		switch {
		case f.ReadyReplicas == 0 && len(f.ReadyFor) == 0 && ev.now.Before(startDeadline):
			return Decision{
				Replicas:          f.DesiredReplicas,
				ReevaluateAt:      startDeadline,
				Reason:            "it is starting; the idle timeout begins when a replica is ready",
				Code:              function.CodeStarting,
				WhatWouldChangeIt: "scales down unless a replica is ready by " + startDeadline.UTC().Format(time.RFC3339),
			}
		case need.dependentWithReplicas != "":
			return Decision{
				Replicas:          f.DesiredReplicas,
				Reason:            need.dependentWithReplicas + ", which depends on it, is still running",
				Code:              function.CodeNeededByOthers,
				WhatWouldChangeIt: "scales down after " + need.dependentWithReplicas + " has stopped",
			}
		}
	}
	attemptDueSoon := f.AsyncCalls.Delayed > 0 && !f.AsyncCalls.NextAttemptAt.IsZero() &&
		ev.now.Add(nextAttemptWindow).After(f.AsyncCalls.NextAttemptAt)
	switch {
	case isIdle && f.DesiredReplicas > minReplicas && attemptDueSoon:
		return Decision{
			Replicas:          f.DesiredReplicas,
			Reason:            "a delayed async call or a retry is due soon",
			Code:              function.CodeCalls,
			WhatWouldChangeIt: "scales down after that call has finished",
			ReevaluateAt:      f.AsyncCalls.NextAttemptAt,
		}
	case isIdle && f.DesiredReplicas > minReplicas:
		return Decision{
			Replicas:          minReplicas,
			Kind:              IdleScaleDown,
			WhatWouldChangeIt: "wakes on the next call or wake request",
			Reason:            fmt.Sprintf("no activity for %s (its idle timeout)", userinput.FormatDuration(idleTimeout)),
			Code:              function.CodeIdleTimeout,
			ReevaluateAt:      f.AsyncCalls.NextAttemptAt,
		}
	case f.DesiredReplicas == 0:
		return Decision{
			Replicas:          0,
			Reason:            function.ReasonAsleep,
			Code:              function.CodeAsleep,
			WhatWouldChangeIt: "wakes on the next call, wake request or scheduled wake-up",
			ReevaluateAt:      f.AsyncCalls.NextAttemptAt,
		}
	case isIdle:
		return Decision{
			Replicas:          f.DesiredReplicas,
			Reason:            fmt.Sprintf("idle, kept at %d by %s", minReplicas, minimumKey),
			Code:              function.CodeMinimum,
			WhatWouldChangeIt: "keeps this replica count until " + minimumKey + " changes",
			ReevaluateAt:      f.AsyncCalls.NextAttemptAt,
		}
	default:
		d := Decision{
			Replicas: f.DesiredReplicas,
			Reason:   awake.text,
			Code:     awake.code,
		}
		ev.applyActiveMinimum(f, &d, unreadyDeps)
		d.WhatWouldChangeIt = ev.describeSleep(f, need, d.Replicas)
		if need.cause.code == "" || !f.LastWakeRequestAt.IsZero() {
			d.ReevaluateAt = latestTime(need.lastActivityAt.Add(idleTimeout), f.LastWakeRequestAt.Add(WakeTTL))
		}
		if f.AsyncCalls.NextAttemptAt.After(ev.now) {
			d.ReevaluateAt = earliest(d.ReevaluateAt, f.AsyncCalls.NextAttemptAt)
		}
		ev.applyAutoscaling(f, &d)
		return d
	}
}

// decideStart decides for a function that is stopped or below SlimFaas/ReplicasMin. mustRun says whether anything
// besides that minimum needs it.
func (ev *Evaluator) decideStart(f *Function, mustRun bool, unreadyDeps []string) Decision {
	need := ev.needs[f.Name]
	minReplicas, minimumKey := f.Spec.ReplicasMin, f.Spec.ReplicasMinKey()
	d := Decision{
		Replicas:          minReplicas,
		Kind:              ScaleUp,
		Reason:            fmt.Sprintf("%s is %d", minimumKey, minReplicas),
		Code:              function.CodeMinimum,
		WhatWouldChangeIt: "keeps this replica count until " + minimumKey + " changes",
	}
	if mustRun {
		awake := need.awakeReason()
		d.UndoesUserStop = f.StoppedByUser
		d.Replicas = f.Spec.ActiveReplicas()
		d.Reason = awake.text
		d.Code = awake.code
		if _, triggerReplicas := f.HighestTriggerDemand(); triggerReplicas > 0 && ev.workCause(f).code == "" {
			d.Replicas = max(triggerReplicas, minReplicas)
		}
		if need.cause.code == function.CodeDeployed {
			d.Replicas = max(minReplicas, 1)
		}
		d.WhatWouldChangeIt = ev.describeSleep(f, need, d.Replicas)
	}
	if len(unreadyDeps) > 0 {
		d.DepsBlockingStart = unreadyDeps
		d.Reason = fmt.Sprintf("%s, but it is waiting for its dependencies: %s", d.Reason, strings.Join(unreadyDeps, ", "))
		d.Code = function.CodeDependencies
		d.WhatWouldChangeIt = "starts when these dependencies are ready: " + strings.Join(unreadyDeps, ", ")
		d.Replicas = f.DesiredReplicas
		d.Kind = NoChange
	}
	return d
}

// applyActiveMinimum raises an awake function to its active minimum within the idle timeout of a call or wake. Starting
// and becoming ready do not count, so a function that runs only for its idle minimum stays at that.
func (ev *Evaluator) applyActiveMinimum(f *Function, d *Decision, unreadyDeps []string) {
	if d.Replicas >= f.Spec.ActiveReplicas() || len(unreadyDeps) > 0 || f.ExternalAutoscaler != "" || f.StoppedByUser {
		return
	}
	need := ev.needs[f.Name]
	activeAt := need.lastPropagatingActivityAt
	if !f.isVerifyingDeploy(ev.now) { // the functions that were deployed with it are starting too
		activeAt = latestTime(activeAt, need.lastWokenByOthersAt)
	}
	if activeAt.After(f.ForcedToSleepAt) && !ev.now.After(activeAt.Add(f.Spec.IdleTimeout(ev.now))) {
		d.Replicas = f.Spec.ActiveReplicas()
		d.Kind = ScaleUp
	}
}

// applyAutoscaling adjusts d to the load of an awake function that has a scaling target or metric triggers.
func (ev *Evaluator) applyAutoscaling(f *Function, d *Decision) {
	if f.AutoscalerInputs == nil || f.ExternalAutoscaler != "" {
		f.undoEndedOverride(d)
		return
	}
	in := scale.Input{
		Now:                     ev.now,
		Rules:                   f.Spec.Scale,
		CurrentReplicas:         f.DesiredReplicas,
		MinReplicas:             f.Spec.ActiveReplicas(),
		Counts:                  f.AutoscalerInputs.Counts,
		IncompleteReason:        f.AutoscalerInputs.IncompleteReason,
		MaxAsyncCalls:           f.Spec.NumberParallelRequest,
		MaxAsyncCallsPerReplica: f.asyncCallsPerReplica(),
		MaxSyncCalls:            f.Spec.NumberParallelRequestSync,
		MaxSyncCallsPerReplica:  f.Spec.NumberParallelRequestPerPodSync,
		HoldsBackCalls:          ev.holdsBackCalls(f),
		RateLimit:               f.Spec.Configuration.DefaultAsync.RateLimit,
		Triggers:                f.AutoscalerInputs.Triggers,
	}
	autoscaled := f.AutoscalerInputs.History.Decide(in)
	d.Scaling, d.ReevaluateAt = &autoscaled, earliest(d.ReevaluateAt, autoscaled.ReevaluateAt)
	if autoscaled.Replicas != f.DesiredReplicas && !f.Spec.Scale.Suggest {
		d.Replicas = autoscaled.Replicas
		d.Kind = Autoscale
		d.Reason = autoscaled.Reason
		d.Code = function.CodeAutoscaled
		d.WhatWouldChangeIt = "scales again when the load changes"
	}
}

// holdsBackCalls reports whether more replicas would not help the calls that wait for an awake function, because of
// a dependency, an exclusive group or a restart of all replicas. A pause does not get this far.
func (ev *Evaluator) holdsBackCalls(f *Function) bool {
	awaitsMember := f.Turn != nil && len(f.Turn.awaitedMembers) > 0
	restartsAll := f.Restart.IsActive() && f.Restart.ReplicasAfterBatch == 0
	if f.Spec.Group != nil || awaitsMember || restartsAll {
		return true
	}
	unreadyDeps, _ := ev.unreadyDependencies(f)
	return slices.ContainsFunc(unreadyDeps, func(name string) bool { return ev.blocksCalls(ev.byName[name]) })
}

// decideOverride returns the decision while an operator's override is active. Pending work takes precedence
// over an override of zero: the function runs, and returns to zero as soon as the work is done.
func (ev *Evaluator) decideOverride(f *Function, need wakeNeed, pinnedReplicas, startCount int) Decision {
	d := Decision{
		Replicas:          pinnedReplicas,
		Kind:              ManualOverride,
		ReevaluateAt:      f.ReplicaOverride.ExpiresAt,
		Reason:            fmt.Sprintf("an operator asked for %d", f.ReplicaOverride.Replicas),
		Code:              function.CodeOverride,
		WhatWouldChangeIt: "automatic scaling resumes at " + f.ReplicaOverride.ExpiresAt.UTC().Format(time.RFC3339),
	}
	if f.ReplicaOverride.Replicas == 0 {
		d.Code = function.CodeSleepRequested
		d.Reason = "put to sleep by hand"
	}
	if pinnedReplicas != f.ReplicaOverride.Replicas {
		d.AwakeReason = fmt.Sprintf("its configuration allows %d", pinnedReplicas)
		d.Reason += ", but " + d.AwakeReason
	}
	if pinnedReplicas == 0 && need.cause.code != "" {
		d.Replicas = max(f.DesiredReplicas, startCount)
		d.AwakeReason = need.cause.text
		d.Reason += ", but " + d.AwakeReason
	}
	if d.Replicas == 0 && d.AwakeReason == "" {
		d.Reason += "; the next call wakes it"
		d.WhatWouldChangeIt = "wakes on the next call; " + d.WhatWouldChangeIt
	}
	return d
}

// endsSleep reports whether f's override is that of `slimfaas sleep`, and f has been woken or needed since. Work that
// was already there only delays the sleep.
func (ev *Evaluator) endsSleep(f *Function) bool {
	if f.ReplicaOverride == nil || f.ReplicaOverride.SleepRequestedAt.IsZero() {
		return false
	}
	requestedAt := f.ReplicaOverride.SleepRequestedAt
	hasBegun := !f.ForcedToSleepAt.Before(requestedAt)
	// Compose fails if a dependency stops that it has just started.
	wasStarted := f.ScaledFromZeroAt.After(f.ForcedToSleepAt) && f.ExternalAutoscaler == ""
	isWanted := wasStarted || ev.needs[f.Name].cause.code != ""
	return f.LastWakeRequestAt.After(requestedAt) || (hasBegun && isWanted)
}

// awakeReason explains why a function is awake.
func (n *wakeNeed) awakeReason() reason {
	switch {
	case n.cause.code != "":
		return n.cause
	case n.sourceFunction != "":
		return reason{function.CodeNeededByOthers, "recent activity of " + n.sourceFunction}
	default:
		return reason{function.CodeIdle, function.ReasonIdle}
	}
}

// explainRateLimit rewords d if it calls a function idle or unused that is between two attempts of a backlog.
func (ev *Evaluator) explainRateLimit(f *Function, d *Decision) {
	cause := reason{function.CodeRateLimited, "async calls are waiting for the rate limit"}
	if f.AsyncCalls.RateLimited == 0 || f.AsyncCalls.NextAttemptAt.IsZero() {
		return
	}
	idleTimeout := f.Spec.IdleTimeout(ev.now)
	staysAwake := f.AsyncCalls.NextAttemptAt.Before(ev.needs[f.Name].lastActivityAt.Add(idleTimeout))
	switch {
	case d.Code == function.CodeAsleep:
		d.Reason = cause.text
		d.Code = cause.code
		d.WhatWouldChangeIt = "wakes for the next attempt, or on a sync call, wake request or scheduled wake-up"
	case d.Code == function.CodeIdle && staysAwake:
		d.Reason = cause.text
		d.Code = cause.code
		d.WhatWouldChangeIt = ev.describeSleep(f, wakeNeed{cause: cause}, d.Replicas)
	}
}

// describeSleep explains when an awake function will scale down.
func (ev *Evaluator) describeSleep(f *Function, need wakeNeed, replicas int) string {
	minReplicas, idleTimeout := f.Spec.ReplicasMin, f.Spec.IdleTimeout(ev.now)
	if minReplicas > 0 && replicas <= minReplicas {
		return fmt.Sprintf("stays at its minimum replica count of %d (%s)", minReplicas, f.Spec.ReplicasMinKey())
	}
	outcome := "sleeps"
	if minReplicas > 0 {
		outcome = fmt.Sprintf("scales down to %d", minReplicas)
	}
	switch need.cause.code {
	case "":
		return fmt.Sprintf("%s at %s unless it is called",
			outcome, need.lastActivityAt.Add(idleTimeout).UTC().Format(time.RFC3339))
	case function.CodeKeepAwake:
		return "stays awake until `slimfaas wake-all --undo`"
	case function.CodeOpenConnection:
		return fmt.Sprintf("%s %s after the last connection closes; close the client, "+
			"or set %s to close idle connections", outcome, userinput.FormatDuration(idleTimeout), function.AnnotationStreamIdle)
	case function.CodeOpenStream:
		return fmt.Sprintf("%s %s after the last stream or WebSocket closes; close the client, "+
			"or set %s to close idle streams", outcome, userinput.FormatDuration(idleTimeout), function.AnnotationStreamIdle)
	default:
		return fmt.Sprintf("%s after %s without activity", outcome, userinput.FormatDuration(idleTimeout))
	}
}

// earliest returns the earlier of two times, ignoring a zero time.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// NextToStart returns the functions to wake now so that the named one can run. The candidates are the
// function and its transitive dependencies; those that are asleep and whose own dependencies are ready are
// returned. The result is empty if there is nothing to wake yet. It never has a member of an exclusive group,
// because only the leading scaler knows whose turn it is.
func (ev *Evaluator) NextToStart(name string) []string {
	f, known := ev.byName[name]
	if !known || f.HasInvalidConfig || f.ExternallyManaged || f.Paused || f.isKeptStopped() {
		return nil
	}
	var startable []string
	candidates := ev.transitiveDependencies(f)
	if !slices.Contains(candidates, name) {
		candidates = append(candidates, name)
	}
	for _, candidate := range candidates {
		dep := ev.byName[candidate]
		if dep.HasInvalidConfig || dep.ExternallyManaged || dep.Paused || dep.DesiredReplicas > 0 ||
			dep.SchedulingFailure != "" || dep.Spec.Group != nil ||
			((dep.RanToCompletion || ev.staysStopped(dep)) && candidate != name) {
			continue
		}
		if unreadyDeps, _ := ev.unreadyDependencies(dep); len(unreadyDeps) == 0 {
			startable = append(startable, candidate)
		}
	}
	return startable
}
