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

// errNoNumber has upstream's words.
var errNoNumber = errors.New("PromQL result is NaN or Infinity (probably no data or division by zero).") //nolint:revive,staticcheck // upstream's words

// Evaluate answers a question of an operator from what was read for the triggers of one function, or of all: empty.
func (t *Triggers) Evaluate(ctx context.Context, function string, ask *wire.MetricsQuery) (float64, error) {
	q, err := compile(ask.GetQuery(), function, "")
	if err != nil {
		return 0, err
	}
	in := t.stores(function, ask.GetSource())
	at := time.Unix(ask.GetAtUnixSeconds(), 0)
	if ask.AtUnixSeconds == nil {
		at = in.newest()
	}
	if at.IsZero() { // nothing is stored, but a query such as 1 + 1 has a value anyway
		at = time.Now()
	}
	value, err := q.value(ctx, in, defaultInterval, at)
	if errors.Is(err, errNoData) || err == nil && (math.IsNaN(value) || math.IsInf(value, 0)) {
		return 0, errNoNumber
	}
	return value, err
}

// stores of one function or of all.
func (t *Triggers) stores(function, source string) queryable {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all queryable
	for _, name := range slices.Sorted(maps.Keys(t.functions)) { // always in one order: two who lock them never wait for each other
		if s := t.functions[name].shown.stores[source]; s != nil && (function == "" || function == name) {
			all = append(all, s)
		}
	}
	return all
}

// newest is the time of the newest sample. Zero: there is none.
func (q queryable) newest() time.Time {
	defer q.lock()()
	var newest int64
	for _, s := range q {
		for _, one := range s.all {
			newest = max(newest, one.points[len(one.points)-1].at)
		}
	}
	if newest == 0 {
		return time.Time{}
	}
	return time.UnixMilli(newest)
}

// Kept is what there is in memory. Its JSON is upstream's.
type Kept struct {
	Names   []string `json:"requestedMetricNames"`
	Times   int      `json:"timestampBuckets"`
	Series  int      `json:"seriesCount"`
	Samples int      `json:"totalPoints"`
}

// Kept counts what was read for all triggers.
func (t *Triggers) Kept() Kept {
	t.mu.Lock()
	var stores queryable
	names := map[string]bool{}
	for _, f := range t.functions {
		stores = slices.AppendSeq(stores, maps.Values(f.shown.stores))
		for _, name := range f.shown.names {
			names[name] = true
		}
	}
	t.mu.Unlock()
	kept := Kept{Names: append([]string{}, slices.Sorted(maps.Keys(names))...)}
	times := map[int64]bool{}
	for _, s := range stores {
		s.mu.RLock()
		kept.Series += len(s.all)
		kept.Samples += s.points
		for _, one := range s.all {
			for _, p := range one.points {
				times[p.at] = true
			}
		}
		s.mu.RUnlock()
	}
	kept.Times = len(times)
	return kept
}
