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
	// maxSeries and maxPoints bound one store, maxTotalPoints all stores together. A point is 16 bytes.
	maxSeries      = 10_000
	maxPoints      = 500_000
	maxTotalPoints = 2_000_000
	// maxPointsPerSeries limits the points kept per series. Long ranges are downsampled to fit.
	maxPointsPerSeries = 360
)

var errTooManySamples = fmt.Errorf("the query reads more than %d samples: use a shorter range, or fewer series",
	maxSamples)

var errStoreFull = errors.New("there are too many series: let the query ask for fewer, by name and by label")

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

// store holds the recent samples of one function or one of its sources. A trigger's query sees only its own
// store.
type store struct {
	totalPoints *atomic.Int64 // points of all stores

	mu     sync.RWMutex
	series map[string]*series // by origin and text
	points int
}

func newStore(used *atomic.Int64) *store {
	return &store{totalPoints: used, series: map[string]*series{}}
}

// sample is what a scrape has read.
type sample struct {
	key    string // the text of its series
	labels func() labels.Labels
	value  float64
}

// add stores all samples of one origin or none of them, because a partial sum would look like low load.
func (s *store) add(origin string, at time.Time, retention time.Duration, samples []sample) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	newSeries := 0
	for _, one := range samples {
		if s.series[origin+"\xff"+one.key] == nil {
			newSeries++
		}
	}
	if len(s.series)+newSeries > maxSeries || s.points+len(samples) > maxPoints ||
		s.totalPoints.Load()+int64(len(samples)) > maxTotalPoints {
		return errStoreFull
	}
	for _, one := range samples {
		key := origin + "\xff" + one.key
		kept := s.series[key]
		if kept == nil {
			kept = &series{labels: one.labels(), origin: origin}
			s.series[key] = kept
		}
		s.adjustPointCount(kept.add(point{at.UnixMilli(), one.value}, retention))
	}
	s.markStale(origin, at, retention)
	return nil
}

// markStale adds a staleness marker, as Prometheus does, to the origin's series that the latest scrape lacks,
// so that their last value no longer counts.
func (s *store) markStale(origin string, at time.Time, retention time.Duration) {
	stale := math.Float64frombits(value.StaleNaN)
	for _, one := range s.series {
		last := one.points[len(one.points)-1]
		if one.origin == origin && last.at < at.UnixMilli() && !value.IsStaleNaN(last.value) {
			s.adjustPointCount(one.add(point{at.UnixMilli(), stale}, retention))
		}
	}
}

func (s *store) adjustPointCount(delta int) {
	s.points += delta
	s.totalPoints.Add(int64(delta))
}

// add appends p, drops points older than retention, and returns the change in the number of points.
func (s *series) add(p point, retention time.Duration) int {
	before := len(s.points)
	gap := retention.Milliseconds() / maxPointsPerSeries
	switch n := len(s.points); {
	case n > 0 && p.at < s.points[n-1].at: // the clock was set back
		return 0
	case n > 0 && p.at == s.points[n-1].at, n > 1 && p.at-s.points[n-2].at < gap:
		s.points[n-1] = p
	default:
		s.points = append(s.points, p)
	}
	old := 0
	for old < len(s.points) && s.points[old].at < p.at-retention.Milliseconds() {
		old++
	}
	s.points = slices.Delete(s.points, 0, old)
	return len(s.points) - before
}

// dropSeries removes the series whose origin keep rejects, and those without a sample since the given time.
func (s *store) dropSeries(since time.Time, keep func(origin string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, one := range s.series {
		if !keep(one.origin) || one.points[len(one.points)-1].at < since.UnixMilli() {
			s.adjustPointCount(-len(one.points))
			delete(s.series, key)
		}
	}
}

func (s *store) clear() { s.dropSeries(time.Time{}, func(string) bool { return false }) }

// queryable exposes a set of stores to the PromQL engine.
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
	stores      queryable
	from, to    int64
	samplesRead int
}

// Select implements storage.Querier.
func (q *querier) Select(
	_ context.Context, sorted bool, hints *storage.SelectHints, selector ...*labels.Matcher,
) storage.SeriesSet {
	from, to := q.from, q.to
	if hints != nil {
		from, to = hints.Start, hints.End
	}
	found := &seriesSet{index: -1}
	for _, s := range q.stores {
		for _, one := range s.series {
			if !matches(one.labels, selector) {
				continue
			}
			first, _ := slices.BinarySearchFunc(one.points, from, func(p point, at int64) int { return int(p.at - at) })
			last, _ := slices.BinarySearchFunc(one.points, to+1, func(p point, at int64) int { return int(p.at - at) })
			q.samplesRead += last - first
			if q.samplesRead > maxSamples {
				return storage.ErrSeriesSet(errTooManySamples)
			}
			if first < last {
				found.all = append(found.all, seriesView{one.labels, one.points[first:last]})
			}
		}
	}
	if sorted {
		slices.SortFunc(found.all, func(a, b seriesView) int { return labels.Compare(a.labels, b.labels) })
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
func (q *querier) LabelValues(
	context.Context, string, *storage.LabelHints, ...*labels.Matcher,
) ([]string, annotations.Annotations, error) {
	return nil, nil, nil
}

// LabelNames implements storage.Querier. Queries do not ask for it.
func (q *querier) LabelNames(
	context.Context, *storage.LabelHints, ...*labels.Matcher,
) ([]string, annotations.Annotations, error) {
	return nil, nil, nil
}

// Close implements storage.Querier.
func (q *querier) Close() error { return nil }

type seriesSet struct {
	all   []seriesView
	index int
}

func (s *seriesSet) Next() bool                        { s.index++; return s.index < len(s.all) }
func (s *seriesSet) At() storage.Series                { return s.all[s.index] }
func (s *seriesSet) Err() error                        { return nil }
func (s *seriesSet) Warnings() annotations.Annotations { return nil }

// seriesView is the part of a series that a query reads.
type seriesView struct {
	labels labels.Labels
	points []point
}

func (v seriesView) Labels() labels.Labels { return v.labels }

func (v seriesView) Iterator(chunkenc.Iterator) chunkenc.Iterator {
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
