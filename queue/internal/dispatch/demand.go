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
func (o *assigner) updateCounts(l *functionQueue, c fsm.Change) {
	before := l.counts
	if n := l.counts.counterFor(c.From); n != nil && *n > 0 {
		*n--
	}
	if n := l.counts.counterFor(c.Call.State); n != nil {
		*n++
	}
	l.countsChanged = true
	if before.zeroFlags() != l.counts.zeroFlags() {
		o.demandUrgent = true
	}
}

// zeroFlags reports which of the three figures that a scaler acts on are zero: queued calls, calls in
// progress, and delayed calls.
func (c callCounts) zeroFlags() [3]bool {
	return [3]bool{c.queued == 0, c.running+c.awaiting == 0, c.waiting == 0}
}

// takeDemand returns the demand of the functions that have changed since the last report, sorted by name, and
// marks them as reported. If all is true, it also includes every other function that has calls.
func (o *assigner) takeDemand(all bool, now time.Time) []*wire.FunctionDemand {
	var list []*wire.FunctionDemand
	for name, l := range o.queues {
		if !l.countsChanged && (!all || l.counts == callCounts{}) {
			continue
		}
		l.countsChanged = false
		list = append(list, l.currentDemand(now))
		if l.isObsolete() {
			delete(o.queues, name)
		}
	}
	o.demandUrgent = false
	slices.SortFunc(list, func(a, b *wire.FunctionDemand) int { return strings.Compare(a.GetFunction(), b.GetFunction()) })
	return list
}

// demandSnapshot returns the demand of all functions that have calls, without marking anything as reported.
func (o *assigner) demandSnapshot(now time.Time) []*wire.FunctionDemand {
	var list []*wire.FunctionDemand
	for _, l := range o.queues {
		if l.counts != (callCounts{}) {
			list = append(list, l.currentDemand(now))
		}
	}
	slices.SortFunc(list, func(a, b *wire.FunctionDemand) int { return strings.Compare(a.GetFunction(), b.GetFunction()) })
	return list
}

func (l *functionQueue) currentDemand(now time.Time) *wire.FunctionDemand {
	d := &wire.FunctionDemand{
		Function: l.Name, Queued: l.counts.queued, Running: l.counts.running, Awaiting: l.counts.awaiting, Waiting: l.counts.waiting,
	}
	if at, ok := l.nextDueTime(); ok {
		d.HasNextTry = true
		d.NextTryInMs = uint64(max(0, at-now.UnixMilli()))
	}
	l.addThrottleInfo(d, now)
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
