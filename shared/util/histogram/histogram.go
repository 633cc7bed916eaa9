// Package histogram implements a mergeable histogram of durations, from which percentiles can be estimated.
//
// The buckets are log-linear, as in HdrHistogram: each doubling of the duration is divided into four buckets of
// equal width. Their bounds include 1 ms, 2 ms, 4 ms and so on. The bounds and the encoding are sent between
// releases and stored by the queue, so they must never change.
//
// A mean hides slow calls, and percentiles cannot be averaged across edges or over time. The edge's counters, its
// reports and the queue's statistics therefore all use this histogram, and the Prometheus buckets are sums of its
// buckets. The query parameter "step" merges histograms on the server, so no client needs to know the buckets.
package histogram

import (
	"encoding/binary"
	"math"
	"math/bits"
	"time"
)

const (
	// NumBuckets is the number of buckets. The last one counts the durations above Max.
	NumBuckets = 109
	// Max is the upper bound of the last but one bucket, about 70 minutes.
	Max = Resolution << 28
	// Resolution is the width of the first eight buckets, about 16 µs.
	Resolution = time.Millisecond / 64
	// RelativeError bounds the error of Percentile for durations up to Max. For the shortest durations, the
	// bound is Resolution if that is more.
	RelativeError = 0.112
)

// BucketOf returns the index of the bucket that counts d.
func BucketOf(d time.Duration) int {
	units := uint64(max(d, 1)-1) / uint64(Resolution)
	shift := bits.Len64(units|4) - 3 // keep the three most significant bits
	return min(4*shift+int(units>>shift), NumBuckets-1)
}

// upperBound returns the longest duration in a bucket, which must not be the last one.
func upperBound(bucket int) time.Duration {
	if bucket < 4 {
		return time.Duration(bucket+1) * Resolution
	}
	return time.Duration(bucket%4+5) << (bucket/4 - 1) * Resolution
}

// estimate returns the duration that represents a bucket: the harmonic mean of its bounds, which has the
// smallest relative error in the worst case.
func estimate(bucket int) time.Duration {
	switch bucket {
	case 0:
		return Resolution / 2
	case NumBuckets - 1:
		return Max
	}
	lower, upper := float64(upperBound(bucket-1)), float64(upperBound(bucket))
	return time.Duration(2 * lower * upper / (lower + upper))
}

// Histogram holds the number of durations in each bucket. The zero value is empty. Counts saturate instead of
// overflowing.
type Histogram [NumBuckets]uint64

// Add adds the counts of other to h.
func (h *Histogram) Add(other *Histogram) {
	for bucket, n := range other {
		h[bucket] = addSaturating(h[bucket], n)
	}
}

// Count returns the number of durations in h.
func (h *Histogram) Count() (count uint64) {
	for _, n := range h {
		count = addSaturating(count, n)
	}
	return count
}

// Percentile estimates the smallest duration that is at least as long as the given percentage (1 to 100) of
// the durations in h. The estimate is within RelativeError of the exact value. It is 0 if h is empty.
func (h *Histogram) Percentile(percent uint64) time.Duration {
	count := h.Count()
	rank := count/100*percent + (count%100*percent+99)/100 // count*percent/100, rounded up, without overflow
	for bucket, n := range h {
		if n > 0 && n >= rank {
			return estimate(bucket)
		}
		rank -= n
	}
	return 0
}

// Encode returns the compact form of h: for each bucket that is not empty, a byte with its index and a varint
// with its count.
func (h *Histogram) Encode() (encoded []byte) {
	for bucket, n := range h {
		if n > 0 {
			encoded = binary.AppendUvarint(append(encoded, byte(bucket)), n)
		}
	}
	return encoded
}

// Merge adds the counts of an encoded histogram to h. It reports whether encoded is well formed. If not, h may
// hold some of its counts.
func (h *Histogram) Merge(encoded []byte) (ok bool) {
	for len(encoded) > 0 {
		bucket := encoded[0]
		n, size := binary.Uvarint(encoded[1:])
		if size <= 0 || bucket >= NumBuckets {
			return false
		}
		h[bucket], encoded = addSaturating(h[bucket], n), encoded[1+size:]
	}
	return true
}

func addSaturating(a, b uint64) uint64 { return a + min(b, math.MaxUint64-a) }
