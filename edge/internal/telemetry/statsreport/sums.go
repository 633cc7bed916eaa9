// Package statsreport hands the calls of this edge to the queue's statistics. It reads the counters of the metrics, so a call
// costs nothing more.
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

// readEvery is the shortest step of the statistics.
const readEvery = 10 * time.Second

// Run reads the counters at the end of each step and hands in what they have grown by, until ctx ends.
func Run(ctx context.Context, functions *replica.Set, outbox *stats.Outbox) {
	r := &reader{functions: functions, add: outbox.Add, at: time.Now()}
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() { outbox.Run(ctx, func(now time.Time, _ bool) { r.read(now) }) })
	for notify.Pause(ctx, time.Until(time.Now().Truncate(readEvery).Add(readEvery))) {
		r.read(time.Now())
	}
}

type reader struct {
	functions *replica.Set
	add       func(time.Time, *wire.StatsEntry)

	mu       sync.Mutex // guards the fields below
	at       time.Time  // of the last reading
	readings map[*replica.Function]reading
}

type reading struct {
	calls, errors uint64
	seconds       float64
}

func (r *reader) read(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	middle := now.Add(-now.Sub(r.at) / 2) // it lies in the right step although clocks differ a little
	readings := make(map[*replica.Function]reading, len(r.readings))
	for _, f := range r.functions.All() {
		readings[f] = r.grown(f, middle)
	}
	for f := range r.readings {
		if _, exists := readings[f]; !exists {
			r.grown(f, middle) // the last calls of a function that has gone
		}
	}
	r.at, r.readings = now, readings
}

// grown adds an entry if the function was called since the last reading, and returns the new reading.
func (r *reader) grown(f *replica.Function, at time.Time) (now reading) {
	before := r.readings[f]
	now.calls, now.errors = f.Calls.Ended()
	if now.calls == before.calls {
		return before
	}
	for _, calls := range f.Calls.Called {
		for _, class := range calls.Figures() {
			now.seconds += class.Seconds
		}
	}
	r.add(at, &wire.StatsEntry{Function: f.Name(), What: &wire.StatsEntry_Calls{Calls: &wire.StatsCalls{
		Calls: uint32(now.calls - before.calls), Errors: uint32(now.errors - before.errors),
		Seconds: float32(now.seconds - before.seconds),
	}}})
	return now
}
