package drain

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// requests returns how many of the open calls are requests or async attempts.
func (r Report) requests() int { return max(r.OpenCalls-r.Connections, 0) }

// totalWork adds up the counts that the live edges report for a victim.
func totalWork(victim Victim, in Input) (total Report) {
	for _, edge := range in.LiveEdges {
		report := in.EdgeReport(edge, victim)
		total.OpenCalls += report.OpenCalls
		total.Connections += report.Connections
		total.Admitted += report.Admitted
		total.Served += report.Served
		total.Expired += report.Expired
		total.Events += report.Events
		total.ServedEvents += report.ServedEvents
		total.ClosedSilent += report.ClosedSilent
		total.HasTakenEvent = total.HasTakenEvent || report.HasTakenEvent
	}
	return total
}

// isAcknowledged reports whether the edge that sent the report has stopped routing to the victims.
func (d *Drain) isAcknowledged(report Report) bool {
	return d.isPublished() && report.HasReported && !report.Version.Before(d.PublishedVersion)
}

// isOverdue reports whether a limit has passed for a victim. If not, it asks for another step at that time.
func (d *Drain) isOverdue(v *victimState, limit Limit, in Input) bool {
	startedAt := cmp.Or(in.LimitsStartAt, v.chosenAt)
	return limit.IsSet() && d.watchDeadline(startedAt.Add(limit.Timeout), in.Now)
}

// isOverdueIfServed is isOverdue for the calls that a victim has served. Their time starts with its last hold, unless
// the user has set a limit for the whole drain.
func (d *Drain) isOverdueIfServed(v *victimState, limit Limit, in Input) bool {
	return d.isOverdue(v, limit, in) && (in.Limits.IsFixed() || d.watchDeadline(d.lastHoldAt.Add(limit.Timeout), in.Now))
}

// hasAwaitedRequests reports whether an edge has requests within their limit, other than those that were admitted for
// a session or as nested calls.
func (d *Drain) hasAwaitedRequests(v *victimState, report Report, in Input) bool {
	return (report.requests() > report.Admitted && !d.isOverdue(v, in.Limits.Requests, in)) ||
		(report.Served > 0 && !d.isOverdueIfServed(v, in.Limits.Requests, in))
}

// hasAwaitedAdmitted is hasAwaitedRequests for the admitted ones.
func (d *Drain) hasAwaitedAdmitted(v *victimState, report Report, in Input) bool {
	if min(report.Admitted, report.requests()) == 0 {
		return false
	}
	return !d.isOverdue(v, in.Limits.Requests, in) ||
		!d.watchDeadline(cmp.Or(v.lastAdmissionAt, in.Now).Add(in.Limits.Admitted), in.Now)
}

// hasAwaitedConnections reports whether an edge has standing connections within their limit.
func (d *Drain) hasAwaitedConnections(v *victimState, report Report, in Input) bool {
	return (report.Connections > report.Expired && !d.isOverdue(v, in.Limits.Connections, in)) ||
		(report.ServedConnections > 0 && !d.isOverdueIfServed(v, in.Limits.Connections, in))
}

// watchDeadline asks for another step at a deadline, unless it has passed. Rules read their deadlines through it, so
// that a step follows whenever time alone would change their result.
func (d *Drain) watchDeadline(deadline, now time.Time) (hasPassed bool) {
	if !now.Before(deadline) {
		return true
	}
	if d.NextStepAt.IsZero() || deadline.Before(d.NextStepAt) {
		d.NextStepAt = deadline
	}
	return false
}

// blockingWork describes the first thing that keeps a victim from stopping and is within its limit: callbacks, an
// edge that has not acknowledged the drain, or the calls at an edge. The text is empty if there is none.
func (d *Drain) blockingWork(v *victimState, in Input) (text string, isOpenCalls bool) {
	// Even a forced stop needs the edges' reports, in order to close connections first and to say what it cuts.
	awaitsEdges := !d.isOverdueIfServed(v, in.Limits.Connections, in) ||
		!d.watchDeadline(v.withdrawnAt.Add(closeTimeout), in.Now) ||
		(!in.LimitsStartAt.IsZero() && !d.watchDeadline(v.chosenAt.Add(closeTimeout), in.Now))
	if !d.isOverdue(v, in.Limits.Requests, in) && v.AwaitsCallbacks {
		return "the callbacks of async calls" + in.Limits.Requests.describeWait(), false
	}
	for _, edge := range in.LiveEdges {
		report := in.EdgeReport(edge, v.Victim)
		if d.isServing { // it does not wait for these yet, and their count changes all the time
			report.OpenCalls -= report.Served
			report.Served = 0
		}
		switch {
		case awaitsEdges && !d.isAcknowledged(report):
			return fmt.Sprintf("%s to stop routing to %s", edge, v.Name), false
		case d.hasAwaitedRequests(v, report, in) || d.hasAwaitedAdmitted(v, report, in):
			return describeOpenCalls(report, v.Victim, edge) + in.Limits.Requests.describeWait(), true
		case d.hasAwaitedConnections(v, report, in):
			return describeOpenCalls(report, v.Victim, edge) + in.Limits.Connections.describeWait(), true
		}
	}
	if in.AwaitsDependents {
		return "the calls of the functions that depend on it", false
	}
	if v.KeepsSessions || v.takesNested() { // a report has changed during this step
		return "the last requests on " + v.Name, false
	}
	return "", false
}

// describeOpenCalls says how many calls an edge has open on a victim, and of which kinds.
func describeOpenCalls(report Report, victim Victim, edge string) string {
	var kinds []string
	if report.requests() > 0 {
		kinds = append(kinds, userinput.FormatCount(report.requests(), "request"))
	}
	if report.Connections > 0 {
		kinds = append(kinds, userinput.FormatCount(report.Connections, "standing connection"))
	}
	return fmt.Sprintf("%d open on %s at %s (%s)", report.OpenCalls, victim.Name, edge, strings.Join(kinds, ", "))
}

// describeWait returns the limit as a clause to append to what is awaited, or "" if there is none.
func (l Limit) describeWait() string {
	if !l.IsSet() {
		return ""
	}
	return fmt.Sprintf(", for up to %s (%s)", userinput.FormatDuration(l.Timeout), l.Setting)
}
