package triggers

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/util/annotations"
)

const (
	// maxSeries and maxPoints bound one store, allPoints all stores together. A point is 16 bytes.
	maxSeries = 10_000
	maxPoints = 500_000
	allPoints = 2_000_000
	// perSeries is how many points of one series are kept. For a long range they are further apart than the scrapes.
	perSeries = 360
)

var errDear = fmt.Errorf("the query reads more than %d samples: use a shorter range, or fewer series", maxSamples)

var errFull = errors.New("there are too many series: let the query ask for fewer, by name and by label")

// point is one sample. Times are milliseconds since 1970.
type point struct {
	at    int64
	value float64
}

type series struct {
	labels labels.Labels
	origin string
	points []point
}

// store has the newest samples of one function, or of one of its sources. No query sees those of another.
type store struct {
	used *atomic.Int64 // points of all stores

	mu     sync.RWMutex
	all    map[string]*series // by origin and text
	points int
}

func newStore(used *atomic.Int64) *store { return &store{used: used, all: map[string]*series{}} }

// sample is what a scrape has read.
type sample struct {
	key    string // the text of its series
	labels func() labels.Labels
	value  float64
}

// add takes all samples of one origin, or none of them: half a sum would be taken for a low one.
func (s *store) add(origin string, at time.Time, keep time.Duration, samples []sample) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	fresh := 0
	for _, one := range samples {
		if s.all[origin+"\xff"+one.key] == nil {
			fresh++
		}
	}
	if len(s.all)+fresh > maxSeries || s.points+len(samples) > maxPoints || s.used.Load()+int64(len(samples)) > allPoints {
		return errFull
	}
	for _, one := range samples {
		key := origin + "\xff" + one.key
		kept := s.all[key]
		if kept == nil {
			kept = &series{labels: one.labels(), origin: origin}
			s.all[key] = kept
		}
		s.count(kept.add(point{at.UnixMilli(), one.value}, keep))
	}
	s.end(origin, at, keep)
	return nil
}

// end marks the series that a scrape of their origin does not have any more, as Prometheus does ("Staleness" in its documentation): their
// last value counts no longer.
func (s *store) end(origin string, at time.Time, keep time.Duration) {
	stale := math.Float64frombits(value.StaleNaN)
	for _, one := range s.all {
		last := one.points[len(one.points)-1]
		if one.origin == origin && last.at < at.UnixMilli() && !value.IsStaleNaN(last.value) {
			s.count(one.add(point{at.UnixMilli(), stale}, keep))
		}
	}
}

func (s *store) count(more int) {
	s.points += more
	s.used.Add(int64(more))
}

// add says how many points there are more than before.
func (s *series) add(p point, keep time.Duration) int {
	before := len(s.points)
	gap := keep.Milliseconds() / perSeries
	switch n := len(s.points); {
	case n > 0 && p.at < s.points[n-1].at: // the clock was set back
		return 0
	case n > 0 && p.at == s.points[n-1].at, n > 1 && p.at-s.points[n-2].at < gap:
		s.points[n-1] = p
	default:
		s.points = append(s.points, p)
	}
	old := 0
	for old < len(s.points) && s.points[old].at < p.at-keep.Milliseconds() {
		old++
	}
	s.points = slices.Delete(s.points, 0, old)
	return len(s.points) - before
}

// drop forgets the series of origins that are not to be kept, and those without a sample since a moment.
func (s *store) drop(since time.Time, keep func(origin string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, one := range s.all {
		if !keep(one.origin) || one.points[len(one.points)-1].at < since.UnixMilli() {
			s.count(-len(one.points))
			delete(s.all, key)
		}
	}
}

func (s *store) clear() { s.drop(time.Time{}, func(string) bool { return false }) }

// queryable shows some stores to the engine.
type queryable []*store

func (q queryable) lock() (unlock func()) {
	for _, s := range q {
		s.mu.RLock()
	}
	return func() {
		for _, s := range q {
			s.mu.RUnlock()
		}
	}
}

// Querier implements storage.Queryable.
func (q queryable) Querier(from, to int64) (storage.Querier, error) {
	return &querier{stores: q, from: from, to: to}, nil
}

// querier reads for one query.
type querier struct {
	stores   queryable
	from, to int64
	read     int // samples
}

// Select implements storage.Querier.
func (q *querier) Select(_ context.Context, sorted bool, hints *storage.SelectHints, selector ...*labels.Matcher) storage.SeriesSet {
	from, to := q.from, q.to
	if hints != nil {
		from, to = hints.Start, hints.End
	}
	found := &seriesSet{at: -1}
	for _, s := range q.stores {
		for _, one := range s.all {
			if !matches(one.labels, selector) {
				continue
			}
			first, _ := slices.BinarySearchFunc(one.points, from, func(p point, at int64) int { return int(p.at - at) })
			last, _ := slices.BinarySearchFunc(one.points, to+1, func(p point, at int64) int { return int(p.at - at) })
			q.read += last - first
			if q.read > maxSamples {
				return storage.ErrSeriesSet(errDear)
			}
			if first < last {
				found.all = append(found.all, view{one.labels, one.points[first:last]})
			}
		}
	}
	if sorted {
		slices.SortFunc(found.all, func(a, b view) int { return labels.Compare(a.labels, b.labels) })
	}
	return found
}

func matches(l labels.Labels, selector []*labels.Matcher) bool {
	for _, m := range selector {
		if !m.Matches(l.Get(m.Name)) {
			return false
		}
	}
	return true
}

// LabelValues implements storage.Querier. Queries do not ask for it.
func (q *querier) LabelValues(context.Context, string, *storage.LabelHints, ...*labels.Matcher) ([]string, annotations.Annotations, error) {
	return nil, nil, nil
}

// LabelNames implements storage.Querier. Queries do not ask for it.
func (q *querier) LabelNames(context.Context, *storage.LabelHints, ...*labels.Matcher) ([]string, annotations.Annotations, error) {
	return nil, nil, nil
}

// Close implements storage.Querier.
func (q *querier) Close() error { return nil }

type seriesSet struct {
	all []view
	at  int
}

func (s *seriesSet) Next() bool                        { s.at++; return s.at < len(s.all) }
func (s *seriesSet) At() storage.Series                { return s.all[s.at] }
func (s *seriesSet) Err() error                        { return nil }
func (s *seriesSet) Warnings() annotations.Annotations { return nil }

// view is the part of a series that a query reads.
type view struct {
	labels labels.Labels
	points []point
}

func (v view) Labels() labels.Labels { return v.labels }

func (v view) Iterator(chunkenc.Iterator) chunkenc.Iterator {
	return storage.NewListSeriesIterator(samples(v.points))
}

// samples are points as the engine reads them.
type samples []point

func (s samples) Get(i int) chunks.Sample { return &s[i] }
func (s samples) Len() int                { return len(s) }

func (p *point) T() int64                      { return p.at }
func (p *point) ST() int64                     { return 0 }
func (p *point) F() float64                    { return p.value }
func (p *point) H() *histogram.Histogram       { return nil }
func (p *point) FH() *histogram.FloatHistogram { return nil }
func (p *point) Type() chunkenc.ValueType      { return chunkenc.ValFloat }
func (p *point) Copy() chunks.Sample           { return &point{p.at, p.value} }
