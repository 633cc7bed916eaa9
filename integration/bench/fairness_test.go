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
	const steadyFunction, floodedFunction = "reads", "slow"
	stack := startStack(t)
	for _, name := range []string{steadyFunction, floodedFunction} {
		stack.wakeFunction(t, name)
	}
	maxAcceptRate := stack.measureHTTP(t, saturatingCallers, warmUp, *measureDuration).rate
	measureSteady := func(duration time.Duration) (acceptP99, deliveryP99 float64) {
		acceptLatencies := stack.submitAtRate(t, steadyFunction, steadyRate, int(steadyRate*duration.Seconds()))
		deliveryLatencies := deliveryLatenciesMs(stack.waitForDeliveries(t, steadyFunction, len(acceptLatencies)))
		return testkit.Percentile(acceptLatencies, 99), testkit.Percentile(deliveryLatencies, 99)
	}
	acceptP99, deliveryP99 := measureSteady(steadyDuration)
	t.Logf("alone: accept p99 %.2f ms, read by the function p99 %.2f ms", acceptP99, deliveryP99)

	floodStartedAt := time.Now()
	var flood sync.WaitGroup
	flood.Go(func() { stack.submitAtRate(t, floodedFunction, maxAcceptRate/2, floodCalls) })
	acceptP99Flood, deliveryP99Flood := measureSteady(
		time.Duration(floodCalls / (maxAcceptRate / 2) * float64(time.Second)))
	flood.Wait()
	t.Logf("beside a flood of %.0f/s (half of %.0f/s) for %.1f s: accept p99 %.2f ms, read p99 %.2f ms",
		maxAcceptRate/2, maxAcceptRate, time.Since(floodStartedAt).Seconds(), acceptP99Flood, deliveryP99Flood)
	acceptP99Backlog, deliveryP99Backlog := measureSteady(steadyDuration)
	t.Logf("beside %d calls that wait: accept p99 %.2f ms, read p99 %.2f ms",
		floodCalls, acceptP99Backlog, deliveryP99Backlog)

	fmt.Printf("\nFairness: %d/s beside %d calls of 1 s offered at %.0f/s; p99 in ms\n",
		steadyRate, floodCalls, maxAcceptRate/2)
	printTable([][]string{
		{"", "accept", "read by the function"},
		{"alone", fmt.Sprintf("%.2f", acceptP99), fmt.Sprintf("%.2f", deliveryP99)},
		{"while they come", fmt.Sprintf("%.2f", acceptP99Flood), fmt.Sprintf("%.2f", deliveryP99Flood)},
		{"while they wait", fmt.Sprintf("%.2f", acceptP99Backlog), fmt.Sprintf("%.2f", deliveryP99Backlog)},
	})
	for _, result := range []struct {
		name                string
		underLoad, baseline float64
	}{
		{"fairness_accept_p99_ms_flood", acceptP99Flood, acceptP99},
		{"fairness_read_p99_ms_flood", deliveryP99Flood, deliveryP99},
		{"fairness_accept_p99_ms_backlog", acceptP99Backlog, acceptP99},
		{"fairness_read_p99_ms_backlog", deliveryP99Backlog, deliveryP99},
	} {
		// The limit is twice the baseline or 20 ms above it, whichever is larger.
		reportAtMost(result.name, "alone", result.underLoad, result.baseline, max(2, (result.baseline+20)/result.baseline))
	}
}
