package drain

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// requests returns how many of the open calls are requests or async attempts.
func (r Report) requests() int { return max(r.OpenCalls-r.Connections, 0) }

func (in Input) awaitsCallbacks(victim Victim) bool {
	return in.AwaitsCallbacks || findReplica(in.Replicas, victim).AwaitsCallbacks
}

// totalWork adds up the counts that the live edges report for a victim.
func totalWork(victim Victim, in Input) (total Report) {
	for _, edge := range in.LiveEdges {
		report := in.EdgeReport(edge, victim)
		total.OpenCalls += report.OpenCalls
		total.Connections += report.Connections
		total.ClosedSilent += report.ClosedSilent
	}
	return total
}

// isAcknowledged reports whether the edge that sent the report has stopped routing to the victims.
func (d *Drain) isAcknowledged(report Report) bool {
	return report.HasReported && !report.Version.Before(d.PublishedVersion)
}

// isOverdue reports whether a limit has passed for a victim. If not, it asks for another step at that time.
func (d *Drain) isOverdue(victim Victim, limit Limit, in Input) bool {
	startedAt := cmp.Or(in.LimitsStartAt, d.ChosenAt[victim])
	return limit.IsSet() && d.hasPassed(startedAt.Add(limit.Timeout), in.Now)
}

// hasPassed reports whether a deadline has passed. If not, it asks for another step at that time.
func (d *Drain) hasPassed(deadline, now time.Time) bool {
	if !now.Before(deadline) {
		return true
	}
	if d.NextStepAt.IsZero() || deadline.Before(d.NextStepAt) {
		d.NextStepAt = deadline
	}
	return false
}

// blockingWork describes the first thing that keeps a victim from stopping and is within its limit: callbacks, an
// edge that has not acknowledged the drain, or the calls at an edge. It returns "" if there is none.
func (d *Drain) blockingWork(victim Victim, in Input) string {
	awaitsRequests := !d.isOverdue(victim, in.Limits.Requests, in)
	awaitsConnections := !d.isOverdue(victim, in.Limits.Connections, in)
	// Even a forced stop needs the edges' reports, in order to close connections first and to say what it cuts.
	awaitsEdges := awaitsConnections || !d.hasPassed(d.nestedEndedAt[victim].Add(closeTimeout), in.Now) ||
		(!in.LimitsStartAt.IsZero() && !d.hasPassed(d.ChosenAt[victim].Add(closeTimeout), in.Now))
	if in.awaitsCallbacks(victim) && awaitsRequests {
		return "the callbacks of async calls" + in.Limits.Requests.describeWait()
	}
	for _, edge := range in.LiveEdges {
		switch report := in.EdgeReport(edge, victim); {
		case awaitsEdges && !d.isAcknowledged(report):
			return fmt.Sprintf("%s to stop routing to %s", edge, victim.Name)
		case awaitsRequests && report.requests() > 0:
			return describeOpenCalls(report, victim, edge) + in.Limits.Requests.describeWait()
		case awaitsConnections && report.Connections > 0:
			return describeOpenCalls(report, victim, edge) + in.Limits.Connections.describeWait()
		case min(report.Admitted, report.requests()) > 0 && d.awaitsAdmitted(victim, in):
			return describeOpenCalls(report, victim, edge) + in.Limits.Requests.describeWait()
		}
	}
	if d.KeepsSessions[victim] || d.takesNested(victim) { // a report has changed during this step
		return "the last requests on " + victim.Name
	}
	return ""
}

// describeOpenCalls begins with "N open on", by which the command line of earlier releases recognizes the text.
func describeOpenCalls(report Report, victim Victim, edge string) string {
	var kinds []string
	if report.requests() > 0 {
		kinds = append(kinds, countOf(report.requests(), "request"))
	}
	if report.Connections > 0 {
		kinds = append(kinds, countOf(report.Connections, "standing connection"))
	}
	return fmt.Sprintf("%d open on %s at %s (%s)", report.OpenCalls, victim.Name, edge, strings.Join(kinds, ", "))
}

// describeWait returns the limit as a clause to append to what is awaited, or "" if there is none.
func (l Limit) describeWait() string {
	if !l.IsSet() {
		return ""
	}
	return fmt.Sprintf(", for up to %s (%s)", typed.FormatDuration(l.Timeout), l.Setting)
}

func countOf(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
