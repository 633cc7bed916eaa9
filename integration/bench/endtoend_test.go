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

	"github.com/slimfaas/slimfaas/integration/figures"
)

const (
	// pacedConnections is the number of connections for fixed-rate load. It exceeds the calls ever in flight
	// while the queue keeps up.
	pacedConnections = 512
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
	var fractions, endToEndMs, acceptMs, rates, longestGaps, slowest, drains []float64
	for round := range *rounds {
		ok := t.Run(fmt.Sprintf("round-%d", round+1), func(t *testing.T) {
			o := startStack(t)
			for _, name := range []string{"reads", "burst"} {
				o.wakeFunction(t, name)
			}
			rate := o.deliveryRate(t)
			accept, endToEnd := o.measureAtRate(t, rate/2)
			acceptMs, endToEndMs, rates = append(acceptMs, accept), append(endToEndMs, endToEnd), append(rates, rate)
			fractions = append(fractions, endToEnd/accept)
			longestGap, slowestAccept, drained := o.measureBurst(t)
			longestGaps, slowest, drains = append(longestGaps, longestGap), append(slowest,
				slowestAccept), append(drains, drained)
			t.Logf("delivered %.0f/s at most; at half of it accept p50 %.2f ms, read by the function p50 %.2f ms; "+
				"burst drained in %.0f ms, longest silence %.1f ms, slowest accept %.1f ms",
				rate, accept, endToEnd, drained, longestGap, slowestAccept)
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
			fmt.Sprintf("%.0f", figures.Median(drains)), fmt.Sprintf("%.1f", figures.Median(longestGaps)),
			fmt.Sprintf("%.1f", figures.Median(slowest)),
		},
	})
	reportAtMost("end_to_end_half_rate_ms", "accept-p50", figures.Median(endToEndMs), figures.Median(acceptMs), 3)
	// A call that waited for the one-second poll would show only as a gap between deliveries. A wait for the
	// disk would slow the accepts too.
	reportAtMost("burst_longest_silence_ms", "slowest-accept", figures.Median(longestGaps), figures.Median(slowest), 3)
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
	var all []delivery
	l.Eventually(drainTimeout, fmt.Sprintf("%s has read %d calls", name, calls), func() error {
		more, err := l.takeDeliveries(name)
		all = append(all, more...)
		if err == nil && len(all) < calls {
			err = fmt.Errorf("%d so far", len(all))
		}
		return err
	})
	slices.SortFunc(all, func(a, b delivery) int { return int(a.AtNs - b.AtNs) })
	return all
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
	generateLoad(t, saturatingCallers, 0, *intervalLength, func(int) (callFunc, func()) {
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
	reads := l.waitForDeliveries(t, "reads", accepted)
	first, last := reads[0].AtNs, reads[len(reads)-1].AtNs
	return float64(len(reads)) / time.Duration(last-first).Seconds()
}

// measureAtRate submits calls at a fixed rate and returns the median accept and end-to-end latencies in ms.
func (l *localStack) measureAtRate(t *testing.T, rate float64) (accept, endToEnd float64) {
	t.Helper()
	all := l.submitAtRate(t, "reads", rate, int(rate*intervalLength.Seconds()))
	endToEndMs := deliveryLatenciesMs(l.waitForDeliveries(t, "reads", len(all)))
	return figures.Median(all), figures.Median(endToEndMs)
}

// deliveryLatenciesMs returns the end-to-end latency of each delivery.
func deliveryLatenciesMs(reads []delivery) []float64 {
	endToEndMs := make([]float64, len(reads))
	for i, r := range reads {
		endToEndMs[i] = toMillis(time.Duration(r.TookNs))
	}
	return endToEndMs
}

// submitAtRate submits total calls at a fixed rate, regardless of response times. It returns the accept
// latencies in ms.
func (l *localStack) submitAtRate(t *testing.T, function string, rate float64, total int) []float64 {
	t.Helper()
	callNumbers := make(chan int, total)
	var senders sync.WaitGroup
	took := make([][]float64, min(pacedConnections, total))
	for i := range took {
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
				began := time.Now()
				if err := c.postAsync("/async-function/"+function+"/x", timestampedPayload(n)); err != nil {
					t.Errorf("paced call of %s: %v", function, err)
					return
				}
				took[i] = append(took[i], toMillis(time.Since(began)))
			}
		})
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	began := time.Now()
	for sent := 0; sent < total; {
		<-tick.C
		for target := min(total, int(time.Since(began).Seconds()*rate)); sent < target; sent++ {
			callNumbers <- sent
		}
	}
	close(callNumbers)
	senders.Wait()
	return slices.Concat(took...)
}

// measureBurst submits a burst. It returns the longest gap between deliveries, the slowest accept and the
// time until the last delivery, all in ms.
func (l *localStack) measureBurst(t *testing.T) (longestGap, slowestAccept, drained float64) {
	t.Helper()
	callNumbers := make(chan int, burstCalls)
	for n := range burstCalls {
		callNumbers <- n
	}
	close(callNumbers)
	var senders sync.WaitGroup
	worst := make([]float64, burstCallers)
	began := time.Now()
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
				worst[i] = max(worst[i], toMillis(time.Since(sent)))
			}
		})
	}
	senders.Wait()
	reads := l.waitForDeliveries(t, "burst", burstCalls)
	last := began.UnixNano()
	for _, r := range reads {
		longestGap = max(longestGap, toMillis(time.Duration(r.AtNs-last)))
		last = r.AtNs
	}
	return longestGap, slices.Max(worst), toMillis(time.Duration(last - began.UnixNano()))
}

func toMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
