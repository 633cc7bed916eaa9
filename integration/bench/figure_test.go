//go:build bench

package bench

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/figures"
)

// sample is the result of one measured interval.
type sample struct {
	successfulCalls    int // successful calls
	failedCalls        int
	rate               float64       // successful calls per second
	p50, p99           time.Duration // latency of successful calls
	serverCPU          time.Duration // per call, summed over the server processes
	clientCPU          time.Duration // per call, of the load generator and its client library
	fsyncsPerCall      float64       // per call, of the leader's log; SlimFaas only
	raftEntriesPerCall float64       // Raft entries per call; SlimFaas only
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

// mergeIntervalParts combines the samples of equally long parts of an interval. Each resulting percentile is the
// median of that percentile over the parts.
func (s samples) mergeIntervalParts() (total sample) {
	var p50s, p99s, serverCPUTimes, clientCPUTimes []time.Duration
	for _, part := range s {
		total.successfulCalls += part.successfulCalls
		total.failedCalls += part.failedCalls
		total.rate += part.rate / float64(len(s))
		p50s, p99s = append(p50s, part.p50), append(p99s, part.p99)
		serverCPUTimes, clientCPUTimes = append(serverCPUTimes, part.serverCPU*time.Duration(part.successfulCalls)),
			append(clientCPUTimes,
				part.clientCPU*time.Duration(part.successfulCalls))
	}
	total.p50, total.p99 = figures.Median(p50s), figures.Median(p99s)
	if total.successfulCalls > 0 {
		total.serverCPU = sumDurations(serverCPUTimes) / time.Duration(total.successfulCalls)
		total.clientCPU = sumDurations(clientCPUTimes) / time.Duration(total.successfulCalls)
	}
	return total
}

func sumDurations(durations []time.Duration) (total time.Duration) {
	for _, d := range durations {
		total += d
	}
	return total
}

// reportAtLeast prints a result line that passes if ours/peer is at least threshold. ours is SlimFaas's
// measurement, and peer is that of the system or limit that it is compared with.
func reportAtLeast(name, peerName string, ours, peer, threshold float64) {
	printResultLine(name, peerName, ours, peer, ours/peer, fmt.Sprintf(">=%.2f", threshold), ours/peer >= threshold)
}

// reportRoundsAtLeast prints a result line that passes if the median of the per-round rate ratios is at least
// threshold. It compares within rounds because, on a shared host, unrelated load takes up to a third of the
// CPU in some rounds and slows both systems alike.
func reportRoundsAtLeast(name, peerName string, ours, peer samples, threshold float64) {
	var ratios []float64
	for i := range min(len(ours), len(peer)) {
		ratios = append(ratios, ours[i].rate/peer[i].rate)
	}
	ratio := figures.Median(ratios)
	printResultLine(name, peerName, ours.medianByRate().rate, peer.medianByRate().rate, ratio,
		fmt.Sprintf(">=%.2f", threshold), ratio >= threshold)
	fmt.Printf("       by round %.2f\n", ratios)
}

// reportAtMost prints a result line that passes if ours/peer is at most threshold.
func reportAtMost(name, peerName string, ours, peer, threshold float64) {
	printResultLine(name, peerName, ours, peer, ours/peer, fmt.Sprintf("<=%.2f", threshold), ours/peer <= threshold)
}

func printResultLine(name, peerName string, ours, peer, ratio float64, threshold string, passed bool) {
	figures.Print(os.Stdout, name, peerName, ours, peer, ratio, threshold, passed)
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
