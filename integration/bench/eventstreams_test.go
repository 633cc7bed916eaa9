//go:build bench

package bench

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	eventStreamCount = 1000
	eventInterval    = time.Second / 20 // within one stream
)

// TestBenchEdgeEventStreams measures the CPU time and the latency that proxies add to server-sent events, with
// 1,000 streams of 20 small events a second. This process is both the function and the callers, so that one clock
// times each event.
func TestBenchEdgeEventStreams(t *testing.T) {
	if !isSelected(*onlyCase, "streams") {
		t.Skip("-row does not select it")
	}
	source := startEventSource(t)
	direct := runningProxy{noProxy, &proxyTarget{addr: source.addr, pathPrefix: "/"}}
	results := samplesByProxy{}
	for round := range *rounds {
		passed := t.Run(fmt.Sprint("round ", round+1), func(t *testing.T) {
			for _, proxy := range append(startTrafficProxies(t, round, source.addr, nil), direct) {
				results[proxy.name] = append(results[proxy.name], source.measure(t, proxy))
			}
		})
		if !passed {
			return
		}
	}
	fmt.Printf("\nEvent streams, %d alternating rounds of %v, medians\n", *rounds, *measureDuration)
	table := [][]string{{"Proxy", "CPU time per event", "Added latency, median", "Added latency, p99"}}
	for _, proxy := range results.measuredProxies() {
		table = append(table, []string{
			proxy.title, fmt.Sprintf("%.0f µs", results.median(proxy.name, cpuMicros)),
			fmt.Sprintf("%.2f ms", (results.median(proxy.name, p50Micros)-results.median(noProxy, p50Micros))/1e3),
			fmt.Sprintf("%.2f ms", results.median(proxy.name, p99Millis)-results.median(noProxy, p99Millis)),
		})
	}
	printMarkdownTable(table)
}

// eventSource is a function that responds to GET /events with an event stream, and to other requests with an empty
// body.
type eventSource struct {
	addr      string
	startedAt time.Time     // each event has the nanoseconds since then
	opened    chan net.Conn // receives each stream after its response header
}

func startEventSource(t *testing.T) *eventSource {
	t.Helper()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	harness.Must(t, err)
	source := &eventSource{listener.Addr().String(), time.Now(), make(chan net.Conn, eventStreamCount)}
	server := &http.Server{Handler: source}
	t.Cleanup(func() { _ = server.Close() })
	go func() { _ = server.Serve(listener) }()
	return source
}

// ServeHTTP implements http.Handler. It takes over the connection of a stream, so that one goroutine can write all
// events. X-Accel-Buffering tells nginx to forward each event at once.
func (s *eventSource) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/events" {
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	// The first chunk is a comment, because some proxies hold the header back until the body begins.
	fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nCache-Control: no-cache\r\n"+
		"X-Accel-Buffering: no\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n3\r\n:\n\n\r\n")
	s.opened <- conn
}

// measure opens the streams through proxy, sends events for one measured interval, and ends the streams. It fails
// the test if an event is lost.
func (s *eventSource) measure(t *testing.T, proxy runningProxy) sample {
	t.Helper()
	var readers sync.WaitGroup
	defer readers.Wait()
	var receivedCount atomic.Int64
	latenciesByStream := make([][]time.Duration, eventStreamCount)
	streams := make([]net.Conn, eventStreamCount)
	for i := range streams {
		caller := dial(t, proxy.addr)
		defer caller.close()
		harness.Must(t, caller.conn.SetDeadline(time.Now().Add(*measureDuration+time.Minute)))
		fmt.Fprintf(caller.conn, "GET %sevents?user=%d HTTP/1.1\r\nHost: %s\r\nAccept: text/event-stream\r\n\r\n",
			proxy.pathPrefix, i, proxy.addr)
		resp, err := http.ReadResponse(caller.reader, nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("opening stream %d through %s: %v, %v", i, proxy.name, resp, err)
		}
		streams[i] = harness.Receive(t, s.opened)
		readers.Go(func() {
			for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
				id, isEvent := bytes.CutPrefix(lines.Bytes(), []byte("id: "))
				sentAt, err := strconv.ParseInt(string(id), 10, 64)
				if isEvent && err == nil {
					latenciesByStream[i] = append(latenciesByStream[i], time.Since(s.startedAt)-time.Duration(sentAt))
					receivedCount.Add(1)
				}
			}
		})
	}
	sentCount := 0
	sendAndAwait := func(duration time.Duration) sample {
		count := s.sendEvents(t, streams, duration)
		sentCount += count
		testkit.Eventually(t, 30*time.Second, "all events have arrived through "+proxy.name, func() bool {
			return receivedCount.Load() == int64(sentCount)
		})
		return sample{successfulCalls: count}
	}
	const warmUpEvents = 3 // per stream
	sendAndAwait(warmUpEvents * eventInterval)
	waitForProfile := profileEdge(t, proxy.proxyTarget, proxy.name, "streams")
	result := measureWithCPU(proxy.pids, 1, func() sample { return sendAndAwait(*measureDuration) })
	waitForProfile()
	for _, stream := range streams {
		fmt.Fprint(stream, "0\r\n\r\n")
		_ = stream.Close()
	}
	readers.Wait()
	for i := range latenciesByStream {
		latenciesByStream[i] = latenciesByStream[i][warmUpEvents:]
	}
	latencies := slices.Concat(latenciesByStream...)
	result.p50, result.p99 = testkit.Percentile(latencies, 50), testkit.Percentile(latencies, 99)
	return result
}

// sendEvents writes events to the streams in turn, evenly spread over duration, and returns their number.
func (s *eventSource) sendEvents(t *testing.T, streams []net.Conn, duration time.Duration) int {
	t.Helper()
	gap := eventInterval / time.Duration(len(streams))
	count, start := int(duration/gap), time.Now()
	var event, chunk []byte
	for i := range count {
		if wait := time.Until(start.Add(time.Duration(i) * gap)); wait > 0 {
			harness.Sleep(wait)
		}
		event = fmt.Appendf(event[:0], "id: %d\ndata: {\"token\":\"word\",\"index\":%d}\n\n", time.Since(s.startedAt), i)
		chunk = fmt.Appendf(chunk[:0], "%x\r\n%s\r\n", len(event), event)
		if _, err := streams[i%len(streams)].Write(chunk); err != nil {
			t.Fatalf("sending an event: %v", err)
		}
	}
	return count
}
