package dockeragent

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
	"github.com/moby/moby/api/types/mount"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/typed"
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

// containerInfo is what the Docker agent derives from inspecting one container.
type containerInfo struct {
	state        plan.Container    // the part that package plan bases its decisions on
	compose      compose.Container // the part that package compose decides on
	project      string            // Compose project; empty if not started by Compose
	functionName string
	namespace    string
	image        string
	labels       map[string]string
	spec         function.Specification // parsed from labels
	createdAt    time.Time

	// addresses are those on all networks shared with the edges, while it is running or paused.
	addresses []string

	// unreachable says why edges cannot call it even while it runs. It is empty if they can.
	unreachable string
	// networkOwner is the container whose network it borrows, if any.
	networkOwner *container.InspectResponse

	exposedPorts  []int // its exposed and published TCP ports, sorted
	isPortGuessed bool  // port is one of exposedPorts, and not from SlimFaas/Port

	address string // on a network shared with the edges; empty if there is none, or it is not running
	port    int    // the port to which function calls are sent; 0 if unknown
	health  healthStatus
	// healthFailureOutput is the last line of output of the latest health check, if that check failed.
	healthFailureOutput string
	healthInterval      time.Duration
	isHealthCheckBroken bool // the engine could not run the latest check at all
	// probe detects readiness over the network. It is nil if healthCommand does that instead.
	probe         *function.Health
	healthCommand healthCheckCommand
	// fallbackProbe requests the URL in healthCommand, if that has the function's port. It is only an imitation, for
	// an engine that cannot run the command.
	fallbackProbe *function.Health
	// isProbeFromLabel means that probe comes from SlimFaas/Health. The engine's health check then cannot
	// make the container ready.
	isProbeFromLabel      bool
	probeEarly            bool // SlimFaas/ProbeEarly: check readiness often during startup
	probeIgnoresRedirects bool // fallbackProbe follows no redirects, like the health check that it came from

	// isOnlyListed means that it cannot be inspected, so only its name, labels, networks and status are known.
	isOnlyListed bool

	problems []string // why it cannot be a function
	warnings []string // likely misconfigurations, each with its fix

	inspected *container.InspectResponse // the engine's full response, from which extra replicas are cloned
}

// newContainerInfo derives a containerInfo from c. networks are those that the edges are on, in order of
// preference; nil means all. networkOwner may be nil.
func newContainerInfo(c, networkOwner *container.InspectResponse, networks []string) *containerInfo {
	labels := c.Config.Labels
	name := strings.TrimPrefix(c.Name, "/")
	info := &containerInfo{
		compose:      compose.Read(engine.ToComposeInspection(c)),
		project:      labels[compose.LabelProject],
		functionName: label.ShortName(labels, name),
		namespace:    cmp.Or(labels[label.Namespace], label.DefaultNamespace),
		networkOwner: networkOwner,
		labels:       labels,
		createdAt:    engine.ParseTime(c.Created),
		inspected:    c,
		image:        c.Config.Image,
	}
	info.spec, _ = function.Parse(info.functionName, labels)
	info.state = plan.Container{
		ID:               c.ID,
		Name:             name,
		IsClone:          labels[label.CloneOf] != "",
		SettingsHash:     labels[label.SettingsHash],
		Status:           toPlanStatus(c.State),
		StartedAt:        engine.ParseTime(c.State.StartedAt),
		ExitedAt:         engine.ParseTime(c.State.FinishedAt),
		ExitCode:         c.State.ExitCode,
		OOMKilled:        c.State.OOMKilled,
		IsBeingRecreated: info.compose.HasTemporaryName,
		StopTimeout:      stopTimeoutOf(c.Config),
		NeedsGracePeriod: needsGracePeriod(c),
		AutoRemove:       c.HostConfig.AutoRemove,
	}
	info.state.CreatedAt = info.createdAt
	info.state.IsFromCompose1 = info.compose.IsFromCompose1
	info.state.ReplicaNumber, _ = strconv.Atoi(cmp.Or(labels[label.CloneNumber], labels[compose.LabelNumber], "1"))
	if policy := c.HostConfig.RestartPolicy; policy.IsAlways() || policy.IsUnlessStopped() {
		info.state.AlwaysRestarts = true
	}
	info.findAddress(networks)
	info.choosePort()
	info.readHealth()
	info.checkNetworkOwner()
	if c.HostConfig.RestartPolicy.IsAlways() && typed.Unquote(labels[function.AnnotationExclusiveGroup]) != "" {
		info.warnings = append(info.warnings, function.RestartAlwaysWarning)
	}
	if c.HostConfig.AutoRemove && !info.pausesToSleep() {
		info.problems = append(info.problems,
			"Docker removes it when it stops, so it could never wake again; start it without --rm")
	}
	return info
}

func toPlanStatus(state *container.State) plan.Status {
	switch state.Status {
	case container.StateCreated:
		return plan.Created
	case container.StateRunning:
		return plan.Running
	case container.StatePaused:
		return plan.Paused
	case container.StateRestarting:
		return plan.Restarting
	case container.StateExited:
		return plan.Exited
	case container.StateRemoving, container.StateDead:
		return plan.Removing
	}
	return plan.Removing
}

// stopTimeoutOf returns how long a container may take to stop before it is killed. It cannot see a default
// that is configured in the engine, and assumes compose.DefaultStopTimeout.
func stopTimeoutOf(c *container.Config) time.Duration {
	if timeout, found := engine.StopTimeoutFromLabel(c); found {
		return timeout
	}
	if c.StopTimeout != nil { // -1 means that it is never killed
		return time.Duration(max(*c.StopTimeout, 0)) * time.Second
	}
	return compose.DefaultStopTimeout
}

// needsGracePeriod reports whether a container has a grace period of its own, or can write to a volume or bind mount.
func needsGracePeriod(c *container.InspectResponse) bool {
	if _, found := engine.StopTimeoutFromLabel(c.Config); found || c.Config.StopTimeout != nil {
		return true
	}
	return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.RW && m.Type != mount.TypeTmpfs })
}

// readHealth reads the engine's health status. It also finds out how to detect
// readiness before the engine's first check, which runs only after a full interval.
func (info *containerInfo) readHealth() {
	spec := &info.spec
	info.probeEarly = spec.ProbeEarly
	if spec.Health != nil && !spec.Health.None && info.unreachable != "" {
		info.addWarning("%s is ignored, because %s; give its service a healthcheck: instead",
			function.AnnotationHealth, info.unreachable)
	} else if spec.Health != nil {
		info.probe = spec.Health
		info.isProbeFromLabel = true
	}
	check := info.inspected.Config.Healthcheck
	if check == nil || len(check.Test) == 0 || check.Test[0] == "NONE" {
		if !info.isProbeFromLabel {
			info.probe = &function.Health{Period: time.Second}
		}
		return
	}
	info.health = healthStarting
	info.healthInterval = cmp.Or(check.Interval, defaultHealthInterval)
	if state := info.inspected.State.Health; state != nil {
		if n := len(state.Log); n > 0 && state.Log[n-1].ExitCode != 0 {
			info.healthFailureOutput = printable.LastLine(state.Log[n-1].Output, maxHealthOutputBytes)
			info.isHealthCheckBroken = couldNotRun(state.Log[n-1])
		}
		switch state.Status {
		case container.Healthy:
			info.health = healthy
		case container.Unhealthy:
			// Docker also reports this from a pause until its next check, although no check has failed.
			if state.FailingStreak >= cmp.Or(check.Retries, defaultHealthRetries) || !info.probeEarly {
				info.health = unhealthy
			}
		case container.Starting, container.NoHealthcheck:
		}
	}
	if info.isProbeFromLabel {
		return
	}
	info.healthCommand = healthCheckCommandOf(info.inspected.Config)
	fields := strings.FieldsFunc(strings.Join(check.Test, " "), func(r rune) bool {
		return strings.ContainsRune(" \t\n'\"|;&()", r)
	})
	info.probeIgnoresRedirects = slices.ContainsFunc(fields, curlPattern.MatchString) &&
		!slices.ContainsFunc(fields, curlRedirectFlag.MatchString)
	for _, field := range fields {
		u, err := url.Parse(field)
		if err != nil || u.Scheme != "http" || u.Host == "" {
			continue
		}
		if port := cmp.Or(u.Port(), "80"); port == strconv.Itoa(info.port) {
			info.fallbackProbe = &function.Health{Path: cmp.Or(u.EscapedPath(), "/")}
			if u.RawQuery != "" {
				info.fallbackProbe.Path += "?" + u.RawQuery
			}
		}
		return
	}
}

// These patterns detect a curl command, and the flags without which it does not follow redirects.
var (
	curlPattern      = regexp.MustCompile(`(^|/)curl$`)
	curlRedirectFlag = regexp.MustCompile(`^(-[a-zA-Z0-9]*L|--location|--follow)`)
)

// maxHealthOutputBytes is how much of a health check's output is kept.
const maxHealthOutputBytes = 200

// pausesToSleep reports whether the container is paused rather than stopped when it sleeps.
func (info *containerInfo) pausesToSleep() bool {
	owner := info.networkOwner
	if owner != nil && function.IsFunction(owner.Config.Labels) && !asksToPause(owner.Config.Labels) {
		return false // it would lose its network when the owner stops
	}
	return asksToPause(info.labels)
}

func asksToPause(labels map[string]string) bool {
	return strings.EqualFold(typed.Unquote(labels[function.AnnotationSleepMode]), "pause")
}

func firstOrEmpty(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return names[0]
}

func (info *containerInfo) addWarning(format string, args ...any) {
	info.warnings = append(info.warnings, fmt.Sprintf(format, args...))
}

// instanceID returns an ID that changes each time the container starts.
func (info *containerInfo) instanceID() string {
	if info.state.StartedAt.IsZero() {
		return engine.ShortID(info.state.ID)
	}
	return engine.ShortID(info.state.ID) + "-" + strconv.FormatInt(info.state.StartedAt.UnixNano(), 36)
}

// idleTimeout returns the minimum time for which the function runs before it is put to sleep.
func (info *containerInfo) idleTimeout() time.Duration {
	return time.Duration(info.spec.TimeoutSecondBeforeSetReplicasMin) * time.Second
}
