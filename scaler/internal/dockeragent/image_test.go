package dockeragent

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/shared/job"
)

func TestWorkloadHasImage(t *testing.T) {
	t.Parallel()
	fixture := newEventFixture(t)
	fixture.shop.Config.Image = "shop:2"
	fixture.updateContainer("shop", newContainerInfo(fixture.shop, nil, nil), true)
	if len(fixture.workloads) != 1 {
		t.Fatalf("%d workloads", len(fixture.workloads))
	}
	for _, w := range fixture.workloads {
		if image := w.toWire().Image; image != "shop:2" {
			t.Errorf("image %q", image)
		}
	}
}

func TestRunUsesImageNameOnlyIfIDIsGone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		images, requested string
		wantImage         string // of the created container
		wantDetail        string
	}{
		"the tag has moved":     {"sha256:old shop", "", "sha256:old", ""},
		"the image was rebuilt": {"shop", "", "shop", ""},
		"both are gone":         {"", "", "", "project wiki: docker compose up --no-start --force-recreate backup"},
		"another image":         {"shop", "tools", "", "cannot pull the image tools"},
	} {
		created := make(chan string, 1)
		d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
			var config container.Config
			json.NewDecoder(r.Body).Decode(&config)
			if strings.HasSuffix(r.URL.Path, "/images/create") && c.requested == "" {
				t.Errorf("%s: an image is pulled", name)
			}
			for _, present := range strings.Fields(c.images) {
				if config.Image == present {
					created <- present
				}
				if config.Image == present || strings.HasSuffix(r.URL.Path, "/images/"+present+"/json") {
					fmt.Fprint(w, "{}")
					return
				}
			}
			if r.URL.Path != "/_ping" {
				http.NotFound(w, r)
			}
		})
		source := containerOnNetwork("wiki", "backup", "own")
		source.Image = "sha256:old"
		source.Config.Image = "shop"
		source.Config.Labels[job.AnnotationImagesWhitelist] = "tools"
		template := must[*jobTemplate](t)(jobFromContainer(source, nil))
		spec := must[*engine.ContainerSpec](t)(template.runSpec("run", "1", "default", "", job.Run{Image: c.requested}, nil))
		d.runs.createRunContainer(t.Context(), &jobRun{
			name:              "run",
			ctx:               t.Context(),
			spec:              spec,
			initialStateKnown: make(chan struct{}),
		})
		close(created)
		got, detail := <-created, d.runs.publishedState.Run("run").Detail
		if got != c.wantImage || !strings.Contains(detail, c.wantDetail) {
			t.Errorf("%s: the run has the image %q and the detail %q", name, got, detail)
		}
	}
}

// A caller may override only the variables of a job's configuration.
func TestRebuildKeepsImageVariablesOutOfJobConfiguration(t *testing.T) {
	t.Parallel()
	source := containerOnNetwork("wiki", "backup", "own")
	source.Image = "sha256:old"
	source.Config.Env = []string{"TARGET=s3", "PATH=/own"}
	for id, want := range map[string][]string{"sha256:old": {"TARGET", "PATH"}, "sha256:new": {"TARGET"}} {
		var inspected image.InspectResponse
		if err := json.Unmarshal([]byte(`{"Id": "`+id+`", "Config": {"Env": ["PATH=/bin"]}}`), &inspected); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, variable := range must[*jobTemplate](t)(jobFromContainer(source, &inspected)).configuration.Environments {
			got = append(got, variable.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("with the image %s, the job has the variables %q, want %q", id, got, want)
		}
	}
}
