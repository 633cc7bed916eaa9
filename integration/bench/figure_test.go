//go:build bench

package bench

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/slimfaas/slimfaas/integration/figures"
)

// sample is the result of one measured interval.
type sample struct {
	calls     int // successful calls
	failed    int
	rate      float64       // successful calls per second
	p50, p99  time.Duration // latency of successful calls
	serverCPU time.Duration // per call, summed over the server processes
	clientCPU time.Duration // per call, of the load generator and its client library
	fsyncs    float64       // per call, of the leader's log; SlimFaas only
	entries   float64       // Raft entries per call; SlimFaas only
}

// samples holds repeated measurements of one case, usually one per round.
type samples []sample

// medianByRate returns the sample with the median rate.
func (s samples) medianByRate() sample {
	sorted := slices.Clone(s)
	slices.SortFunc(sorted, func(a, b sample) int {
		if a.rate < b.rate {
			return -1
		}
		return 1
	})
	return sorted[len(sorted)/2]
}

// mergeSlices combines the samples of equally long parts of an interval. Each resulting percentile is the
// median of that percentile over the parts.
func (s samples) mergeSlices() (all sample) {
	var p50s, p99s, servers, client []time.Duration
	for _, slice := range s {
		all.calls += slice.calls
		all.failed += slice.failed
		all.rate += slice.rate / float64(len(s))
		p50s, p99s = append(p50s, slice.p50), append(p99s, slice.p99)
		servers, client = append(servers, slice.serverCPU*time.Duration(slice.calls)), append(client,
			slice.clientCPU*time.Duration(slice.calls))
	}
	all.p50, all.p99 = figures.Median(p50s), figures.Median(p99s)
	if all.calls > 0 {
		all.serverCPU = sumDurations(servers) / time.Duration(all.calls)
		all.clientCPU = sumDurations(client) / time.Duration(all.calls)
	}
	return all
}

func sumDurations(durations []time.Duration) (all time.Duration) {
	for _, d := range durations {
		all += d
	}
	return all
}

// reportAtLeast prints a figure line that passes if ours/peer is at least threshold.
func reportAtLeast(name, peerName string, ours, peer, threshold float64) {
	printFigure(name, peerName, ours, peer, ours/peer, fmt.Sprintf(">=%.2f", threshold), ours/peer >= threshold)
}

// reportRoundsAtLeast prints a figure line that passes if the median of the per-round rate ratios is at least
// threshold. It compares within rounds because other tenants take up to a third of the machine in some
// rounds, from both contenders alike.
func reportRoundsAtLeast(name, peerName string, ours, peer samples, threshold float64) {
	var ratios []float64
	for i := range min(len(ours), len(peer)) {
		ratios = append(ratios, ours[i].rate/peer[i].rate)
	}
	ratio := figures.Median(ratios)
	printFigure(name, peerName, ours.medianByRate().rate, peer.medianByRate().rate, ratio,
		fmt.Sprintf(">=%.2f", threshold), ratio >= threshold)
	fmt.Printf("       by round %.2f\n", ratios)
}

// reportAtMost prints a figure line that passes if ours/peer is at most threshold.
func reportAtMost(name, peerName string, ours, peer, threshold float64) {
	printFigure(name, peerName, ours, peer, ours/peer, fmt.Sprintf("<=%.2f", threshold), ours/peer <= threshold)
}

func printFigure(name, peerName string, ours, peer, ratio float64, threshold string, ok bool) {
	figures.Line(os.Stdout, name, peerName, ours, peer, ratio, threshold, ok)
}

// printTable prints rows in aligned columns. The first row is the heading.
func printTable(rows [][]string) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, r := range rows {
		fmt.Fprintln(w, strings.Join(r, "\t")+"\t")
	}
	_ = w.Flush()
	fmt.Println()
}
