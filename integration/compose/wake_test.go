//go:build compose

package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// wakeTimeline holds the times of one cold start, observed from outside SlimFaas.
type wakeTimeline struct {
	sent, firstByte time.Time // as seen by the caller
	engineRequested time.Time // the engine was asked to start or unpause the container
	probeSucceeded  time.Time // a direct probe of the container first succeeded
	serverTiming    string    // the response's Server-Timing header
}

// measureWake calls a sleeping function whose container is id.
func (s *stack) measureWake(function, id string) (*wakeTimeline, error) {
	timeline, probed := &wakeTimeline{}, make(chan error, 1)
	requested := s.socket.nextRequestTime(id)
	go func() {
		select {
		case timeline.engineRequested = <-requested:
		case <-time.After(waitTimeout):
			probed <- fmt.Errorf("the engine was not asked to start %s", function)
			return
		}
		var err error
		timeline.probeSucceeded, err = s.probeUntilHealthy(id)
		probed <- err
	}()
	var sent, first time.Time
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		WroteHeaders:         func() { sent = time.Now() },
		GotFirstResponseByte: func() { first = time.Now() },
	})
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, edgeURL+"/function/"+function+"/hello/x", nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %d %s %w", function, resp.StatusCode, text, err)
	}
	timeline.sent, timeline.firstByte, timeline.serverTiming = sent, first, resp.Header.Get("Server-Timing")
	return timeline, <-probed
}

// probeUntilHealthy polls the container directly every 5 ms and returns the time of the first success. This
// is the baseline for a cold start. The address comes from the network, because the engine blocks requests
// about a container while starting it.
//
// It does not use testkit.Poll, whose backoff would make the baseline later.
func (s *stack) probeUntilHealthy(id string) (time.Time, error) {
	address := ""
	prober := &http.Client{Timeout: time.Second}
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if address == "" {
			address = s.containerIP(id)
		}
		if address == "" {
			continue
		}
		resp, err := prober.Get("http://" + address + ":8080/health")
		if err != nil {
			continue
		}
		_ = resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			return time.Now(), nil
		}
	}
	return time.Time{}, fmt.Errorf("container %s never passed the probe", id)
}

// containerIP returns the container's address on the slimfaas network, or "" if it has none yet.
func (s *stack) containerIP(id string) string {
	resp, err := s.socket.engine.Get("http://docker/networks/slimfaas")
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	var network struct {
		Containers map[string]struct{ IPv4Address string }
	}
	if json.NewDecoder(resp.Body).Decode(&network) != nil {
		return ""
	}
	ip, _, _ := strings.Cut(network.Containers[id].IPv4Address, "/")
	return ip
}

// reportLatency logs the median and p95 of all. In a full run it also enforces the nonzero limits; CI
// machines are too noisy for that.
func reportLatency(t *testing.T, what string, all []time.Duration, median, p95 time.Duration) {
	t.Helper()
	m, p := testkit.Percentile(all, 50), testkit.Percentile(all, 95)
	t.Logf("figure %s: median %v, p95 %v, n=%d (bars %v, %v)",
		what, m.Round(100*time.Microsecond), p.Round(100*time.Microsecond), len(all), median, p95)
	if isFullRun() && (median > 0 && m > median || p95 > 0 && p > p95) {
		t.Errorf("%s: median %v, p95 %v; all: %v", what, m, p, all)
	}
}

// testWakeLatency measures the overhead of SlimFaas in a cold start: from the request until the engine is
// asked to start the container, and from the container being healthy until the first response byte.
func testWakeLatency(t *testing.T, s *stack) {
	n := sizeForRun(6, 30)
	for _, kind := range []struct {
		name      string
		alter     func(*containerSpec)
		maxMedian time.Duration
	}{
		{"stopped", nil, 0},
		// As in the compose file of SlimFaas for .NET. The engine runs the first check only after one
		// interval.
		{"checked", func(c *containerSpec) {
			c.Healthcheck = &healthCheck{
				Test: []string{"CMD", "/demo-function", "health", "http://localhost:8080/health"}, Interval: 10 * time.Second,
			}
		}, 0},
		{"paused", func(c *containerSpec) {
			c.Labels["SlimFaas/SleepMode"], c.Labels["SlimFaas/TimeoutSecondBeforeSetReplicasMin"] = "pause", "2"
		}, 40 * time.Millisecond},
	} {
		t.Run(kind.name, func(t *testing.T) {
			names, ids := make([]string, n), make([]string, n)
			for i := range n {
				names[i] = fmt.Sprintf("%s-%d", kind.name, i)
				ids[i] = s.createFunction(t, names[i], kind.alter)
			}
			waitUntilDiscovered(t, names...)
			if kind.maxMedian > 0 { // a container can be paused only after it has run
				for _, name := range names {
					if err := callHello(name); err != nil {
						t.Fatal(err)
					}
				}
				for _, id := range ids {
					eventually(t, "it is paused", func() error {
						if status := s.inspect(t, id).State.Status; status != "paused" {
							return fmt.Errorf("%w: %s", errNotYet, status)
						}
						return nil
					})
				}
			}
			var toEngine, toResponse, total []time.Duration
			for i, name := range names {
				timeline, err := s.measureWake(name, ids[i])
				if err != nil {
					t.Fatal(err)
				}
				toEngine = append(toEngine, timeline.engineRequested.Sub(timeline.sent))
				toResponse = append(toResponse, max(timeline.firstByte.Sub(timeline.probeSucceeded), 0))
				total = append(total, timeline.firstByte.Sub(timeline.sent))
				t.Logf("%s: start requested after %v, container healthy after %v, first byte after %v; %s", name,
					timeline.engineRequested.Sub(timeline.sent), timeline.probeSucceeded.Sub(timeline.sent),
					timeline.firstByte.Sub(timeline.sent), timeline.serverTiming)
			}
			reportLatency(t, kind.name+", request → the engine is asked", toEngine, 15*time.Millisecond, 40*time.Millisecond)
			reportLatency(t, kind.name+", it answers a prober → first byte", toResponse, 25*time.Millisecond,
				70*time.Millisecond)
			reportLatency(t, kind.name+", whole wake, the engine's part included", total, kind.maxMedian, 0)
		})
	}
	t.Run("stubborn", func(t *testing.T) { testWakeDuringSlowStop(t, s) })
}

// testWakeDuringSlowStop uses a function that ignores its stop signal, as many do when they run as PID 1. The
// engine waits ten seconds before killing it, but a call during that time must not wait as long.
func testWakeDuringSlowStop(t *testing.T, s *stack) {
	id := s.createFunction(t, "stubborn", func(c *containerSpec) {
		c.StopSignal, c.Labels["SlimFaas/TimeoutSecondBeforeSetReplicasMin"] = "SIGWINCH", "2"
	})
	waitUntilDiscovered(t, "stubborn")
	var all []time.Duration
	for range sizeForRun(2, 10) {
		stopped := s.socket.nextRequestTime(id, "stop")
		if err := callHello("stubborn"); err != nil {
			t.Fatal(err)
		}
		select {
		case <-stopped:
		case <-time.After(waitTimeout):
			t.Fatal("it was not stopped")
		}
		began := time.Now()
		if err := callHello("stubborn"); err != nil {
			t.Fatal(err)
		}
		all = append(all, time.Since(began))
	}
	reportLatency(t, "called while it ignores its stop", all, 1500*time.Millisecond, 1500*time.Millisecond)
}
