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
//
//nolint:revive,staticcheck // the text of SlimFaas for .NET
var errNotFinite = errors.New("PromQL result is NaN or Infinity (probably no data or division by zero).")

// Evaluate runs an operator's ad hoc query on the samples stored for a function's triggers, or for all
// functions if function is empty.
func (t *Triggers) Evaluate(ctx context.Context, function string, request *wire.MetricsQuery) (float64, error) {
	q, err := compileQuery(request.GetQuery(), function, "")
	if err != nil {
		return 0, err
	}
	stores := t.storesFor(function, request.GetSource())
	evalTime := time.Unix(request.GetAtUnixSeconds(), 0)
	if request.AtUnixSeconds == nil {
		evalTime = stores.newestSampleTime()
	}
	if evalTime.IsZero() { // nothing is stored, but a query such as 1 + 1 has a value anyway
		evalTime = time.Now()
	}
	value, err := q.evaluate(ctx, stores, defaultInterval, evalTime)
	if errors.Is(err, errNoData) || (err == nil && (math.IsNaN(value) || math.IsInf(value, 0))) {
		return 0, errNotFinite
	}
	return value, err
}

// storesFor returns the sample stores of one function, or of all if function is empty. source names an
// external metrics source, or is empty for the function's own replicas.
func (t *Triggers) storesFor(function, source string) storeSet {
	t.mu.Lock()
	defer t.mu.Unlock()
	var stores storeSet
	for _, name := range slices.Sorted(maps.Keys(t.functions)) { // a fixed lock order prevents deadlocks
		if s := t.functions[name].snapshot.stores[source]; s != nil && (function == "" || function == name) {
			stores = append(stores, s)
		}
	}
	return stores
}

// newestSampleTime returns the time of the newest sample, or zero if there is none.
func (q storeSet) newestSampleTime() time.Time {
	defer q.lock()()
	var newestUnixMs int64
	for _, s := range q {
		for _, series := range s.series {
			newestUnixMs = max(newestUnixMs, series.points[len(series.points)-1].unixMs)
		}
	}
	if newestUnixMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(newestUnixMs)
}

// StoreStats summarizes the samples in memory. Its JSON form matches SlimFaas for .NET.
type StoreStats struct {
	MetricNames    []string `json:"requestedMetricNames"`
	TimestampCount int      `json:"timestampBuckets"`
	SeriesCount    int      `json:"seriesCount"`
	SampleCount    int      `json:"totalPoints"`
}

// StoreStats counts the samples stored for all triggers.
func (t *Triggers) StoreStats() StoreStats {
	t.mu.Lock()
	var stores storeSet
	names := map[string]bool{}
	for _, f := range t.functions {
		stores = slices.AppendSeq(stores, maps.Values(f.snapshot.stores))
		for _, name := range f.snapshot.metricNames {
			names[name] = true
		}
	}
	t.mu.Unlock()
	stats := StoreStats{MetricNames: append([]string{}, slices.Sorted(maps.Keys(names))...)}
	timestamps := map[int64]bool{}
	for _, s := range stores {
		s.mu.RLock()
		stats.SeriesCount += len(s.series)
		stats.SampleCount += s.pointCount
		for _, series := range s.series {
			for _, p := range series.points {
				timestamps[p.unixMs] = true
			}
		}
		s.mu.RUnlock()
	}
	stats.TimestampCount = len(timestamps)
	return stats
}
