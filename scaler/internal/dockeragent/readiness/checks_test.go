package readiness

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestCheckCommandAndDelay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		healthTest, shell []string
		timeout           time.Duration
		wantArgv          string // argv joined with |
		wantTimeout       time.Duration
	}{
		{nil, nil, 0, "", 0},
		{[]string{"NONE"}, nil, 0, "", 0},
		{[]string{"CMD", "pg_isready", "-U", "a b"}, nil, 0, "pg_isready|-U|a b", 30 * time.Second},
		{[]string{"CMD-SHELL", "pg_isready || exit 1"}, nil, time.Second, "/bin/sh|-c|pg_isready || exit 1", time.Second},
		{[]string{"CMD-SHELL", "x"}, []string{"/bin/bash", "-ec"}, 0, "/bin/bash|-ec|x", 30 * time.Second},
	} {
		check := &container.HealthConfig{Test: c.healthTest, Timeout: c.timeout}
		got := healthCheckCommandOf(&container.Config{Shell: c.shell, Healthcheck: check})
		if strings.Join(got.argv, "|") != c.wantArgv || got.timeout != c.wantTimeout {
			t.Errorf("%q: argv %q, timeout %v", c.healthTest, got.argv, got.timeout)
		}
	}
	if got := healthCheckCommandOf(&container.Config{}); got.argv != nil {
		t.Errorf("without a health check: %q", got.argv)
	}
	for elapsed, want := range map[time.Duration]time.Duration{
		0: minCheckInterval, 3 * time.Second: 300 * time.Millisecond, time.Hour: 5 * time.Second,
	} {
		if got := nextCheckDelay(elapsed, 5*time.Second); got != want {
			t.Errorf("delay after %v = %v, want %v", elapsed, got, want)
		}
	}
}

// The agent's probe behaves like the container's health check. curl follows a redirect only with -L.
func TestProbeFollowsRedirectsLikeHealthCheck(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			http.Redirect(w, r, "/login", http.StatusFound)
			return
		}
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer server.Close()
	port := server.Listener.Addr().(*net.TCPAddr).Port
	for healthCommand, wantPass := range map[string]bool{
		"curl -f": true, "/usr/bin/curl --fail": true, "curl -fsSL": false, "curl -f --location": false, "wget": false,
	} {
		shop := &container.InspectResponse{Config: &container.Config{}, State: &container.State{}}
		shop.Config.Healthcheck = &container.HealthConfig{Test: []string{"CMD-SHELL", healthCommand + " " + server.URL}}
		checks := ReadChecks(shop, &function.Specification{}, port)
		if err := checks.newProber().Probe(t.Context(), "127.0.0.1", port, checks.fallbackProbe); (err == nil) != wantPass {
			t.Errorf("Probe() for the health check %q = %v, want it to pass: %t", healthCommand, err, wantPass)
		}
	}
}
