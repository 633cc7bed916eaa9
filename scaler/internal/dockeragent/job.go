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

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// jobTemplate defines a job. Each run (execution) of the job gets a copy of sourceContainer, which the user
// created but does not start.
type jobTemplate struct {
	name            string
	claimedName     string            // see wire.LocalJob
	configuration   job.Configuration // with defaults filled in
	problems        []string
	sourceContainer *container.InspectResponse // nil for a job that has only a configuration
	sourceImage     *image.InspectResponse     // the one that now has its name if it was removed, or nil

	composeDependencies []string // those that depends_on has added to the configuration
}

// jobFromContainer defines a job from a container's settings and labels. Only the environment variables that
// the user has set, and not those inherited from the image, become part of the job's configuration, where a
// request may override them.
func jobFromContainer(c *container.InspectResponse, sourceImage *image.InspectResponse) (*jobTemplate, error) {
	name, err := job.ParseName(functionName(c.Config.Labels, strings.TrimPrefix(c.Name, "/")))
	if err != nil {
		return nil, err
	}
	t := &jobTemplate{name: name, sourceContainer: c, sourceImage: sourceImage}
	base := job.Configuration{Image: c.Config.Image, Resources: resourceLimits(c.HostConfig)}
	if policy := c.HostConfig.RestartPolicy; policy.IsOnFailure() && policy.MaximumRetryCount > 0 {
		base.BackoffLimit = &policy.MaximumRetryCount
	}
	for _, envVar := range c.Config.Env {
		if variable, value, _ := strings.Cut(envVar, "="); !t.mayBeInherited(envVar) {
			base.Environments = append(base.Environments, job.Variable{Name: variable, Value: value})
		}
	}
	t.problems = append(t.problems, job.Warnings(c.Config.Labels)...)
	configuration, errs := base.WithAnnotations(c.Config.Labels)
	t.configuration = configuration
	for _, err := range errs {
		t.problems = append(t.problems, err.Error())
	}
	if c.State.Status != container.StateCreated {
		t.problems = append(t.problems, "its template container was started, which is not a job run: add profiles: [jobs] "+
			"to its service, and create it with: docker compose up --no-start --force-recreate "+
			cmp.Or(c.Config.Labels[compose.LabelService], name))
	}
	return t, nil
}

// mayBeInherited reports whether the container may have a NAME=value entry from its image. If the image was replaced,
// the value may have changed, so only the name counts.
func (t *jobTemplate) mayBeInherited(envVar string) bool {
	if t.sourceImage == nil || t.sourceImage.Config == nil {
		return true
	}
	isReplaced := strings.TrimPrefix(t.sourceImage.ID, "sha256:") != strings.TrimPrefix(t.sourceContainer.Image, "sha256:")
	name, _, _ := strings.Cut(envVar, "=")
	return slices.ContainsFunc(t.sourceImage.Config.Env, func(inherited string) bool {
		return inherited == envVar || (isReplaced && strings.HasPrefix(inherited, name+"="))
	})
}

// missingImageDetail says how to get back the image of a run.
func missingImageDetail(spec *engine.ContainerSpec) string {
	detail := "its image " + cmp.Or(spec.FallbackImage, spec.Options.Config.Image) +
		" is no longer on this machine; build or pull it"
	labels := spec.Options.Config.Labels
	if labels[compose.LabelProject] == "" || spec.FallbackImage == "" {
		return detail
	}
	return detail + ", or run in the project " + labels[compose.LabelProject] +
		": docker compose up --no-start --force-recreate " + labels[compose.LabelService]
}

// resourceLimits returns a container's CPU and memory limits as a job's resources. If the container has no
// limits, the job's runs have none, and a request for a run cannot set any.
func resourceLimits(hostConfig *container.HostConfig) *job.Resources {
	limits := map[string]string{}
	if hostConfig.NanoCPUs > 0 {
		limits["cpu"] = strconv.FormatInt(hostConfig.NanoCPUs, 10) + "n"
	}
	if hostConfig.Memory > 0 {
		limits["memory"] = strconv.FormatInt(hostConfig.Memory, 10)
	}
	return &job.Resources{Limits: limits}
}

// toWire returns the job as it is published to scalers, which do not need the values of its variables.
func (t *jobTemplate) toWire(namespace string) (*wire.LocalJob, error) {
	encoded, err := json.Marshal(t.configuration.WithoutEnvValues())
	if err != nil {
		return nil, fmt.Errorf("encoding the configuration of job %s: %w", t.name, err)
	}
	return &wire.LocalJob{
		Name:          t.name,
		Namespace:     namespace,
		Configuration: encoded,
		Problems:      t.problems,
		ClaimedName:   t.claimedName,
	}, nil
}

// runSpec returns the container spec for a run. The agent does not trust the scaler's request, so it
// validates it again, and allows only arguments, literal variables, an image that the job permits, and
// resources within the job's limits. networks are those that SlimFaas is on.
func (t *jobTemplate) runSpec(
	runName, runID, namespace, project string, requested job.Run, networks []string,
) (*engine.ContainerSpec, error) {
	request := job.Request{
		Args:          requested.Args,
		BackoffLimit:  &requested.BackoffLimit,
		RestartPolicy: requested.RestartPolicy,
		Resources:     requested.Resources,
		Environments:  requested.Environments,
	}
	if requested.ActiveDeadlineSeconds != 0 {
		request.ActiveDeadlineSeconds = &requested.ActiveDeadlineSeconds
	}
	// NewRun validates the request with the permissions of the job's owner, and applies defaults.
	resolved, err := t.configuration.NewRun(request, job.ConfigurationOwner)
	if err != nil {
		return nil, err
	}
	if requested.Image != "" && !t.configuration.AllowsImage(requested.Image) {
		return nil, fmt.Errorf("the image %q is neither the job's own nor in its ImagesWhitelist", requested.Image)
	}
	var spec *engine.ContainerSpec
	if t.sourceContainer != nil {
		spec = engine.SpecFromContainer(t.sourceContainer, runName)
	} else {
		spec = minimalSpec(runName, t.configuration.Image, networks)
		resolved = t.configuration.ApplyToRun(resolved)
	}
	config, hostConfig := spec.Options.Config, spec.Options.HostConfig
	if requested.Image != "" && requested.Image != t.configuration.Image {
		config.Image = requested.Image
		spec.FallbackImage = ""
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
			return nil, fmt.Errorf("the variable %s refers to a Kubernetes object", variable.Name)
		}
		config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(envVar string) bool {
			return strings.HasPrefix(envVar, variable.Name+"=")
		})
		config.Env = append(config.Env, variable.Name+"="+variable.Value)
	}
	memory, nanoCPUs, err := resolved.Resources.DockerLimits() // Docker has no equivalent of resource requests
	if err != nil {
		return nil, err
	}
	hostConfig.Memory, hostConfig.NanoCPUs = cmp.Or(memory, hostConfig.Memory), cmp.Or(nanoCPUs, hostConfig.NanoCPUs)
	if resolved.BackoffLimit > 0 { // a retry count of 0 would mean unlimited
		hostConfig.RestartPolicy = container.RestartPolicy{
			Name:              container.RestartPolicyOnFailure,
			MaximumRetryCount: resolved.BackoffLimit,
		}
	}
	if hostConfig.LogConfig.Type == "json-file" && len(hostConfig.LogConfig.Config) == 0 {
		hostConfig.LogConfig.Config = map[string]string{"max-size": "10m", "max-file": "2"}
	}
	for label := range config.Labels {
		if strings.HasPrefix(strings.ToLower(label), "slimfaas/") {
			delete(config.Labels, label) // they describe the job, not the run
		}
	}
	config.Labels[job.AnnotationJob] = "true"
	config.Labels[labelNamespace] = namespace
	config.Labels[labelRunID] = runID
	config.Labels[labelJobName] = t.name
	if timeout := t.configuration.Deadline(resolved); timeout > 0 {
		config.Labels[labelDeadline] = strconv.Itoa(int(timeout / time.Second))
	}
	service := t.name
	if t.sourceContainer != nil {
		project = t.sourceContainer.Config.Labels[compose.LabelProject]
		service = t.sourceContainer.Config.Labels[compose.LabelService]
	}
	if project != "" { // mark it as one-off, so that Compose does not manage it
		config.Labels[compose.LabelProject] = project
		config.Labels[compose.LabelService] = service
		config.Labels[compose.LabelOneOff], config.Labels[compose.LabelNumber] = "True", strconv.Itoa(composeNumberBase)
	}
	return spec, nil
}

// stripImageDefaults removes the settings that config inherited from the job's image, for a run that uses
// another image.
func (t *jobTemplate) stripImageDefaults(config *container.Config) {
	if t.sourceImage == nil || t.sourceImage.Config == nil {
		return
	}
	imageDefaults := t.sourceImage.Config
	config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(envVar string) bool {
		return slices.Contains(imageDefaults.Env, envVar)
	})
	if slices.Equal(config.Entrypoint, imageDefaults.Entrypoint) {
		config.Entrypoint = nil
	}
	if slices.Equal(config.Cmd, imageDefaults.Cmd) {
		config.Cmd = nil
	}
	if config.WorkingDir == imageDefaults.WorkingDir {
		config.WorkingDir = ""
	}
	if config.User == imageDefaults.User {
		config.User = ""
	}
}

// minimalSpec returns a spec with only an image and the given networks.
func minimalSpec(name, imageName string, networks []string) *engine.ContainerSpec {
	spec := &engine.ContainerSpec{Endpoints: map[string]*network.EndpointSettings{}}
	hostConfig := &container.HostConfig{LogConfig: container.LogConfig{Type: "json-file"}}
	if len(networks) > 0 {
		hostConfig.NetworkMode, spec.ExtraNetworks = container.NetworkMode(networks[0]), networks[1:]
	}
	for _, networkName := range spec.ExtraNetworks {
		spec.Endpoints[networkName] = &network.EndpointSettings{}
	}
	spec.Options = client.ContainerCreateOptions{
		Name:       name,
		Config:     &container.Config{Image: imageName, Labels: map[string]string{}},
		HostConfig: hostConfig,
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
	return engine.ParseTime(c.Created).Add(time.Duration(seconds) * time.Second)
}

// checkDeadline reports whether a run has passed its deadline and must be stopped, or else the time
// remaining. Both are zero if the run has no deadline or is not running.
func checkDeadline(c *container.InspectResponse) (expired bool, remaining time.Duration) {
	deadline := runDeadline(c)
	if deadline.IsZero() || !c.State.Running && !c.State.Restarting && !c.State.Paused {
		return false, 0
	}
	remaining = time.Until(deadline)
	return remaining <= 0, max(remaining, 0)
}

// runStateOf derives a run's state from its container. A non-zero recheckDelay means that it is unclear
// whether the run has ended, and the container should be inspected again after that time.
func runStateOf(c *container.InspectResponse, networks []string) (run wire.LocalRun, recheckDelay time.Duration) {
	state := c.State
	run = wire.LocalRun{State: wire.LocalRunPending, ExitCode: state.ExitCode}
	if state.Status == container.StateCreated && state.Error == "" {
		return run, 0
	}
	run.Attempts = c.RestartCount + 1
	createdUnixMs, finishedAt := engine.ParseTime(c.Created).UnixMilli(), engine.ParseTime(state.FinishedAt)
	if state.Running && c.RestartCount == 0 && !finishedAt.IsZero() {
		run.Attempts = 2 // an engine restart interrupted the first attempt and reset the count
	}
	if state.Status == container.StateCreated {
		run.State = wire.LocalRunFailed
		run.Detail = "Docker could not start it: " + state.Error
		run.EndedUnixMs = createdUnixMs
		return run, 0
	}
	// The engine does not keep the start of the first attempt, but the container was created just before it.
	run.StartedUnixMs = createdUnixMs
	switch state.Status {
	case container.StateRunning, container.StatePaused, container.StateRemoving:
		run.State = wire.LocalRunRunning
		addresses, _ := engine.AddressesOnNetworks(c, networks)
		run.Host = firstOrEmpty(addresses)
		run.Addresses = strings.Join(addresses, " ")
		return run, 0
	case container.StateRestarting:
		run.State = wire.LocalRunRetrying
		run.Attempts = c.RestartCount
		run.Arriving = true // the engine starts the next attempt without notice
		run.Detail = fmt.Sprintf("%s; attempt %d, will be retried", describeExit(state), run.Attempts)
		return run, 0
	}
	deadline, policy := runDeadline(c), c.HostConfig.RestartPolicy
	retriesLeft := state.ExitCode != 0 && policy.IsOnFailure() && c.RestartCount < policy.MaximumRetryCount
	if !deadline.IsZero() && (!finishedAt.Before(deadline) || retriesLeft && !time.Now().Before(deadline)) {
		run.State, run.EndedUnixMs = wire.LocalRunFailed, finishedAt.UnixMilli()
		run.Detail = job.ReasonDeadlineExceeded + "; " + describeExit(state)
		return run, 0
	}
	if state.ExitCode == 0 {
		run.State, run.EndedUnixMs = wire.LocalRunSucceeded, finishedAt.UnixMilli()
		return run, 0
	}
	run.Detail = describeExit(state)
	if retriesLeft {
		// Either a user stopped it, or the engine is shutting down and will restart it when it is back.
		recheckDelay = engine.ShutdownWindow - time.Since(finishedAt)
		if recheckDelay > 0 {
			run.State = wire.LocalRunRetrying
			return run, recheckDelay
		}
	}
	run.State, run.EndedUnixMs = wire.LocalRunFailed, finishedAt.UnixMilli()
	return run, 0
}

// describeExit describes how an attempt ended, in the same words as SlimFaas uses for local processes.
func describeExit(state *container.State) string {
	const signalExitBase = 128
	code := state.ExitCode
	switch {
	case state.OOMKilled && code == signalExitBase+int(syscall.SIGKILL):
		return "killed for exceeding its memory limit (OOMKilled)"
	case code > signalExitBase && code < signalExitBase+32:
		return fmt.Sprintf("exit status %d (signal: %v)", code, syscall.Signal(code-signalExitBase))
	}
	return strings.TrimSuffix(fmt.Sprintf("exit status %d: %s", code, cmp.Or(state.Error, "")), ": ")
}
