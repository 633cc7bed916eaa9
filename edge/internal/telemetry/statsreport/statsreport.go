// Package statsreport submits this edge's call counts to the statistics that the queue stores. It samples the
// counters kept for the metrics, so it adds no cost per call.
package statsreport

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/util/histogram"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// sampleInterval is the finest resolution of the statistics.
const sampleInterval = 10 * time.Second

// Run samples the counters at the end of each sampleInterval, until ctx ends. It adds their increase to
// outbox, which buffers the entries and sends them to the queue.
func Run(ctx context.Context, functions *replica.Set, outbox *stats.Outbox) {
	s := &sampler{functions: functions, addEntry: outbox.Add, lastSampleAt: time.Now()}
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() { outbox.Run(ctx, func(now time.Time, _ bool) { s.sampleAll(now) }) })
	for notify.Sleep(ctx, time.Until(time.Now().Truncate(sampleInterval).Add(sampleInterval))) {
		s.sampleAll(time.Now())
	}
}

// sampler turns the functions' cumulative counters into per-interval entries.
type sampler struct {
	functions *replica.Set
	addEntry  func(time.Time, *wire.StatsEntry)

	mu           sync.Mutex // guards the fields below
	lastSampleAt time.Time
	lastTotals   map[*replica.Function]*callTotals // nil for a function that has never been called
}

// callTotals holds a function's cumulative counters.
type callTotals struct {
	calls, failedCalls uint64
	durationSeconds    float64
	durations          []byte // an encoded histogram.Histogram, which takes much less memory than a decoded one
}

// sampleAll adds an entry for each function that was called since the last sample.
func (s *sampler) sampleAll(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Timestamp the entries halfway between the samples, so that small clock skew cannot move them to another
	// interval.
	midpoint := now.Add(-now.Sub(s.lastSampleAt) / 2)
	current := make(map[*replica.Function]*callTotals, len(s.lastTotals))
	for _, f := range s.functions.All() {
		current[f] = s.addDeltaEntry(f, midpoint)
	}
	for f := range s.lastTotals {
		if _, exists := current[f]; !exists {
			s.addDeltaEntry(f, midpoint) // the last calls of a removed function
		}
	}
	s.lastSampleAt = now
	s.lastTotals = current
}

// addDeltaEntry adds an entry if the function was called since the last sample, and returns its current totals.
func (s *sampler) addDeltaEntry(f *replica.Function, sampledAt time.Time) *callTotals {
	delta, current := callsSince(s.lastTotals[f], &f.Calls)
	if delta != nil {
		s.addEntry(sampledAt, &wire.StatsEntry{Function: f.Name(), What: &wire.StatsEntry_Calls{Calls: delta}})
	}
	return current
}

// callsSince returns the calls that were counted after previous was sampled, or nil if there are none, and the
// current totals. nil totals stand for no calls.
func callsSince(previous *callTotals, calls *counters.Function) (delta *wire.StatsCalls, current *callTotals) {
	last, summary := cmp.Or(previous, &callTotals{}), calls.Summary()
	if summary.Calls == last.calls {
		return nil, previous
	}
	var durations histogram.Histogram
	durations.Merge(last.durations)
	for bucket, n := range summary.Durations {
		durations[bucket] = n - durations[bucket]
	}
	delta = &wire.StatsCalls{
		Calls:     uint32(summary.Calls - last.calls),
		Errors:    uint32(summary.FailedCalls - last.failedCalls),
		Seconds:   float32(summary.TotalSeconds - last.durationSeconds),
		Durations: durations.Encode(),
	}
	return delta, &callTotals{
		calls:           summary.Calls,
		failedCalls:     summary.FailedCalls,
		durationSeconds: summary.TotalSeconds,
		durations:       summary.Durations.Encode(),
	}
}
