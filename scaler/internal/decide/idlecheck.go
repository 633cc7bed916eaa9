package decide

import (
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// IdleOutcome classifies the result of an idle check (SlimFaas/IdleCheck). A higher value is a stronger reason to
// keep the replica.
type IdleOutcome int

// The outcomes of an idle check.
const (
	IdlePending     IdleOutcome = iota // there is no result yet
	IdlePassed                         // the replica is idle
	IdleFailed                         // there was no usable result; this counts as busy for MaxDelay
	IdleBusy                           // the replica is working; this holds without limit
	IdleUnsupported                    // the platform cannot run the check; this holds without limit
)

// IdleResult is the result of one idle check. Its texts never include header values or response bodies.
type IdleResult struct {
	Outcome IdleOutcome
	// Reason says why the check did not pass. It is stable while the outcome has the same cause.
	Reason string
	// Measurement is the measured CPU usage as text, if any.
	Measurement string
}

// ReplicaIdleState is what the idle checks of one replica have shown so far.
type ReplicaIdleState struct {
	IdleResult
	// CheckedAt is when the check that gave the result began.
	CheckedAt time.Time
	// FailingSince is when the current series of IdleFailed results began.
	FailingSince time.Time
	// WasReady is true if the replica has been ready since it started.
	WasReady bool
}

// Record stores the result of a check that ended at now.
func (s *ReplicaIdleState) Record(now time.Time, result IdleResult) {
	if result.Outcome == IdleFailed && s.Outcome != IdleFailed {
		s.FailingSince = now
	}
	s.IdleResult = result
}

// MayStop reports whether the idle check allows stopping the replica. A failure does not protect a replica that
// has never been ready, because a function that cannot start would otherwise stay up for MaxDelay.
func (s *ReplicaIdleState) MayStop(now time.Time, check *function.IdleCheck) bool {
	return s.Outcome == IdlePassed ||
		(s.Outcome == IdleFailed && (!s.WasReady || !now.Before(s.FailingSince.Add(check.MaxDelay))))
}

// IdleCheckInterval returns the time between two idle checks of a replica that is waiting to be stopped.
func IdleCheckInterval(now time.Time, spec *function.Specification) time.Duration {
	return min(max(spec.IdleTimeout(now), time.Second), 5*time.Second)
}

// applyIdleCheck keeps the replicas that have not passed their idle check.
//
// The autoscaler keeps only replicas whose state is unknown. A replica that serves traffic may be busy for that
// reason alone, so it is drained first, and the drain waits for it to become idle.
func (ev *Evaluator) applyIdleCheck(f *Function, d *Decision) {
	if d.NeedsIdleCheck {
		keep, cause := ev.replicasToKeep(f, d.Kind == Autoscale || d.DrainsBusyReplicas)
		if keep > d.Replicas {
			d.Replicas = keep
			d.HeldByIdleCheck = true
			describeIdleHold(d, f.Spec.IdleCheck, cause)
		}
	}
	if peer := ev.uncheckedCyclePeer(f); peer != "" && d.StopsAllAtOnce() && !d.HeldByIdleCheck {
		d.Replicas = f.DesiredReplicas
		d.Reason = peer + ", which depends on it, has not passed its idle check"
		d.Code = function.CodeIdleCheck
		d.WhatWouldChangeIt = "scales down together with " + peer
		d.Kind = NoChange
	}
	if d.HeldByIdleCheck && d.Replicas == f.DesiredReplicas {
		d.Kind = NoChange
	}
}

// replicasToKeep returns the lowest replica count that spares every replica that may not stop, and the state of
// the replica with the strongest reason.
func (ev *Evaluator) replicasToKeep(f *Function, drainsBusyReplicas bool) (keep int, cause ReplicaIdleState) {
	for i, state := range f.IdleStates {
		if state.MayStop(ev.now, f.Spec.IdleCheck) ||
			(drainsBusyReplicas && (state.Outcome == IdleBusy || state.Outcome == IdleFailed)) {
			continue
		}
		if state.Outcome > cause.Outcome {
			cause = state
		}
		switch {
		case f.ExternalAutoscaler != "", drainsBusyReplicas: // all or nothing, or the choice needs every result
			keep = f.DesiredReplicas
		case f.StopsByOrdinal:
			keep = i + 1
		default:
			keep++
		}
	}
	return min(keep, f.DesiredReplicas), cause
}

// describeIdleHold explains in d why a replica in the given state is kept.
func describeIdleHold(d *Decision, check *function.IdleCheck, state ReplicaIdleState) {
	d.Code = function.CodeIdleCheck
	d.WhatWouldChangeIt = "scales down when its idle check passes"
	switch state.Outcome {
	case IdleBusy:
		d.Reason = "it is busy: " + state.Reason
	case IdleFailed:
		deadline := state.FailingSince.Add(check.MaxDelay)
		d.Reason = "it counts as busy, because its idle check fails: " + state.Reason
		d.WhatWouldChangeIt += fmt.Sprintf(", or at %s if it keeps failing (maxDelay is %s)",
			deadline.UTC().Format(time.RFC3339), userinput.FormatDuration(check.MaxDelay))
		d.ReevaluateAt = earliest(d.ReevaluateAt, deadline)
	case IdleUnsupported:
		d.Reason = "its idle check cannot run: " + state.Reason
		d.WhatWouldChangeIt = "stays awake until cpuBelow is removed from " + function.AnnotationIdleCheck
		if check.HasUnknownField {
			d.WhatWouldChangeIt = "stays awake until " + function.AnnotationIdleCheck + " is corrected"
		}
	default:
		d.Reason = "waiting for its idle check"
	}
}

// uncheckedCyclePeer returns a function on f's DependsOn cycle that may still be working, or "". Outside a cycle,
// every awake function keeps its dependencies awake anyway.
func (ev *Evaluator) uncheckedCyclePeer(f *Function) string {
	for _, name := range ev.cycles[f.Name] {
		peer := ev.byName[name]
		if peer == f || peer.Paused || peer.DesiredReplicas <= peer.Spec.ReplicasMin {
			continue
		}
		if slices.ContainsFunc(peer.IdleStates, func(s ReplicaIdleState) bool {
			return !s.MayStop(ev.now, peer.Spec.IdleCheck)
		}) {
			return name
		}
	}
	return ""
}
