package drain

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// updateNested decides which victims take nested calls: those that a request in progress makes to its own function,
// directly or through others. When a victim stops taking them, the drain is published again, as for sessions.
func (d *Drain) updateNested(previous *Drain, in Input) {
	haveEnded := false
	for _, victim := range d.Victims {
		before := previous.NestedCalls[victim]
		if !slices.Contains(previous.Victims, victim) {
			before = wire.NestedCalls_NESTED_CALLS_FROM_ALL // its work is not known yet
		}
		d.nestedEndedAt[victim] = previous.nestedEndedAt[victim]
		if callers := d.nestedCallsFor(victim, before, in); callers != wire.NestedCalls_NESTED_CALLS_UNSPECIFIED {
			d.NestedCalls[victim] = callers
			d.ReleasesHeldCalls = d.ReleasesHeldCalls || d.mayReleaseHeldCalls(victim, in)
		} else if previous.takesNested(victim) {
			d.nestedEndedAt[victim] = in.Now
			haveEnded = true
		}
		if previous.NestedCalls[victim] == wire.NestedCalls_NESTED_CALLS_FROM_ALL || previous.ReleasesHeldCalls {
			d.lastAdmissionAt[victim] = in.Now
		}
	}
	if haveEnded {
		d.PublishedVersion = Version{}
	}
}

// nestedCallsFor returns whose calls a victim takes. Another function may be calling for new requests of its own, which
// would never end, so it is admitted only while requests from before the drain are open.
func (d *Drain) nestedCallsFor(victim Victim, before wire.NestedCalls, in Input) (callers wire.NestedCalls) {
	if !in.Limits.AdmitsNested || !findReplica(in.Replicas, victim).Routable || slices.Contains(d.stopped, victim) ||
		d.isOverdue(victim, in.Limits.Requests, in) {
		return wire.NestedCalls_NESTED_CALLS_UNSPECIFIED
	}
	if in.awaitsCallbacks(victim) {
		return wire.NestedCalls_NESTED_CALLS_FROM_ALL
	}
	for _, edge := range in.LiveEdges {
		switch report := in.EdgeReport(edge, victim); {
		case d.PublishedVersion == (Version{}) || !d.isAcknowledged(report):
			if !d.isOverdue(victim, in.Limits.Connections, in) {
				callers = max(callers, before)
			}
		case report.requests() > report.Admitted:
			callers = wire.NestedCalls_NESTED_CALLS_FROM_ALL
		case report.requests() > 0:
			callers = max(callers, wire.NestedCalls_NESTED_CALLS_FROM_DRAINING)
		}
	}
	return callers
}

// mayReleaseHeldCalls reports whether a request may be waiting for a call that is not recognized as nested. Most such
// calls are new ones, which are better off waiting than being cut, so they must have half of a fixed limit left.
func (d *Drain) mayReleaseHeldCalls(victim Victim, in Input) bool {
	limit := in.Limits.Requests
	if in.Limits.Admitted == 0 {
		limit.Timeout /= 2
	}
	return in.HasUnansweredRequests && !d.isOverdue(victim, limit, in)
}

func (d *Drain) takesNested(victim Victim) bool {
	return d.NestedCalls[victim] != wire.NestedCalls_NESTED_CALLS_UNSPECIFIED
}
