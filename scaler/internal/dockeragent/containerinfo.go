package dockeragent

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/typed"
)

// defaultGrace is the engine's default wait between the stop signal and the kill.
const defaultGrace = 10 * time.Second

// defaultHealthInterval is the engine's default interval between health checks.
const defaultHealthInterval = 30 * time.Second

// healthStatus is a container's health as the engine reports it.
type healthStatus int

const (
	noHealthCheck  healthStatus = iota // the engine knows only whether it is running
	healthStarting                     // no check has passed yet
	healthy
	unhealthy
)

// containerInfo is what the agent derives from inspecting one container.
type containerInfo struct {
	plan      plan.Container
	project   string // Compose project; empty if not started by Compose
	function  string
	namespace string
	labels    map[string]string
	created   time.Time

	address string // on a network shared with the edges; empty if there is none, or it is not running
	port    int    // receives the calls; 0 if unknown
	health  healthStatus
	// healthOutput is the last line of output of the latest health check, if that check failed.
	healthOutput   string
	healthInterval time.Duration
	// probe detects readiness over the network. It comes from SlimFaas/Health, or else from a URL in the
	// health check that uses the function's port. If it is nil, only healthCommand can detect readiness.
	probe         *function.Health
	healthCommand checkCommand
	// probeFromLabel means that probe comes from SlimFaas/Health. The engine's health check then cannot make
	// the container ready.
	probeFromLabel bool
	probeEarly     bool // SlimFaas/ProbeEarly
	noRedirects    bool // the health check does not follow redirects

	problems []string // why it cannot be a function
	warnings []string // likely misconfigurations, each with its fix

	inspected *container.InspectResponse // the source for clones
}

// newContainerInfo derives a containerInfo from c. networks are those that the edges are on, in order of
// preference; nil means all.
func newContainerInfo(c *container.InspectResponse, networks []string) *containerInfo {
	labels := c.Config.Labels
	name := strings.TrimPrefix(c.Name, "/")
	info := &containerInfo{
		project: labels[composeProject], function: functionName(labels, name),
		namespace: cmp.Or(labels[labelNamespace], defaultNamespace),
		labels:    labels, created: parseEngineTime(c.Created), inspected: c,
	}
	info.plan = plan.Container{
		ID: c.ID, Name: name, Clone: labels[labelCloneOf] != "", Hash: labels[labelHash], Status: planStatus(c.State),
		Started: parseEngineTime(c.State.StartedAt), Ended: parseEngineTime(c.State.FinishedAt), ExitCode: c.State.ExitCode,
		Replacing: labels[composeProject] != "" && isBeingReplaced(name), Grace: gracePeriod(c.Config),
	}
	info.plan.Number, _ = strconv.Atoi(cmp.Or(labels[labelNumber], labels[composeNumber], "1"))
	if policy := c.HostConfig.RestartPolicy; policy.IsAlways() || policy.IsUnlessStopped() {
		info.plan.Restarts = true
	}
	info.choosePort()
	info.readHealth()
	info.findAddress(networks)
	if c.HostConfig.AutoRemove && !info.sleepsPaused() {
		info.problems = append(info.problems,
			"the engine removes it when it stops, so it could never wake again; start it without --rm")
	}
	return info
}

func planStatus(state *container.State) plan.Status {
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

// parseEngineTime parses a timestamp. It returns the zero time for year 1, which the engine uses for "never".
func parseEngineTime(text string) time.Time {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || t.Year() <= 1 {
		return time.Time{}
	}
	return t
}

// gracePeriodFromLabel returns the value of SlimFaas/StopTimeoutSeconds, if it is set and valid.
func gracePeriodFromLabel(c *container.Config) (grace time.Duration, found bool) {
	seconds, ok := typed.WholeUnits(c.Labels[function.AnnotationStopTimeoutSeconds], time.Second)
	return time.Duration(seconds) * time.Second, ok && seconds >= 0
}

// gracePeriod returns how long a container may take to stop before it is killed, as far as its configuration
// shows.
func gracePeriod(c *container.Config) time.Duration {
	if labelled, found := gracePeriodFromLabel(c); found {
		return labelled
	}
	if c.StopTimeout != nil { // -1 means that it is never killed
		return time.Duration(max(*c.StopTimeout, 0)) * time.Second
	}
	return defaultGrace
}

// choosePort uses SlimFaas/Port, or else the highest exposed or published TCP port, as SlimFaas for .NET
// does.
func (info *containerInfo) choosePort() {
	bindings := info.inspected.HostConfig.PortBindings
	var ports, published []int
	for _, port := range slices.Concat(slices.Collect(maps.Keys(info.inspected.Config.ExposedPorts)),
		slices.Collect(maps.Keys(bindings))) {
		if port.Proto() == network.TCP && !slices.Contains(ports, int(port.Num())) {
			ports = append(ports, int(port.Num()))
			if len(bindings[port]) > 0 {
				published = append(published, int(port.Num()))
			}
		}
	}
	slices.Sort(ports)
	slices.Sort(published)
	labelPort, err := strconv.Atoi(strings.TrimSpace(info.labels[function.AnnotationPort]))
	switch {
	case err == nil && labelPort > 0 && labelPort < 1<<16:
		info.port = labelPort
	case len(ports) == 0:
		info.addWarning(`it exposes no port, so nobody can call it; add to its service: expose: ["8080"]`)
	default:
		info.port = ports[len(ports)-1]
		if len(ports) > 1 {
			info.addWarning("it exposes the ports %s, and calls go to the highest; to choose, add to its labels: %s: %q",
				joinPorts(ports), function.AnnotationPort, strconv.Itoa(ports[0]))
		}
	}
	if len(published) > 0 && !info.plan.Clone {
		info.addWarning("it publishes its port %s on the host, where nobody answers while it sleeps; "+
			"call it through SlimFaas and remove ports: from its service",
			joinPorts(published))
	}
}

func joinPorts(ports []int) string {
	fields := make([]string, 0, len(ports))
	for _, port := range ports {
		fields = append(fields, strconv.Itoa(port))
	}
	return strings.Join(fields, ", ")
}

// readHealth reads the engine's health status. It also derives a probe from the health check, so that
// readiness can be detected before the engine's first check, which runs only after a full interval.
func (info *containerInfo) readHealth() {
	spec, _ := function.Parse(info.function, info.labels)
	info.probeEarly = spec.ProbeEarly
	if spec.Health != nil {
		info.probe, info.probeFromLabel = spec.Health, true
	}
	check := info.inspected.Config.Healthcheck
	if check == nil || len(check.Test) == 0 || check.Test[0] == "NONE" {
		if !info.probeFromLabel {
			info.probe = &function.Health{Period: time.Second}
		}
		return
	}
	info.health = healthStarting
	info.healthInterval = cmp.Or(check.Interval, defaultHealthInterval)
	if state := info.inspected.State.Health; state != nil {
		if n := len(state.Log); n > 0 && state.Log[n-1].ExitCode != 0 {
			info.healthOutput = printable.LastLine(state.Log[n-1].Output, maxHealthOutputBytes)
		}
		switch state.Status {
		case container.Healthy:
			info.health = healthy
		case container.Unhealthy:
			info.health = unhealthy
		case container.Starting, container.NoHealthcheck:
		}
	}
	if info.probeFromLabel {
		return
	}
	info.healthCommand = checkCommandOf(info.inspected.Config)
	fields := strings.FieldsFunc(strings.Join(check.Test, " "), func(r rune) bool {
		return strings.ContainsRune(" \t\n'\"|;&()", r)
	})
	info.noRedirects = slices.ContainsFunc(fields, curlPattern.MatchString) &&
		!slices.ContainsFunc(fields, curlRedirectFlag.MatchString)
	for _, field := range fields {
		u, err := url.Parse(field)
		if err != nil || u.Scheme != "http" || u.Host == "" {
			continue
		}
		if port := cmp.Or(u.Port(), "80"); port == strconv.Itoa(info.port) {
			info.probe = &function.Health{Path: cmp.Or(u.EscapedPath(), "/")}
			if u.RawQuery != "" {
				info.probe.Path += "?" + u.RawQuery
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

// findAddress sets the address from the first network shared with the edges, or records a problem if there is
// none.
func (info *containerInfo) findAddress(networks []string) {
	address, shared := addressOn(info.inspected, networks)
	if info.plan.Status == plan.Running {
		info.address = address
	}
	line := "networks: [" + cmp.Or(firstOrEmpty(networks), "slimfaas") + "]"
	if mode := info.inspected.HostConfig.NetworkMode; mode.IsHost() || mode.IsContainer() {
		info.problems = append(info.problems, fmt.Sprintf(
			"it has no address of its own to be called at; remove network_mode: from its service, and add: %s", line))
	} else if !shared {
		info.problems = append(info.problems,
			fmt.Sprintf("it is on none of the networks that SlimFaas is on; add to its service: %s, and below networks: "+
				"that network with external: true, where another project made it", line))
	}
}

// addressOn returns a container's address on the first of networks where it has one; nil means all its
// networks. shared reports whether it is attached to any of them.
func addressOn(c *container.InspectResponse, networks []string) (address string, shared bool) {
	attached := c.NetworkSettings.Networks
	if networks == nil {
		networks = slices.Sorted(maps.Keys(attached))
	}
	for _, name := range networks {
		endpoint := attached[name]
		if endpoint == nil || name == "host" || name == "none" {
			continue
		}
		shared = true
		// A network may be IPv4-only or IPv6-only.
		for _, ip := range []netip.Addr{endpoint.IPAddress, endpoint.GlobalIPv6Address} {
			if ip.IsValid() {
				return ip.String(), true
			}
		}
	}
	return "", shared
}

// sleepsPaused reports whether the container is paused rather than stopped when it sleeps.
func (info *containerInfo) sleepsPaused() bool {
	return strings.EqualFold(strings.TrimSpace(info.labels[function.AnnotationSleepMode]), "pause")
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
	if info.plan.Started.IsZero() {
		return shortID(info.plan.ID)
	}
	return shortID(info.plan.ID) + "-" + strconv.FormatInt(info.plan.Started.UnixNano(), 36)
}

// idleTimeout returns the minimum time for which the function runs before it is put to sleep.
func (info *containerInfo) idleTimeout() time.Duration {
	spec, _ := function.Parse(info.function, info.labels)
	return time.Duration(spec.TimeoutSecondBeforeSetReplicasMin) * time.Second
}
