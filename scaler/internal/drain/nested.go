package drain

import "github.com/slimfaas/slimfaas/shared/wire"

// Nested calls are those that a request in progress makes to its own function, directly or through others. This file
// decides whose calls a replica takes for that purpose while other calls are held back.
const (
	fromNobody   = wire.NestedCalls_NESTED_CALLS_UNSPECIFIED
	fromDraining = wire.NestedCalls_NESTED_CALLS_FROM_DRAINING
	fromAll      = wire.NestedCalls_NESTED_CALLS_FROM_ALL
)

// nestedCallers is the rule. Another function may be calling for new requests of its own, which would never end, so it
// is admitted only while work from before the hold is open.
func nestedCallers(hasEarlierWork bool) wire.NestedCalls {
	if hasEarlierWork {
		return fromAll
	}
	return fromDraining
}

func (o Orders) takesNested() bool { return o.NestedCalls != fromNobody }

// Hold says what holds back the calls to a replica, other than a Drain, and which work is open.
type Hold struct {
	IsReady bool // the replica is ready, and has not been asked to stop
	ByAgent bool // it was ready, and its agent drains it
	ByPause bool // a pause refuses calls before its drain begins
	ByGroup bool // a dependency hands over its exclusive group
	Serves  bool // ByGroup holds back no call for now, because a long request delays that handover
	// HasEarlierWork is true if the function has work other than nested calls, and GroupHasEarlierWork if any function
	// that ByGroup holds with it has.
	HasEarlierWork, GroupHasEarlierWork bool
	HasUnansweredRequests               bool // as in Input
}

// OrdersFor returns what the edges must be told about a replica, which need not be a victim. d may be nil.
func (d *Drain) OrdersFor(replica Victim, hold Hold) Orders {
	isVictim := d != nil && d.states[replica] != nil
	switch {
	case hold.ByAgent:
		return Orders{NestedCalls: nestedCallers(hold.HasEarlierWork)}
	case isVictim && hold.IsReady:
		return d.states[replica].Orders
	case isVictim:
		return Orders{KeepsSessions: d.states[replica].KeepsSessions, Closure: d.states[replica].Closure}
	case hold.IsReady && (hold.ByPause || hold.ByGroup):
		return Orders{
			// At the start of a pause, the edges may not have reported the latest requests yet.
			NestedCalls:       nestedCallers(hold.ByPause || hold.GroupHasEarlierWork),
			ReleasesHeldCalls: hold.ByGroup && hold.HasUnansweredRequests && !hold.Serves,
			Serves:            hold.Serves,
		}
	}
	return Orders{}
}

// nestedCallsFor returns whose calls a victim takes next.
func (d *Drain) nestedCallsFor(v *victimState, in Input) (callers wire.NestedCalls) {
	if !in.Limits.AdmitsNested || !v.Routable || v.isStopped || d.isOverdueIfServed(v, in.Limits.Requests, in) {
		return fromNobody
	}
	if in.AwaitsDependents || (v.AwaitsCallbacks && !d.isOverdue(v, in.Limits.Requests, in)) || v.hasLastEvents(in) {
		return fromAll
	}
	whileUnknown := v.NestedCalls
	if v.isNew || v.Serves {
		whileUnknown = fromAll
	}
	for _, edge := range in.LiveEdges {
		report := in.EdgeReport(edge, v.Victim)
		hasEarlierWork := d.hasAwaitedRequests(v, report, in)
		switch {
		case !d.isAcknowledged(report):
			if hasEarlierWork || !d.isOverdueIfServed(v, in.Limits.Connections, in) {
				callers = max(callers, whileUnknown)
			}
		case hasEarlierWork || d.hasAwaitedAdmitted(v, report, in):
			callers = max(callers, nestedCallers(hasEarlierWork))
		}
	}
	return callers
}

// mayReleaseHeldCalls reports whether a request may be waiting for a call that is not recognized as nested, or the last
// hold is about to fail its calls. Most held calls are new ones, which are better off waiting than being
// cut, so they must have half of a fixed limit left. The edges release them in batches; see replica.releasePace.
func (d *Drain) mayReleaseHeldCalls(v *victimState, in Input) bool {
	limit := in.Limits.Requests
	if in.Limits.IsFixed() {
		limit.Timeout /= 2
	}
	holdsTooLong := !d.lastHoldAt.IsZero() && d.watchDeadline(d.lastHoldAt.Add(in.CallTimeout*3/4), in.Now)
	return (in.HasUnansweredRequests || v.hasLastEvents(in) || holdsTooLong) && !d.isOverdueIfServed(v, limit, in)
}
