package demand

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Count holds the number of calls begun since this scaler started listening, and their total time on
// replicas, including open calls.
type Count struct {
	Begun uint64
	Busy  time.Duration
}

// Counts holds one function's counters, summed over all edges. Only the difference between two readings is
// meaningful.
type Counts struct{ Calls, Deliveries Count }

// measurementTime returns when the edge read its counters, on our clock. The edge reports times relative to
// its start, which is estimated from the report with the least delay.
func (e *edgeLoad) measurementTime(now time.Time, load *wire.FunctionLoad) time.Time {
	if load.GetReadAtUs() == 0 {
		return now
	}
	read := microseconds(load.GetReadAtUs())
	if began := now.Add(-read); e.startedAt.IsZero() || began.Before(e.startedAt) {
		e.startedAt = began
	}
	return e.startedAt.Add(read)
}

// accumulate adds the change between an edge's previous report and next to the function's counters.
func (l *Loads) accumulate(edge *edgeLoad, next *functionLoad) {
	name := next.load.GetFunction()
	sum, known := l.sums[name]
	if !known && len(l.sums) >= maxFunctions {
		return
	}
	before := edge.functions[name]
	switch {
	case next.load.GetReadAtUs() == 0: // the previous release reports only gauges, which hold until its next report
		if before != nil {
			sum.extrapolate(before, next.at)
		}
	case before != nil:
		sum.Calls.addDelta(before.load.GetCalls(), next.load.GetCalls())
		sum.Deliveries.addDelta(before.load.GetWork(), next.load.GetWork())
	case edge.Complete: // the function was absent from a full report, so its counters were zero
		sum.Calls.addDelta(nil, next.load.GetCalls())
		sum.Deliveries.addDelta(nil, next.load.GetWork())
	}
	l.sums[name] = sum
}

func (c *Count) addDelta(before, next *wire.WorkCount) {
	if next.GetBegun() < before.GetBegun() || next.GetBusyUs() < before.GetBusyUs() {
		return // the edge forgot the function and reset its counters
	}
	c.Begun += next.GetBegun() - before.GetBegun()
	c.Busy += microseconds(next.GetBusyUs() - before.GetBusyUs())
}

// extrapolate adds the busy time of the calls that were open in report f, assuming that they still are.
func (c *Counts) extrapolate(f *functionLoad, now time.Time) {
	passed := max(now.Sub(f.at), 0)
	const maxCalls = 1 << 20 // per edge; keeps a nonsensical value from overflowing
	c.Calls.Busy += time.Duration(min(f.load.GetInFlight(), maxCalls)) * passed
	c.Deliveries.Busy += time.Duration(min(f.load.GetDeliveries(), maxCalls)) * passed
}

// Counts returns a function's counters, extrapolated from the last reports to now.
func (l *Loads) Counts(now time.Time, function string) Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	sum := l.sums[function]
	for _, edge := range l.edges {
		if f := edge.functions[function]; f != nil {
			sum.extrapolate(f, now)
		}
	}
	return sum
}

// microseconds converts us to a duration, capped at 100 years to prevent overflow.
func microseconds(us uint64) time.Duration {
	const maxMicros = uint64(100 * 365 * 24 * time.Hour / time.Microsecond)
	return time.Duration(min(us, maxMicros)) * time.Microsecond //nolint:gosec // clamped
}
