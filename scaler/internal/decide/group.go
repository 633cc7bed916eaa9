package decide

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// GroupSettleTime is how long no member of a group starts while the orchestrator may be about to show a replica
// that it does not show yet: after a start that never became ready, and after a change of leader.
const GroupSettleTime = 2 * time.Second

// removedHolderGrace is how long no member starts after the holder has been deleted. Its replica is then no longer
// visible, but may still be stopping. It is the default termination grace period of Kubernetes.
const removedHolderGrace = 30 * time.Second

// jobStartTime is the shortest turn of a member that a job run waits for. Runs are begun once a second, and none
// begins after the turn is over.
const jobStartTime = 3 * time.Second

// Member is the state of a function in an exclusive group. Spec.Group is not nil.
type Member struct {
	*Function
	Namespace string
	// HasProcess is true while a replica has not ended, even if it is terminating and has no address.
	HasProcess bool
	// ScaleInFlight is true while the outcome of a request to the orchestrator is unknown.
	ScaleInFlight bool
	// StartUnconfirmed is true if a request to start it got no response, and may have taken effect.
	StartUnconfirmed bool
	// FailsToStart is true if its replica crashes or cannot be created.
	FailsToStart bool
	// AwaitsDeployment is true if it cannot start until a user finishes its deployment. No member waits for it.
	AwaitsDeployment bool
	// IsBusyAfterDrain is true if its replica is draining, and did not pass an idle check that began after its calls
	// had ended or the drain had timed out.
	IsBusyAfterDrain bool
	// AwaitsEarlierRequests is the field of that name of its drain.
	AwaitsEarlierRequests bool
}

// isWanted reports whether the member has been asked to run, or may have been.
func (m *Member) isWanted() bool {
	return (m.DesiredReplicas > 0 && !m.RanToCompletion) || m.ScaleInFlight || m.StartUnconfirmed ||
		m.Restart.IsReplacing()
}

func (m *Member) occupiesGroup() bool { return m.isWanted() || m.HasProcess }

// isManaged reports whether SlimFaas may start and stop the member.
func (m *Member) isManaged() bool { return !m.HasInvalidConfig && !m.ExternallyManaged }

func (m *Member) canStop() bool { return m.isManaged() && m.NoScaleDownReason == "" }

// GroupLimits says what the scaler may do in one pass.
type GroupLimits struct {
	// NoStartBefore delays all starts. NoStart forbids them, because the state of the members may be stale.
	NoStartBefore time.Time
	NoStart       bool
	// NoStop is true while nothing may scale down. A holder is then not asked to yield.
	NoStop bool
	// DrainTimeout is how long the requests of a yielding holder's dependents may take, and ConnectionTimeout how long
	// their standing connections may stay in use. Zero means no limit.
	DrainTimeout, ConnectionTimeout time.Duration
	// IsFixed is true if the calls that dependents serve meanwhile do not extend DrainTimeout.
	IsFixed bool
}

// Groups decides which member of each exclusive group runs. The member that runs is the group's holder, and the
// time from its start to its end is a turn. Waiting members get their turns in the order in which they began to
// wait. The zero value is ready to use; it learns the holders from the members that run.
//
// With n members, a request waits for at most max(MaxWait, drain timeout + stop), plus n-1 times (start + MinStay +
// drain timeout + stop), plus its own member's start. It can wait longer for an idle check, a job run, the drain of
// dependents, calls taken during a drain, or a holder that cannot be stopped.
type Groups struct {
	byID map[function.GroupID]*group
}

// group is what Groups remembers about one group between passes.
type group struct {
	turn         turn
	freeAt       time.Time            // no member starts earlier
	waitingSince map[string]time.Time // for each member that has work and does not serve it
	servedAt     map[string]time.Time // the last pass in which each member served; earlier wakes are fulfilled
	// formerHolder left the group at leftAt while it held it, by being deleted or edited. It may still run.
	formerHolder string
	leftAt       time.Time
}

type turn struct {
	holder  string    // empty if the group is free
	readyAt time.Time // when the holder was first seen ready, or zero
	handover
}

func (t *turn) isYielding() bool { return t.phase != notYielding }

// Plan advances all groups to the evaluator's time. It returns a Turn for each member and for each function that
// depends on one. members must be sorted by name.
func (gs *Groups) Plan(ev *Evaluator, members []Member, limits GroupLimits) map[string]Turn {
	if len(members) == 0 {
		gs.byID = nil
		return nil
	}
	membersByID := map[function.GroupID][]*Member{}
	dependents := map[string][]*Function{}
	for i := range members {
		m := &members[i]
		id := function.GroupID{Namespace: m.Namespace, Name: m.Spec.Group.Name}
		membersByID[id], dependents[m.Name] = append(membersByID[id], m), nil
	}
	for _, f := range ev.byName {
		for _, name := range ev.transitiveDependencies(f) {
			if _, isMember := dependents[name]; isMember && name != f.Name && !f.Paused && !f.HasInvalidConfig {
				dependents[name] = append(dependents[name], f)
			}
		}
	}
	turns, known := map[string]Turn{}, gs.byID
	gs.byID = make(map[function.GroupID]*group, len(membersByID))
	for id, members := range membersByID {
		g := cmp.Or(known[id], &group{waitingSince: map[string]time.Time{}, servedAt: map[string]time.Time{}})
		gs.byID[id] = g
		pass := groupPass{group: g, ev: ev, members: members, dependents: dependents, limits: limits}
		pass.plan(turns)
	}
	for i := range members {
		for _, f := range dependents[members[i].Name] {
			turns[f.Name] = turns[f.Name].withDependency(ev.now, &members[i], turns[members[i].Name])
		}
	}
	return turns
}

// groupPass plans one group at one moment.
type groupPass struct {
	*group
	ev         *Evaluator
	members    []*Member
	dependents map[string][]*Function // the direct and indirect dependents of each member
	limits     GroupLimits
}

// plan updates the group and adds the Turn of each member to turns.
func (p *groupPass) plan(turns map[string]Turn) {
	holder := p.updateHolder()
	waiters := p.updateWaiters(holder)
	var mayStart bool
	var reevaluateAt time.Time
	isBlocked := p.updateFormerHolder()
	switch {
	case holder != nil:
		waiters = slices.DeleteFunc(waiters, func(m *Member) bool { return m == holder })
		reevaluateAt = p.updateYield(holder, waiters)
		if p.turn.isYielding() {
			reevaluateAt = p.advanceHandover(holder, waiters)
		}
		mayStart = (holder.Restart.IsReplacing() || holder.StartUnconfirmed) && !p.turn.isYielding() && !p.limits.NoStart &&
			!slices.ContainsFunc(p.members, func(m *Member) bool { return m.HasProcess || (m != holder && m.isWanted()) })
	case !isBlocked:
		holder, reevaluateAt = p.grant(waiters)
		mayStart = holder != nil
	}
	if !reevaluateAt.After(p.ev.now) {
		reevaluateAt = time.Time{}
	}
	for _, m := range p.members {
		t := Turn{group: m.Spec.Group.Name, reevaluateAt: reevaluateAt, suggest: p.ev.suggest}
		switch {
		case holder == nil && isBlocked:
			t.Holder = p.formerHolder
			t.holderCannotStop = true
		case holder == nil:
		case m != holder:
			t.Holder, t.holderCannotStop = holder.Name, !holder.canStop()
			if slices.Contains(waiters, m) {
				t.WaitsFor = p.usersOf(holder)
			}
			if m.isWanted() && m.canStop() { // something else has started it
				t.yieldsTo = holder.Name
			}
		case p.turn.isYielding():
			t.yieldsTo = waiters[0].Name
			t.handover = p.turn.handover
			t.Dependents = p.dependents[m.Name]
			t.holdOfDependents = p.holdOfDependents(m)
			t.AwaitsDependents = t.handover.servedIn == stoppingHolder && t.handover.awaited != ""
			t.HoldsBackJobs = t.handover.awaitedJob != "" || t.handover.phase > awaitingIdle
			t.ChecksIdle, t.AwaitsCallbacks = true, m.AsyncCalls.OwedCallbacks() > 0
		default:
			t.MayStart = mayStart
			t.repeatsStart = m.StartUnconfirmed
		}
		turns[m.Name] = t
	}
}

// updateHolder returns the member that holds the group, or nil, and begins or ends the turn accordingly. If several
// members run, it prefers one that cannot be stopped, then one that is not stopping, then the previous holder.
func (p *groupPass) updateHolder() *Member {
	if p.turn.holder != "" && !p.hasMember(p.turn.holder) {
		p.formerHolder = p.turn.holder
		p.leftAt = p.ev.now
	}
	var holder *Member
	for _, m := range p.members {
		if m.occupiesGroup() && (holder == nil || cmp.Or(
			compareBools(!m.canStop(), !holder.canStop()),
			compareBools(m.isWanted(), holder.isWanted()),
			compareBools(m.Name == p.turn.holder, holder.Name == p.turn.holder),
			compareBools(m.OpenCalls.Any(), holder.OpenCalls.Any()),
			cmp.Compare(m.ReadyReplicas, holder.ReadyReplicas),
		) > 0) {
			holder = m
		}
	}
	if holder == nil {
		if p.turn.holder != "" && p.turn.readyAt.IsZero() {
			p.freeAt = p.ev.now.Add(GroupSettleTime)
		}
		p.turn = turn{}
		return nil
	}
	if holder.Name != p.turn.holder {
		p.turn = turn{holder: holder.Name}
	}
	if holder.ReadyReplicas > 0 && p.turn.readyAt.IsZero() {
		p.turn.readyAt = p.ev.now
	}
	return holder
}

func (p *groupPass) hasMember(name string) bool {
	return slices.ContainsFunc(p.members, func(m *Member) bool { return m.Name == name })
}

// updateFormerHolder forgets a former holder once it can be presumed to have ended or to have left on purpose. It
// reports whether that function still runs with invalid annotations, such as a mistyped group name.
func (p *groupPass) updateFormerHolder() (isRunning bool) {
	f := p.ev.byName[p.formerHolder]
	switch {
	case f != nil && f.HasInvalidConfig && f.DesiredReplicas+f.ExistingReplicas > 0:
		return true
	case f != nil || !p.ev.now.Before(p.leftAt.Add(removedHolderGrace)):
		p.formerHolder = ""
	}
	return false
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// updateWaiters records who waits, and returns the waiting members that could start now, longest wait first.
func (p *groupPass) updateWaiters(holder *Member) (waiters []*Member) {
	isGone := func(name string, _ time.Time) bool { return !p.hasMember(name) }
	maps.DeleteFunc(p.waitingSince, isGone)
	maps.DeleteFunc(p.servedAt, isGone)
	for _, m := range p.members {
		hasTurn := m == holder && m.isWanted() && p.turn.phase <= awaitingIdle
		if hasTurn && m.ReadyReplicas > 0 {
			p.servedAt[m.Name] = p.ev.now
		}
		if hasTurn || !m.isManaged() || m.Paused || m.AwaitsDeployment || !p.hasWaitingWork(m, p.servedAt[m.Name]) {
			delete(p.waitingSince, m.Name)
			continue
		}
		if p.waitingSince[m.Name].IsZero() {
			p.waitingSince[m.Name] = p.ev.now
		}
		// A member that has exited by itself is started again only for its own calls.
		if p.wantsToStart(m) || (m.RanToCompletion && !m.isWanted() && p.ev.hasWaitingWork(m.Function, time.Time{})) {
			waiters = append(waiters, m)
		}
	}
	slices.SortStableFunc(waiters, func(a, b *Member) int {
		return p.waitingSince[a.Name].Compare(p.waitingSince[b.Name])
	})
	return waiters
}

// wantsToStart reports whether the member is asleep and would start now if it were in no group.
func (p *groupPass) wantsToStart(m *Member) bool {
	return m.DesiredReplicas == 0 && p.ev.decideDemand(m.Function).Replicas > 0
}

// grant begins the next turn in a free group and returns its holder. If nobody may start yet, it returns nil and
// when to try again.
func (p *groupPass) grant(waiters []*Member) (holder *Member, retryAt time.Time) {
	startAt := latestTime(p.freeAt, p.limits.NoStartBefore)
	if p.formerHolder != "" {
		startAt = latestTime(startAt, p.leftAt.Add(removedHolderGrace))
	}
	if p.limits.NoStart || p.ev.now.Before(startAt) {
		return nil, startAt
	}
	// Reasons other than waiting work, such as a schedule or a changed template, start a member only in a free
	// group. They last long, so members would otherwise displace each other although nobody calls them.
	if len(waiters) > 0 {
		holder = waiters[0]
	} else if i := slices.IndexFunc(p.members, p.wantsToStart); i >= 0 {
		holder = p.members[i]
	} else {
		return nil, time.Time{}
	}
	p.turn = turn{holder: holder.Name}
	delete(p.waitingSince, holder.Name) // if the start fails, the others go first
	return holder, time.Time{}
}

// updateYield decides whether the holder must stop for the waiters, and returns when time alone may change that.
func (p *groupPass) updateYield(holder *Member, waiters []*Member) (reevaluateAt time.Time) {
	if len(waiters) == 0 || !holder.canStop() {
		p.turn.handover = handover{}
		return time.Time{}
	}
	if p.turn.isYielding() || p.limits.NoStop || holder.StartUnconfirmed {
		return time.Time{}
	}
	var deadline time.Time
	for _, m := range waiters {
		deadline = earliest(deadline, p.waitingSince[m.Name].Add(m.Spec.Group.MaxWait))
	}
	now, hasWork := p.ev.now, p.hasWork(holder)
	switch {
	case holder.AwaitsDeployment:
		reevaluateAt = now
	case !p.turn.readyAt.IsZero():
		reevaluateAt = p.turn.readyAt.Add(holder.Spec.Group.MinStay)
		if slices.ContainsFunc(p.usersOf(holder), func(f *Function) bool { return f.NeededByJob }) {
			reevaluateAt = latestTime(reevaluateAt, p.turn.readyAt.Add(jobStartTime))
		}
		if hasWork {
			reevaluateAt = latestTime(reevaluateAt, deadline)
		}
	case holder.FailsToStart || holder.isStartOverdue(now) || !hasWork:
		reevaluateAt = deadline
	default: // stopping a start that is slower than MaxWait would keep the member from ever serving
		return holder.UnreadySince.Add(holder.effectiveStartTimeout())
	}
	if !now.Before(reevaluateAt) {
		p.turn.phase = awaitingIdle
	}
	return reevaluateAt
}

// usersOf returns the member and the functions that depend on it. Their calls are the member's work.
func (p *groupPass) usersOf(m *Member) []*Function {
	return append([]*Function{m.Function}, p.dependents[m.Name]...)
}

// hasWaitingWork reports whether work waits for the member to run. Only wake requests after wokenAfter count.
func (p *groupPass) hasWaitingWork(m *Member, wokenAfter time.Time) bool {
	return slices.ContainsFunc(p.usersOf(m), func(f *Function) bool { return p.ev.hasWaitingWork(f, wokenAfter) })
}

// hasWork reports whether the holder has waiting or running work.
func (p *groupPass) hasWork(holder *Member) bool {
	return p.hasWaitingWork(holder, p.turn.readyAt) || slices.ContainsFunc(p.usersOf(holder), hasRunningWork)
}

// hasRunningWork reports whether f has requests or commands in progress, or standing connections that are not silent.
func hasRunningWork(f *Function) bool {
	return f.RunningRequests() > 0 || f.OpenCalls.Standing > f.OpenCalls.Silent || f.BusyReason != ""
}

// RunningRequests returns the number of requests and async attempts in progress.
func (f *Function) RunningRequests() int {
	attempts := max(f.OpenCalls.AsyncAndEventCalls, int(f.AsyncCalls.Running)) // both the edges and the queue count them
	return max(f.OpenCalls.InFlight-f.OpenCalls.Standing, 0) + attempts + int(f.AsyncCalls.OwedCallbacks())
}

// HasUnansweredRequests reports whether one of the RunningRequests has not begun to stream its response.
func (f *Function) HasUnansweredRequests() bool {
	return f.RunningRequests() > max(f.OpenCalls.Streams-f.OpenCalls.Standing, 0)
}

// hasWaitingWork reports whether calls, a trigger, an operator or a wake request after wokenAfter ask f to run.
func (ev *Evaluator) hasWaitingWork(f *Function, wokenAfter time.Time) bool {
	_, triggerReplicas := f.HighestTriggerDemand()
	pinnedReplicas, _ := f.activeOverride(ev.now)
	async := f.AsyncCalls
	return f.OpenCalls.WaitingForReplica > 0 || async.Queued > 0 || triggerReplicas > 0 || pinnedReplicas > 0 ||
		(async.Delayed > 0 && !async.NextAttemptAt.IsZero() && !ev.now.Before(async.NextAttemptAt)) ||
		(f.LastWakeRequestAt.After(wokenAfter) && ev.now.Before(f.LastWakeRequestAt.Add(WakeTTL)))
}
