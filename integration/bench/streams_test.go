//go:build bench

package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// subscriberManifest declares a subscriber with the limits of the function "reads". Its arguments are the name, the
// command, the stream and a file that must exist before the function is ready.
const subscriberManifest = `  %s:
    command: [%q]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/SubscribeStream: %s
      SlimFaas/StreamMaxLength: "10000000"
      SlimFaas/NumberParallelRequest: "256"
      SlimFaas/NumberParallelRequestPerPod: "256"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "600"
    environment:
      READY_FILE: %q
    health:
      path: /health
`

// TestBenchQueueStreams compares streams with async calls on the same stack, with 64 callers and bodies of 1 KiB.
// As in TestBenchQueueAccept, the accept rates are those of functions that are not ready. The delivery rates are
// those of one function that is awake.
//
// Publishing to three subscribers must reach 0.6 times the accept rate of async calls, and delivery 0.8 times their
// delivery rate. In the median, a running function must have a message within 10 ms of the 202.
func TestBenchQueueStreams(t *testing.T) {
	if *baseBinDir != "" {
		t.Skip("the base commit may not have streams")
	}
	var accepts, publishes, asyncDeliveries, streamDeliveries samples
	var latenciesMs []float64
	for round := range *rounds {
		ok := t.Run(fmt.Sprint("round-", round+1), func(t *testing.T) {
			stack := startStreamStack(t)
			latenciesMs = append(latenciesMs, stack.measureStreamLatencyMs(t))
			alternate := func(async, stream func()) {
				if round%2 == 1 {
					async, stream = stream, async
				}
				async()
				stream()
			}
			alternate(func() {
				asyncDeliveries = append(asyncDeliveries, stack.measureDeliveries(t, "/async-function/reads/x", "reads"))
			}, func() {
				streamDeliveries = append(streamDeliveries, stack.measureDeliveries(t, "/publish-stream/live/x", "awake"))
			})
			alternate(
				func() { accepts = append(accepts, stack.measureAccepts(t, "/async-function/sink/x")) },
				func() { publishes = append(publishes, stack.measureAccepts(t, "/publish-stream/stored/x")) },
			)
		})
		if !ok {
			t.FailNow()
		}
	}
	fmt.Printf("\nStreams and async calls, %d rounds of %v, medians\n", *rounds, *measureDuration)
	rows := [][]string{{"what", "a second", "servers µs each"}}
	for i, s := range []samples{accepts, publishes, asyncDeliveries, streamDeliveries} {
		name := []string{"async calls accepted", "messages published", "async calls delivered", "messages delivered"}[i]
		median := s.medianByRate()
		rows = append(rows, []string{name, fmt.Sprintf("%.0f", median.rate), formatMicros(median.serverCPU)})
	}
	printTable(rows)
	reportRoundsAtLeast("stream_publishes_64", "async-accepts", publishes, accepts, 0.6)
	reportRoundsAtLeast("stream_deliveries_64", "async-deliveries", streamDeliveries, asyncDeliveries, 0.8)
	reportAtMost("stream_202_to_function_ms", "limit", figures.Median(latenciesMs), 10, 1)
}

// startStreamStack starts the functions of the queue benchmarks and four subscribers: "awake" gets the stream
// "live", and three that never become ready get "stored".
func startStreamStack(t *testing.T) *localStack {
	t.Helper()
	reader, missingFile := filepath.Join(programDir, "reader"), filepath.Join(t.TempDir(), "missing")
	functions := fmt.Sprintf(functionsManifest, reader, missingFile) +
		fmt.Sprintf(subscriberManifest, "awake", reader, "live", "")
	notReady := []string{"first", "second", "third"}
	for _, name := range notReady {
		functions += fmt.Sprintf(subscriberManifest, name, reader, "stored", missingFile)
	}
	c := cluster.Start(t, cluster.Options{
		Functions: functions,
		Env: []string{
			"LOG_LEVEL=warn", fmt.Sprintf("QUEUE_PROFILE=%t", *profileDir != ""),
			fmt.Sprintf("EDGE_PROFILE=%t", *profileDir != ""),
		},
	})
	harness.StreamClient{T: t, Cluster: c, Stream: "stored"}.WaitForSubscribers(notReady...)
	harness.StreamClient{T: t, Cluster: c, Stream: "live"}.WaitForSubscribers("awake")
	stack := &localStack{Cluster: c, edgeAddr: strings.TrimPrefix(c.URL(0), "http://")}
	stack.wakeFunction(t, "reads")
	stack.wakeFunction(t, "awake")
	return stack
}

// measureAccepts measures how many requests to path get 202 per second.
func (l *localStack) measureAccepts(t *testing.T, path string) sample {
	t.Helper()
	return l.measureData(t, saturatingCallers, func(c *rawHTTPConn, _, n int) error {
		return c.postAsync(path, payloadFor(n))
	})
}

// measureDeliveries posts to path under saturating load, and measures the rate at which the function receives the
// requests, until it has all of them.
func (l *localStack) measureDeliveries(t *testing.T, path, function string) sample {
	t.Helper()
	return l.measureWithRaftStats(t, 1, func() sample {
		var accepted atomic.Int64
		generateLoad(t, saturatingCallers, 0, *measureDuration, func(int) (callFunc, func()) {
			c := dial(t, l.edgeAddr)
			return func(_ context.Context, n int) error {
				err := c.postAsync(path, timestampedPayload(n))
				if err == nil {
					accepted.Add(1)
				}
				return err
			}, c.close
		})
		deliveries := l.waitForDeliveries(t, function, max(int(accepted.Load()), 2))
		elapsed := time.Duration(deliveries[len(deliveries)-1].AtNs - deliveries[0].AtNs)
		return sample{successfulCalls: len(deliveries), rate: float64(len(deliveries)) / elapsed.Seconds()}
	})
}

// measureStreamLatencyMs publishes single messages, and returns the median time from the 202 until the function
// reads the message. It is negative if the function has the message first.
func (l *localStack) measureStreamLatencyMs(t *testing.T) float64 {
	t.Helper()
	const count = 50
	c := dial(t, l.edgeAddr)
	defer c.close()
	acceptedNsBySentNs := map[int64]int64{}
	for n := range count {
		body := timestampedPayload(n)
		harness.Must(t, c.roundTrip(http.MethodPost, "/publish-stream/live/x", body, http.StatusAccepted))
		acceptedNsBySentNs[int64(binary.BigEndian.Uint64(body))] = time.Now().UnixNano()
		harness.Sleep(17 * time.Millisecond) // lets the stack become idle, out of step with any timer
	}
	var latenciesMs []float64
	for _, d := range l.waitForDeliveries(t, "awake", count) {
		latenciesMs = append(latenciesMs, toMillis(time.Duration(d.AtNs-acceptedNsBySentNs[d.AtNs-d.TookNs])))
	}
	return figures.Median(latenciesMs)
}
