package drain

import (
	"cmp"
	"slices"
	"time"
)

// lastAdmissionMargin is how long before the drain's limit a victim stops taking its sessions' requests, so that the
// edges learn of that, and short requests end, before it is stopped. A short limit gives up a quarter instead.
const lastAdmissionMargin = 5 * time.Second

// updateSessions decides which victims still take the requests of their sessions. That must be decided here, because
// a session's work may be open on one edge while its next request reaches another. When a victim stops taking them,
// the drain is published again, so that only later reports can show it idle.
func (d *Drain) updateSessions(previous *Drain, in Input) {
	haveEnded := false
	for _, victim := range d.Victims {
		wasKept := previous.KeepsSessions[victim]
		switch {
		case !wasKept && slices.Contains(previous.Victims, victim):
			d.lastAdmissionAt[victim] = previous.lastAdmissionAt[victim]
		case d.mayKeepSessions(victim, in):
			d.KeepsSessions[victim] = true
		case wasKept:
			d.lastAdmissionAt[victim] = in.Now
			haveEnded = true
		}
	}
	if haveEnded {
		d.PublishedVersion = Version{}
	}
}

// mayKeepSessions reports whether the drain still waits for work on the victim that was not admitted for a session.
// If no replica remains, new calls must wait for the stop, or cancel it.
func (d *Drain) mayKeepSessions(victim Victim, in Input) bool {
	if !in.HasSessions || in.TargetReplicas == 0 || !findReplica(in.Replicas, victim).Routable {
		return false
	}
	limit := in.Limits.Connections // never longer than that of requests
	limit.Timeout -= min(lastAdmissionMargin, limit.Timeout/4)
	if d.isOverdue(victim, limit, in) {
		return false
	}
	if d.PublishedVersion == (Version{}) || in.awaitsCallbacks(victim) {
		return true
	}
	return slices.ContainsFunc(in.LiveEdges, func(edge string) bool {
		report := in.EdgeReport(edge, victim)
		return !d.isAcknowledged(report) || report.OpenCalls > report.Admitted
	})
}

// awaitsAdmitted reports whether the requests that the victim has admitted are within their own limit.
func (d *Drain) awaitsAdmitted(victim Victim, in Input) bool {
	endedAt := cmp.Or(d.lastAdmissionAt[victim], in.Now)
	return in.Limits.Admitted > 0 && !d.hasPassed(endedAt.Add(in.Limits.Admitted), in.Now)
}
