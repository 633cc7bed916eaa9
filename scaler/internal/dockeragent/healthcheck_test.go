package dockeragent

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A command health check makes a container ready long before the engine first runs it, and leaves no process
// behind.
func TestCommandHealthCheckRunsEarly(t *testing.T) {
	env := newEngineEnv(t)
	withHealthCheck := func(interval time.Duration, test ...string) func(*container.Config, *container.HostConfig) {
		return func(c *container.Config, h *container.HostConfig) {
			c.Env = []string{"START_DELAY_MS=300"}
			c.User = "0"
			c.Healthcheck = &container.HealthConfig{Test: test, Interval: interval, Timeout: time.Second}
			for _, dir := range []string{"/bin", "/usr", "/lib", "/lib64"} { // the image has no shell
				if _, err := os.Stat(dir); err == nil {
					h.Binds = append(h.Binds, dir+":"+dir+":ro")
				}
			}
		}
	}
	// The driver probes a health check's URL itself if the port matches the function's. The leading zero in
	// 08080 defeats that comparison, so the driver must run the command.
	passingCheck := []string{"CMD", "/demo-function", "health", "http://localhost:08080/health"}
	env.createFunction("quick", nil, withHealthCheck(time.Hour, passingCheck...))
	// The first check of "hangs" never returns, and the second passes. "patient" waits for Docker's own
	// check.
	hangsOnceID := env.createFunction("hangs", nil,
		withHealthCheck(time.Hour, "CMD-SHELL", "test -e /once || { : >/once; sleep 600; }"))
	env.createFunction("patient", map[string]string{"SlimFaas/ProbeEarly": "false"},
		withHealthCheck(4*time.Second, passingCheck...))
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	for _, c := range []struct {
		name             string
		minTime, maxTime time.Duration
	}{
		{"quick", 300 * time.Millisecond, 20 * time.Second}, {"hangs", time.Second, 20 * time.Second},
		{"patient", 4 * time.Second, time.Minute},
	} {
		startedAt := time.Now()
		mustWake(t, scaler, c.name)
		recorder.WaitForWorkload(t, c.name, "to be ready", hasReadyReplicas(1))
		timeToReady := time.Since(startedAt)
		t.Logf("%s: ready after %v", c.name, timeToReady)
		testkit.CheckDuration(t, c.name+" becoming ready", timeToReady, c.maxTime)
		if timeToReady < c.minTime {
			t.Errorf("%s is ready after %v, want at least %v", c.name, timeToReady, c.minTime)
		}
	}
	top, err := env.engine.API().ContainerTop(t.Context(), hangsOnceID, client.ContainerTopOptions{})
	if err != nil || len(top.Processes) != 1 || !slices.Contains(top.Processes[0], "/demo-function") {
		t.Errorf("processes in the container: %q, %v", top.Processes, err)
	}
}
