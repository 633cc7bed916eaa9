// Package figures prints the results of benchmarks and timing tests, one measurement per line, in a format
// that both people and scripts can read. Each line starts with the word "figure".
package figures

import (
	"fmt"
	"io"
	"slices"
)

// minRatioToBaseCommit is the lowest acceptable performance relative to the base commit, the earlier commit
// that a benchmark run compares against.
const minRatioToBaseCommit = 0.95

// Direction tells whether larger or smaller values of a measurement are better.
type Direction int

// The directions in which a measurement can improve.
const (
	LargerIsBetter  Direction = iota // for example, requests per second
	SmallerIsBetter                  // for example, latency or memory
)

// Print prints a measurement of SlimFaas next to that of a peer, the system that it is compared with.
// threshold describes the limit for ratio, such as ">=1.60", and is printed as "bar". passed is whether ratio
// met that limit: the line ends in "ok" if so, and in "short" if the result fell short.
func Print(w io.Writer, name, peerName string, slimfaasValue, peerValue, ratio float64, threshold string, passed bool) {
	verdict := "short"
	if passed {
		verdict = "ok"
	}
	fmt.Fprintf(w, "figure %s ours=%s peer=%s:%s ratio=%.2f bar=%s %s\n",
		name, formatNumber(slimfaasValue), peerName, formatNumber(peerValue), ratio, threshold, verdict)
}

// PrintAgainstBase prints a measurement that was taken in alternating rounds with the current binaries and
// those of the base commit. currentValues and baseValues hold one value per round. A ratio above 1 means that
// the current binaries are better, in either direction. The ratio is the median of the per-round ratios,
// because background load varies between rounds but affects both sides of a round alike.
func PrintAgainstBase(w io.Writer, name string, direction Direction, currentValues, baseValues []float64) {
	ratios := make([]float64, min(len(currentValues), len(baseValues)))
	for i := range ratios {
		ratios[i] = currentValues[i] / baseValues[i]
		if direction == SmallerIsBetter {
			ratios[i] = baseValues[i] / currentValues[i]
		}
	}
	ratio := Median(ratios)
	Print(w, name, "base", Median(currentValues), Median(baseValues), ratio, fmt.Sprint(minRatioToBaseCommit),
		ratio >= minRatioToBaseCommit)
	fmt.Fprintf(w, "       by round %.2f\n", ratios)
}

// Median returns the median of values, or 0 if there are none. Of two middle values it returns the larger.
func Median[T ~int64 | ~float64](values []T) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return sorted[len(sorted)/2]
}

func formatNumber(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3f", v)
}
