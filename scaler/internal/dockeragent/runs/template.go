package runs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Template defines a job. Each run (execution) of the job gets a copy of SourceContainer, which the user
// created but does not start.
type Template struct {
	Name            string
	claimedName     string            // see wire.LocalJob
	Configuration   job.Configuration // with defaults filled in
	Problems        []string
	SourceContainer *container.InspectResponse // nil for a job that has only a configuration
	sourceImage     *image.InspectResponse     // SourceContainer's; if that is unknown, the one that has its name, or nil

	ComposeDependencies []string // those that depends_on has added to the configuration
}

// TemplateFromContainer defines a job from a container's settings and labels. Only the environment variables that
// the user has set, and not those inherited from the image, become part of the job's configuration, where a
// request may override them.
func TemplateFromContainer(c *container.InspectResponse, sourceImage *image.InspectResponse) (*Template, error) {
	name, err := job.ParseName(label.ShortName(c.Config.Labels, strings.TrimPrefix(c.Name, "/")))
	if err != nil {
		return nil, err
	}
	t := &Template{
		Name:            name,
		SourceContainer: c,
		sourceImage:     sourceImage,
	}
	base := job.Configuration{
		Image:             c.Config.Image,
		Resources:         resourceLimits(c.HostConfig),
		ArgsChooseProgram: argsChooseProgram(c.Config, sourceImage),
		Source:            job.SourceContainer,
	}
	if !hasOwnEntrypoint(c.Config, sourceImage) {
		base.Entrypoint = job.EntrypointInspected
	}
	if policy := c.HostConfig.RestartPolicy; policy.IsOnFailure() && policy.MaximumRetryCount > 0 {
		base.BackoffLimit = &policy.MaximumRetryCount
	}
	for _, envVar := range c.Config.Env {
		if variable, value, _ := strings.Cut(envVar, "="); !t.mayBeInherited(envVar) {
			base.Environments = append(base.Environments, job.Variable{Name: variable, Value: value})
		}
	}
	t.Problems = append(t.Problems, job.Warnings(c.Config.Labels)...)
	configuration, errs := base.WithAnnotations(c.Config.Labels)
	t.Configuration = configuration
	for _, err := range errs {
		t.Problems = append(t.Problems, err.Error())
	}
	if c.State.Status != container.StateCreated {
		t.Problems = append(t.Problems, "its template container was started, which is not a job run: add profiles: [jobs] "+
			"to its service, and create it with: docker compose up --no-start --force-recreate "+
			cmp.Or(c.Config.Labels[compose.LabelService], name))
	}
	return t, nil
}

// templateFromSetting defines a job of the setting. localImage is nil if the engine does not have its image.
func templateFromSetting(name string, c job.Configuration, localImage *image.InspectResponse) *Template {
	c.Source = job.SourceDockerSetting
	c.Entrypoint = job.EntrypointUnknown
	if localImage != nil && localImage.Config != nil {
		inherited := &container.Config{Entrypoint: localImage.Config.Entrypoint, Cmd: localImage.Config.Cmd}
		if !argsChooseProgram(inherited, localImage) {
			c.Entrypoint = job.EntrypointInspected
		}
	}
	return &Template{Name: name, Configuration: c}
}

// argsChooseProgram reports whether arguments, which replace a container's Cmd, would decide which program it runs. An
// image's entrypoint in front of a Cmd is often a wrapper that runs its arguments, as those of node and postgres are.
// sourceImage may be nil.
func argsChooseProgram(c *container.Config, sourceImage *image.InspectResponse) bool {
	if strings.Join(c.Entrypoint, "") == "" { // `--entrypoint ""` leaves one empty word
		return true
	}
	return len(c.Cmd) > 0 && !hasOwnEntrypoint(c, sourceImage)
}

// hasOwnEntrypoint reports whether a container's entrypoint is known not to be its image's. sourceImage may be nil.
func hasOwnEntrypoint(c *container.Config, sourceImage *image.InspectResponse) bool {
	return sourceImage != nil && sourceImage.Config != nil && !slices.Equal(c.Entrypoint, sourceImage.Config.Entrypoint)
}

// mayBeInherited reports whether the container may have a NAME=value entry from its image. If the image was replaced,
// the value may have changed, so only the name counts.
func (t *Template) mayBeInherited(envVar string) bool {
	if t.sourceImage == nil || t.sourceImage.Config == nil {
		return true
	}
	isReplaced := strings.TrimPrefix(t.sourceImage.ID, "sha256:") != strings.TrimPrefix(t.SourceContainer.Image, "sha256:")
	name, _, _ := strings.Cut(envVar, "=")
	return slices.ContainsFunc(t.sourceImage.Config.Env, func(inherited string) bool {
		return inherited == envVar || (isReplaced && strings.HasPrefix(inherited, name+"="))
	})
}

// missingImageDetail says how to get back the image of a run.
func missingImageDetail(spec *engine.ContainerSpec) string {
	detail := "its image " + spec.Options.Config.Image + " is no longer on this machine; build or pull it"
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
func (t *Template) toWire(namespace string) (*wire.LocalJob, error) {
	encoded, err := json.Marshal(t.Configuration.WithoutEnvValues())
	if err != nil {
		return nil, fmt.Errorf("encoding the configuration of job %s: %w", t.Name, err)
	}
	return &wire.LocalJob{
		Name:          t.Name,
		Namespace:     namespace,
		Configuration: encoded,
		Problems:      t.Problems,
		ClaimedName:   t.claimedName,
	}, nil
}

// RunSpec returns the container spec for a run. The agent does not trust the scaler's request, so it
// validates it again, and allows only arguments, literal variables, an image that the job permits, and
// resources within the job's limits. networks are those that SlimFaas is on.
func (t *Template) RunSpec(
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
	resolved, err := t.Configuration.NewRun(request, job.ConfigurationOwner)
	if err != nil {
		return nil, err
	}
	if requested.Image != "" && !t.Configuration.AllowsImage(requested.Image) {
		return nil, fmt.Errorf("the image %q is neither the job's own nor in its ImagesWhitelist", requested.Image)
	}
	var spec *engine.ContainerSpec
	if t.SourceContainer != nil {
		spec = engine.SpecFromContainer(t.SourceContainer, runName)
		// Like `docker compose run`, a run uses the image that the name means now.
		spec.Options.Config.Image, spec.FallbackImage = t.SourceContainer.Config.Image, t.SourceContainer.Image
	} else {
		spec = minimalSpec(runName, t.Configuration.Image, networks)
		resolved = t.Configuration.ApplyToRun(resolved)
	}
	config, hostConfig := spec.Options.Config, spec.Options.HostConfig
	entrypoint := config.Entrypoint
	t.stripImageDefaults(config)
	if requested.Image != "" && requested.Image != t.Configuration.Image {
		config.Image = requested.Image
		spec.FallbackImage = ""
	} else if len(resolved.Args) > 0 && !t.Configuration.ArgsChooseProgram {
		config.Entrypoint = entrypoint // the arguments were allowed because of it, and a newer image may have none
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
	config.Labels[label.Namespace] = namespace
	config.Labels[label.RunID] = runID
	config.Labels[label.JobName] = t.Name
	if timeout := t.Configuration.Deadline(resolved); timeout > 0 {
		config.Labels[label.Deadline] = strconv.Itoa(int(timeout / time.Second))
	}
	service := t.Name
	if t.SourceContainer != nil {
		project = t.SourceContainer.Config.Labels[compose.LabelProject]
		service = t.SourceContainer.Config.Labels[compose.LabelService]
	}
	if project != "" { // mark it as one-off, so that Compose does not manage it
		config.Labels[compose.LabelProject] = project
		config.Labels[compose.LabelService] = service
		config.Labels[compose.LabelOneOff], config.Labels[compose.LabelNumber] = "True", strconv.Itoa(label.ComposeNumberBase)
	}
	return spec, nil
}

// stripImageDefaults removes the settings that config inherited from the template's image, so that a run gets those of
// its own image.
func (t *Template) stripImageDefaults(config *container.Config) {
	if t.sourceImage == nil || t.sourceImage.Config == nil {
		return
	}
	imageDefaults := t.sourceImage.Config
	config.Env = ownEnv(config.Env, imageDefaults.Env)
	// A container with an entrypoint of its own inherits no command, even if that entrypoint equals the image's.
	hasLostCommand := len(config.Cmd) == 0 && len(imageDefaults.Cmd) > 0
	if slices.Equal(config.Entrypoint, imageDefaults.Entrypoint) && !hasLostCommand {
		config.Entrypoint = nil
		if slices.Equal(config.Cmd, imageDefaults.Cmd) {
			config.Cmd = nil
		}
	}
	if config.WorkingDir == imageDefaults.WorkingDir {
		config.WorkingDir = ""
	}
	if config.User == imageDefaults.User {
		config.User = ""
	}
}

// ownEnv returns the variables that a container did not inherit from its image. Docker lists them first, and then the
// inherited ones in the image's order, so a variable counts as its own even if it repeats the image's value.
func ownEnv(env, imageEnv []string) []string {
	if slices.Contains(env, "container=podman") { // Podman keeps no order
		return slices.DeleteFunc(slices.Clone(env), func(v string) bool { return slices.Contains(imageEnv, v) })
	}
	for _, inherited := range slices.Backward(imageEnv) {
		if last := len(env) - 1; last >= 0 && env[last] == inherited {
			env = env[:last]
		}
	}
	return slices.Clone(env)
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
