package counters

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/histogram"
)

func TestDurationBuckets(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for duration, wantBucket := range map[time.Duration]int{ // duration → first bucket that includes it
		-1: 0, 0: 0, 1: 0, ms: 0, ms + 1: 1, 2 * ms: 1, 2*ms + 1: 2, 1000 * ms: 10, 32768 * ms: 15, 32768*ms + 1: 16,
		240 * time.Second: 18, time.Hour: 22, 1000 * time.Hour: 23,
	} {
		var c Calls
		c.Record(Successful, duration)
		stats := c.Stats()[Successful]
		if stats.Count != 1 {
			t.Errorf("Count after one call of %v = %d, want 1", duration, stats.Count)
		}
		if got := stats.CumulativeCounts[NumBuckets-1]; got != 1 {
			t.Errorf("last bucket after one call of %v = %d, want 1", duration, got)
		}
		for i, n := range stats.CumulativeCounts {
			if (n == 1) != (i >= wantBucket) {
				t.Errorf("%v: bucket %d has %d; the first that has it should be %d", duration, i, n, wantBucket)
			}
			if i < NumBuckets-1 && duration > 0 && (n == 1) != (duration.Seconds() <= BucketBound(i)) {
				t.Errorf("%v: bucket %d, up to %v s, has %d", duration, i, BucketBound(i), n)
			}
		}
	}
}

func TestClassOf(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]string{
		0: "aborted", 99: "aborted", 101: "1xx", 200: "2xx", 308: "3xx", 404: "4xx", 599: "5xx", 600: "aborted",
		999: "aborted",
	} {
		if got := StatusClassOf(status).String(); got != want {
			t.Errorf("%d is %s, want %s", status, got, want)
		}
	}
}

func TestByKindYieldsOnlyCountedKinds(t *testing.T) {
	t.Parallel()
	var f Function
	for kind := range f.ByKind {
		t.Errorf("%v before any call", kind)
	}
	f.Record(Event, ServerError, 3*time.Second)
	f.Record(Event, ServerError, time.Second)
	for kind, calls := range f.ByKind {
		if kind != Event {
			t.Errorf("ByKind yields %v, want only %v", kind, Event)
		}
		got := calls.Stats()[ServerError]
		if got.Count != 2 {
			t.Errorf("Count of server errors of %v = %d, want 2", kind, got.Count)
		}
		if got.TotalSeconds != 4 {
			t.Errorf("TotalSeconds of server errors of %v = %v, want 4", kind, got.TotalSeconds)
		}
	}
}

func TestRecordDoesNotAllocate(t *testing.T) {
	var f Function
	if n := testing.AllocsPerRun(100, func() { f.Record(Event, ServerError, time.Second) }); n != 0 {
		t.Errorf("a call takes %v allocations", n)
	}
}

func TestSummaryCoversAllKindsAndClasses(t *testing.T) {
	t.Parallel()
	var f Function
	f.Record(Sync, Successful, time.Second)
	f.Record(Sync, Aborted, time.Second)
	f.Record(Async, ServerError, 3*time.Second)
	want := Summary{Calls: 3, FailedCalls: 2, TotalSeconds: 5}
	want.Durations[histogram.BucketOf(time.Second)], want.Durations[histogram.BucketOf(3*time.Second)] = 2, 1
	if got := f.Summary(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func BenchmarkCount(b *testing.B) {
	var f Function
	b.ReportAllocs()
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			f.Record(Sync, Successful, 700*time.Microsecond)
		}
	})
}
