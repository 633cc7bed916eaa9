package dockeragent

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// jobTemplate is a job together with the container from which its runs are copied.
type jobTemplate struct {
	name          string
	configuration job.Configuration // with defaults filled in
	problems      []string
	source        *container.InspectResponse // nil for a job that has only a configuration
	image         *image.InspectResponse     // the image of source; nil if it was removed
}

// jobFromContainer defines a job from a container's settings and labels. A request may override only the
// variables that the user has set, and not those that come from the image.
func jobFromContainer(c *container.InspectResponse, sourceImage *image.InspectResponse) (*jobTemplate, error) {
	name, err := job.ParseName(functionName(c.Config.Labels, strings.TrimPrefix(c.Name, "/")))
	if err != nil {
		return nil, err
	}
	t := &jobTemplate{name: name, source: c, image: sourceImage}
	base := job.Configuration{Image: c.Config.Image, Resources: resourceLimits(c.HostConfig)}
	if policy := c.HostConfig.RestartPolicy; policy.IsOnFailure() && policy.MaximumRetryCount > 0 {
		base.BackoffLimit = &policy.MaximumRetryCount
	}
	for _, line := range c.Config.Env {
		if variable, value, _ := strings.Cut(line, "="); sourceImage != nil && sourceImage.Config != nil &&
			!slices.Contains(sourceImage.Config.Env, line) {
			base.Environments = append(base.Environments, job.Variable{Name: variable, Value: value})
		}
	}
	t.problems = append(t.problems, job.Warnings(c.Config.Labels)...)
	configuration, errs := base.With(c.Config.Labels)
	t.configuration = configuration
	for _, err := range errs {
		t.problems = append(t.problems, err.Error())
	}
	if c.State.Status != container.StateCreated {
		t.problems = append(t.problems, "its own container was started, which is no run of the job: add to its service: "+
			"profiles: [jobs], and make it with: docker compose up --no-start "+cmp.Or(c.Config.Labels[composeService], name))
	}
	return t, nil
}

// resourceLimits returns a container's limits. If it has none, its runs have none, and requests cannot set
// any.
func resourceLimits(host *container.HostConfig) *job.Resources {
	limits := map[string]string{}
	if host.NanoCPUs > 0 {
		limits["cpu"] = strconv.FormatInt(host.NanoCPUs, 10) + "n"
	}
	if host.Memory > 0 {
		limits["memory"] = strconv.FormatInt(host.Memory, 10)
	}
	return &job.Resources{Limits: limits}
}

// toWire returns the job as it is published to scalers, which do not need the values of its variables.
func (t *jobTemplate) toWire(namespace string) (*wire.LocalJob, error) {
	text, err := json.Marshal(t.configuration.WithoutValues())
	if err != nil {
		return nil, fmt.Errorf("encoding the configuration of job %s: %w", t.name, err)
	}
	return &wire.LocalJob{Name: t.name, Namespace: namespace, Configuration: text, Problems: t.problems}, nil
}

// runSpec returns the container spec for a run. It validates the scaler's request again, and allows only
// arguments, literal variables, an image that the job permits, and resources within the job's limits.
// networks are those that SlimFaas is on.
func (t *jobTemplate) runSpec(
	name, id, namespace, project string, requested job.Run, networks []string,
) (*containerSpec, error) {
	request := job.Request{
		Args: requested.Args, BackoffLimit: &requested.BackoffLimit, RestartPolicy: requested.RestartPolicy,
		Resources: requested.Resources, Environments: requested.Environments,
	}
	if requested.ActiveDeadlineSeconds != 0 {
		request.ActiveDeadlineSeconds = &requested.ActiveDeadlineSeconds
	}
	resolved, err := t.configuration.Run(request, job.Owner)
	if err != nil {
		return nil, err
	}
	if requested.Image != "" && !t.configuration.Allows(requested.Image) {
		return nil, fmt.Errorf("the image %q is neither the job's own nor in its ImagesWhitelist", requested.Image)
	}
	var spec *containerSpec
	if t.source != nil {
		spec = copySpec(t.source, name)
	} else {
		spec = minimalSpec(name, t.configuration.Image, networks)
		resolved = t.configuration.Fill(resolved)
	}
	config, host := spec.options.Config, spec.options.HostConfig
	if requested.Image != "" && requested.Image != t.configuration.Image {
		config.Image = requested.Image
		t.stripImageDefaults(config)
	}
	if config.Image == "" {
		return nil, errors.New("neither the job's configuration nor the request names an image")
	}
	if len(resolved.Args) > 0 {
		config.Cmd = resolved.Args
	}
	for _, variable := range resolved.Environments {
		if variable.SecretRef != nil || variable.ConfigMapRef != nil || variable.FieldRef != nil ||
			variable.ResourceFieldRef != nil {
			return nil, fmt.Errorf("the variable %s refers to an object of Kubernetes", variable.Name)
		}
		config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(line string) bool {
			return strings.HasPrefix(line, variable.Name+"=")
		})
		config.Env = append(config.Env, variable.Name+"="+variable.Value)
	}
	memory, nanoCPUs, err := resolved.Resources.Bounds() // Docker has no equivalent of resource requests
	if err != nil {
		return nil, err
	}
	host.Memory, host.NanoCPUs = cmp.Or(memory, host.Memory), cmp.Or(nanoCPUs, host.NanoCPUs)
	if resolved.BackoffLimit > 0 { // a retry count of 0 would mean unlimited
		host.RestartPolicy = container.RestartPolicy{
			Name: container.RestartPolicyOnFailure, MaximumRetryCount: resolved.BackoffLimit,
		}
	}
	if host.LogConfig.Type == "json-file" && len(host.LogConfig.Config) == 0 {
		host.LogConfig.Config = map[string]string{"max-size": "10m", "max-file": "2"}
	}
	for label := range config.Labels {
		if strings.HasPrefix(strings.ToLower(label), "slimfaas/") {
			delete(config.Labels, label) // they describe the job, not the run
		}
	}
	config.Labels[job.AnnotationJob], config.Labels[labelNamespace] = "true", namespace
	config.Labels[labelRun], config.Labels[labelJob] = id, t.name
	if limit := t.configuration.Deadline(resolved); limit > 0 {
		config.Labels[labelDeadline] = strconv.Itoa(int(limit / time.Second))
	}
	service := t.name
	if t.source != nil {
		project, service = t.source.Config.Labels[composeProject], t.source.Config.Labels[composeService]
	}
	if project != "" { // label it as a one-off container, like a clone
		config.Labels[composeProject], config.Labels[composeService] = project, service
		config.Labels[composeOneOff], config.Labels[composeNumber] = "True", strconv.Itoa(composeNumberBase)
	}
	return spec, nil
}

// stripImageDefaults removes the settings that config inherited from the job's image, for a run that uses
// another image.
func (t *jobTemplate) stripImageDefaults(config *container.Config) {
	if t.image == nil || t.image.Config == nil {
		return
	}
	old := t.image.Config
	config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(line string) bool {
		return slices.Contains(old.Env, line)
	})
	if slices.Equal(config.Entrypoint, old.Entrypoint) {
		config.Entrypoint = nil
	}
	if slices.Equal(config.Cmd, old.Cmd) {
		config.Cmd = nil
	}
	if config.WorkingDir == old.WorkingDir {
		config.WorkingDir = ""
	}
	if config.User == old.User {
		config.User = ""
	}
}

// minimalSpec returns a spec with only an image and the given networks.
func minimalSpec(name, imageName string, networks []string) *containerSpec {
	spec := &containerSpec{endpoints: map[string]*network.EndpointSettings{}}
	host := &container.HostConfig{LogConfig: container.LogConfig{Type: "json-file"}}
	if len(networks) > 0 {
		host.NetworkMode, spec.extraNetworks = container.NetworkMode(networks[0]), networks[1:]
	}
	for _, networkName := range spec.extraNetworks {
		spec.endpoints[networkName] = &network.EndpointSettings{}
	}
	spec.options = client.ContainerCreateOptions{
		Name: name, Config: &container.Config{Image: imageName, Labels: map[string]string{}}, HostConfig: host,
	}
	return spec
}

// runDeadline returns the deadline for all attempts of a run, counted from the creation of its container. It
// is zero if there is none.
func runDeadline(c *container.InspectResponse) time.Time {
	seconds, err := strconv.Atoi(c.Config.Labels[labelDeadline])
	if err != nil || seconds <= 0 {
		return time.Time{}
	}
	return parseEngineTime(c.Created).Add(time.Duration(seconds) * time.Second)
}

// checkDeadline reports whether a run has passed its deadline and must be stopped, or else the time
// remaining. Both are zero if the run has no deadline or is not running.
func checkDeadline(c *container.InspectResponse) (expired bool, remaining time.Duration) {
	at := runDeadline(c)
	if at.IsZero() || !c.State.Running && !c.State.Restarting && !c.State.Paused {
		return false, 0
	}
	remaining = time.Until(at)
	return remaining <= 0, max(remaining, 0)
}

// runStateOf derives a run's state from its container. A non-zero wait means that it is unclear whether the
// run has ended, and the container should be inspected again after that time.
func runStateOf(c *container.InspectResponse, networks []string) (published wire.LocalRun, wait time.Duration) {
	state := c.State
	published = wire.LocalRun{State: wire.LocalRunPending, ExitCode: state.ExitCode}
	if state.Status == container.StateCreated && state.Error == "" {
		return published, 0
	}
	published.Attempts = c.RestartCount + 1
	created, ended := parseEngineTime(c.Created).UnixMilli(), parseEngineTime(state.FinishedAt)
	if state.Running && c.RestartCount == 0 && !ended.IsZero() {
		published.Attempts = 2 // an engine restart interrupted the first attempt and reset the count
	}
	if state.Status == container.StateCreated {
		published.State, published.Detail, published.EndedUnixMs = wire.LocalRunFailed,
			"the engine could not start it: "+state.Error, created
		return published, 0
	}
	// The engine does not keep the start of the first attempt, but the container was created just before it.
	published.StartedUnixMs = created
	switch state.Status {
	case container.StateRunning, container.StatePaused, container.StateRemoving:
		published.State = wire.LocalRunRunning
		published.Host, _ = addressOn(c, networks)
		return published, 0
	case container.StateRestarting:
		published.State, published.Attempts = wire.LocalRunRetrying, c.RestartCount
		published.Detail = fmt.Sprintf("%s; attempt %d, it will be tried again", describeExit(state), published.Attempts)
		return published, 0
	}
	deadline, policy := runDeadline(c), c.HostConfig.RestartPolicy
	retriesLeft := state.ExitCode != 0 && policy.IsOnFailure() && c.RestartCount < policy.MaximumRetryCount
	if !deadline.IsZero() && (!ended.Before(deadline) || retriesLeft && !time.Now().Before(deadline)) {
		published.State, published.EndedUnixMs = wire.LocalRunFailed, ended.UnixMilli()
		published.Detail = job.PastDeadline + "; " + describeExit(state)
		return published, 0
	}
	if state.ExitCode == 0 {
		published.State, published.EndedUnixMs = wire.LocalRunSucceeded, ended.UnixMilli()
		return published, 0
	}
	published.Detail = describeExit(state)
	if retriesLeft {
		// Either a user stopped it, or the engine is shutting down and will restart it when it is back.
		wait = engineShutdownWindow - time.Since(ended)
		if wait > 0 {
			published.State = wire.LocalRunRetrying
			return published, wait
		}
	}
	published.State, published.EndedUnixMs = wire.LocalRunFailed, ended.UnixMilli()
	return published, 0
}

// describeExit describes how an attempt ended, in the same words as the local supervisor.
func describeExit(state *container.State) string {
	const killed = 128
	code := state.ExitCode
	switch {
	case state.OOMKilled && code == killed+int(syscall.SIGKILL):
		return "killed: it needed more memory than its limit (OOMKilled)"
	case code > killed && code < killed+32:
		return fmt.Sprintf("exit status %d (signal: %v)", code, syscall.Signal(code-killed))
	}
	return strings.TrimSuffix(fmt.Sprintf("exit status %d: %s", code, cmp.Or(state.Error, "")), ": ")
}
