package dockeragent

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// createJob creates a job's container, as `docker compose create` does. args are passed to the demo function.
func (env *engineEnv) createJob(name string, args ...string) (id string) {
	env.t.Helper()
	return env.createFunction(name, map[string]string{label.Function: "", job.AnnotationJob: "true"}, func(
		c *container.Config, _ *container.HostConfig,
	) {
		c.Entrypoint = append([]string{"/demo-function"}, args...)
		c.Env = []string{"PLACE=here"}
	})
}

func TestConformanceOfJobs(t *testing.T) {
	env := newEngineEnv(t)
	env.createJob("echoes", "echo")
	env.createJob("fails", "fail", "no such book")
	env.createJob("endless", "sleep", "10m")
	env.startAgent()
	scaler, _ := env.connectScaler()
	orchestratortest.RunJobSuite(t, orchestratortest.JobFixture{
		Runner:         scaler,
		EchoJob:        "echoes",
		FailingJob:     "fails",
		LongRunningJob: "endless",
	})
}

// runRecorder is a RunSink that records the current jobs and their runs (executions). Only one goroutine may
// wait on it.
type runRecorder struct {
	changed notify.Signal

	mu   sync.Mutex
	runs map[string]orchestrator.Run
	jobs map[string]orchestrator.Job
}

func (r *runRecorder) applyChange(change func()) {
	r.mu.Lock()
	change()
	r.mu.Unlock()
	r.changed.Send()
}

func (r *runRecorder) ResetRuns(jobs []orchestrator.Job, runs []orchestrator.Run) {
	r.applyChange(func() {
		r.runs = map[string]orchestrator.Run{}
		r.jobs = map[string]orchestrator.Job{}
		for _, run := range runs {
			r.runs[run.Name] = run
		}
		for _, job := range jobs {
			r.jobs[job.Name] = job
		}
	})
}
func (r *runRecorder) JobChanged(job orchestrator.Job) {
	r.applyChange(func() { r.jobs[job.Name] = job })
}
func (r *runRecorder) JobDeleted(name string) { r.applyChange(func() { delete(r.jobs, name) }) }
func (r *runRecorder) RunChanged(run orchestrator.Run) {
	r.applyChange(func() { r.runs[run.Name] = run })
}
func (r *runRecorder) RunDeleted(name string) { r.applyChange(func() { delete(r.runs, name) }) }
func (r *runRecorder) RunWatchLost(error)     {}

// waitForRun waits until the named run satisfies match, and returns it.
func (r *runRecorder) waitForRun(
	t *testing.T, name, description string, match func(orchestrator.Run) bool,
) orchestrator.Run {
	t.Helper()
	for timeout := time.After(testkit.Deadline); ; {
		r.mu.Lock()
		run, exists := r.runs[name]
		r.mu.Unlock()
		if exists && match(run) {
			return run
		}
		select {
		case <-r.changed:
		case <-timeout:
			t.Fatalf("run %s is not %s: %+v", name, description, run)
		}
	}
}

// waitForDeletion waits until the named run has been deleted.
func (r *runRecorder) waitForDeletion(t *testing.T, name string) {
	t.Helper()
	for timeout := time.After(testkit.Deadline); ; {
		r.mu.Lock()
		_, exists := r.runs[name]
		r.mu.Unlock()
		if !exists {
			return
		}
		select {
		case <-r.changed:
		case <-timeout:
			t.Fatalf("run %s was not deleted", name)
		}
	}
}

func hasEnded(run orchestrator.Run) bool { return run.Phase.IsTerminal() }

// recordRuns watches a scaler's jobs and runs until the test ends.
func recordRuns(t *testing.T, scaler orchestrator.Runner) *runRecorder {
	t.Helper()
	recorder := &runRecorder{changed: notify.NewSignal()}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = scaler.WatchRuns(ctx, recorder) })
	t.Cleanup(func() { cancel(); wg.Wait() })
	return recorder
}

func newRunRequest(jobName string, run job.Run) orchestrator.RunRequest {
	id := uuid.New()
	return orchestrator.RunRequest{Name: job.RunName(jobName, id), Job: jobName, ID: id.String(), Spec: run, Epoch: 1}
}

func (env *engineEnv) startRun(scaler orchestrator.Runner, jobName string, run job.Run) (name string) {
	env.t.Helper()
	r := newRunRequest(jobName, run)
	if err := scaler.StartRun(env.t.Context(), r); err != nil {
		env.t.Fatal(err)
	}
	return r.Name
}

// A run has the settings of the job's container, plus the request's overrides as far as they are allowed.
func TestRunCopiesJobContainer(t *testing.T) {
	env := newEngineEnv(t)
	jobContainer := env.inspect(env.createFunction("report", map[string]string{
		label.Function: "", job.AnnotationJob: "true", "mine": "1", job.AnnotationImagesWhitelist: "elsewhere/*",
	},
		func(c *container.Config, h *container.HostConfig) {
			c.Entrypoint = []string{"/demo-function", "echo"}
			c.Cmd = []string{"nobody"}
			c.Env = []string{"PLACE=here", "KEPT=yes"}
			c.User = "65532"
			h.Memory = 64 << 20
			h.NanoCPUs = 5e8
			h.CapDrop = []string{"ALL"}
			h.ReadonlyRootfs = true
			h.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: 3}
		}))
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := recordRuns(t, scaler)
	name := env.startRun(scaler, "report", job.Run{
		Args:          []string{"$HOME", "a b"},
		BackoffLimit:  2,
		RestartPolicy: job.RestartNever,
		Environments:  []job.Variable{{Name: "PLACE", Value: "there"}},
		Resources:     &job.Resources{Limits: map[string]string{"memory": "1Ti", "cpu": "100m"}},
	})
	if run := recorder.waitForRun(t, name, "over", hasEnded); run.Output != "$HOME a b\n" {
		t.Errorf("it ended as %+v", run)
	}
	runContainer := env.inspect(name)
	if runContainer.Image != jobContainer.Image || runContainer.Config.User != "65532" ||
		runContainer.Config.Labels["mine"] != "1" || !slices.Equal(runContainer.HostConfig.CapDrop, []string{"ALL"}) ||
		!runContainer.HostConfig.ReadonlyRootfs {
		t.Errorf("its container is %+v %+v", runContainer.Config, runContainer.HostConfig)
	}
	if env := runContainer.Config.Env; !slices.Contains(env, "PLACE=there") || slices.Contains(env, "PLACE=here") ||
		!slices.Contains(env, "KEPT=yes") {
		t.Errorf("its variables are %q", env)
	}
	if h := runContainer.HostConfig; h.Memory != 64<<20 || h.NanoCPUs != 1e8 || h.RestartPolicy.MaximumRetryCount != 2 {
		t.Errorf("its limits are %d bytes, %d cores/10⁹, %+v", h.Memory, h.NanoCPUs, h.RestartPolicy)
	}
	configuration := recorder.jobs["report"].Configuration
	if *configuration.BackoffLimit != 3 || len(configuration.Environments) != 2 ||
		configuration.Environments[0] != (job.Variable{Name: "PLACE"}) {
		t.Errorf("published configuration = %+v", configuration)
	}
	for description, forbiddenRun := range map[string]job.Run{
		"another image":         {Image: "private/thing:1"},
		"a secret":              {Environments: []job.Variable{{Name: "A", SecretRef: &job.KeyRef{Name: "s", Key: "k"}}}},
		"too many retries":      {BackoffLimit: job.MaxBackoffLimit + 1},
		"a variable with a NUL": {Environments: []job.Variable{{Name: "A", Value: "\x00"}}},
	} {
		if err := scaler.StartRun(t.Context(), newRunRequest("report", forbiddenRun)); !errors.Is(err,
			orchestrator.ErrRefused) {
			t.Errorf("StartRun() with %s = %v, want %v", description, err, orchestrator.ErrRefused)
		}
	}
	misnamedRequest := newRunRequest("report", job.Run{})
	misnamedRequest.Name = "report-" + env.namespace // the job's own container
	if err := scaler.StartRun(t.Context(), misnamedRequest); !errors.Is(err, orchestrator.ErrRefused) {
		t.Errorf("a run name that does not match its ID: %v", err)
	}
	if err := scaler.DeleteRun(t.Context(), misnamedRequest.Name, 1); err != nil ||
		env.inspect(misnamedRequest.Name) == nil {
		t.Errorf("dropping a container that is not a run: %v", err)
	}
}

// A run is stopped at its deadline, even by an agent that started after it.
func TestRunIsStoppedAtDeadline(t *testing.T) {
	env := newEngineEnv(t)
	env.createJob("endless", "sleep", "10m")
	stopAgent := env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := recordRuns(t, scaler)
	expectDeadlineFailure := func(name string) {
		t.Helper()
		run := recorder.waitForRun(t, name, "over", hasEnded)
		duration, namesDeadline := run.EndedAt.Sub(run.StartedAt), strings.HasPrefix(run.Detail, job.ReasonDeadlineExceeded)
		if run.Phase != orchestrator.RunFailed || !namesDeadline || duration < 2*time.Second {
			t.Errorf("after %v it ended as %+v", duration, run)
		}
	}
	expectDeadlineFailure(env.startRun(scaler, "endless", job.Run{BackoffLimit: 3, ActiveDeadlineSeconds: 2}))
	adoptedRun := env.startRun(scaler, "endless", job.Run{ActiveDeadlineSeconds: 4})
	recorder.waitForRun(t, adoptedRun, "running", func(r orchestrator.Run) bool {
		return r.Phase == orchestrator.RunRunning
	})
	// This watch makes the scaler count as connected, so the agent leaves the run's container on exit.
	functionWatch := orchestratortest.StartRecorder(t, scaler)
	functionWatch.WaitForSnapshotAfter(t, 0)
	stopAgent()
	env.startAgent()
	expectDeadlineFailure(adoptedRun)
}

// A run that cannot start reports why, and does not hold back other runs.
func TestUnstartableRunsReportReason(t *testing.T) {
	env := newEngineEnv(t)
	env.configuredJobs = job.Configurations{}
	for name, image := range map[string]string{"fine": testImage, "imageless": "127.0.0.1:9/nowhere:1"} {
		configuration, _ := job.Configuration{Image: image}.Complete()
		env.configuredJobs[name] = configuration
	}
	env.createFunction("wordless", map[string]string{label.Function: "", job.AnnotationJob: "true"}, func(
		c *container.Config, _ *container.HostConfig,
	) {
		c.Entrypoint = []string{"/no-such-program"}
	})
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := recordRuns(t, scaler)
	missingImageRun := env.startRun(scaler, "imageless", job.Run{})
	missingProgramRun := env.startRun(scaler, "wordless", job.Run{})
	if run := recorder.waitForRun(t, env.startRun(scaler, "fine", job.Run{Args: []string{"echo", "fine"}}), "over",
		hasEnded); run.Output != "fine\n" {
		t.Errorf("it ended as %+v", run)
	}
	run := recorder.waitForRun(t, missingImageRun, "without an image", func(r orchestrator.Run) bool {
		return r.ImageUnavailable
	})
	if run.Phase != orchestrator.RunPending || !strings.Contains(run.Detail, "127.0.0.1:9/nowhere:1") {
		t.Errorf("without an image it is %+v", run)
	}
	if run := recorder.waitForRun(t, missingProgramRun, "over", hasEnded); run.Phase != orchestrator.RunFailed ||
		!strings.Contains(run.Detail, "no-such-program") {
		t.Errorf("without a program it is %+v", run)
	}
}

// A run continues while the agent is replaced. The new agent learns the results of runs that ended in
// between, and starts containers that the old one had only created.
func TestRunsOutliveAgent(t *testing.T) {
	env := newEngineEnv(t)
	briefID := env.createJob("brief", "sleep", "1s")
	env.createJob("endless", "sleep", "10m")
	stopAgent := env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := recordRuns(t, scaler)
	shortRun, longRun := env.startRun(scaler, "brief", job.Run{}), env.startRun(scaler, "endless", job.Run{})
	isRunning := func(r orchestrator.Run) bool { return r.Phase == orchestrator.RunRunning }
	recorder.waitForRun(t, shortRun, "running", isRunning)
	recorder.waitForRun(t, longRun, "running", isRunning)
	functionWatch := orchestratortest.StartRecorder(t, scaler) // keeps the scaler connected, so the runs survive
	functionWatch.WaitForSnapshotAfter(t, 0)
	stopAgent()
	startedAt := env.inspect(longRun).State.StartedAt
	unstarted := newRunRequest("brief", job.Run{})
	brief := must[*runs.Template](t)(runs.TemplateFromContainer(env.inspect(briefID), nil))
	spec, err := brief.RunSpec(unstarted.Name, unstarted.ID, env.namespace, "", unstarted.Spec, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := env.engine.CreateContainer(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	env.waitExited(shortRun)
	env.startAgent()
	if run := recorder.waitForRun(t, shortRun, "over", hasEnded); run.Phase != orchestrator.RunSucceeded ||
		run.Attempts != 1 {
		t.Errorf("it ended as %+v", run)
	}
	if run := recorder.waitForRun(t, unstarted.Name, "over", hasEnded); run.Phase != orchestrator.RunSucceeded {
		t.Errorf("it ended as %+v", run)
	}
	recorder.waitForRun(t, longRun, "running", isRunning)
	if startedAtNow := env.inspect(longRun).State.StartedAt; startedAtNow != startedAt {
		t.Errorf("it began at %s, and again at %s", startedAt, startedAtNow)
	}
}

// Stopping SlimFaas removes the containers of all runs. The next agent still knows their results, which the
// queue may not have received.
func TestRunResultsOutliveContainers(t *testing.T) {
	env := newEngineEnv(t)
	env.createJob("brief", "echo", "done")
	stopAgent := env.startAgent()
	scaler, _ := env.connectScaler()
	shortRun := env.startRun(scaler, "brief", job.Run{})
	recordRuns(t, scaler).waitForRun(t, shortRun, "over", hasEnded)
	stopAgent()
	if leftover, err := env.engine.InspectContainer(t.Context(), shortRun); err != nil || leftover != nil {
		t.Errorf("container after shutdown = %+v, %v; want none", leftover, err)
	}
	env.startAgent()
	scaler, _ = env.connectScaler()
	recorder := recordRuns(t, scaler)
	if run := recorder.waitForRun(t, shortRun, "over", hasEnded); run.Phase != orchestrator.RunSucceeded ||
		run.Output == "" {
		t.Errorf("it ended as %+v", run)
	}
	if err := scaler.DeleteRun(t.Context(), shortRun, 1); err != nil {
		t.Error(err)
	}
	recorder.waitForDeletion(t, shortRun)
}

// waitExited waits until a container is no longer running.
func (env *engineEnv) waitExited(name string) {
	env.t.Helper()
	exit := env.engine.API().ContainerWait(env.t.Context(), name,
		client.ContainerWaitOptions{Condition: container.WaitConditionNotRunning})
	select {
	case <-exit.Result:
	case err := <-exit.Error:
		env.t.Fatal(err)
	}
}

// A job depends on the functions in its SlimFaas/DependsOn and its depends_on.
func TestJobDependsOnIsDerivedFromCompose(t *testing.T) {
	env := newEngineEnv(t)
	serviceLabels := func(service string, extraLabels map[string]string) map[string]string {
		labels := map[string]string{compose.LabelProject: "shop-" + env.namespace, compose.LabelService: service}
		maps.Copy(labels, extraLabels)
		return labels
	}
	env.createFunction("library", serviceLabels("books", nil), nil)
	jobLabels := map[string]string{
		label.Function: "", job.AnnotationJob: "true",
		compose.LabelDependsOn: "books:service_started:false,database:service_healthy:false,paper:service_started:false",
	}
	env.createFunction("report", serviceLabels("report", jobLabels), nil)
	jobLabels[job.AnnotationDependsOn] = "another"
	env.createFunction("picky", serviceLabels("picky", jobLabels), nil)
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := recordRuns(t, scaler)
	recorder.waitForJobDependencies(t, "report", "library")
	recorder.waitForJobDependencies(t, "picky", "another", "library")
	env.createFunction("printer", serviceLabels("paper", nil), nil) // after the job was read
	recorder.waitForJobDependencies(t, "report", "library", "printer")
}

// waitForJobDependencies waits until a job depends on exactly these functions.
func (r *runRecorder) waitForJobDependencies(t *testing.T, name string, functions ...string) {
	t.Helper()
	for timeout := time.After(testkit.Timeout(engine.FullSyncInterval / 3)); ; { // a full sync would hide a missed event
		r.mu.Lock()
		published, exists := r.jobs[name]
		r.mu.Unlock()
		if exists && slices.Equal(published.Configuration.DependsOn, functions) {
			return
		}
		select {
		case <-r.changed:
		case <-timeout:
			t.Fatalf("job %s = %+v, want the dependencies %v", name, published, functions)
		}
	}
}
