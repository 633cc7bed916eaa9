package dispatch

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReportBytes is the space for functions in one part of a demand report. The remainder of a bus message is
// ample for the other fields.
const maxReportBytes = wire.MaxBusMessage - 4<<10

// updateCounts updates a queue's call counts for a state transition.
func (a *assigner) updateCounts(q *functionQueue, c fsm.Change) {
	before := q.counts
	if n := q.counts.counterFor(c.From); n != nil && *n > 0 {
		*n--
	}
	if n := q.counts.counterFor(c.Call.State); n != nil {
		*n++
	}
	q.countsChanged = true
	if before.zeroFlags() != q.counts.zeroFlags() {
		a.demandUrgent = true
	}
}

// zeroFlags reports which of the three figures that a scaler acts on are zero: queued calls, calls in
// progress, and delayed calls.
func (c callCounts) zeroFlags() [3]bool {
	return [3]bool{c.queued == 0, c.running+c.awaiting == 0, c.waiting == 0}
}

// takeDemand returns the demand of the functions that have changed since the last report, sorted by name, and
// marks them as reported. If all is true, it also includes every other function that has calls.
func (a *assigner) takeDemand(all bool, now time.Time) []*wire.FunctionDemand {
	var list []*wire.FunctionDemand
	for name, q := range a.queues {
		if !q.countsChanged && (!all || q.counts == callCounts{}) {
			continue
		}
		q.countsChanged = false
		list = append(list, q.currentDemand(now))
		if q.isObsolete() {
			delete(a.queues, name)
		}
	}
	a.demandUrgent = false
	slices.SortFunc(list, func(a, b *wire.FunctionDemand) int { return strings.Compare(a.GetFunction(), b.GetFunction()) })
	return list
}

// demandSnapshot returns the demand of all functions that have calls, without marking anything as reported.
func (a *assigner) demandSnapshot(now time.Time) []*wire.FunctionDemand {
	var list []*wire.FunctionDemand
	for _, q := range a.queues {
		if q.counts != (callCounts{}) {
			list = append(list, q.currentDemand(now))
		}
	}
	slices.SortFunc(list, func(a, b *wire.FunctionDemand) int { return strings.Compare(a.GetFunction(), b.GetFunction()) })
	return list
}

func (q *functionQueue) currentDemand(now time.Time) *wire.FunctionDemand {
	d := &wire.FunctionDemand{
		Function: q.Name, Queued: q.counts.queued, Running: q.counts.running, Awaiting: q.counts.awaiting,
		Waiting: q.counts.waiting,
	}
	if at, ok := q.nextDueTime(); ok {
		d.HasNextTry = true
		d.NextTryInMs = uint64(max(0, at-now.UnixMilli()))
	}
	q.addThrottleInfo(d, now)
	return d
}

// splitReport splits a list into reports that each fit in a bus message. An empty full report yields one
// empty part.
func splitReport(list []*wire.FunctionDemand, full bool) []*wire.DemandReport {
	var reports []*wire.DemandReport
	for len(list) > 0 || full && len(reports) == 0 {
		size, n := 0, 0
		for n < len(list) {
			size += proto.Size(list[n]) + 4
			if n > 0 && size > maxReportBytes {
				break
			}
			n++
		}
		reports = append(reports, &wire.DemandReport{Full: full, Functions: list[:n:n]})
		list = list[n:]
	}
	if full {
		for i, r := range reports {
			r.Part, r.Parts = uint32(i), uint32(len(reports))
		}
	}
	return reports
}
