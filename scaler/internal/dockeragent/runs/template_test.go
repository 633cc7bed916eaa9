package runs

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/job"
)

// backupTemplate returns a job that may use any tag of its image. It inherits PATH and how to start from that image.
func backupTemplate(t *testing.T) *Template {
	t.Helper()
	const defaults = `{"Env": ["PATH=/bin"], "Entrypoint": ["backup"], "Cmd": ["all"], "WorkingDir": "/app", "User": "app"}`
	source := backupContainer()
	sourceImage := &image.InspectResponse{ID: "sha256:one"}
	for _, config := range []any{source.Config, &sourceImage.Config} {
		if err := json.Unmarshal([]byte(defaults), config); err != nil {
			t.Fatal(err)
		}
	}
	source.Image = sourceImage.ID
	source.Config.Image = "backup:1"
	source.Config.Env = append([]string{"TARGET=s3", "TARGET_DIR=/"}, source.Config.Env...) // in Docker's order
	source.Config.Labels[job.AnnotationImagesWhitelist] = "backup:*"
	source.HostConfig.Memory = 1000
	source.HostConfig.NanoCPUs = 2e9
	return must[*Template](t)(TemplateFromContainer(source, sourceImage))
}

func mustRunSpec(t *testing.T, template *Template, requested job.Run, networks ...string) *engine.ContainerSpec {
	t.Helper()
	return must[*engine.ContainerSpec](t)(template.RunSpec("backup-1", "1", "default", "slimfaas", requested, networks))
}

func TestRunSpecAppliesRequest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		requested job.Run
		change    func(want *container.Config)
	}{
		"nothing":       {job.Run{}, func(*container.Config) {}},
		"its own image": {job.Run{Image: "backup:1"}, func(*container.Config) {}},
		"arguments":     {job.Run{Args: []string{"db"}}, func(want *container.Config) { want.Cmd = []string{"db"} }},
		"a variable": {job.Run{Environments: []job.Variable{{Name: "TARGET", Value: "disk"}}}, func(want *container.Config) {
			want.Env = []string{"TARGET_DIR=/", "TARGET=disk"}
		}},
		"another image": {job.Run{Image: "backup:2"}, func(want *container.Config) {
			*want = container.Config{Image: "backup:2", Env: []string{"TARGET=s3", "TARGET_DIR=/"}}
		}},
	} {
		template := backupTemplate(t)
		want := container.Config{Image: "backup:1", Env: []string{"TARGET=s3", "TARGET_DIR=/"}}
		c.change(&want)
		got := *mustRunSpec(t, template, c.requested).Options.Config
		got.Labels, want.Labels = nil, nil
		if !reflect.DeepEqual(got, want) {
			t.Errorf("container of a run that requests %s = %+v, want %+v", name, got, want)
		}
	}
}

func TestRunKeepsTheProgramThatItsTemplateChose(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		imageCmd, entrypoint, cmd, args []string
		want                            string
	}{
		"an own command":                         {[]string{"all"}, []string{"backup"}, []string{"db"}, nil, "[] [db]"},
		"an own entrypoint, the image's command": {[]string{"all"}, []string{"check"}, []string{"all"}, nil, "[check] [all]"},
		"the image's entrypoint, no command":     {[]string{"all"}, []string{"backup"}, nil, nil, "[backup] []"},
		"arguments that the entrypoint allows":   {nil, []string{"backup"}, nil, []string{"sh"}, "[backup] [sh]"},
	} {
		old := backupTemplate(t)
		old.sourceImage.Config.Cmd = c.imageCmd
		old.SourceContainer.Config.Entrypoint, old.SourceContainer.Config.Cmd = c.entrypoint, c.cmd
		template := must[*Template](t)(TemplateFromContainer(old.SourceContainer, old.sourceImage))
		config := mustRunSpec(t, template, job.Run{Args: c.args}).Options.Config
		if got := fmt.Sprint(config.Entrypoint, config.Cmd); got != c.want {
			t.Errorf("entrypoint and command with %s = %s, want %s", name, got, c.want)
		}
	}
}

func TestImageDefaultsOutlastTheImageAndTheAgent(t *testing.T) {
	t.Parallel()
	template := backupTemplate(t)
	options := Options{StateDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	NewManager(options).saveImages(templateImages{template.SourceContainer.Image: template.sourceImage})
	next := NewManager(options) // it has no engine to ask
	next.restoreImages()
	got := must[*image.InspectResponse](t)(next.imageOf(t.Context(), template.SourceContainer, templateImages{}))
	if !reflect.DeepEqual(got.Config, template.sourceImage.Config) {
		t.Errorf("defaults after a restart = %+v, want %+v", got.Config, template.sourceImage.Config)
	}
}

func TestRunSpecRejectsInvalidRequest(t *testing.T) {
	t.Parallel()
	const isReference = "the variable A refers to a Kubernetes object"
	runWith := func(v job.Variable) job.Run { return job.Run{Environments: []job.Variable{v}} }
	for name, c := range map[string]struct {
		requested job.Run
		want      string
	}{
		"Secret":           {runWith(job.Variable{Name: "A", SecretRef: &job.KeyRef{}}), isReference},
		"ConfigMap":        {runWith(job.Variable{Name: "A", ConfigMapRef: &job.KeyRef{}}), isReference},
		"field":            {runWith(job.Variable{Name: "A", FieldRef: &job.FieldRef{}}), isReference},
		"resource field":   {runWith(job.Variable{Name: "A", ResourceFieldRef: &job.ResourceFieldRef{}}), isReference},
		"unlisted image":   {job.Run{Image: "shop:1"}, "ImagesWhitelist"},
		"negative retries": {job.Run{BackoffLimit: -1}, "BackoffLimit"},
	} {
		_, err := backupTemplate(t).RunSpec("backup-1", "1", "default", "", c.requested, nil)
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: error = %v, want it to contain %q", name, err, c.want)
		}
	}
}

func TestRunSpecHasRequestedLimits(t *testing.T) {
	t.Parallel()
	type limits struct {
		memory, nanoCPUs int64
		restart          container.RestartPolicyMode
		retries          int
		deadline         string
	}
	resources := func(memory, cpu string) job.Run {
		return job.Run{Resources: &job.Resources{Limits: map[string]string{"memory": memory, "cpu": cpu}}}
	}
	for name, c := range map[string]struct {
		requested job.Run
		want      limits
	}{
		"nothing":         {job.Run{}, limits{1000, 2e9, "no", 0, ""}},
		"fewer resources": {resources("500", "1"), limits{500, 1e9, "no", 0, ""}},
		"more resources":  {resources("5000", "4"), limits{1000, 2e9, "no", 0, ""}},
		"retries":         {job.Run{BackoffLimit: 2}, limits{1000, 2e9, "on-failure", 2, ""}},
		"a deadline":      {job.Run{ActiveDeadlineSeconds: 60}, limits{1000, 2e9, "no", 0, "60"}},
	} {
		options := mustRunSpec(t, backupTemplate(t), c.requested).Options
		got := limits{
			memory:   options.HostConfig.Memory,
			nanoCPUs: options.HostConfig.NanoCPUs,
			restart:  options.HostConfig.RestartPolicy.Name,
			retries:  options.HostConfig.RestartPolicy.MaximumRetryCount,
			deadline: options.Config.Labels[label.Deadline],
		}
		if got != c.want {
			t.Errorf("limits of a run that requests %s = %+v, want %+v", name, got, c.want)
		}
	}
}

func TestRunSpecRotatesOnlyUnconfiguredLogFiles(t *testing.T) {
	t.Parallel()
	own := map[string]string{"max-size": "1g"}
	for _, c := range []struct {
		driver        string
		options, want map[string]string
	}{
		{"json-file", nil, map[string]string{"max-size": "10m", "max-file": "2"}},
		{"json-file", own, own},
		{"journald", nil, nil},
	} {
		template := backupTemplate(t)
		template.SourceContainer.HostConfig.LogConfig = container.LogConfig{Type: c.driver, Config: c.options}
		if got := mustRunSpec(t, template, job.Run{}).Options.HostConfig.LogConfig.Config; !maps.Equal(got, c.want) {
			t.Errorf("log options for %s with %v = %v, want %v", c.driver, c.options, got, c.want)
		}
	}
}

func TestRunSpecWithoutContainerJoinsSlimFaas(t *testing.T) {
	t.Parallel()
	template := &Template{Name: "backup", Configuration: backupTemplate(t).Configuration}
	spec := mustRunSpec(t, template, job.Run{Image: "backup:2"}, "front", "back")
	networks := append([]string{string(spec.Options.HostConfig.NetworkMode)}, spec.ExtraNetworks...)
	if want := []string{"front", "back"}; !slices.Equal(networks, want) {
		t.Errorf("networks = %q, want %q", networks, want)
	}
	if got, want := spec.Options.Config.Labels[compose.LabelProject], "slimfaas"; got != want {
		t.Errorf("project = %q, want %q", got, want)
	}
	if got := missingImageDetail(spec); strings.Contains(got, "docker compose") {
		t.Errorf("advice for a missing image = %q, want no Compose command, because the job is no service", got)
	}
}

func TestTemplateTakesOnlyLimitedRetriesFromRestartPolicy(t *testing.T) {
	t.Parallel()
	for count, want := range map[int]int{7: 7, 0: *backupTemplate(t).Configuration.BackoffLimit} {
		source := backupContainer()
		source.HostConfig.RestartPolicy = container.RestartPolicy{Name: "on-failure", MaximumRetryCount: count}
		if got := *must[*Template](t)(TemplateFromContainer(source, nil)).Configuration.BackoffLimit; got != want {
			t.Errorf("BackoffLimit with on-failure:%d = %d, want %d", count, got, want)
		}
	}
}

func TestTemplateThatWasStartedIsProblem(t *testing.T) {
	t.Parallel()
	for state, want := range map[container.ContainerState]int{container.StateCreated: 0, container.StateExited: 1} {
		source := backupTemplate(t).SourceContainer
		source.State.Status = state
		if got := must[*Template](t)(TemplateFromContainer(source, nil)).Problems; len(got) != want {
			t.Errorf("problems in the state %s = %q, want %d", state, got, want)
		}
	}
}

func TestVariableThatRepeatsTheImagesValueStaysSet(t *testing.T) {
	t.Parallel()
	imageEnv := []string{"PATH=/bin", "MODE=dry", "VERSION=1"}
	for env, want := range map[string]string{
		"PATH=/bin MODE=dry VERSION=1":                      "",
		"A=1 PATH=/bin MODE=dry VERSION=1":                  "A=1",
		"MODE=dry PATH=/bin VERSION=1":                      "MODE=dry",
		"VERSION=2 PATH=/bin MODE=dry":                      "VERSION=2",
		"VERSION=1 container=podman PATH=/bin A=1 MODE=dry": "container=podman A=1",
	} {
		if got := strings.Join(ownEnv(strings.Fields(env), imageEnv), " "); got != want {
			t.Errorf("ownEnv(%s) = %q, want %q", env, got, want)
		}
	}
}
