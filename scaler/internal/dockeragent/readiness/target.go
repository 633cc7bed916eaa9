package readiness

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// defaultHealthInterval is the engine's default interval between health checks.
const defaultHealthInterval = 30 * time.Second

// defaultHealthRetries is the engine's default number of failed checks that make a container unhealthy.
const defaultHealthRetries = 3

// healthStatus is a container's health as the engine reports it.
type healthStatus int

const (
	noHealthCheck  healthStatus = iota // the engine knows only whether it is running
	healthStarting                     // no check has passed yet
	healthy
	unhealthy
)

// Target is a container as of one inspection. It is not modified afterwards.
type Target struct {
	Checks
	ID, Name      string
	InstanceID    string // it changes with each start
	Status        plan.Status
	StartedAt     time.Time
	Address       string // empty if the agent cannot reach it
	Port          int    // to which calls are sent; 0 if unknown
	ExposedPorts  []int
	IsPortGuessed bool
}

// Checks holds a container's health, and the ways to detect its readiness.
type Checks struct {
	health healthStatus
	// healthFailureOutput is the last line of output of the latest health check, if that check failed.
	healthFailureOutput string
	healthInterval      time.Duration
	isHealthCheckBroken bool // the engine could not run the latest check at all
	// Probe detects readiness over the network. It is nil if healthCommand does that instead.
	Probe         *function.Health
	healthCommand healthCheckCommand
	// fallbackProbe requests the URL in healthCommand, if that has the function's port. It is only an imitation, for
	// an engine that cannot run the command.
	fallbackProbe *function.Health
	// isProbeFromLabel means that Probe comes from SlimFaas/Health. The engine's health check then cannot
	// make the container ready.
	isProbeFromLabel      bool
	probeEarly            bool // SlimFaas/ProbeEarly: check readiness often during startup
	probeIgnoresRedirects bool // fallbackProbe follows no redirects, like the health check that it came from
	speaksH2C             bool
}

// ReadChecks reads the engine's health status. It also finds out how to detect readiness before the engine's first
// check, which runs only after a full interval.
func ReadChecks(inspected *container.InspectResponse, spec *function.Specification, callPort int) Checks {
	c := Checks{
		Probe:            spec.Health,
		isProbeFromLabel: spec.Health != nil,
		probeEarly:       spec.ProbeEarly,
		speaksH2C:        spec.H2C,
	}
	check := inspected.Config.Healthcheck
	if check == nil || len(check.Test) == 0 || check.Test[0] == "NONE" {
		if !c.isProbeFromLabel {
			c.Probe = &function.Health{Period: time.Second}
		}
		return c
	}
	c.health = healthStarting
	c.healthInterval = cmp.Or(check.Interval, defaultHealthInterval)
	if state := inspected.State.Health; state != nil {
		if n := len(state.Log); n > 0 && state.Log[n-1].ExitCode != 0 {
			c.healthFailureOutput = printable.LastLine(state.Log[n-1].Output, maxHealthOutputBytes)
			c.isHealthCheckBroken = couldNotRun(state.Log[n-1])
		}
		switch state.Status {
		case container.Healthy:
			c.health = healthy
		case container.Unhealthy:
			// Docker also reports this from a pause until its next check, although no check has failed.
			if state.FailingStreak >= cmp.Or(check.Retries, defaultHealthRetries) || !c.probeEarly {
				c.health = unhealthy
			}
		case container.Starting, container.NoHealthcheck:
		}
	}
	if c.isProbeFromLabel {
		return c
	}
	c.healthCommand = healthCheckCommandOf(inspected.Config)
	fields := strings.FieldsFunc(strings.Join(check.Test, " "), func(r rune) bool {
		return strings.ContainsRune(" \t\n'\"|;&()", r)
	})
	c.probeIgnoresRedirects = slices.ContainsFunc(fields, curlPattern.MatchString) &&
		!slices.ContainsFunc(fields, curlRedirectFlag.MatchString)
	for _, field := range fields {
		u, err := url.Parse(field)
		if err != nil || u.Scheme != "http" || u.Host == "" {
			continue
		}
		if port := cmp.Or(u.Port(), "80"); port == strconv.Itoa(callPort) {
			c.fallbackProbe = &function.Health{Path: cmp.Or(u.EscapedPath(), "/")}
			if u.RawQuery != "" {
				c.fallbackProbe.Path += "?" + u.RawQuery
			}
		}
		break
	}
	return c
}

// These patterns detect a curl command, and the flags without which it does not follow redirects.
var (
	curlPattern      = regexp.MustCompile(`(^|/)curl$`)
	curlRedirectFlag = regexp.MustCompile(`^(-[a-zA-Z0-9]*L|--location|--follow)`)
)

// maxHealthOutputBytes is how much of a health check's output is kept.
const maxHealthOutputBytes = 200

// healthDetail describes to the user why the container's health check is not passing.
func (c *Checks) healthDetail() string {
	switch {
	case c.healthFailureOutput != "":
		return "its health check fails: " + c.healthFailureOutput
	case c.health == healthStarting && c.probeEarly && len(c.healthCommand.argv) > 0:
		return "its health check has not passed yet"
	case c.health == healthStarting:
		return fmt.Sprintf("its health check has not passed yet; the engine runs it every %v (healthcheck: interval)",
			c.healthInterval)
	}
	return "its health check fails"
}

func (c *Checks) newProber() probe.Prober {
	// The Stays field means "do not follow redirects".
	return probe.Prober{UserAgent: "slimfaas-docker-driver", Stays: c.probeIgnoresRedirects, H2C: c.speaksH2C}
}
