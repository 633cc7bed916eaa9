package demand

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// CallCounters holds the number of calls started since this scaler began to receive reports, and their total
// time on replicas, including open calls.
type CallCounters struct {
	Started  uint64
	BusyTime time.Duration
}

// Counts holds one function's counters, summed over all edges. Only the difference between two readings is
// meaningful.
type Counts struct{ SyncCalls, AsyncAndEventCalls CallCounters }

// refineStartTime improves the estimate of the edge's start, from which it counts the times in its reports. Each report
// gives an estimate that is too late by the network delay, so the earliest is kept.
func (e *edgeLoad) refineStartTime(now time.Time, load *wire.FunctionLoad) {
	if load.GetReadAtUs() == 0 {
		return
	}
	if startedAt := now.Add(-microseconds(load.GetReadAtUs())); e.startedAt.IsZero() || startedAt.Before(e.startedAt) {
		e.startedAt = startedAt
	}
}

// measurementTime returns when the edge read its counters, on this process's clock.
func (e *edgeLoad) measurementTime(now time.Time, load *wire.FunctionLoad) time.Time {
	if load.GetReadAtUs() == 0 {
		return now
	}
	return e.startedAt.Add(microseconds(load.GetReadAtUs()))
}

// accumulate adds the change between an edge's previous report and its current one to the function's
// counters.
func (l *Loads) accumulate(edge *edgeLoad, current *functionLoad) {
	name := current.load.GetFunction()
	counts, known := l.callCounts[name]
	if !known && len(l.callCounts) >= maxFunctions {
		return
	}
	previous := edge.functions[name]
	switch {
	case previous != nil:
		counts.SyncCalls.addDelta(previous.load.GetCalls(), current.load.GetCalls())
		// The report's Work field holds the counters of async attempts and event deliveries.
		counts.AsyncAndEventCalls.addDelta(previous.load.GetWork(), current.load.GetWork())
	case edge.HasFullReport: // the function was absent from a full report, so its counters were zero
		counts.SyncCalls.addDelta(nil, current.load.GetCalls())
		counts.AsyncAndEventCalls.addDelta(nil, current.load.GetWork())
	}
	l.callCounts[name] = counts
}

func (c *CallCounters) addDelta(previous, current *wire.WorkCount) {
	if current.GetBegun() < previous.GetBegun() || current.GetBusyUs() < previous.GetBusyUs() {
		return // the edge dropped its entry for the function, which reset the counters
	}
	c.Started += current.GetBegun() - previous.GetBegun()
	c.BusyTime += microseconds(current.GetBusyUs() - previous.GetBusyUs())
}

// extrapolate adds the busy time of the calls that were open in report f, assuming that they still are.
func (c *Counts) extrapolate(f *functionLoad, now time.Time) {
	elapsed := max(now.Sub(f.measuredAt), 0)
	const maxCalls = 1 << 20 // per edge; keeps a nonsensical value from overflowing
	c.SyncCalls.BusyTime += time.Duration(min(f.load.GetInFlight(), maxCalls)) * elapsed
	c.AsyncAndEventCalls.BusyTime += time.Duration(min(f.load.GetDeliveries(), maxCalls)) * elapsed
}

// Counts returns a function's counters, extrapolated from the last reports to now.
func (l *Loads) Counts(now time.Time, function string) Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := l.callCounts[function]
	for _, edge := range l.edges {
		if f := edge.functions[function]; f != nil {
			counts.extrapolate(f, now)
		}
	}
	return counts
}

// microseconds converts us to a duration, capped at 100 years to prevent overflow.
func microseconds(us uint64) time.Duration {
	const maxMicros = uint64(100 * 365 * 24 * time.Hour / time.Microsecond)
	return time.Duration(min(us, maxMicros)) * time.Microsecond
}
