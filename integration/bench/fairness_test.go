//go:build bench

package bench

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	// steadyRate is the calls per second to the function that is not flooded. It is measured for
	// steadyDuration before the flood and again after it.
	steadyRate, steadyDuration = 20, 30 * time.Second
	// floodCalls is the size of the flood. The calls take a second each and run ten at a time, so nearly all
	// are still queued when the test ends.
	floodCalls = 100_000
)

// TestBenchFairness checks that flooding one function barely affects another. The flood arrives at half the
// maximum accept rate until 100,000 calls are queued. The test compares the p99 latencies of the other
// function before, during and after it.
func TestBenchFairness(t *testing.T) {
	o := startStack(t)
	for _, name := range []string{"reads", "slow"} {
		o.wakeFunction(t, name)
	}
	rate := o.measureHTTP(t, saturatingCallers, warmUp, *intervalLength).rate
	measureSteady := func(length time.Duration) (accept, end float64) {
		accepts := o.submitAtRate(t, "reads", steadyRate, int(steadyRate*length.Seconds()))
		ends := deliveryLatenciesMs(o.waitForDeliveries(t, "reads", len(accepts)))
		return testkit.Percentile(accepts, 99), testkit.Percentile(ends, 99)
	}
	accept, end := measureSteady(steadyDuration)
	t.Logf("alone: accept p99 %.2f ms, read by the function p99 %.2f ms", accept, end)

	began := time.Now()
	var flood sync.WaitGroup
	flood.Go(func() { o.submitAtRate(t, "slow", rate/2, floodCalls) })
	acceptFlood, endFlood := measureSteady(time.Duration(floodCalls / (rate / 2) * float64(time.Second)))
	flood.Wait()
	t.Logf("beside a flood of %.0f/s (half of %.0f/s) for %.1f s: accept p99 %.2f ms, read p99 %.2f ms",
		rate/2, rate, time.Since(began).Seconds(), acceptFlood, endFlood)
	acceptBacklog, endBacklog := measureSteady(steadyDuration)
	t.Logf("beside %d calls that wait: accept p99 %.2f ms, read p99 %.2f ms", floodCalls, acceptBacklog, endBacklog)

	fmt.Printf("\nFairness: %d/s beside %d calls of 1 s offered at %.0f/s; p99 in ms\n", steadyRate, floodCalls, rate/2)
	printTable([][]string{
		{"", "accept", "read by the function"},
		{"alone", fmt.Sprintf("%.2f", accept), fmt.Sprintf("%.2f", end)},
		{"while they come", fmt.Sprintf("%.2f", acceptFlood), fmt.Sprintf("%.2f", endFlood)},
		{"while they wait", fmt.Sprintf("%.2f", acceptBacklog), fmt.Sprintf("%.2f", endBacklog)},
	})
	for _, f := range []struct {
		name             string
		loaded, baseline float64
	}{
		{"fairness_accept_p99_ms_flood", acceptFlood, accept},
		{"fairness_read_p99_ms_flood", endFlood, end},
		{"fairness_accept_p99_ms_backlog", acceptBacklog, accept},
		{"fairness_read_p99_ms_backlog", endBacklog, end},
	} {
		reportAtMost(f.name, "alone", f.loaded, f.baseline, max(2, (f.baseline+20)/f.baseline))
	}
}
