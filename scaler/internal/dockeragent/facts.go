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

// defaultGrace is how long the engine waits for a container to end by itself where nothing is written.
const defaultGrace = 10 * time.Second

// defaultInterval is how often the engine runs a health check that does not say.
const defaultInterval = 30 * time.Second

// health of a container in the engine's words.
type health int

const (
	noCheck  health = iota // it has no health check: running is all the engine knows
	checking               // no check has passed yet
	healthy
	unhealthy
)

// facts are what the driver reads from one container.
type facts struct {
	plan      plan.Container
	project   string // of compose; empty: started by hand
	function  string
	namespace string
	labels    map[string]string
	created   time.Time

	address string // on a network that edges are on too; empty: it does not run, or there is none
	port    int    // where calls go; 0: none is known
	health  health
	// healthSaid is what its last check said, where it failed, and healthEvery how often the engine checks.
	healthSaid  string
	healthEvery time.Duration
	// ask is how to find out that it is ready: what SlimFaas/Health says, else the URL in its health check, where that is at the function's
	// port. Nil: only its health check can tell, which is command.
	ask     *function.Health
	command command
	// asked: SlimFaas/Health says how, so the engine's health check does not make it ready.
	asked bool
	early bool // SlimFaas/ProbeEarly
	stays bool // its health check follows no redirect

	problems []string // why it cannot be a function
	warnings []string // what is odd about it, with the line that ends it

	inspected *container.InspectResponse // what clones are made from
}

// read makes facts of a container. networks are those that edges are on, in order of preference; nil: all are reached.
func read(c *container.InspectResponse, networks []string) *facts {
	labels := c.Config.Labels
	name := strings.TrimPrefix(c.Name, "/")
	f := &facts{
		project: labels[composeProject], function: functionName(labels, name), namespace: cmp.Or(labels[labelNamespace], defaultNamespace),
		labels: labels, created: moment(c.Created), inspected: c,
	}
	f.plan = plan.Container{
		ID: c.ID, Name: name, Clone: labels[labelCloneOf] != "", Hash: labels[labelHash], Status: status(c.State),
		Started: moment(c.State.StartedAt), Ended: moment(c.State.FinishedAt), ExitCode: c.State.ExitCode,
		Replacing: labels[composeProject] != "" && replacing(name), Grace: grace(c.Config),
	}
	f.plan.Number, _ = strconv.Atoi(cmp.Or(labels[labelNumber], labels[composeNumber], "1"))
	if policy := c.HostConfig.RestartPolicy; policy.IsAlways() || policy.IsUnlessStopped() {
		f.plan.Restarts = true
	}
	f.choosePort()
	f.readHealth()
	f.findAddress(networks)
	if c.HostConfig.AutoRemove && !f.pauses() {
		f.problems = append(f.problems, "the engine removes it when it stops, so it could never wake again; start it without --rm")
	}
	return f
}

func status(state *container.State) plan.Status {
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

// moment reads a time of the engine, which writes year 1 for never.
func moment(text string) time.Time {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || t.Year() <= 1 {
		return time.Time{}
	}
	return t
}

// labelledGrace is what SlimFaas/StopTimeoutSeconds says.
func labelledGrace(c *container.Config) (grace time.Duration, said bool) {
	seconds, ok := typed.WholeUnits(c.Labels[function.AnnotationStopTimeoutSeconds], time.Second)
	return time.Duration(seconds) * time.Second, ok && seconds >= 0
}

// grace is how long a container may take to end, as far as that is known here.
func grace(c *container.Config) time.Duration {
	if labelled, said := labelledGrace(c); said {
		return labelled
	}
	if c.StopTimeout != nil { // -1: it is never to be killed
		return time.Duration(max(*c.StopTimeout, 0)) * time.Second
	}
	return defaultGrace
}

// choosePort takes SlimFaas/Port, else the highest of the exposed and published TCP ports, as the .NET program does.
func (f *facts) choosePort() {
	bindings := f.inspected.HostConfig.PortBindings
	var ports, published []int
	for _, port := range slices.Concat(slices.Collect(maps.Keys(f.inspected.Config.ExposedPorts)), slices.Collect(maps.Keys(bindings))) {
		if port.Proto() == network.TCP && !slices.Contains(ports, int(port.Num())) {
			ports = append(ports, int(port.Num()))
			if len(bindings[port]) > 0 {
				published = append(published, int(port.Num()))
			}
		}
	}
	slices.Sort(ports)
	slices.Sort(published)
	written, err := strconv.Atoi(strings.TrimSpace(f.labels[function.AnnotationPort]))
	switch {
	case err == nil && written > 0 && written < 1<<16:
		f.port = written
	case len(ports) == 0:
		f.warn(`it exposes no port, so nobody can call it; add to its service: expose: ["8080"]`)
	default:
		f.port = ports[len(ports)-1]
		if len(ports) > 1 {
			f.warn("it exposes the ports %s, and calls go to the highest; to choose, add to its labels: %s: %q",
				join(ports), function.AnnotationPort, strconv.Itoa(ports[0]))
		}
	}
	if len(published) > 0 && !f.plan.Clone {
		f.warn("it publishes its port %s on the host, where nobody answers while it sleeps; call it through SlimFaas and remove ports: from its service",
			join(published))
	}
}

func join(ports []int) string {
	words := make([]string, 0, len(ports))
	for _, port := range ports {
		words = append(words, strconv.Itoa(port))
	}
	return strings.Join(words, ", ")
}

// readHealth takes the engine's word, and from the check what an edge could ask before the engine's first check, which comes only after
// its interval.
func (f *facts) readHealth() {
	spec, _ := function.Parse(f.function, f.labels)
	f.early = spec.ProbeEarly
	if spec.Health != nil {
		f.ask, f.asked = spec.Health, true
	}
	check := f.inspected.Config.Healthcheck
	if check == nil || len(check.Test) == 0 || check.Test[0] == "NONE" {
		if !f.asked {
			f.ask = &function.Health{Period: time.Second}
		}
		return
	}
	f.health = checking
	f.healthEvery = cmp.Or(check.Interval, defaultInterval)
	if state := f.inspected.State.Health; state != nil {
		if n := len(state.Log); n > 0 && state.Log[n-1].ExitCode != 0 {
			f.healthSaid = printable.LastLine(state.Log[n-1].Output, mostOfHealth)
		}
		switch state.Status {
		case container.Healthy:
			f.health = healthy
		case container.Unhealthy:
			f.health = unhealthy
		case container.Starting, container.NoHealthcheck:
		}
	}
	if f.asked {
		return
	}
	f.command = commandOf(f.inspected.Config)
	words := strings.FieldsFunc(strings.Join(check.Test, " "), func(r rune) bool {
		return strings.ContainsRune(" \t\n'\"|;&()", r)
	})
	f.stays = slices.ContainsFunc(words, curl.MatchString) && !slices.ContainsFunc(words, curlFollows.MatchString)
	for _, word := range words {
		u, err := url.Parse(word)
		if err != nil || u.Scheme != "http" || u.Host == "" {
			continue
		}
		if port := cmp.Or(u.Port(), "80"); port == strconv.Itoa(f.port) {
			f.ask = &function.Health{Path: cmp.Or(u.EscapedPath(), "/")}
			if u.RawQuery != "" {
				f.ask.Path += "?" + u.RawQuery
			}
		}
		return
	}
}

// curl follows a redirect only where a flag says so.
var (
	curl        = regexp.MustCompile(`(^|/)curl$`)
	curlFollows = regexp.MustCompile(`^(-[a-zA-Z0-9]*L|--location|--follow)`)
)

// mostOfHealth is how much is kept of what a health check has said, in bytes.
const mostOfHealth = 200

// findAddress takes the address on the first network that edges are on too.
func (f *facts) findAddress(networks []string) {
	address, common := addressOn(f.inspected, networks)
	if f.plan.Status == plan.Running {
		f.address = address
	}
	line := "networks: [" + cmp.Or(first(networks), "slimfaas") + "]"
	if mode := f.inspected.HostConfig.NetworkMode; mode.IsHost() || mode.IsContainer() {
		f.problems = append(f.problems, fmt.Sprintf("it has no address of its own to be called at; remove network_mode: from its service, and add: %s", line))
	} else if !common {
		f.problems = append(f.problems, fmt.Sprintf("it is on none of the networks that SlimFaas is on; add to its service: %s, and below networks: that network with external: true, where another project made it", line))
	}
}

// addressOn is a container's address on the first of some networks where it has one; nil: all of its own. common: it is on one of them.
func addressOn(c *container.InspectResponse, networks []string) (address string, common bool) {
	on := c.NetworkSettings.Networks
	if networks == nil {
		networks = slices.Sorted(maps.Keys(on))
	}
	for _, name := range networks {
		endpoint := on[name]
		if endpoint == nil || name == "host" || name == "none" {
			continue
		}
		common = true
		for _, ip := range []netip.Addr{endpoint.IPAddress, endpoint.GlobalIPv6Address} { // a network may have one kind only
			if ip.IsValid() {
				return ip.String(), true
			}
		}
	}
	return "", common
}

// pauses says that it sleeps paused instead of stopped.
func (f *facts) pauses() bool {
	return strings.EqualFold(strings.TrimSpace(f.labels[function.AnnotationSleepMode]), "pause")
}

func first(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return names[0]
}

func (f *facts) warn(format string, args ...any) {
	f.warnings = append(f.warnings, fmt.Sprintf(format, args...))
}

// instance differs between two lives of a container.
func (f *facts) instance() string {
	if f.plan.Started.IsZero() {
		return short(f.plan.ID)
	}
	return short(f.plan.ID) + "-" + strconv.FormatInt(f.plan.Started.UnixNano(), 36)
}

// idle is how long the function runs at least before it is put to sleep.
func (f *facts) idle() time.Duration {
	spec, _ := function.Parse(f.function, f.labels)
	return time.Duration(spec.TimeoutSecondBeforeSetReplicasMin) * time.Second
}
