package stats

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/histogram"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// timedCallsEntry returns an entry that reports one call of each duration, with their histogram.
func timedCallsEntry(name string, durations ...time.Duration) *wire.StatsEntry {
	var h histogram.Histogram
	var total time.Duration
	for _, d := range durations {
		h[histogram.BucketOf(d)]++
		total += d
	}
	entry := callsEntry(name, uint32(len(durations)), float32(total.Seconds()))
	entry.GetCalls().Durations = h.Encode()
	return entry
}

func wakeEntry(name string, seconds float32) *wire.StatsEntry {
	return &wire.StatsEntry{Function: name, What: &wire.StatsEntry_WakeSeconds{WakeSeconds: seconds}}
}

// durations merges the histograms of all functions and steps in r.
func (fx *fixture) durations(r Range) *Durations {
	var total Durations
	fx.SnapshotDurations("", r, fx.nowMs).MergeInto(func(int64) *Durations { return &total })
	return &total
}

// stepsOnly returns the records without their histograms.
func (fx *fixture) stepsOnly() map[string][]byte {
	records := maps.Clone(fx.records)
	for key, value := range records {
		if key[0] >= tablePages {
			records[key] = value[:stepsPerPage*28]
		}
	}
	return records
}

// The digest was computed by the code of commit 96dcec99, which has only version 1.
func TestVersion1WritesUnchangedRecords(t *testing.T) {
	random, fx, digest := rand.New(rand.NewPCG(1, 2)), newFixture(t), sha256.New()
	for range 500 {
		applyRandomReport(random, fx)
		for _, key := range slices.Sorted(maps.Keys(fx.records)) {
			digest.Write(append([]byte(key), fx.records[key]...))
		}
	}
	const want = "0990d05eee81928e11c7d61159c1bdb649d49b3334db6259da1ccfb440bcb309"
	if got := fmt.Sprintf("%x", digest.Sum(nil)); got != want {
		t.Errorf("the digest of the records is %s, want %s", got, want)
	}
}

func TestHistogramsDoNotAffectStepsOrExceedLimit(t *testing.T) {
	random, with, without := rand.New(rand.NewPCG(3, 4)), newFixture(t), newFixture(t)
	with.keepsHistograms = true
	for i := range 1000 {
		applyRandomReport(random, with, without)
		if !reflect.DeepEqual(with.stepsOnly(), without.records) {
			t.Fatalf("the steps with and without histograms differ after report %d", i)
		}
		if got, limit := with.MemoryBytes(), max(with.maxBytes, without.MemoryBytes()); got > limit {
			t.Fatalf("MemoryBytes() after report %d = %d, want at most %d", i, got, limit)
		}
	}
}

// After a downgrade, a node of version 1 writes the pages that it changes without histograms, and leaves the
// other records as they are. A node of version 2 must do the same.
func TestVersion1DropsHistogramsOfChangedPagesOnly(t *testing.T) {
	fx := newFixture(t)
	fx.keepsHistograms = true
	fx.report(1, timedCallsEntry("changed", time.Second), timedCallsEntry("other", time.Second, time.Second))
	fx.keepsHistograms = false
	fx.report(1, timedCallsEntry("changed", time.Second))
	*fx.State = *fx.reloadState()
	for r := range numRanges {
		if calls := fx.total("", r).Calls; calls != 4 {
			t.Errorf("%v: Calls = %d, want 4", r, calls)
		}
		if samples := fx.durations(r).Calls.Count(); samples != 2 {
			t.Errorf("%v: the histogram has %d samples, want 2", r, samples)
		}
	}
}

func TestOldestHistogramsAreDroppedFirst(t *testing.T) {
	fx := newFixture(t)
	fx.keepsHistograms = true
	fx.report(1, timedCallsEntry("f", time.Minute))
	fx.nowMs += 24 * hourMs
	fx.report(1, timedCallsEntry("f", time.Second))
	fx.maxBytes = fx.MemoryBytes() - 1
	fx.report(1)
	*fx.State = *fx.reloadState()
	h := fx.durations(Week).Calls
	if got := fx.total("f", Week).Calls; got != 2 {
		t.Errorf("calls in the last week = %d, want 2", got)
	}
	if h.Count() != 1 {
		t.Errorf("the histogram has %d samples, want 1", h.Count())
	}
	if got := h[histogram.BucketOf(time.Second)]; got != 1 {
		t.Errorf("the bucket of the newer call has %d samples, want 1", got)
	}
}

func TestInvalidDurationsAreIgnored(t *testing.T) {
	fx := newFixture(t)
	fx.keepsHistograms = true
	for _, durations := range [][]byte{{1}, {1, 1, histogram.NumBuckets, 1}, {1, 2}} { // the last has too many calls
		entry := callsEntry("f", 1, 1)
		entry.GetCalls().Durations = durations
		fx.report(1, entry)
	}
	fx.report(1, wakeEntry("f", -1), wakeEntry("f", float32(math.NaN())), wakeEntry("f", math.MaxFloat32))
	total := fx.total("f", Hour)
	if total.Calls != 3 {
		t.Errorf("Calls = %d, want 3", total.Calls)
	}
	if total.Wakes != 3 {
		t.Errorf("Wakes = %d, want 3", total.Wakes)
	}
	if len(fx.histograms) > 0 {
		t.Errorf("histograms = %v, want none", fx.histograms)
	}
}

func TestMalformedHistogramsAreNotLoaded(t *testing.T) {
	for _, p := range []pageHistograms{{3, 1, 1}, {0x80}, {1, 1}, make([]byte, stepsPerPage*histogramsPerStep+1)} {
		if p.isValid() {
			t.Errorf("isValid(%v) = true, want false", p)
		}
	}
}

// Every step has 3,000 calls whose durations spread from 1 ms to 250 ms.
func TestBusyFunctionWithHistogramsFitsIn160KiB(t *testing.T) {
	testkit.SkipUnderRace(t)
	durations := make([]time.Duration, 3000)
	for i := range durations {
		durations[i] = time.Duration(float64(time.Millisecond) * math.Pow(250, float64(i)/float64(len(durations))))
	}
	fx, entry := newFixture(t), timedCallsEntry("f", durations...)
	fx.keepsHistograms = true
	for _, r := range []Range{Week, Hour} {
		for range r.stepCount() {
			fx.nowMs += r.StepMs()
			fx.report(1, entry)
		}
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&before)
	s := fx.reloadState()
	runtime.GC()
	runtime.ReadMemStats(&after)
	heapBytes := int64(after.HeapAlloc - before.HeapAlloc)
	t.Logf("%d bytes are accounted for, and %d are used", s.MemoryBytes(), heapBytes)
	if s.MemoryBytes() > 160<<10 {
		t.Errorf("MemoryBytes() = %d, want at most 160 KiB", s.MemoryBytes())
	}
	if limit := s.MemoryBytes() * 11 / 10; heapBytes > limit {
		t.Errorf("the state takes %d bytes of heap, want at most %d", heapBytes, limit)
	}
	runtime.KeepAlive(fx)
}
