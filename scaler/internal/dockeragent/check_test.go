package dockeragent

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
)

func TestTheWordsOfAHealthCheck(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		test, shell []string
		timeout     time.Duration
		want        string // with | between the words
		within      time.Duration
	}{
		{nil, nil, 0, "", 0},
		{[]string{"NONE"}, nil, 0, "", 0},
		{[]string{"CMD", "pg_isready", "-U", "a b"}, nil, 0, "pg_isready|-U|a b", 30 * time.Second},
		{[]string{"CMD-SHELL", "pg_isready || exit 1"}, nil, time.Second, "/bin/sh|-c|pg_isready || exit 1", time.Second},
		{[]string{"CMD-SHELL", "x"}, []string{"/bin/bash", "-ec"}, 0, "/bin/bash|-ec|x", 30 * time.Second},
	} {
		check := &container.HealthConfig{Test: c.test, Timeout: c.timeout}
		got := checkCommandOf(&container.Config{Shell: c.shell, Healthcheck: check})
		if strings.Join(got.argv, "|") != c.want || got.timeout != c.within {
			t.Errorf("%q: %q within %v", c.test, got.argv, got.timeout)
		}
	}
	if got := checkCommandOf(&container.Config{}); got.argv != nil {
		t.Errorf("without a health check: %q", got.argv)
	}
	for asked, want := range map[time.Duration]time.Duration{
		0: minCheckInterval, 3 * time.Second: 300 * time.Millisecond, time.Hour: 5 * time.Second,
	} {
		if got := nextCheckDelay(asked, 5*time.Second); got != want {
			t.Errorf("after %v it pauses %v, want %v", asked, got, want)
		}
	}
}

// A health check that is a command makes a container ready long before the engine runs it first, and leaves nothing in
// there.
func TestAHealthCheckThatIsACommand(t *testing.T) {
	g := newGround(t)
	alter := func(interval time.Duration, test ...string) func(*container.Config, *container.HostConfig) {
		return func(c *container.Config, h *container.HostConfig) {
			c.Env, c.User = []string{"START_DELAY_MS=300"}, "0"
			c.Healthcheck = &container.HealthConfig{Test: test, Interval: interval, Timeout: time.Second}
			for _, folder := range []string{"/bin", "/usr", "/lib", "/lib64"} { // the image has no shell
				if _, err := os.Stat(folder); err == nil {
					h.Binds = append(h.Binds, folder+":"+folder+":ro")
				}
			}
		}
	}
	// To the driver the address is none of the function's port, so that it has to run the command.
	answers := []string{"CMD", "/demo-function", "health", "http://localhost:08080/health"}
	g.create("quick", nil, alter(time.Hour, answers...))
	hangs := g.create("hangs", nil, alter(time.Hour, "CMD-SHELL", "test -e /once || { : >/once; sleep 600; }"))
	g.create("patient", map[string]string{"SlimFaas/ProbeEarly": "false"}, alter(4*time.Second, answers...))
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	for _, c := range []struct {
		name        string
		least, most time.Duration
	}{
		{"quick", 300 * time.Millisecond, 20 * time.Second}, {"hangs", time.Second, 20 * time.Second},
		{"patient", 4 * time.Second, time.Minute},
	} {
		began := time.Now()
		wake(t, scaler, c.name)
		seen.Wait(t, c.name, "to be ready", ready(1))
		took := time.Since(began)
		t.Logf("%s: ready after %v", c.name, took)
		if took < c.least || took > c.most {
			t.Errorf("%s is ready after %v, want %v to %v", c.name, took, c.least, c.most)
		}
	}
	left, err := g.engine.api().ContainerTop(t.Context(), hangs, client.ContainerTopOptions{})
	if err != nil || len(left.Processes) != 1 || !slices.Contains(left.Processes[0], "/demo-function") {
		t.Errorf("in the container are %q, %v", left.Processes, err)
	}
}
