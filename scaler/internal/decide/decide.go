package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
)

// Kind classifies a decision by its cause.
type Kind int

// Only Idle, Operator and Load ever lower the replica count.
const (
	Keep      Kind = iota // no change
	Idle                  // the idle timeout has passed
	Operator              // an operator pinned the count or paused the function
	Raise                 // scale up for a wake or for ReplicasMin
	Untouched             // misconfigured, finished or scaled by something else
	Load                  // chosen by the autoscaler
)

// Decision is how many replicas a function should have.
type Decision struct {
	Replicas int
	Kind     Kind
	// Reason explains the decision to users. The text is stable while nothing important changes.
	Reason string
	// WhatWouldChangeIt tells users what would lead to a different decision.
	WhatWouldChangeIt string
	// Next is when the passing of time alone may change the decision, or zero if it cannot.
	Next time.Time
	// Awaited names the functions that must be ready before this one may start.
	Awaited []string
	// CallsWaitFor names dependencies that are still starting. Calls wait for them even though this function
	// has replicas.
	CallsWaitFor []string
	Warnings     []string
	// PausedBy names the paused function that prevents calls: this one, or a dependency without which it cannot start.
	PausedBy string
	// Scaling is the autoscaler's decision. It is nil if the function is asleep, has no Target or triggers,
	// or is scaled by something else.
	Scaling *scale.Decision
}

// Decide returns how many replicas f should have. f must be one of the functions passed to NewFacts.
func (fa *Facts) Decide(f *Function) Decision {
	if f.Paused && !f.Broken && !f.Fixed {
		return decidePaused(f)
	}
	if f.Broken {
		return Decision{
			Replicas: f.Wanted, Kind: Untouched, Reason: "its annotations have problems, so its replicas stay as they are",
			WhatWouldChangeIt: "annotations without problems",
		}
	}
	if f.Fixed {
		return Decision{
			Replicas: f.Wanted, Kind: Untouched,
			Reason: "its replicas belong to someone else (" + cmp.Or(f.FixedBy, "debugUrl") + ")", WhatWouldChangeIt: "nothing",
		}
	}
	if f.Finished {
		return Decision{
			Replicas: f.Wanted, Kind: Untouched, Reason: "it has finished: it ended by itself without an error",
			WhatWouldChangeIt: "its user, who may start it again",
		}
	}
	waiting, warnings := fa.unreadyDependencies(f)
	startAfter := waiting // what must be ready before f starts
	switch f.KeepAwake {
	case WakeInOrder: // waiting for a paused function would leave f at zero after an uninstall
		startAfter = slices.DeleteFunc(slices.Clone(waiting), func(name string) bool { return fa.byName[name].Paused })
	case WakeNow:
		startAfter = nil
	}
	d := fa.decideReplicas(f, startAfter)
	d.Warnings, d.PausedBy = warnings, fa.pausedDependency(f)
	for _, name := range waiting {
		dep := fa.byName[name]
		switch {
		case f.Wanted == 0: // it starts after them
		case dep.Ready > 0, dep.Paused, dep.StoppedByUser && dep.Wanted == 0:
		case dep.isStartOverdue(fa.now): // the function may do without it
		default:
			d.CallsWaitFor = append(d.CallsWaitFor, name)
			if dep.Wanted > 0 && !dep.UnreadySince.IsZero() {
				d.Next = earliest(d.Next, dep.UnreadySince.Add(dep.effectiveStartTimeout()))
			}
		}
	}
	// NextScheduled loads a time zone, so skip it when there are no rules.
	if rules := f.Spec.Schedule.Default; len(rules.WakeUp)+len(rules.ScaleDownTimeout) > 0 {
		if next, ok := f.Spec.NextScheduled(fa.now); ok {
			d.Next = earliest(d.Next, next)
		}
	}
	if f.Autoscaler != "" && d.Replicas != f.Wanted && d.Replicas > 0 && f.Wanted > 0 {
		d.Reason = fmt.Sprintf("%s scales it while it is awake; otherwise: %s", f.Autoscaler, d.Reason)
		d.Replicas, d.Kind = f.Wanted, Keep
	}
	if d.Replicas > f.Wanted && f.StartFailure != "" {
		d.Reason = fmt.Sprintf("wants %d replicas, but a replica cannot be placed: %s", d.Replicas, f.StartFailure)
		d.WhatWouldChangeIt = "room for its replicas"
		d.Replicas, d.Kind = f.Wanted, Keep
	}
	return d
}

// decideReplicas applies overrides, wakes, the idle timeout and autoscaling, in that order. waiting lists the
// dependencies that must be ready before f starts.
func (fa *Facts) decideReplicas(f *Function, waiting []string) Decision {
	n := fa.needs[f.Name]
	start, floor := StartCount(f.Spec), f.Spec.ReplicasMin
	timeout := f.Spec.IdleTimeout(fa.now)
	idle := !fa.now.Before(n.activity.Add(timeout)) && n.cause == ""
	needed := n.cause != "" || (n.othersActivity.After(f.PutToSleep) && fa.now.Before(n.othersActivity.Add(timeout)))

	if pinned, ok := f.activeOverride(fa.now); ok && (pinned > 0 || f.KeepAwake == MaySleep) {
		return fa.decideOverride(f, n, pinned, start)
	}
	if f.StoppedByUser && f.Wanted < max(floor, 1) && fa.workCause(f) == "" {
		return Decision{
			Replicas: f.Wanted, Reason: "its user stopped it",
			WhatWouldChangeIt: "a call, a wake, or its user, who may start it again",
		}
	}
	if f.Wanted < max(floor, 1) && (needed || f.Wanted < floor) {
		d := Decision{
			Replicas: floor, Kind: Raise, Reason: fmt.Sprintf("SlimFaas/ReplicasMin is %d", floor),
			WhatWouldChangeIt: "another ReplicasMin",
		}
		if needed {
			d.Replicas, d.Reason, d.WhatWouldChangeIt = start, fa.awakeReason(n), fa.describeSleep(n, floor, timeout)
			if _, triggered := f.Triggered(); triggered > 0 && fa.workCause(f) == "" {
				d.Replicas = max(triggered, floor)
			}
			if n.cause == causeDeployed {
				d.Replicas = max(floor, 1)
			}
		}
		if len(waiting) > 0 {
			d.Awaited = waiting
			d.Reason = fmt.Sprintf("%s, but it depends on %s, not ready yet", d.Reason, strings.Join(waiting, ", "))
			d.WhatWouldChangeIt = "ready replicas of " + strings.Join(waiting, ", ")
			d.Replicas, d.Kind = f.Wanted, Keep
		}
		return d
	}
	// One replica was started to verify a deployment, and now there are calls.
	if f.Wanted == 1 && start > 1 && f.isVerifyingDeploy(fa.now) && fa.workCause(f) != "" {
		return Decision{
			Replicas: start, Kind: Raise, Reason: fa.awakeReason(n), WhatWouldChangeIt: fa.describeSleep(n, floor, timeout),
		}
	}
	if idle && f.Wanted > floor {
		until := latest(n.activity, f.LastWake).Add(max(timeout, f.effectiveStartTimeout()))
		switch {
		case f.Ready == 0 && fa.now.Before(until):
			return Decision{
				Replicas: f.Wanted, Next: until,
				Reason:            "it is starting: its idle time begins when a replica is ready",
				WhatWouldChangeIt: "a ready replica, or none until " + until.UTC().Format(time.RFC3339),
			}
		case n.runningDependent != "":
			return Decision{
				Replicas: f.Wanted, Reason: n.runningDependent + ", which depends on it, has not ended yet",
				WhatWouldChangeIt: "the end of " + n.runningDependent,
			}
		}
	}
	attemptDueSoon := f.Demand.Waiting > 0 && !f.Demand.NextAttempt.IsZero() &&
		fa.now.Add(nextAttemptWindow).After(f.Demand.NextAttempt)
	switch {
	case idle && f.Wanted > floor && attemptDueSoon:
		return Decision{
			Replicas: f.Wanted, Reason: "a waiting call is due in a moment", WhatWouldChangeIt: "the end of that call",
			Next: f.Demand.NextAttempt,
		}
	case idle && f.Wanted > floor:
		return Decision{
			Replicas: floor, Kind: Idle, WhatWouldChangeIt: "a call, a queued call or a wake",
			Reason: fmt.Sprintf("no activity for its idle time of %s", timeout), Next: f.Demand.NextAttempt,
		}
	case f.Wanted == 0:
		return Decision{
			Replicas: 0, Reason: "it sleeps: nobody calls it",
			WhatWouldChangeIt: "a call, a queued call, a wake or its schedule", Next: f.Demand.NextAttempt,
		}
	case idle:
		return Decision{
			Replicas: f.Wanted, Reason: fmt.Sprintf("idle, at SlimFaas/ReplicasMin of %d", floor),
			WhatWouldChangeIt: "another ReplicasMin", Next: f.Demand.NextAttempt,
		}
	default:
		d := Decision{Replicas: f.Wanted, Reason: fa.awakeReason(n), WhatWouldChangeIt: fa.describeSleep(n, floor, timeout)}
		if n.cause == "" || !f.LastWake.IsZero() {
			d.Next = latest(n.activity.Add(timeout), f.LastWake.Add(WakeTTL))
		}
		if f.Demand.NextAttempt.After(fa.now) {
			d.Next = earliest(d.Next, f.Demand.NextAttempt)
		}
		fa.applyAutoscaling(f, &d)
		return d
	}
}

// applyAutoscaling adjusts d to the load of an awake function that has a Target or triggers.
func (fa *Facts) applyAutoscaling(f *Function, d *Decision) {
	if f.Scaling == nil || f.Autoscaler != "" {
		return
	}
	in := scale.Input{
		Now: fa.now, Scale: f.Spec.Scale, Current: f.Wanted, Floor: StartCount(f.Spec), Counts: f.Scaling.Counts,
		Unknown:  f.Scaling.Unknown,
		Parallel: f.Spec.NumberParallelRequest, PerReplica: f.asyncCallsPerReplica(), Triggers: f.Scaling.Triggers,
	}
	scaled := f.Scaling.History.Decide(in)
	d.Scaling, d.Next = &scaled, earliest(d.Next, scaled.Next)
	if scaled.Replicas != f.Wanted && !f.Spec.Scale.Suggest {
		d.Replicas, d.Kind, d.Reason = scaled.Replicas, Load, scaled.Reason
		d.WhatWouldChangeIt = "another load"
	}
}

// decideOverride returns the decision while an operator's override is active. Pending work takes precedence
// over an override of zero: the function runs, and returns to zero as soon as the work is done.
func (fa *Facts) decideOverride(f *Function, n wakeNeed, replicas, start int) Decision {
	d := Decision{
		Replicas: replicas, Kind: Operator, Next: f.Override.Until,
		Reason:            fmt.Sprintf("an operator asked for %d", f.Override.Replicas),
		WhatWouldChangeIt: "the end of the operator's time at " + f.Override.Until.UTC().Format(time.RFC3339),
	}
	if replicas != f.Override.Replicas {
		d.Reason += fmt.Sprintf(", the function allows %d", replicas)
	}
	if replicas == 0 && n.cause != "" {
		d.Replicas = max(f.Wanted, start)
		d.Reason += ", but " + n.cause
	}
	return d
}

// ReasonIdle is the reason given for an awake function that is only waiting for its idle timeout.
const ReasonIdle = "it was active within its idle time"

// awakeReason explains why a function is awake.
func (fa *Facts) awakeReason(n wakeNeed) string {
	switch {
	case n.cause != "":
		return n.cause
	case n.source != "":
		return "recent activity of " + n.source
	default:
		return ReasonIdle
	}
}

// describeSleep explains when an awake function will scale down.
func (fa *Facts) describeSleep(n wakeNeed, floor int, timeout time.Duration) string {
	then := fmt.Sprintf("then %d replicas", floor)
	if floor == 1 {
		then = "then 1 replica"
	}
	if n.cause != "" {
		return fmt.Sprintf("the end of that, and %s without activity: %s", timeout, then)
	}
	return fmt.Sprintf("no activity until %s: %s", n.activity.Add(timeout).UTC().Format(time.RFC3339), then)
}

// earliest returns the earlier of two times, ignoring a zero time.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// Activity returns the latest activity of a function or of those that depend on it, or zero if there was
// none.
func (fa *Facts) Activity(name string) time.Time { return fa.needs[name].activity }

// StartOrder returns the functions to wake now so that the named one can run: those of it and its transitive
// dependencies that are asleep and whose own dependencies are ready. It is empty if there is nothing to wake
// yet.
func (fa *Facts) StartOrder(name string) []string {
	f, known := fa.byName[name]
	if !known || f.Broken || f.Fixed || f.Paused {
		return nil
	}
	var raise []string
	order := fa.transitiveDependencies(f)
	if !slices.Contains(order, name) {
		order = append(order, name)
	}
	for _, other := range order {
		dep := fa.byName[other]
		if dep.Broken || dep.Fixed || dep.Paused || dep.Wanted > 0 || dep.StartFailure != "" ||
			(dep.Finished || dep.StoppedByUser) && other != name {
			continue
		}
		if waiting, _ := fa.unreadyDependencies(dep); len(waiting) == 0 {
			raise = append(raise, other)
		}
	}
	return raise
}
