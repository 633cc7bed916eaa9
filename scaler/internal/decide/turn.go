package decide

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Turn is what the exclusive groups require of one function in one pass. The zero value requires nothing.
type Turn struct {
	// MayStart is true if the function is a member whose turn it is, and no replica of its group exists.
	MayStart bool
	// Holder names the member that keeps the function, or one of its dependencies, from running.
	Holder string
	// WaitsFor lists the Holder and its dependents, if the function is a member that has work and waits for its turn.
	WaitsFor []*Function
	// AwaitsCallbacks is true if the function is yielding, and its async calls await their callback. It should run
	// until those arrive or its drain times out.
	AwaitsCallbacks bool
	// AwaitsDependents is true if the function is draining, and must not stop before the calls that its Dependents
	// have served meanwhile have ended.
	AwaitsDependents bool
	// ChecksIdle is true if the function's idle check must run even if no decision stops it, because it is a yielding
	// holder or depends on one. A check that began before IdleCheckAfter must be repeated at once.
	ChecksIdle     bool
	IdleCheckAfter time.Time
	// HoldsBackJobs is true if job runs that depend on the function must not begin before the member's next turn.
	HoldsBackJobs bool
	// Dependents are the functions that depend on it, if it is a yielding holder.
	Dependents []*Function
	// Hold applies to the function because a dependency is yielding.
	Hold             DependentsHold
	holdOfDependents DependentsHold

	group            string   // empty if the function is not a member itself
	yieldsTo         string   // the member for which it must stop
	handover         handover // zero unless it is the holder
	repeatsStart     bool
	holderCannotStop bool
	suggest          wire.Suggester
	awaitedMembers   []string // dependencies that are yielding or not ready
	reevaluateAt     time.Time
}

// DependentsHold is the state of the calls to all dependents of a yielding holder.
type DependentsHold struct {
	IsActive       bool // new calls wait, although the holder still runs
	HasEarlierWork bool // the handover waits for work from before that
	Serves         bool // new calls are taken after all, because a long request delays the handover
	// HasServed is true from then on. The replicas are published as draining, so that the edges count those calls apart.
	// They get no events while they finish those calls.
	HasServed bool
}

// Yields reports whether the function must stop for another member of its group.
func (t *Turn) Yields() bool { return t.yieldsTo != "" }

// DependentsDrainSince returns since when new calls to the Dependents are held back.
func (t *Turn) DependentsDrainSince() time.Time { return t.handover.drainStartedAt }

// withDependency returns t, the Turn of a function that depends on the member m, adjusted to m's Turn.
func (t Turn) withDependency(now time.Time, m *Member, memberTurn Turn) Turn {
	t.Holder = cmp.Or(t.Holder, memberTurn.Holder)
	t.Hold.IsActive = t.Hold.IsActive || memberTurn.holdOfDependents.IsActive
	t.Hold.HasEarlierWork = t.Hold.HasEarlierWork || memberTurn.holdOfDependents.HasEarlierWork
	t.Hold.Serves = t.Hold.Serves || memberTurn.holdOfDependents.Serves
	t.Hold.HasServed = t.Hold.HasServed || memberTurn.holdOfDependents.HasServed
	// Calls wait even for an indirect dependency, because only waiting calls get that member its next turn.
	isAbsent := m.ReadyReplicas == 0 && m.isManaged() && !m.Paused && !m.StoppedByUser && !m.RanToCompletion &&
		!m.isStartOverdue(now)
	if memberTurn.ChecksIdle {
		t.ChecksIdle = true
		t.IdleCheckAfter = memberTurn.handover.drainedAt
	}
	isLeaving := memberTurn.handover.phase > awaitingIdle ||
		(memberTurn.Holder != "" && memberTurn.yieldsTo != "" && !m.HeldByIdleCheck)
	if isAbsent || (isLeaving && !memberTurn.holdOfDependents.Serves) {
		t.awaitedMembers = append(t.awaitedMembers, m.Name)
	}
	t.HoldsBackJobs = t.HoldsBackJobs || memberTurn.HoldsBackJobs || isAbsent || isLeaving
	return t
}

// apply restricts d, the decision that f would get if there were no groups. t may be nil.
func (t *Turn) apply(f *Function, d *Decision) {
	if t == nil {
		return
	}
	for _, name := range t.awaitedMembers {
		if f.DesiredReplicas > 0 && !slices.Contains(d.DepsBlockingCalls, name) {
			d.DepsBlockingCalls = append(d.DepsBlockingCalls, name)
		}
	}
	if t.group == "" || f.HasInvalidConfig || f.ExternallyManaged || f.Paused {
		return
	}
	d.ReevaluateAt = earliest(d.ReevaluateAt, t.reevaluateAt)
	if t.Yields() && d.Kind == IdleScaleDown {
		d.Kind = GroupSwitch
	}
	group := "the exclusive group " + t.group
	switch {
	case t.MayStart && (f.RanToCompletion || t.repeatsStart):
		d.Replicas = 1
		d.Kind = ScaleUp
		d.Reason = "it is its turn in " + group
		d.Code = function.CodeExclusiveGroup
	case t.handover.awaitedJob != "":
		t.delayHandover(f, d, "a run of job/"+t.handover.awaitedJob+" depends on it", "the runs in progress have ended")
	case t.handover.awaited != "" && t.handover.awaited != f.Name && !t.AwaitsDependents:
		t.delayHandover(f, d, t.handover.awaited+", which depends on it, may still be working", t.handover.awaited+" is idle")
	case t.yieldsTo != "":
		d.Replicas = 0
		d.Kind = GroupSwitch
		d.Reason = "it is handing over " + group + " to " + t.yieldsTo
		d.Code = function.CodeExclusiveGroup
		d.WhatWouldChangeIt = "starts again on its next turn"
		d.DrainsBusyReplicas = t.handover.drainsWhileBusy
	case f.DesiredReplicas == 0 && d.Replicas > 0 && !t.MayStart:
		d.Replicas = 0
		d.Kind = NoChange
		d.Reason = "it is waiting for " + group + " to become free"
		d.WhatWouldChangeIt = "starts when its turn comes"
		d.Code = function.CodeExclusiveGroup
		if t.Holder != "" {
			d.Reason = "it is waiting for its turn; " + t.Holder + " holds " + group
			d.WhatWouldChangeIt = "starts when its turn comes, after " + t.Holder + " has stopped"
		}
	case d.Code == function.CodeAsleep && t.Holder != "":
		d.Reason = d.Code.Describe(d.Reason) + "; " + t.Holder + " holds " + group
		d.Code = function.CodeExclusiveGroup
	case d.Replicas > 1:
		d.Replicas = 1
		d.Warnings = append(d.Warnings, "it is limited to one replica, because it is in "+group)
		if f.DesiredReplicas > 1 {
			d.Kind = ManualOverride
			d.Reason = "only one replica may run in " + group
			d.Code = function.CodeExclusiveGroup
		}
	}
	if t.holderCannotStop {
		d.Warnings = append(d.Warnings, "SlimFaas cannot stop "+t.Holder+", which holds "+group+
			"; run "+t.suggest.Command("explain", t.Holder)+" to see why")
	}
}

// delayHandover keeps the replica of a yielding holder, unless it is to stop anyway.
func (t *Turn) delayHandover(f *Function, d *Decision, reason, condition string) {
	if d.Replicas > 0 {
		d.Replicas = min(f.DesiredReplicas, 1)
		d.Kind = NoChange
		d.Reason = reason
		d.Code = function.CodeExclusiveGroup
		d.WhatWouldChangeIt = "hands over the exclusive group " + t.group + " to " + t.yieldsTo + " when " + condition
	}
}
