package dockeragent

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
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

	checks readiness.Checks

	// isOnlyListed means that it cannot be inspected, so only its name, labels, networks and status are known.
	isOnlyListed bool

	missing           engine.MissingPath // set only while it is stopped
	hasUncheckedPaths bool               // the first sync could not wait until missing was known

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
		SourceID:         labels[label.CloneSource],
		Status:           toPlanStatus(c.State),
		StartedAt:        engine.ParseTime(c.State.StartedAt),
		ExitedAt:         engine.ParseTime(c.State.FinishedAt),
		ExitCode:         c.State.ExitCode,
		OOMKilled:        c.State.OOMKilled,
		StartError:       c.State.Error,
		IsBeingRecreated: info.compose.HasTemporaryName,
		StopTimeout:      stopTimeoutOf(c.Config),
		AutoRemove:       c.HostConfig.AutoRemove,
	}
	info.state.CreatedAt = info.createdAt
	info.state.ReplicaNumber, _ = strconv.Atoi(cmp.Or(labels[label.CloneNumber], labels[compose.LabelNumber], "1"))
	if policy := c.HostConfig.RestartPolicy; policy.IsAlways() || policy.IsUnlessStopped() {
		info.state.AlwaysRestarts = true
	}
	info.setAddress(networks)
	info.choosePort()
	info.readHealth()
	info.checkNetworkOwner()
	if c.HostConfig.RestartPolicy.IsAlways() && userinput.Unquote(labels[function.AnnotationExclusiveGroup]) != "" {
		info.warnings = append(info.warnings, function.RestartAlwaysWarning)
	}
	if c.HostConfig.AutoRemove && !info.pausesToSleep() {
		info.problems = append(info.problems,
			"Docker removes it when it stops, so it could never wake again; start it without --rm")
	}
	return info
}

// isManagedFunction reports whether a container is a function of the installation in namespace. Hooks and the
// containers of `compose run` inherit their service's labels, but are not functions. Clones, the extra replicas that
// this process creates, are functions, although they are also marked as one-off.
func (info *containerInfo) isManagedFunction(namespace string) bool {
	isOneOff := info.compose.Kind == compose.OneOff && !info.state.IsClone
	return function.IsFunction(info.labels) && info.namespace == namespace && !isOneOff &&
		info.compose.Kind != compose.Hook && info.labels[label.DotnetTemplate] == ""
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

// readHealth reads the container's health, and how to detect its readiness.
func (info *containerInfo) readHealth() {
	spec := info.spec
	if spec.Health != nil && !spec.Health.None && info.unreachable != "" {
		info.addWarning("%s is ignored, because %s; give its service a healthcheck: instead",
			function.AnnotationHealth, info.unreachable)
		spec.Health = nil
	}
	info.checks = readiness.ReadChecks(info.inspected, &spec, info.port)
}

// pausesToSleep reports whether the container is paused rather than stopped when it sleeps.
func (info *containerInfo) pausesToSleep() bool {
	owner := info.networkOwner
	if owner != nil && function.IsFunction(owner.Config.Labels) && !asksToPause(owner.Config.Labels) {
		return false // it would lose its network when the owner stops
	}
	return asksToPause(info.labels)
}

func asksToPause(labels map[string]string) bool {
	return strings.EqualFold(userinput.Unquote(labels[function.AnnotationSleepMode]), "pause")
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
