package drain

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// firstHold is how long a restart holds calls back in the hope that the requests in progress are short.
	firstHold = 3 * time.Second
	// lastAdmissionMargin is how long before the drain's limit a victim gives up its sessions, so that the edges learn
	// of that, and short requests end, before it is stopped. A short limit gives up a quarter instead.
	lastAdmissionMargin = 5 * time.Second
)

// Orders tell the edges which calls a replica still takes, and which of its connections to close. The scaler decides
// that, because work may be open on one edge while a call that belongs to it reaches another.
type Orders struct {
	Serves        bool // it takes calls like a ready replica
	KeepsSessions bool // it takes the requests of its sessions
	TakesEvents   bool // it gets events, which neither delay its drain nor keep its function awake
	NestedCalls   wire.NestedCalls
	// ReleasesHeldCalls is true if, besides nested calls, it takes the calls that have waited for a while.
	ReleasesHeldCalls bool
	Closure           wire.Closure
}

// updateAdmission decides which calls each victim takes. When one stops taking some, the drain is published again, so
// that only later reports can show it idle.
func (d *Drain) updateAdmission(in Input) {
	d.updateServing(in)
	mustPublish := false
	for _, v := range d.states {
		before := v.Orders
		v.KeepsSessions = (v.isNew || before.KeepsSessions) && d.mayKeepSessions(v, in)
		v.updateEvents(in)
		v.NestedCalls = d.nestedCallsFor(v, in)
		v.ReleasesHeldCalls = v.takesNested() && d.mayReleaseHeldCalls(v, in)
		v.Serves = d.isServing && v.IsReady
		if before.KeepsSessions || before.NestedCalls == fromAll || before.ReleasesHeldCalls {
			v.lastAdmissionAt = in.Now
		}
		if (before.Serves && !v.Serves) || (before.takesNested() && !v.takesNested() && !d.isServing) {
			v.withdrawnAt = in.Now
			mustPublish = true
		}
		mustPublish = mustPublish || (before.KeepsSessions && !v.KeepsSessions)
	}
	if mustPublish {
		d.PublishedVersion = Version{}
	}
}

// updateServing moves a restart of all replicas, or a group switch, through its phases. If requests outlast the first
// hold, the victims serve everybody until those requests have ended or reached their limit. Then the last hold begins.
func (d *Drain) updateServing(in Input) {
	limit := servingLimit(in)
	isInLastStep := d.IsClosing() || d.anyVictim(func(v *victimState) bool { return v.isFinal })
	mayServe := in.Limits.Serves && d.lastHoldAt.IsZero() && !isInLastStep
	d.AwaitsEarlierRequests = mayServe && d.anyVictim(func(v *victimState) bool {
		work := totalWork(v.Victim, in)
		if !d.isServing {
			work.Served = 0 // those of a previous leader's drain
		}
		earlierRequests := work.requests() - work.Served
		if in.Limits.ServesLate {
			earlierRequests -= work.Admitted
		}
		return (v.AwaitsCallbacks || earlierRequests > 0) && !v.isStopped && !d.isOverdue(v, limit, in)
	})
	servesDependents := mayServe && in.AwaitsDependents && d.anyVictim(func(v *victimState) bool {
		return !in.Limits.IsFixed() || !d.isOverdue(v, limit, in)
	})
	mayServe = d.AwaitsEarlierRequests || servesDependents
	if d.isServing && !mayServe {
		d.lastHoldAt = in.Now
		d.PublishedVersion = Version{}
	}
	hold := in.CallTimeout / 2
	if !in.Limits.ServesLate {
		hold = min(hold, firstHold)
	}
	d.isServing = mayServe && (d.isServing || servesDependents || d.watchDeadline(d.StartedAt.Add(hold), in.Now))
}

// servingLimit returns how long victims may serve.
func servingLimit(in Input) Limit {
	limit := in.Limits.Requests
	if in.Limits.IsFixed() { // the limit would cut a served call, while a held one has time left for the new replica
		limit.Timeout = max(limit.Timeout-in.CallTimeout/2, 0)
	}
	return limit
}

// mayKeepSessions reports whether the drain still waits for work on the victim that was not admitted for a session.
// If no replica remains, new calls must wait for the stop, or cancel it.
func (d *Drain) mayKeepSessions(v *victimState, in Input) bool {
	limit := in.Limits.Connections // never longer than that of requests
	limit.Timeout -= min(lastAdmissionMargin, limit.Timeout/4)
	if !in.HasSessions || in.TargetReplicas == 0 || !v.Routable || d.isOverdue(v, limit, in) {
		return false
	}
	return !d.isPublished() || v.AwaitsCallbacks || slices.ContainsFunc(in.LiveEdges, func(edge string) bool {
		report := in.EdgeReport(edge, v.Victim)
		return !d.isAcknowledged(report) || report.OpenCalls > report.Admitted
	})
}
