package decide

import (
	"cmp"
	"slices"
	"time"
)

// handoverPhase is how far a holder has got in giving up its group.
type handoverPhase int

const (
	// notYielding means that the holder's turn goes on.
	notYielding handoverPhase = iota
	// awaitingIdle means that the turn is over, but an idle check of the holder or of a dependent has not passed,
	// or a job run needs one of them. Both still take calls.
	awaitingIdle
	// drainingDependents means that new calls to the dependents wait. The holder still takes calls, because the
	// dependents may need it to finish theirs.
	drainingDependents
	// stoppingHolder means that the holder is drained and stopped.
	stoppingHolder
)

// handover is the state of the end of a turn.
type handover struct {
	phase handoverPhase
	// drainsWhileBusy is true if the drains go ahead although an idle check reports work.
	drainsWhileBusy bool
	resumedAt       time.Time // when a drain last showed that there is work besides the calls
	drainStartedAt  time.Time // when drainingDependents began
	drainedAt       time.Time // when the dependents' calls ended or timed out, or zero
	awaited         string    // the function whose calls or idle check the handover waits for, or empty
	awaitedJob      string    // the job whose run the handover waits for, or empty
	// servedIn is the last phase in which the dependents began to serve again, or notYielding. lastHoldAt is when that
	// ended, or zero.
	servedIn   handoverPhase
	lastHoldAt time.Time
}

func (h *handover) dependentsServe() bool { return h.servedIn != notYielding && h.lastHoldAt.IsZero() }

// advanceHandover moves a yielding holder through the phases, and returns when time alone may change the phase.
func (p *groupPass) advanceHandover(holder *Member, waiters []*Member) (reevaluateAt time.Time) {
	h, dependents := &p.turn.handover, p.dependents[holder.Name]
	switch {
	case !holder.isWanted():
		h.phase = stoppingHolder
		h.awaited = ""
		h.awaitedJob = ""
		h.servedIn = notYielding
		return time.Time{}
	case holder.ScaleInFlight && h.phase == stoppingHolder: // it is too late to go back
		return time.Time{}
	}
	h.awaitedJob = p.findRunningJob(holder)
	if h.awaitedJob != "" {
		*h = handover{phase: awaitingIdle, awaitedJob: h.awaitedJob, resumedAt: h.resumedAt}
		return time.Time{}
	}
	_, isDependentBusy := p.findUnpassedCheck(dependents, h.drainedAt)
	if holder.IsBusyAfterDrain || (!h.drainedAt.IsZero() && isDependentBusy) {
		*h = handover{phase: awaitingIdle, resumedAt: p.ev.now}
	}
	reevaluateAt = p.updateBusyDrain(holder, waiters)
	h.awaited, _ = p.findUnpassedCheck(p.usersOf(holder), time.Time{})
	if h.awaited != "" && !h.drainsWhileBusy {
		h.phase = awaitingIdle
		h.drainedAt = time.Time{}
		h.servedIn = notYielding
		return reevaluateAt
	}
	if h.phase == awaitingIdle {
		h.phase = drainingDependents
		h.drainStartedAt = p.ev.now
	}
	if longRequest := p.findLongRequest(holder); p.updateServing(dependents, longRequest != "") {
		h.awaited = longRequest
		h.drainedAt = time.Time{}
		return time.Time{}
	}
	wasStopping := h.phase == stoppingHolder
	h.phase = max(drainingDependents, h.servedIn) // a new drain of the holder would give its long request a new limit
	for _, f := range dependents {
		if isAwaited, deadline := p.awaitsDependent(f, wasStopping); isAwaited {
			h.awaited = f.Name
			h.drainedAt = time.Time{}
			return deadline
		}
	}
	h.drainedAt = cmp.Or(h.drainedAt, p.ev.now)
	h.awaited, _ = p.findUnpassedCheck(dependents, h.drainedAt) // their last calls may have started work
	if h.awaited == "" {
		h.phase = stoppingHolder
	}
	return time.Time{}
}

// awaitsDependent reports whether f has work within its limit. deadline is zero if there is no limit.
func (p *groupPass) awaitsDependent(f *Function, wasStopping bool) (isAwaited bool, deadline time.Time) {
	h := &p.turn.handover
	if wasStopping && !HasEarlierWork(f) {
		return false, time.Time{} // the holder's last requests are calling it, and must not cancel the holder's drain
	}
	timeout := p.limits.ConnectionTimeout
	if f.RunningRequests() > 0 {
		timeout = p.limits.DrainTimeout
	}
	if timeout == 0 {
		return hasRunningWork(f), time.Time{}
	}
	deadline = h.drainStartedAt.Add(timeout)
	if f.OpenCalls.ServedRequests > 0 {
		if p.limits.IsFixed {
			timeout = min(timeout, f.CallTimeout/2)
		}
		deadline = latestTime(deadline, h.lastHoldAt.Add(timeout))
	}
	return hasRunningWork(f) && p.ev.now.Before(deadline), deadline
}

// findLongRequest returns a function with a request from before the handover that delays the current phase, or "".
func (p *groupPass) findLongRequest(holder *Member) (name string) {
	if p.turn.phase == stoppingHolder {
		if holder.AwaitsEarlierRequests {
			return holder.Name
		}
		return ""
	}
	for _, f := range p.dependents[holder.Name] {
		serveUntil := p.turn.drainStartedAt.Add(p.limits.DrainTimeout)
		if p.limits.IsFixed { // the calls that are served last need time too
			serveUntil = serveUntil.Add(-f.CallTimeout / 2)
		}
		hasRequest := f.OpenCalls.EarlierRequests > 0 || f.AsyncCalls.OwedCallbacks() > 0
		if hasRequest && (p.limits.DrainTimeout == 0 || p.ev.now.Before(serveUntil)) {
			name = max(name, f.Name) // the order of the dependents varies
		}
	}
	return name
}

// updateServing reports whether the dependents take new calls. They begin to once a long request has held up the calls
// of one of them for half of its timeout, and stop when that request has ended. This happens once in each phase at
// most, so that further long requests cannot keep the other members waiting forever.
func (p *groupPass) updateServing(dependents []*Function, hasLongRequest bool) bool {
	h := &p.turn.handover
	heldFor := p.ev.now.Sub(latestTime(h.drainStartedAt, h.lastHoldAt))
	isHeldTooLong := func(f *Function) bool { return f.OpenCalls.WaitingForReplica > 0 && heldFor >= f.CallTimeout/2 }
	switch {
	case h.dependentsServe() && !hasLongRequest:
		h.lastHoldAt = p.ev.now
	case h.servedIn < h.phase && hasLongRequest && slices.ContainsFunc(dependents, isHeldTooLong):
		h.servedIn = h.phase
		h.lastHoldAt = time.Time{}
	}
	return h.dependentsServe()
}

// HasEarlierWork is like hasRunningWork, but leaves out nested calls.
func HasEarlierWork(f *Function) bool {
	return f.RunningRequests()+f.OpenCalls.Standing-f.OpenCalls.Silent > f.OpenCalls.Admitted
}

// holdOfDependents returns the state of the calls to the holder's dependents.
func (p *groupPass) holdOfDependents(holder *Member) DependentsHold {
	if p.turn.phase < drainingDependents || holder.DesiredReplicas == 0 {
		return DependentsHold{}
	}
	hasEarlierWork := p.turn.phase == drainingDependents && slices.ContainsFunc(p.dependents[holder.Name], HasEarlierWork)
	return DependentsHold{
		IsActive:       true,
		HasEarlierWork: hasEarlierWork,
		Serves:         p.turn.dependentsServe(),
		HasServed:      p.turn.servedIn != notYielding,
	}
}

// findRunningJob returns a job with a run in progress that depends on the holder, directly or not, or "". A holder
// that fails to start is of no use to the run.
func (p *groupPass) findRunningJob(holder *Member) (job string) {
	if holder.ReadyReplicas == 0 && (holder.FailsToStart || holder.isStartOverdue(p.ev.now)) {
		return ""
	}
	for _, f := range p.usersOf(holder) {
		job = max(job, f.RunningJob) // the order of the dependents varies
	}
	return job
}

// findUnpassedCheck returns the name of a function with a replica that has not passed an idle check begun at or
// after since, or "". isBusy is true if such a check has a result that keeps a replica.
func (p *groupPass) findUnpassedCheck(functions []*Function, since time.Time) (name string, isBusy bool) {
	for _, f := range functions {
		for _, state := range f.IdleStates {
			switch {
			case state.Outcome == IdlePending || state.CheckedAt.Before(since):
				name = cmp.Or(name, f.Name)
			case !state.MayStop(p.ev.now, f.Spec.IdleCheck):
				return f.Name, true
			}
		}
	}
	return name, false
}

// updateBusyDrain decides whether the drains begin before the idle checks pass, and returns when time alone may
// change that. Calls alone can make a check report busy, so a holder that had calls during a maximum wait is drained
// and asked again. If it is still busy, it serves for another maximum wait.
func (p *groupPass) updateBusyDrain(holder *Member, waiters []*Member) (reevaluateAt time.Time) {
	h := &p.turn.handover
	for _, m := range waiters {
		since := latestTime(p.waitingSince[m.Name], h.resumedAt)
		deadline := since.Add(m.Spec.Group.MaxWait)
		hadCalls := func(f *Function) bool { return f.LastObservedActivityAt.After(since) }
		if p.ev.now.Before(deadline) {
			reevaluateAt = earliest(reevaluateAt, deadline)
		} else if slices.ContainsFunc(p.usersOf(holder), hadCalls) {
			h.drainsWhileBusy = true
		}
	}
	return reevaluateAt
}
