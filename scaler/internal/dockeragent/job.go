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

// task is a job that can be run here.
type task struct {
	name          string
	configuration job.Configuration // complete
	problems      []string
	from          *container.InspectResponse // what its runs are copies of; nil: there is its configuration alone
	image         *image.InspectResponse     // of that container; nil: it is gone
}

// taskOf reads a job from a container, which is there for its settings and its labels. A request may change only variables that the user has
// written, and none that come with the image.
func taskOf(c *container.InspectResponse, from *image.InspectResponse) (*task, error) {
	name, err := job.ParseName(functionName(c.Config.Labels, strings.TrimPrefix(c.Name, "/")))
	if err != nil {
		return nil, err
	}
	t := &task{name: name, from: c, image: from}
	base := job.Configuration{Image: c.Config.Image, Resources: limitsOf(c.HostConfig)}
	if policy := c.HostConfig.RestartPolicy; policy.IsOnFailure() && policy.MaximumRetryCount > 0 {
		base.BackoffLimit = &policy.MaximumRetryCount
	}
	for _, line := range c.Config.Env {
		if variable, value, _ := strings.Cut(line, "="); from != nil && from.Config != nil && !slices.Contains(from.Config.Env, line) {
			base.Environments = append(base.Environments, job.Variable{Name: variable, Value: value})
		}
	}
	t.problems = append(t.problems, job.Warnings(c.Config.Labels)...)
	configuration, faults := base.With(c.Config.Labels)
	t.configuration = configuration
	for _, fault := range faults {
		t.problems = append(t.problems, fault.Error())
	}
	if c.State.Status != container.StateCreated {
		t.problems = append(t.problems, "its own container was started, which is no run of the job: add to its service: profiles: [jobs], and make it with: docker compose up --no-start "+cmp.Or(c.Config.Labels[composeService], name))
	}
	return t, nil
}

// limitsOf are a container's limits. One without limits has runs without limits, and nobody can ask for some.
func limitsOf(host *container.HostConfig) *job.Resources {
	limits := map[string]string{}
	if host.NanoCPUs > 0 {
		limits["cpu"] = strconv.FormatInt(host.NanoCPUs, 10) + "n"
	}
	if host.Memory > 0 {
		limits["memory"] = strconv.FormatInt(host.Memory, 10)
	}
	return &job.Resources{Limits: limits}
}

// published is the job as scalers are told. They need no value of a variable.
func (t *task) published(namespace string) (*wire.LocalJob, error) {
	text, err := json.Marshal(t.configuration.WithoutValues())
	if err != nil {
		return nil, fmt.Errorf("encoding the configuration of job %s: %w", t.name, err)
	}
	return &wire.LocalJob{Name: t.name, Namespace: namespace, Configuration: text, Problems: t.problems}, nil
}

// container says how to make the container of a run. What a scaler may ask for is checked here again, by the rules for requests: arguments,
// plain values, an image that the job's configuration allows, and less than its limits. networks are those that SlimFaas is on.
func (t *task) container(name, id, namespace, project string, asked job.Run, networks []string) (*clone, error) {
	request := job.Request{
		Args: asked.Args, BackoffLimit: &asked.BackoffLimit, RestartPolicy: asked.RestartPolicy, Resources: asked.Resources, Environments: asked.Environments,
	}
	if asked.ActiveDeadlineSeconds != 0 {
		request.ActiveDeadlineSeconds = &asked.ActiveDeadlineSeconds
	}
	what, err := t.configuration.Run(request, job.Owner)
	if err != nil {
		return nil, err
	}
	if asked.Image != "" && !t.configuration.Allows(asked.Image) {
		return nil, fmt.Errorf("the image %q is neither the job's own nor in its ImagesWhitelist", asked.Image)
	}
	var made *clone
	if t.from != nil {
		made = copied(t.from, name)
	} else {
		made = plain(name, t.configuration.Image, networks)
		what = t.configuration.Fill(what)
	}
	config, host := made.options.Config, made.options.HostConfig
	if asked.Image != "" && asked.Image != t.configuration.Image {
		config.Image = asked.Image
		t.withoutImage(config)
	}
	if config.Image == "" {
		return nil, errors.New("neither the job's configuration nor the request names an image")
	}
	if len(what.Args) > 0 {
		config.Cmd = what.Args
	}
	for _, variable := range what.Environments {
		if variable.SecretRef != nil || variable.ConfigMapRef != nil || variable.FieldRef != nil || variable.ResourceFieldRef != nil {
			return nil, fmt.Errorf("the variable %s refers to an object of Kubernetes", variable.Name)
		}
		config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(line string) bool { return strings.HasPrefix(line, variable.Name+"=") })
		config.Env = append(config.Env, variable.Name+"="+variable.Value)
	}
	memory, processors, err := what.Resources.Bounds() // Docker has nothing for its requests
	if err != nil {
		return nil, err
	}
	host.Memory, host.NanoCPUs = cmp.Or(memory, host.Memory), cmp.Or(processors, host.NanoCPUs)
	if what.BackoffLimit > 0 { // 0 would be: for ever
		host.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: what.BackoffLimit}
	}
	if host.LogConfig.Type == "json-file" && len(host.LogConfig.Config) == 0 {
		host.LogConfig.Config = map[string]string{"max-size": "10m", "max-file": "2"}
	}
	for label := range config.Labels {
		if strings.HasPrefix(strings.ToLower(label), "slimfaas/") {
			delete(config.Labels, label) // they are about the job
		}
	}
	config.Labels[job.AnnotationJob], config.Labels[labelNamespace] = "true", namespace
	config.Labels[labelRun], config.Labels[labelRunOf] = id, t.name
	if most := t.configuration.Deadline(what); most > 0 {
		config.Labels[labelLasts] = strconv.Itoa(int(most / time.Second))
	}
	service := t.name
	if t.from != nil {
		project, service = t.from.Config.Labels[composeProject], t.from.Config.Labels[composeService]
	}
	if project != "" { // as for clones
		config.Labels[composeProject], config.Labels[composeService] = project, service
		config.Labels[composeOneOff], config.Labels[composeNumber] = "True", strconv.Itoa(firstCompose)
	}
	return made, nil
}

// withoutImage takes out what a container has from the job's own image: it is to have another one.
func (t *task) withoutImage(config *container.Config) {
	if t.image == nil || t.image.Config == nil {
		return
	}
	old := t.image.Config
	config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(line string) bool { return slices.Contains(old.Env, line) })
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

// plain is a container with an image and nothing else, on the networks that SlimFaas is on.
func plain(name, from string, networks []string) *clone {
	made := &clone{endpoints: map[string]*network.EndpointSettings{}}
	host := &container.HostConfig{LogConfig: container.LogConfig{Type: "json-file"}}
	if len(networks) > 0 {
		host.NetworkMode, made.further = container.NetworkMode(networks[0]), networks[1:]
	}
	for _, on := range made.further {
		made.endpoints[on] = &network.EndpointSettings{}
	}
	made.options = client.ContainerCreateOptions{Name: name, Config: &container.Config{Image: from, Labels: map[string]string{}}, HostConfig: host}
	return made
}

// deadline is when a run has had its time: all its attempts together, from the moment at which its container was made.
// Zero: never.
func deadline(c *container.InspectResponse) time.Time {
	seconds, err := strconv.Atoi(c.Config.Labels[labelLasts])
	if err != nil || seconds <= 0 {
		return time.Time{}
	}
	return moment(c.Created).Add(time.Duration(seconds) * time.Second)
}

// overdue says whether a run has to be stopped now. after: else it is to be asked again then; 0: it has no deadline, or
// has ended.
func overdue(c *container.InspectResponse) (now bool, after time.Duration) {
	at := deadline(c)
	if at.IsZero() || !c.State.Running && !c.State.Restarting && !c.State.Paused {
		return false, 0
	}
	after = time.Until(at)
	return after <= 0, max(after, 0)
}

// stateOf reads how far a run is from its container. Where wait is not 0 its end is not certain yet, and is read again after that time.
func stateOf(c *container.InspectResponse, networks []string) (published wire.LocalRun, wait time.Duration) {
	state := c.State
	published = wire.LocalRun{State: wire.LocalRunPending, ExitCode: state.ExitCode}
	if state.Status == container.StateCreated && state.Error == "" {
		return published, 0
	}
	published.Attempts = c.RestartCount + 1
	created, ended := moment(c.Created).UnixMilli(), moment(state.FinishedAt)
	if state.Running && c.RestartCount == 0 && !ended.IsZero() {
		published.Attempts = 2 // an engine that has ended has interrupted the first; the next one counts anew
	}
	if state.Status == container.StateCreated {
		published.State, published.Detail, published.EndedUnixMs = wire.LocalRunFailed,
			"the engine could not start it: "+state.Error, created
		return published, 0
	}
	// The container was made right before its first attempt, of which the engine remembers nothing else.
	published.StartedUnixMs = created
	switch state.Status { //nolint:exhaustive // the others have ended
	case container.StateRunning, container.StatePaused, container.StateRemoving:
		published.State = wire.LocalRunRunning
		published.Host, _ = addressOn(c, networks)
		return published, 0
	case container.StateRestarting:
		published.State, published.Attempts = wire.LocalRunRetrying, c.RestartCount
		published.Detail = fmt.Sprintf("%s; attempt %d, it will be tried again", how(state), published.Attempts)
		return published, 0
	}
	most, policy := deadline(c), c.HostConfig.RestartPolicy
	again := state.ExitCode != 0 && policy.IsOnFailure() && c.RestartCount < policy.MaximumRetryCount
	if !most.IsZero() && (!ended.Before(most) || again && !time.Now().Before(most)) {
		published.State, published.EndedUnixMs = wire.LocalRunFailed, ended.UnixMilli()
		published.Detail = job.PastDeadline + "; " + how(state)
		return published, 0
	}
	if state.ExitCode == 0 {
		published.State, published.EndedUnixMs = wire.LocalRunSucceeded, ended.UnixMilli()
		return published, 0
	}
	published.Detail = how(state)
	if again {
		// Somebody has stopped it, or the engine that ends: then the next engine starts it again.
		wait = engineEnds - time.Since(ended)
		if wait > 0 {
			published.State = wire.LocalRunRetrying
			return published, wait
		}
	}
	published.State, published.EndedUnixMs = wire.LocalRunFailed, ended.UnixMilli()
	return published, 0
}

// how an attempt ended, in the words that the laptop has.
func how(state *container.State) string {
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
