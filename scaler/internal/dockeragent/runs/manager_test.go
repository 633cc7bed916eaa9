package runs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/composetest"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/enginetest"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// emptyAgent has no functions, and leaves each job its name.
type emptyAgent struct{}

func (emptyAgent) OwnProjectAndNetworks() (string, []string) { return "", nil }

func (emptyAgent) JobDependencies(_ context.Context, _ map[string]string, dependsOn []string) []string {
	return dependsOn
}

func (emptyAgent) NameJobs(_ context.Context, found []*Template) ([]*Template, error) {
	return found, nil
}

// must returns a function that unwraps a call's result, and fails the test on an error.
func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// newManagerOn returns a Manager whose engine is an HTTP handler. It is not started.
func newManagerOn(t *testing.T, handler http.HandlerFunc) *Manager {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	r := NewManager(Options{
		Engine:    must[*engine.Client](t)(engine.New("tcp://" + server.Listener.Addr().String())),
		Agent:     emptyAgent{},
		Log:       slog.New(slog.DiscardHandler),
		Namespace: label.DefaultNamespace,
	})
	r.rootCtx = t.Context()
	t.Cleanup(r.engine.Close)
	t.Cleanup(r.wg.Wait)
	return r
}

// newInertManager returns a Manager that sends nothing to the engine, because its context is already canceled.
func newInertManager(t *testing.T) *Manager {
	t.Helper()
	r := newManagerOn(t, http.NotFound)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	r.rootCtx = canceled
	return r
}

func backupContainer() *container.InspectResponse {
	labels := map[string]string{compose.LabelProject: "wiki", compose.LabelService: "backup"}
	return &container.InspectResponse{
		ID:              "wiki-backup",
		Name:            "/wiki-backup",
		HostConfig:      &container.HostConfig{},
		NetworkSettings: &container.NetworkSettings{},
		Config:          &container.Config{Labels: labels},
		State:           &container.State{Status: container.StateCreated},
	}
}

func TestUninspectableTemplateHarmsNoOther(t *testing.T) {
	t.Parallel()
	odd := &enginetest.Engine{Containers: map[string]enginetest.Container{
		"good": {Label: job.AnnotationJob, Port: "1-65535/udp"},
		"bad":  {Label: job.AnnotationJob, Port: "ftp/tcp"},
	}}
	r := newManagerOn(t, odd.ServeHTTP)
	syncWith := func(good enginetest.Container) {
		t.Helper()
		odd.Edit(func() { odd.Containers["good"] = good })
		if err := r.syncAll(t.Context()); err != nil {
			t.Fatalf("syncing the jobs: %v", err)
		}
	}
	type status struct{ canRun, hasProblem bool }
	expect := func(when, name string, want status) {
		t.Helper()
		var got status
		for _, published := range r.publishedState.Jobs() {
			if published.Name == name {
				got.canRun = !published.IsIgnored
				got.hasProblem = strings.Contains(fmt.Sprint(published.Problems), name+" cannot be inspected")
			}
		}
		if got != want {
			t.Errorf("%s, the job %s = %+v, want %+v", when, name, got, want)
		}
	}
	syncWith(odd.Containers["good"])
	expect("with a range of ports", "good", status{canRun: true})
	expect("at first", "bad", status{hasProblem: true})

	syncWith(enginetest.Container{Label: job.AnnotationJob, InspectFails: true})
	expect("as a known job", "good", status{canRun: true, hasProblem: true})

	startedAt := time.Now()
	syncWith(enginetest.Container{Label: job.AnnotationJob, InspectHangs: true})
	if took := time.Since(startedAt); took >= engine.StartTimeout {
		t.Errorf("the sync took %v, want less than the timeout of one inspection", took)
	}

	odd.Edit(func() { odd.IsDown = true })
	if err := r.loadJobs(t.Context(), []string{"good"}); err == nil {
		t.Error("loadJobs() succeeded during an outage, want an error")
	}
	expect("during an outage", "good", status{canRun: true, hasProblem: true})
}

func TestHookIsNoJob(t *testing.T) {
	t.Parallel()
	composetest.ForEach(t, "../compose/testdata/5.8.1/hook", func(t *testing.T, lines []composetest.Line) {
		isHook := func(l composetest.Line) bool { return l.Event.Actor.Attributes[compose.LabelHook] != "" }
		hook := lines[slices.IndexFunc(lines, isHook)].Inspection
		hook.Config.Labels[job.AnnotationJob] = "true" // it has the labels of its service
		r := newManagerOn(t, func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(hook) })
		if err := r.loadJobs(t.Context(), []string{hook.ID}); err != nil {
			t.Fatal(err)
		}
		if got := r.publishedState.Jobs(); len(got) > 0 {
			t.Errorf("jobs = %+v, want none", got)
		}
	})
}

func TestUninspectableRunFailsNoSync(t *testing.T) {
	t.Parallel()
	manager := newManagerOn(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case path.Base(path.Dir(r.URL.Path)) == "containers":
			fmt.Fprintf(w, `[{"Id": "run", "Names": ["/run"], "Labels": {%q: "true", %q: "1", %q: "report"}}]`,
				job.AnnotationJob, label.RunID, label.JobName)
		case r.URL.Path != "/_ping":
			http.Error(w, "layer does not exist", http.StatusInternalServerError)
		}
	})
	if err := manager.syncAll(t.Context()); err != nil {
		t.Fatalf("syncing the jobs: %v", err)
	}
	const want = "run cannot be inspected"
	if got := manager.publishedState.Run("run"); got.State != wire.LocalRunPending || !strings.Contains(got.Detail, want) {
		t.Errorf("the run = %+v, want one that is pending with %q", got, want)
	}
}

func TestRunUsesImageIDOnlyIfNameIsGone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		images, requested string
		wantImage         string // of the created container
		wantDetail        string
	}{
		"the tag has moved":     {"sha256:old shop", "", "shop", ""},
		"the tag is gone":       {"sha256:old", "", "sha256:old", ""},
		"the image was rebuilt": {"shop", "", "shop", ""},
		"both are gone":         {"", "", "", "project wiki: docker compose up --no-start --force-recreate backup"},
		"another image":         {"shop", "tools", "", "cannot pull the image tools"},
	} {
		created := make(chan string, 1)
		manager := newManagerOn(t, func(w http.ResponseWriter, r *http.Request) {
			var config container.Config
			json.NewDecoder(r.Body).Decode(&config)
			if strings.HasSuffix(r.URL.Path, "/images/create") && c.requested == "" {
				t.Errorf("%s: an image is pulled", name)
			}
			for present := range strings.FieldsSeq(c.images) {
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
		source := backupContainer()
		source.Image = "sha256:old"
		source.Config.Image = "shop"
		source.Config.Labels[job.AnnotationImagesWhitelist] = "tools"
		template := must[*Template](t)(TemplateFromContainer(source, nil))
		spec := must[*engine.ContainerSpec](t)(template.RunSpec("run", "1", "default", "", job.Run{Image: c.requested}, nil))
		manager.createRunContainer(t.Context(), &jobRun{
			name:              "run",
			ctx:               t.Context(),
			spec:              spec,
			initialStateKnown: make(chan struct{}),
		})
		close(created)
		got, detail := <-created, manager.publishedState.Run("run").Detail
		if got != c.wantImage || !strings.Contains(detail, c.wantDetail) {
			t.Errorf("%s: the run has the image %q and the detail %q", name, got, detail)
		}
	}
}

// A caller may override only the variables of a job's configuration.
func TestRebuildKeepsImageVariablesOutOfJobConfiguration(t *testing.T) {
	t.Parallel()
	source := backupContainer()
	source.Image = "sha256:old"
	source.Config.Env = []string{"TARGET=s3", "PATH=/own"}
	for id, want := range map[string][]string{"sha256:old": {"TARGET", "PATH"}, "sha256:new": {"TARGET"}} {
		var inspected image.InspectResponse
		if err := json.Unmarshal([]byte(`{"Id": "`+id+`", "Config": {"Env": ["PATH=/bin"]}}`), &inspected); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, variable := range must[*Template](t)(TemplateFromContainer(source, &inspected)).Configuration.Environments {
			got = append(got, variable.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("with the image %s, the job has the variables %q, want %q", id, got, want)
		}
	}
}

// Scalers of other releases read these events about jobs and their runs, so their JSON must not change.
func TestRunJSONIsStable(t *testing.T) {
	t.Parallel()
	r := newInertManager(t)
	r.stateDir = "testdata/state"
	r.restoreResults()
	configuration, _ := job.Configuration{Image: "image"}.Complete()
	setJobs := func(jobs job.Configurations) {
		r.configuredJobs = jobs
		if err := r.loadJobs(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
	}
	setJobs(job.Configurations{"report": configuration})
	watcher := r.WatchRuns()
	defer r.UnwatchRuns(watcher)
	transcript := bytes.NewBuffer(bytes.Join(watcher.First, nil))
	setJobs(r.configuredJobs) // no change, so no event
	id := uuid.MustParse("01234567-89ab-7def-8123-456789abcdef")
	name := job.RunName("report", id)
	request := wire.LocalRunStart{Name: name, ID: id.String(), Job: "report", Epoch: 5, Run: []byte(`{}`)}
	if _, err := r.StartRun(request); err != nil {
		t.Fatal(err)
	}
	r.wg.Wait()
	for range 2 {
		r.publishRun(r.runs[name], wire.LocalRun{State: wire.LocalRunRunning, Attempts: 2, Host: "10.0.0.2"})
	}
	r.publishRun(r.runs[name], wire.LocalRun{State: wire.LocalRunSucceeded, Attempts: 1, EndedUnixMs: 3000})
	existingRun, err := r.StartRun(request)
	text, _ := json.Marshal(existingRun)
	fmt.Fprintf(transcript, "%s %v\n", text, err)
	r.deleteRun(r.runs[name])
	setJobs(nil)
	for len(watcher.Next) > 0 {
		transcript.Write(<-watcher.Next)
	}
	testkit.CompareGolden(t, "runs.txt", transcript.String())
}

// Other releases write and read this file. Loading and saving it must reproduce the same bytes.
func TestResultsFileJSONIsStable(t *testing.T) {
	t.Parallel()
	r := newInertManager(t)
	r.stateDir = "testdata/state"
	r.restoreResults()
	r.stateDir = t.TempDir()
	if saved, err := r.SaveResults(); !maps.Equal(saved, map[string]bool{"report-1": true}) {
		t.Errorf("SaveResults() = %v, %v, want only report-1", saved, err)
	}
	written := must[[]byte](t)(os.ReadFile(filepath.Join(r.stateDir, "ends.json")))
	testkit.CompareGolden(t, "state/ends.json", string(written))
}
