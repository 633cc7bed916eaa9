//go:build compose

package compose

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// testSavings checks the reported savings of a function that allocates 200 MB and is woken once. The start and
// stop requests on the engine's socket give the true time awake.
func testSavings(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	const name, allocatedBytes = "heavy-e2e", 200e6
	s.waitUntilHealthy(t)
	id := s.createFunction(t, name, func(c *containerSpec) {
		c.Env = []string{"HOLD_MB=200"}
		c.Labels["SlimFaas/TimeoutSecondBeforeSetReplicasMin"] = "8"
	})
	createdAt := time.Now()
	waitUntilDiscovered(t, name)
	startRequested, stopRequested := s.socket.nextRequestTime(id), s.socket.nextRequestTime(id, "stop")
	if err := callHello(name); err != nil {
		t.Fatal(err)
	}
	var timeAwake time.Duration
	select {
	case stoppedAt := <-stopRequested:
		timeAwake = stoppedAt.Sub(<-startRequested)
	case <-time.After(waitTimeout):
		t.Fatal("the function does not go to sleep")
	}
	var reported stats.Savings
	eventually(t, "the function has been asleep for 40 percent of its lifetime", func() error {
		if time.Since(createdAt) < timeAwake*10/6 {
			return errNotYet
		}
		status, body, _ := sendIgnoringError(http.MethodGet, operatorURL+"/savings/"+name, "")
		if status != http.StatusOK {
			return fmt.Errorf("%d %s", status, body)
		}
		return json.Unmarshal([]byte(body), &reported)
	})
	got, asleepFraction := reported.Total, 1-float64(timeAwake)/float64(time.UnixMilli(reported.Now).Sub(createdAt))
	t.Logf("figure asleep %.1f %%, told %.1f %%; a replica has %.1f MB; %s %s",
		100*asleepFraction, 100*got.Asleep, float64(got.ReplicaMemory)/1e6, reported.Text, reported.Basis)
	if math.Abs(got.Asleep-asleepFraction) > 0.02 || got.Source != stats.SourceMeasured ||
		math.Abs(float64(got.ReplicaMemory)/allocatedBytes-1) > 0.1 ||
		math.Abs(float64(got.Memory)/(allocatedBytes*asleepFraction)-1) > 0.1 {
		t.Errorf("it holds 200 MB and slept %.3f of its lifetime: %+v", asleepFraction, got)
	}
	// The tolerance is wide because SlimFaas reports a mean since it started, while docker stats shows the
	// current value.
	if slimFaasUsage, dockerStatsBytes := reported.Own,
		s.dockerStatsMemory(t); slimFaasUsage.Source != stats.SourceMeasured ||
		math.Abs(float64(slimFaasUsage.Memory)/dockerStatsBytes-1) > 0.3 {
		t.Errorf("SlimFaas itself: %+v, and docker stats shows %.0f", slimFaasUsage, dockerStatsBytes)
	}
}

// dockerStatsMemory returns the bytes that SlimFaas's own containers use according to `docker stats`.
func (s *stack) dockerStatsMemory(t *testing.T) (totalBytes float64) {
	t.Helper()
	args := []string{"stats", "--no-stream", "--format", "{{.MemUsage}}"}
	for _, service := range []string{"queue-0", "queue-1", "queue-2", "docker-driver", "scaler", "edge"} {
		args = append(args, s.listContainers(t, service, "running")...)
	}
	for line := range strings.Lines(s.docker(t, args...)) {
		var mebibytes float64
		if _, err := fmt.Sscanf(line, "%fMiB", &mebibytes); err != nil {
			t.Fatalf("docker stats shows %q: %v", line, err)
		}
		totalBytes += mebibytes * (1 << 20)
	}
	t.Logf("figure SlimFaas itself by docker stats: %.0f MB", totalBytes/1e6)
	return totalBytes
}
