//go:build bench

package bench

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/figures"
)

const (
	// fixedRateConnections is the number of connections for fixed-rate load. It exceeds the calls ever in flight
	// while the queue keeps up.
	fixedRateConnections = 512
	// saturatingCallers is the concurrency used to find the maximum delivery rate.
	saturatingCallers = 64
	// A burst is burstCalls calls from burstCallers concurrent callers.
	burstCalls, burstCallers = 1000, 64
	// drainTimeout limits the wait for accepted calls to be delivered.
	drainTimeout = 60 * time.Second
)

// delivery records when the function read a call (Unix nanoseconds) and how long after it was sent.
type delivery struct{ AtNs, TookNs int64 }

// TestBenchQueueEndToEnd measures the time from sending an async call until the function reads it, at half
// the maximum delivery rate, and compares it with the accept latency. It also measures a burst.
func TestBenchQueueEndToEnd(t *testing.T) {
	if *baseBinDir != "" {
		return // TestBenchQueueAccept compares the deliveries, too
	}
	var latencyRatios, endToEndMs, acceptMs, rates, longestGaps, slowestAccepts, drainTimesMs []float64
	for round := range *rounds {
		ok := t.Run(fmt.Sprintf("round-%d", round+1), func(t *testing.T) {
			stack := startStack(t)
			for _, name := range []string{"reads", "burst"} {
				stack.wakeFunction(t, name)
			}
			callsPerSecond := stack.deliveryRate(t)
			acceptP50Ms, endToEndP50Ms := stack.measureAtRate(t, callsPerSecond/2)
			acceptMs, endToEndMs, rates = append(acceptMs, acceptP50Ms), append(endToEndMs, endToEndP50Ms), append(rates,
				callsPerSecond)
			latencyRatios = append(latencyRatios, endToEndP50Ms/acceptP50Ms)
			longestGap, slowestAccept, drainTimeMs := stack.measureBurst(t)
			longestGaps, slowestAccepts, drainTimesMs = append(longestGaps, longestGap), append(slowestAccepts,
				slowestAccept), append(drainTimesMs, drainTimeMs)
			t.Logf("delivered %.0f/s at most; at half of it accept p50 %.2f ms, read by the function p50 %.2f ms; "+
				"burst drained in %.0f ms, longest silence %.1f ms, slowest accept %.1f ms",
				callsPerSecond, acceptP50Ms, endToEndP50Ms, drainTimeMs, longestGap, slowestAccept)
		})
		if !ok {
			t.FailNow()
		}
	}
	fmt.Printf("\nEnd to end, %d rounds, medians; one edge, one replica, NumberParallelRequest 256\n", *rounds)
	printTable([][]string{
		{"delivered/s at most", "accept p50 ms at half", "read by the function p50 ms", "burst of 1,000 at 64 drained ms",
			"longest silence ms", "slowest accept ms"},
		{
			fmt.Sprintf("%.0f", figures.Median(rates)), fmt.Sprintf("%.2f", figures.Median(acceptMs)),
			fmt.Sprintf("%.2f", figures.Median(endToEndMs)),
			fmt.Sprintf("%.0f", figures.Median(drainTimesMs)), fmt.Sprintf("%.1f", figures.Median(longestGaps)),
			fmt.Sprintf("%.1f", figures.Median(slowestAccepts)),
		},
	})
	reportAtMost("end_to_end_half_rate_ms", "accept-p50", figures.Median(endToEndMs), figures.Median(acceptMs), 3)
	// Calls are normally dispatched at once, with a poll every second as a fallback. A call that had to wait
	// for that poll would show as a long gap between deliveries while accepts stay fast. A slow disk would
	// lengthen both, so the gap is compared with the slowest accept.
	reportAtMost("burst_longest_silence_ms", "slowest-accept", figures.Median(longestGaps),
		figures.Median(slowestAccepts), 3)
}

// wakeFunction wakes a function and discards its recorded deliveries.
func (l *localStack) wakeFunction(t *testing.T, name string) {
	t.Helper()
	l.Eventually(30*time.Second, name+" is awake", func() error {
		_, err := l.takeDeliveries(name)
		return err
	})
}

// takeDeliveries returns the deliveries that a function has recorded since the previous call.
func (l *localStack) takeDeliveries(name string) ([]delivery, error) {
	status, body, err := l.Get(0, "/function/"+name+"/stats")
	if err != nil {
		return nil, err
	}
	var stats struct{ Reads []delivery }
	if status != 200 {
		return nil, fmt.Errorf("%s returned %d", name, status)
	}
	return stats.Reads, json.Unmarshal(body, &stats)
}

// waitForDeliveries waits until the function has read the given number of calls and returns them in order.
func (l *localStack) waitForDeliveries(t *testing.T, name string, calls int) []delivery {
	t.Helper()
	var deliveries []delivery
	l.Eventually(drainTimeout, fmt.Sprintf("%s has read %d calls", name, calls), func() error {
		newDeliveries, err := l.takeDeliveries(name)
		deliveries = append(deliveries, newDeliveries...)
		if err == nil && len(deliveries) < calls {
			err = fmt.Errorf("%d so far", len(deliveries))
		}
		return err
	})
	slices.SortFunc(deliveries, func(a, b delivery) int { return int(a.AtNs - b.AtNs) })
	return deliveries
}

// timestampedPayload returns a payload whose first eight bytes hold the current time.
func timestampedPayload(n int) []byte {
	body := slices.Clone(payloadFor(n))
	binary.BigEndian.PutUint64(body, uint64(time.Now().UnixNano()))
	return body
}

// deliveryRate returns the calls delivered per second under saturating load, measured until the queue is
// empty.
func (l *localStack) deliveryRate(t *testing.T) float64 {
	t.Helper()
	var mu sync.Mutex
	accepted := 0
	generateLoad(t, saturatingCallers, 0, *measureDuration, func(int) (callFunc, func()) {
		c := dial(t, l.edgeAddr)
		return func(_ context.Context, n int) error {
			err := c.postAsync("/async-function/reads/x", timestampedPayload(n))
			if err == nil {
				mu.Lock()
				accepted++
				mu.Unlock()
			}
			return err
		}, c.close
	})
	deliveries := l.waitForDeliveries(t, "reads", accepted)
	firstAtNs, lastAtNs := deliveries[0].AtNs, deliveries[len(deliveries)-1].AtNs
	return float64(len(deliveries)) / time.Duration(lastAtNs-firstAtNs).Seconds()
}

// measureAtRate submits calls at a fixed rate and returns the median accept and end-to-end latencies in ms.
func (l *localStack) measureAtRate(t *testing.T, callsPerSecond float64) (acceptP50Ms, endToEndP50Ms float64) {
	t.Helper()
	acceptLatenciesMs := l.submitAtRate(t, "reads", callsPerSecond, int(callsPerSecond*measureDuration.Seconds()))
	endToEndMs := deliveryLatenciesMs(l.waitForDeliveries(t, "reads", len(acceptLatenciesMs)))
	return figures.Median(acceptLatenciesMs), figures.Median(endToEndMs)
}

// deliveryLatenciesMs returns the end-to-end latency of each delivery.
func deliveryLatenciesMs(deliveries []delivery) []float64 {
	endToEndMs := make([]float64, len(deliveries))
	for i, r := range deliveries {
		endToEndMs[i] = toMillis(time.Duration(r.TookNs))
	}
	return endToEndMs
}

// submitAtRate submits total calls at a fixed rate, regardless of response times. It returns the accept
// latencies in ms.
func (l *localStack) submitAtRate(t *testing.T, function string, callsPerSecond float64, callCount int) []float64 {
	t.Helper()
	callNumbers := make(chan int, callCount)
	var senders sync.WaitGroup
	latenciesBySender := make([][]float64, min(fixedRateConnections, callCount))
	for i := range latenciesBySender {
		senders.Go(func() {
			var c *rawHTTPConn
			defer func() {
				if c != nil {
					c.close()
				}
			}()
			for n := range callNumbers {
				if c == nil { // dial late: the edge closes a connection that sends no request for five seconds
					c = dial(t, l.edgeAddr)
				}
				startedAt := time.Now()
				if err := c.postAsync("/async-function/"+function+"/x", timestampedPayload(n)); err != nil {
					t.Errorf("paced call of %s: %v", function, err)
					return
				}
				latenciesBySender[i] = append(latenciesBySender[i], toMillis(time.Since(startedAt)))
			}
		})
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	startedAt := time.Now()
	for sent := 0; sent < callCount; {
		<-tick.C
		for target := min(callCount, int(time.Since(startedAt).Seconds()*callsPerSecond)); sent < target; sent++ {
			callNumbers <- sent
		}
	}
	close(callNumbers)
	senders.Wait()
	return slices.Concat(latenciesBySender...)
}

// measureBurst submits a burst. It returns the longest gap between deliveries, the slowest accept and the
// time until the last delivery, all in ms.
func (l *localStack) measureBurst(t *testing.T) (longestGap, slowestAccept, drainTimeMs float64) {
	t.Helper()
	callNumbers := make(chan int, burstCalls)
	for n := range burstCalls {
		callNumbers <- n
	}
	close(callNumbers)
	var senders sync.WaitGroup
	slowestBySender := make([]float64, burstCallers)
	startedAt := time.Now()
	for i := range burstCallers {
		senders.Go(func() {
			c := dial(t, l.edgeAddr)
			defer c.close()
			for n := range callNumbers {
				sent := time.Now()
				if err := c.postAsync("/async-function/burst/x", timestampedPayload(n)); err != nil {
					t.Errorf("call of the burst: %v", err)
					return
				}
				slowestBySender[i] = max(slowestBySender[i], toMillis(time.Since(sent)))
			}
		})
	}
	senders.Wait()
	deliveries := l.waitForDeliveries(t, "burst", burstCalls)
	lastAtNs := startedAt.UnixNano()
	for _, r := range deliveries {
		longestGap = max(longestGap, toMillis(time.Duration(r.AtNs-lastAtNs)))
		lastAtNs = r.AtNs
	}
	return longestGap, slices.Max(slowestBySender), toMillis(time.Duration(lastAtNs - startedAt.UnixNano()))
}

func toMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
