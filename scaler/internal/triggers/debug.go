package triggers

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// errNotFinite has the same text as in SlimFaas for .NET.
var errNotFinite = errors.New("PromQL result is NaN or Infinity (probably no data or division by zero).") //nolint:revive,staticcheck // compatible text

// Evaluate runs an operator's ad hoc query on the samples stored for a function's triggers, or for all
// functions if function is empty.
func (t *Triggers) Evaluate(ctx context.Context, function string, request *wire.MetricsQuery) (float64, error) {
	q, err := compileQuery(request.GetQuery(), function, "")
	if err != nil {
		return 0, err
	}
	stores := t.storesFor(function, request.GetSource())
	at := time.Unix(request.GetAtUnixSeconds(), 0)
	if request.AtUnixSeconds == nil {
		at = stores.newestSampleTime()
	}
	if at.IsZero() { // nothing is stored, but a query such as 1 + 1 has a value anyway
		at = time.Now()
	}
	value, err := q.evaluate(ctx, stores, defaultInterval, at)
	if errors.Is(err, errNoData) || err == nil && (math.IsNaN(value) || math.IsInf(value, 0)) {
		return 0, errNotFinite
	}
	return value, err
}

// storesFor returns the stores of one function, or of all if function is empty.
func (t *Triggers) storesFor(function, source string) queryable {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all queryable
	for _, name := range slices.Sorted(maps.Keys(t.functions)) { // a fixed lock order prevents deadlocks
		if s := t.functions[name].snapshot.stores[source]; s != nil && (function == "" || function == name) {
			all = append(all, s)
		}
	}
	return all
}

// newestSampleTime returns the time of the newest sample, or zero if there is none.
func (q queryable) newestSampleTime() time.Time {
	defer q.lock()()
	var newest int64
	for _, s := range q {
		for _, one := range s.series {
			newest = max(newest, one.points[len(one.points)-1].at)
		}
	}
	if newest == 0 {
		return time.Time{}
	}
	return time.UnixMilli(newest)
}

// StoreStats summarizes the samples in memory. Its JSON form matches SlimFaas for .NET.
type StoreStats struct {
	Names      []string `json:"requestedMetricNames"`
	Timestamps int      `json:"timestampBuckets"`
	Series     int      `json:"seriesCount"`
	Samples    int      `json:"totalPoints"`
}

// StoreStats counts the samples stored for all triggers.
func (t *Triggers) StoreStats() StoreStats {
	t.mu.Lock()
	var stores queryable
	names := map[string]bool{}
	for _, f := range t.functions {
		stores = slices.AppendSeq(stores, maps.Values(f.snapshot.stores))
		for _, name := range f.snapshot.names {
			names[name] = true
		}
	}
	t.mu.Unlock()
	stats := StoreStats{Names: append([]string{}, slices.Sorted(maps.Keys(names))...)}
	times := map[int64]bool{}
	for _, s := range stores {
		s.mu.RLock()
		stats.Series += len(s.series)
		stats.Samples += s.points
		for _, one := range s.series {
			for _, p := range one.points {
				times[p.at] = true
			}
		}
		s.mu.RUnlock()
	}
	stats.Timestamps = len(times)
	return stats
}
