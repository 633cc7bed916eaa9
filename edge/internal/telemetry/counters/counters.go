// Package counters counts completed calls and their durations by status class. Counting takes a few atomic
// additions, with no map lookup or allocation.
package counters

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/histogram"
)

// StatusClass is a class of HTTP status codes.
type StatusClass uint8

// The classes of HTTP, from 1xx to 5xx, and one for calls without a status.
const (
	// Aborted calls got no complete response: the caller left, or the function failed or timed out.
	Aborted StatusClass = iota
	Informational
	Successful
	Redirected
	ClientError
	ServerError
	numClasses
)

// String returns the class as SlimFaas for .NET labels it, such as "2xx".
func (c StatusClass) String() string {
	return [numClasses]string{"aborted", "1xx", "2xx", "3xx", "4xx", "5xx"}[c]
}

// StatusClassOf returns the class of a status. An invalid status counts as Aborted.
func StatusClassOf(status int) StatusClass {
	if status < http.StatusContinue || status > 599 {
		return Aborted
	}
	return StatusClass(status / 100)
}

// NumBuckets is the number of duration buckets in ClassStats: up to 1, 2, 4 … 4,194,304 ms (70 minutes), and
// one for longer calls. Each is the sum of several buckets of package histogram.
const NumBuckets = 24

// BucketBound returns the upper bound in seconds of any bucket but the last.
func BucketBound(bucket int) float64 { return float64(uint64(1)<<bucket) / 1000 }

// Calls holds a duration histogram for each status class, allocated when the class first occurs. The zero
// value is ready to use, and it is safe for concurrent use.
type Calls struct {
	byClass [numClasses]atomic.Pointer[classCounters]
}

type classCounters struct {
	totalNanos atomic.Uint64                       // sum of all durations
	buckets    [histogram.NumBuckets]atomic.Uint64 // calls in each duration bucket, not cumulative
}

// Record records a completed call.
func (c *Calls) Record(class StatusClass, duration time.Duration) {
	counters := c.byClass[class].Load()
	if counters == nil {
		c.byClass[class].CompareAndSwap(nil, new(classCounters))
		counters = c.byClass[class].Load()
	}
	counters.totalNanos.Add(uint64(max(duration, 1))) // at least 1, so the conversion is safe
	counters.buckets[histogram.BucketOf(duration)].Add(1)
}

// totalSeconds returns the sum of all durations, which fits a Duration for 292 years.
func (c *classCounters) totalSeconds() float64 { return time.Duration(c.totalNanos.Load()).Seconds() }

// ClassStats is a snapshot of the calls in one status class.
type ClassStats struct {
	StatusClass      StatusClass
	Count            uint64
	TotalSeconds     float64            // total duration
	CumulativeCounts [NumBuckets]uint64 // calls that took at most each bucket's bound; the last has all
}

// Stats returns a snapshot for every class, including those without calls.
func (c *Calls) Stats() (statsByClass [numClasses]ClassStats) {
	for class := range statsByClass {
		stats, counters := &statsByClass[class], c.byClass[class].Load()
		stats.StatusClass = StatusClass(class)
		if counters == nil {
			continue
		}
		stats.TotalSeconds = counters.totalSeconds()
		next := 0 // the first of counters.buckets that has not been added yet
		for i := range stats.CumulativeCounts {
			for last := histogram.BucketOf(time.Millisecond << i); next <= last; next++ {
				stats.Count += counters.buckets[next].Load()
			}
			stats.CumulativeCounts[i] = stats.Count
		}
	}
	return statsByClass
}

// Add adds the counts of other to s. It leaves s.StatusClass unchanged.
func (s *ClassStats) Add(other ClassStats) {
	s.Count += other.Count
	s.TotalSeconds += other.TotalSeconds
	for i, n := range other.CumulativeCounts {
		s.CumulativeCounts[i] += n
	}
}

// Kind is the way in which a function was called.
type Kind uint8

const (
	// Sync is a call whose caller waits for the response.
	Sync Kind = iota
	// Async is an attempt of an async call.
	Async
	// Event is the delivery of an event.
	Event
	numKinds
)

// String returns the kind's metric label.
func (k Kind) String() string { return [numKinds]string{"sync", "async", "event"}[k] }

// Function counts the calls of one function. Counters are allocated on first use, so a function that is never
// called takes almost no memory. It is safe for concurrent use.
type Function struct {
	byKind  [numKinds]atomic.Pointer[Calls] // for the metrics
	summary Calls                           // for the dashboard and the statistics
}

// Record records a completed call.
func (f *Function) Record(kind Kind, class StatusClass, duration time.Duration) {
	f.RecordMetric(kind, class, duration)
	f.RecordSummary(class, duration)
}

// RecordMetric records a call only for ByKind.
func (f *Function) RecordMetric(kind Kind, class StatusClass, duration time.Duration) {
	loadOrCreate(&f.byKind[kind]).Record(class, duration)
}

// RecordSummary records a call only for Summary, in which the lifetime of any long stream is not latency and a
// postponed attempt is not a failure.
func (f *Function) RecordSummary(class StatusClass, latency time.Duration) {
	f.summary.Record(class, latency)
}

// ByKind yields the counters of each kind of call that has occurred.
func (f *Function) ByKind(yield func(Kind, *Calls) bool) {
	for kind := range numKinds {
		if calls := f.byKind[kind].Load(); calls != nil && !yield(kind, calls) {
			return
		}
	}
}

// Summary is a snapshot of a function's completed calls of all kinds.
type Summary struct {
	Calls        uint64
	FailedCalls  uint64 // those that had a 5xx status or were aborted
	TotalSeconds float64
	Durations    histogram.Histogram
}

// Summary returns a snapshot of the function's calls.
func (f *Function) Summary() (s Summary) {
	for class := range numClasses {
		counters := f.summary.byClass[class].Load()
		if counters == nil {
			continue
		}
		var count uint64
		for i := range counters.buckets {
			n := counters.buckets[i].Load()
			s.Durations[i] += n
			count += n
		}
		s.Calls += count
		s.TotalSeconds += counters.totalSeconds()
		if class == ServerError || class == Aborted {
			s.FailedCalls += count
		}
	}
	return s
}

// Totals returns the Calls and FailedCalls of the function's Summary.
func (f *Function) Totals() (total, failed uint64) {
	s := f.Summary()
	return s.Calls, s.FailedCalls
}

// loadOrCreate returns the counters that ptr points to, allocating them on first use.
func loadOrCreate(ptr *atomic.Pointer[Calls]) *Calls {
	if calls := ptr.Load(); calls != nil {
		return calls
	}
	ptr.CompareAndSwap(nil, new(Calls))
	return ptr.Load()
}
