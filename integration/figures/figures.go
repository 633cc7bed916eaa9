// Package figures prints the measurements (figures) of benchmarks and timing tests, one per line, in a format
// that both people and scripts can read.
package figures

import (
	"fmt"
	"io"
	"slices"
)

// minBaseRatio is the lowest acceptable performance relative to the base commit.
const minBaseRatio = 0.95

// Better is the direction in which a figure improves.
type Better int

// The directions of a figure.
const (
	Larger  Better = iota // calls per second
	Smaller               // times, memory
)

// Line prints a figure next to that of the peer it is compared with. bar is the threshold that the ratio had
// to meet, such as ">=1.60", and ok is whether it did.
func Line(w io.Writer, name, peerName string, ours, peer, ratio float64, bar string, ok bool) {
	verdict := "short"
	if ok {
		verdict = "ok"
	}
	fmt.Fprintf(w, "figure %s ours=%s peer=%s:%s ratio=%.2f bar=%s %s\n",
		name, formatNumber(ours), peerName, formatNumber(peer), ratio, bar, verdict)
}

// AgainstBase prints a figure that was measured in alternating rounds with the binaries of a base commit.
// ours and base hold one value per round. A ratio above 1 means that ours is better, whatever the figure's
// direction. The ratio is the median of the per-round ratios, because background load varies between rounds
// but affects both sides of a round alike.
func AgainstBase(w io.Writer, name string, better Better, ours, base []float64) {
	ratios := make([]float64, min(len(ours), len(base)))
	for i := range ratios {
		ratios[i] = ours[i] / base[i]
		if better == Smaller {
			ratios[i] = base[i] / ours[i]
		}
	}
	ratio := Median(ratios)
	Line(w, name, "base", Median(ours), Median(base), ratio, fmt.Sprint(minBaseRatio), ratio >= minBaseRatio)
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
