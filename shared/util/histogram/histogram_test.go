package histogram

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func isWithinError(got, exact time.Duration) bool {
	return math.Abs(float64(got-exact)) <= max(RelativeError*float64(exact), float64(Resolution))
}

func TestBucketBounds(t *testing.T) {
	for bucket := range NumBuckets - 1 {
		bound := upperBound(bucket)
		if BucketOf(bound) != bucket || BucketOf(bound+1) != bucket+1 {
			t.Errorf("bucket %d ends at %v, which is counted in bucket %d", bucket, bound, BucketOf(bound))
		}
		if !isWithinError(estimate(bucket), bound) || !isWithinError(estimate(bucket+1), bound+1) {
			t.Errorf("%v is estimated as %v, and 1ns more as %v", bound, estimate(bucket), estimate(bucket+1))
		}
	}
	for d, want := range map[time.Duration]int{
		math.MinInt64: 0, 0: 0, Max: NumBuckets - 2, math.MaxInt64: NumBuckets - 1,
	} {
		if got := BucketOf(d); got != want {
			t.Errorf("BucketOf(%v) = %d, want %d", d, got, want)
		}
	}
}

func TestPercentilesOfMergedHistogramsAreWithinError(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		var merged Histogram
		var durations []time.Duration
		for range 1 + random.IntN(8) {
			// Each part has its own log-normal distribution, so the whole has several modes.
			var part Histogram
			median, spread := math.Pow(float64(Max), random.Float64()), 2*random.Float64()
			for range 1 + random.IntN(1<<random.IntN(9)) {
				d := time.Duration(min(median*math.Exp(spread*random.NormFloat64()), float64(Max)))
				part[BucketOf(d)]++
				durations = append(durations, d)
			}
			if !merged.Merge(part.Encode()) {
				t.Fatalf("seed %d: cannot merge %v", seed, part)
			}
		}
		slices.Sort(durations)
		for percent := 1; percent <= 100; percent++ {
			exact := durations[(len(durations)*percent+99)/100-1]
			if got := merged.Percentile(uint64(percent)); !isWithinError(got, exact) {
				t.Fatalf("seed %d: p%d of %d durations = %v, want %v", seed, percent, len(durations), got, exact)
			}
		}
	}
}

func TestEncodingIsStable(t *testing.T) {
	var h Histogram
	h[BucketOf(time.Millisecond)], h[BucketOf(time.Second)] = 300, 1
	if got, want := h.Encode(), []byte{19, 0xac, 2, 59, 1}; !slices.Equal(got, want) {
		t.Errorf("Encode() = %v, want %v", got, want)
	}
}

func TestMergeRejectsMalformedInput(t *testing.T) {
	for _, encoded := range [][]byte{{1}, {1, 0x80}, {NumBuckets, 1}, {1, 1, 2}} {
		if new(Histogram).Merge(encoded) {
			t.Errorf("Merge(%v) succeeded", encoded)
		}
	}
}

func TestEmptyAndSaturatedHistograms(t *testing.T) {
	var h Histogram
	if got := h.Percentile(50); got != 0 {
		t.Errorf("p50 of no durations = %v", got)
	}
	h[BucketOf(time.Second)] = math.MaxUint64
	h.Merge(h.Encode())
	if h.Count() != math.MaxUint64 || !isWithinError(h.Percentile(95), time.Second) {
		t.Errorf("count = %d, p95 = %v", h.Count(), h.Percentile(95))
	}
}
