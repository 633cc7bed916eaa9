// Package statsreport submits this edge's call counts to the statistics that the queue stores. It samples the
// counters kept for the metrics, so it adds no cost per call.
package statsreport

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/stats"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// sampleInterval is the finest resolution of the statistics.
const sampleInterval = 10 * time.Second

// Run samples the counters at the end of each interval and submits their increase, until ctx ends.
func Run(ctx context.Context, functions *replica.Set, outbox *stats.Outbox) {
	r := &sampler{functions: functions, add: outbox.Add, lastSample: time.Now()}
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() { outbox.Run(ctx, func(now time.Time, _ bool) { r.sampleAll(now) }) })
	for notify.Pause(ctx, time.Until(time.Now().Truncate(sampleInterval).Add(sampleInterval))) {
		r.sampleAll(time.Now())
	}
}

// sampler turns the functions' cumulative counters into per-interval entries.
type sampler struct {
	functions *replica.Set
	add       func(time.Time, *wire.StatsEntry)

	mu         sync.Mutex // guards the fields below
	lastSample time.Time
	previous   map[*replica.Function]totals
}

type totals struct {
	calls, errors uint64
	seconds       float64
}

func (s *sampler) sampleAll(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	middle := now.Add(-now.Sub(s.lastSample) / 2) // falls in the right interval despite small clock skew
	current := make(map[*replica.Function]totals, len(s.previous))
	for _, f := range s.functions.All() {
		current[f] = s.submitDelta(f, middle)
	}
	for f := range s.previous {
		if _, exists := current[f]; !exists {
			s.submitDelta(f, middle) // the last calls of a removed function
		}
	}
	s.lastSample, s.previous = now, current
}

// submitDelta adds an entry if the function was called since the last sample, and returns its current totals.
func (s *sampler) submitDelta(f *replica.Function, at time.Time) (current totals) {
	before := s.previous[f]
	current.calls, current.errors = f.Calls.Totals()
	if current.calls == before.calls {
		return before
	}
	for _, calls := range f.Calls.ByKind {
		for _, class := range calls.Stats() {
			current.seconds += class.Seconds
		}
	}
	s.add(at, &wire.StatsEntry{Function: f.Name(), What: &wire.StatsEntry_Calls{Calls: &wire.StatsCalls{
		Calls: uint32(current.calls - before.calls), Errors: uint32(current.errors - before.errors),
		Seconds: float32(current.seconds - before.seconds),
	}}})
	return current
}
