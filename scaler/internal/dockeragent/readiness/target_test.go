package readiness

import (
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/function"
)

func containerWithCheck(check *container.HealthConfig, state *container.Health) *container.InspectResponse {
	return &container.InspectResponse{
		Config: &container.Config{Healthcheck: check},
		State:  &container.State{Health: state},
	}
}

func shellCheck(command string) *container.HealthConfig {
	return &container.HealthConfig{Test: []string{"CMD-SHELL", command}}
}

func TestContainerWithoutHealthCheckIsProbed(t *testing.T) {
	t.Parallel()
	portProbe, labelProbe := &function.Health{Period: time.Second}, &function.Health{Path: "/ready"}
	for _, c := range []struct {
		name             string
		check            *container.HealthConfig
		label, wantProbe *function.Health
		wantHealth       healthStatus
	}{
		{"no check", nil, nil, portProbe, noHealthCheck},
		{"disabled check", &container.HealthConfig{Test: []string{"NONE"}}, nil, portProbe, noHealthCheck},
		{"only an interval", &container.HealthConfig{Interval: time.Second}, nil, portProbe, noHealthCheck},
		{"label", nil, labelProbe, labelProbe, noHealthCheck},
		{"check", shellCheck("true"), nil, nil, healthStarting},
		{"check and label", shellCheck("true"), labelProbe, labelProbe, healthStarting},
	} {
		got := ReadChecks(containerWithCheck(c.check, nil), &function.Specification{Health: c.label}, 80)
		if !reflect.DeepEqual(got.Probe, c.wantProbe) {
			t.Errorf("%s: Probe = %+v, want %+v", c.name, got.Probe, c.wantProbe)
		}
		if got.health != c.wantHealth {
			t.Errorf("%s: health = %d, want %d", c.name, got.health, c.wantHealth)
		}
	}
}

func TestEngineHealthIsReadAndExplained(t *testing.T) {
	t.Parallel()
	const (
		notYet   = "its health check has not passed yet"
		fails    = "its health check fails"
		interval = "; the engine runs it every 30s (healthcheck: interval)"
	)
	failed := []*container.HealthcheckResult{{Output: "ok"}, {ExitCode: 1, Output: "no database"}}
	unpaused := container.Health{Status: container.Unhealthy, Log: failed[:1]}
	for _, c := range []struct {
		name       string
		state      container.Health
		probeEarly bool
		want       healthStatus
		wantDetail string
	}{
		{"starting", container.Health{Status: container.Starting}, false, healthStarting, notYet + interval},
		{"failed once", container.Health{Status: container.Starting, Log: failed}, true, healthStarting, fails + ": no database"},
		{"out of retries", container.Health{Status: container.Unhealthy, FailingStreak: 3}, true, unhealthy, fails},
		{"unpaused", unpaused, true, healthStarting, notYet},
		{"unpaused without early probes", unpaused, false, unhealthy, fails},
	} {
		spec := &function.Specification{ProbeEarly: c.probeEarly}
		checks := ReadChecks(containerWithCheck(shellCheck("true"), &c.state), spec, 80)
		if checks.health != c.want {
			t.Errorf("%s: health = %d, want %d", c.name, checks.health, c.want)
		}
		if got := checks.healthDetail(); got != c.wantDetail {
			t.Errorf("%s: healthDetail() = %q, want %q", c.name, got, c.wantDetail)
		}
	}
}

func TestFallbackProbeNeedsHTTPURLWithCallPort(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]*function.Health{
		"curl http://localhost":                    {Path: "/"},
		"curl 'http://localhost:80/up?full=1'":     {Path: "/up?full=1"},
		"curl -w %{http_code} http://localhost/up": {Path: "/up"},
		"curl http://localhost:9000/up":            nil,
		"curl https://localhost/up":                nil,
		"curl http:/up":                            nil,
		"pg_isready":                               nil,
	} {
		got := ReadChecks(containerWithCheck(shellCheck(command), nil), &function.Specification{}, 80).fallbackProbe
		if !reflect.DeepEqual(got, want) {
			t.Errorf("fallback probe for %q = %+v, want %+v", command, got, want)
		}
	}
}

func TestAdviceOnAClosedPortFitsTheLabel(t *testing.T) {
	t.Parallel()
	for isGuessed, want := range map[bool]string{
		true:  `add the label SlimFaas/Port: "8080";`,
		false: "correct the label SlimFaas/Port;",
	} {
		target := Target{Port: 3000, IsPortGuessed: isGuessed}
		if got := target.explainProbeError(syscall.ECONNREFUSED); !strings.Contains(got, want) {
			t.Errorf("advice with IsPortGuessed=%t = %q, want it to contain %q", isGuessed, got, want)
		}
	}
}
