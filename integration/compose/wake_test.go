//go:build compose

package compose

import (
	"bytes"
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
	sentAt, firstByteAt time.Time // as seen by the caller
	engineRequestedAt   time.Time // the engine was asked to start or unpause the container
	probeSucceededAt    time.Time // a direct probe of the container first succeeded
	serverTiming        string    // the response's Server-Timing header
}

// measureWake calls a sleeping function whose container is id. checkCommand is its health check, or nil.
func (s *stack) measureWake(function, id string, checkCommand []string) (*wakeTimeline, error) {
	timeline, probeResult := &wakeTimeline{}, make(chan error, 1)
	requested := s.socket.nextRequestTime(id)
	go func() {
		select {
		case timeline.engineRequestedAt = <-requested:
		case <-time.After(waitTimeout):
			probeResult <- fmt.Errorf("the engine was not asked to start %s", function)
			return
		}
		var err error
		timeline.probeSucceededAt, err = s.probeUntilHealthy(id)
		if err == nil && checkCommand != nil { // it is ready only once the engine has run that command
			err = s.execInContainer(id, checkCommand)
			timeline.probeSucceededAt = time.Now()
		}
		probeResult <- err
	}()
	var sent, firstByteAt time.Time
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		WroteHeaders:         func() { sent = time.Now() },
		GotFirstResponseByte: func() { firstByteAt = time.Now() },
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
	timeline.sentAt, timeline.firstByteAt, timeline.serverTiming = sent, firstByteAt, resp.Header.Get("Server-Timing")
	return timeline, <-probeResult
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

// execInContainer runs a command until it exits. It uses the API, because the docker command would add its own start.
func (s *stack) execInContainer(id string, command []string) error {
	post := func(path string, request any) ([]byte, error) {
		body, _ := json.Marshal(request)
		resp, err := s.socket.engineClient.Post("http://docker"+path, "application/json", bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		if resp.StatusCode >= http.StatusBadRequest {
			return nil, fmt.Errorf("POST %s returned %s", path, resp.Status)
		}
		return io.ReadAll(resp.Body)
	}
	body, err := post("/containers/"+id+"/exec", map[string]any{"Cmd": command, "AttachStdout": true})
	if err != nil {
		return err
	}
	var created struct{ ID string }
	if err := json.Unmarshal(body, &created); err != nil {
		return err
	}
	_, err = post("/exec/"+created.ID+"/start", struct{}{})
	return err
}

// containerIP returns the container's address on the slimfaas network, or "" if it has none yet.
func (s *stack) containerIP(id string) string {
	resp, err := s.socket.engineClient.Get("http://docker/networks/slimfaas")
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

// reportLatency logs the median and p95 of latencies. Where limits are enforced, it checks the nonzero ones.
func reportLatency(t *testing.T, description string, latencies []time.Duration, medianLimit, p95Limit time.Duration) {
	t.Helper()
	median, p95 := testkit.Percentile(latencies, 50), testkit.Percentile(latencies, 95)
	t.Logf("figure %s: median %v, p95 %v, n=%d (bars %v, %v)",
		description, median.Round(100*time.Microsecond), p95.Round(100*time.Microsecond), len(latencies),
		medianLimit, p95Limit)
	if testkit.EnforcesLimits() && ((medianLimit > 0 && median > medianLimit) || (p95Limit > 0 && p95 > p95Limit)) {
		t.Errorf("%s: median %v, p95 %v; all: %v", description, median, p95, latencies)
	}
}

// testWakeLatency measures the overhead of SlimFaas in a cold start: from the request until the engine is
// asked to start the container, and from the container being healthy until the first response byte.
func testWakeLatency(t *testing.T, s *stack) {
	n := sizeForRun(6, 30)
	checkCommand := []string{"/demo-function", "health", "http://localhost:8080/health"}
	for _, scenario := range []struct {
		name         string
		editSpec     func(*containerSpec)
		checkCommand []string
		maxMedian    time.Duration
	}{
		{"stopped", nil, nil, 0},
		// As in the compose file of SlimFaas for .NET. The engine runs the first check only after one
		// interval.
		{"checked", func(c *containerSpec) {
			c.Healthcheck = &healthCheck{Test: append([]string{"CMD"}, checkCommand...), Interval: 10 * time.Second}
		}, checkCommand, 0},
		{"paused", func(c *containerSpec) {
			c.Labels["SlimFaas/SleepMode"] = "pause"
			c.Labels["SlimFaas/TimeoutSecondBeforeSetReplicasMin"] = "2"
		}, nil, 40 * time.Millisecond},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			names, ids := make([]string, n), make([]string, n)
			for i := range n {
				names[i] = fmt.Sprintf("%s-%d", scenario.name, i)
				ids[i] = s.createFunction(t, names[i], scenario.editSpec)
			}
			waitUntilDiscovered(t, names...)
			if scenario.maxMedian > 0 { // a container can be paused only after it has run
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
			var startRequestDelays, responseDelays, coldStartTimes []time.Duration
			for i, name := range names {
				timeline, err := s.measureWake(name, ids[i], scenario.checkCommand)
				if err != nil {
					t.Fatal(err)
				}
				startRequestDelays = append(startRequestDelays, timeline.engineRequestedAt.Sub(timeline.sentAt))
				responseDelays = append(responseDelays, max(timeline.firstByteAt.Sub(timeline.probeSucceededAt), 0))
				coldStartTimes = append(coldStartTimes, timeline.firstByteAt.Sub(timeline.sentAt))
				t.Logf("%s: start requested after %v, container healthy after %v, first byte after %v; %s", name,
					timeline.engineRequestedAt.Sub(timeline.sentAt), timeline.probeSucceededAt.Sub(timeline.sentAt),
					timeline.firstByteAt.Sub(timeline.sentAt), timeline.serverTiming)
			}
			reportLatency(t, scenario.name+", request → the engine is asked", startRequestDelays, 15*time.Millisecond,
				40*time.Millisecond)
			reportLatency(t, scenario.name+", it answers a prober → first byte", responseDelays, 25*time.Millisecond,
				70*time.Millisecond)
			reportLatency(t, scenario.name+", whole wake, the engine's part included", coldStartTimes, scenario.maxMedian, 0)
		})
	}
	t.Run("grace period", func(t *testing.T) { testWakeKeepsGracePeriod(t, s) })
}

// testWakeKeepsGracePeriod calls a function that uses the whole default grace period, like an application that saves
// its state to a database.
func testWakeKeepsGracePeriod(t *testing.T, s *stack) {
	id := s.createFunction(t, "saving", func(c *containerSpec) {
		c.StopSignal = "SIGWINCH"
		c.Labels["SlimFaas/TimeoutSecondBeforeSetReplicasMin"] = "2"
	})
	waitUntilDiscovered(t, "saving")
	stopped := s.socket.nextRequestTime(id, "stop")
	if err := callHello("saving"); err != nil {
		t.Fatal(err)
	}
	select {
	case stoppedAt := <-stopped:
		if err := callHello("saving"); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(stoppedAt); elapsed < 10*time.Second {
			t.Errorf("it responded %v after its stop began, before its grace period had ended", elapsed)
		}
	case <-time.After(waitTimeout):
		t.Fatal("it was not stopped")
	}
}
