package dispatch

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReportBytes limits the encoded size of the function entries in one part of a demand report, which tells
// the scalers how many unfinished calls each function has. Each part is one message on the NATS bus, and 4
// KiB of the message are left for the report's other fields.
const maxReportBytes = wire.MaxBusMessage - 4<<10

// updateCounts updates a queue's call counts for a call's state transition. A count that reaches or leaves
// zero makes the next demand report urgent.
func (a *assigner) updateCounts(q *functionQueue, c fsm.Change) {
	oldCounts := q.counts
	if counter := q.counts.counterFor(c.PreviousState, c.WasBlocked); counter != nil && *counter > 0 {
		*counter--
	}
	if counter := q.counts.counterFor(c.Call.State, c.Call.IsBlocked); counter != nil {
		*counter++
	}
	q.countsChanged = true
	if oldCounts.whichAreZero() != q.counts.whichAreZero() {
		a.demandReportUrgent = true
	}
}

// whichAreZero reports which of the three counts that a scaler acts on are zero: queued calls, calls in
// progress, and delayed calls.
func (c callCounts) whichAreZero() [3]bool {
	return [3]bool{c.queued == 0, c.running+c.awaitingCallback == 0, c.delayed == 0}
}

// takeDemand returns the demand of the functions that have changed since the last report, sorted by name, and
// marks them as reported. If includeUnchanged is true, it also includes every other function that has calls.
func (a *assigner) takeDemand(includeUnchanged bool, now time.Time) []*wire.FunctionDemand {
	var demands []*wire.FunctionDemand
	for name, q := range a.queues {
		if !q.countsChanged && (!includeUnchanged || q.counts == callCounts{}) {
			continue
		}
		q.countsChanged = false
		demands = append(demands, q.currentDemand(now))
		// Forget the queue of a deleted function once it is empty and its zero counts have been reported.
		if q.isObsolete() {
			delete(a.queues, name)
			a.lastAttemptAt[name] = q.rate.lastAt
		}
	}
	a.demandReportUrgent = false
	slices.SortFunc(demands, func(a, b *wire.FunctionDemand) int {
		return strings.Compare(a.GetFunction(), b.GetFunction())
	})
	return demands
}

// demandSnapshot returns the demand of all functions that have calls, without marking anything as reported.
func (a *assigner) demandSnapshot(now time.Time) []*wire.FunctionDemand {
	var demands []*wire.FunctionDemand
	for _, q := range a.queues {
		if q.counts != (callCounts{}) {
			demand := q.currentDemand(now)
			demand.Stall = a.describeStall(q, now)
			demand.FailingWebhooks = uint64(len(q.failingWebhooks))
			demands = append(demands, demand)
		}
	}
	slices.SortFunc(demands, func(a, b *wire.FunctionDemand) int {
		return strings.Compare(a.GetFunction(), b.GetFunction())
	})
	return demands
}

// currentDemand returns the queue's call counts for a demand report. Two of the fields have similar names:
// Awaiting counts the calls that await the function's callback, and Waiting counts the delayed calls, which
// are scheduled for later or back off before a retry, and those that wait for their ordering key or the rate limit.
func (q *functionQueue) currentDemand(now time.Time) *wire.FunctionDemand {
	d := &wire.FunctionDemand{
		Function: q.Name,
		Queued:   q.counts.queued,
		Running:  q.counts.running,
		Awaiting: q.counts.awaitingCallback,
		Waiting:  q.counts.delayed + q.counts.blocked,
		Blocked:  q.counts.blocked,
	}
	d.WorkingReplicas, d.Abandoned = q.workingReplicas()
	if dueAtMs, ok := q.nextDueTime(); ok {
		d.HasNextTry = true
		d.NextTryInMs = uint64(max(0, dueAtMs-now.UnixMilli()))
	}
	q.applyRateLimit(d, now)
	// Responses in which the function says that it is busy lower its concurrency limit. Report the lowered
	// limit, if any.
	q.endIdleThrottles(now)
	q.addThrottleInfo(d, now)
	q.sampleStall(now)
	return d
}

// splitReport splits demands into reports that each fit in a bus message. A full report covers all functions
// that have calls, and yields one empty part if there are none.
func splitReport(demands []*wire.FunctionDemand, isFullReport bool) []*wire.DemandReport {
	var reports []*wire.DemandReport
	for len(demands) > 0 || (isFullReport && len(reports) == 0) {
		size, count := 0, 0
		for count < len(demands) {
			// The 4 bytes allow for the element's protobuf tag and length prefix.
			size += proto.Size(demands[count]) + 4
			if count > 0 && size > maxReportBytes {
				break
			}
			count++
		}
		reports = append(reports, &wire.DemandReport{Full: isFullReport, Functions: demands[:count:count]})
		demands = demands[count:]
	}
	if isFullReport {
		for i, r := range reports {
			r.Part, r.Parts = uint32(i), uint32(len(reports))
		}
	}
	return reports
}
