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

	"github.com/google/uuid"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// job makes a container that is a job, as `docker compose create` does. words are what the demo function is to do.
func (g *ground) job(name string, words ...string) (id string) {
	g.t.Helper()
	return g.create(name, map[string]string{labelFunction: "", job.AnnotationJob: "true"}, func(c *container.Config, _ *container.HostConfig) {
		c.Entrypoint = append([]string{"/demo-function"}, words...)
		c.Env = []string{"PLACE=here"}
	})
}

func TestConformanceOfJobs(t *testing.T) {
	g := newGround(t)
	g.job("echoes", "echo")
	g.job("fails", "fail", "no such book")
	g.job("endless", "sleep", "10m")
	g.drive()
	scaler, _ := g.scaler()
	orchestratortest.RunJobs(t, orchestratortest.Jobs{Runner: scaler, Echoes: "echoes", Fails: "fails", Endless: "endless"})
}

// follower keeps what is told of runs, for one test that waits.
type follower struct {
	news notify.Signal

	mu   sync.Mutex
	runs map[string]orchestrator.Run
	jobs map[string]orchestrator.Job
}

func (f *follower) note(change func()) {
	f.mu.Lock()
	change()
	f.mu.Unlock()
	f.news.Send()
}

func (f *follower) ResetRuns(jobs []orchestrator.Job, runs []orchestrator.Run) {
	f.note(func() {
		f.runs, f.jobs = map[string]orchestrator.Run{}, map[string]orchestrator.Job{}
		for _, run := range runs {
			f.runs[run.Name] = run
		}
		for _, job := range jobs {
			f.jobs[job.Name] = job
		}
	})
}
func (f *follower) Job(job orchestrator.Job) { f.note(func() { f.jobs[job.Name] = job }) }
func (f *follower) JobDeleted(name string)   { f.note(func() { delete(f.jobs, name) }) }
func (f *follower) Run(run orchestrator.Run) { f.note(func() { f.runs[run.Name] = run }) }
func (f *follower) RunDeleted(name string)   { f.note(func() { delete(f.runs, name) }) }
func (f *follower) RunsLost(error)           {}

// until waits until a run is as wanted.
func (f *follower) until(t *testing.T, name, what string, holds func(orchestrator.Run) bool) orchestrator.Run {
	t.Helper()
	for late := time.After(time.Minute); ; {
		f.mu.Lock()
		run, there := f.runs[name]
		f.mu.Unlock()
		if there && holds(run) {
			return run
		}
		select {
		case <-f.news:
		case <-late:
			t.Fatalf("run %s is not %s: %+v", name, what, run)
		}
	}
}

// untilGone waits until a run is forgotten.
func (f *follower) untilGone(t *testing.T, name string) {
	t.Helper()
	for late := time.After(time.Minute); ; {
		f.mu.Lock()
		_, there := f.runs[name]
		f.mu.Unlock()
		if !there {
			return
		}
		select {
		case <-f.news:
		case <-late:
			t.Fatalf("run %s is not forgotten", name)
		}
	}
}

func hasEnded(run orchestrator.Run) bool { return run.Phase.Ended() }

// following begins to follow the runs that a scaler sees.
func following(t *testing.T, scaler orchestrator.Runner) *follower {
	t.Helper()
	f := &follower{news: notify.New()}
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	work.Go(func() { _ = scaler.WatchRuns(ctx, f) })
	t.Cleanup(func() { cancel(); work.Wait() })
	return f
}

func request(of string, what job.Run) orchestrator.RunRequest {
	id := uuid.New()
	return orchestrator.RunRequest{Name: job.RunName(of, id), Job: of, ID: id.String(), Run: what, Epoch: 1}
}

func (g *ground) begin(scaler orchestrator.Runner, of string, what job.Run) (name string) {
	g.t.Helper()
	r := request(of, what)
	if err := scaler.StartRun(g.t.Context(), r); err != nil {
		g.t.Fatal(err)
	}
	return r.Name
}

// A run is as the job's own container is, with what was asked for and may be asked for.
func TestARunIsMadeLikeTheJobsContainer(t *testing.T) {
	g := newGround(t)
	from := g.inspect(g.create("report", map[string]string{labelFunction: "", job.AnnotationJob: "true", "mine": "1", job.AnnotationImagesWhitelist: "elsewhere/*"},
		func(c *container.Config, h *container.HostConfig) {
			c.Entrypoint, c.Cmd, c.Env, c.User = []string{"/demo-function", "echo"}, []string{"nobody"}, []string{"PLACE=here", "KEPT=yes"}, "65532"
			h.Memory, h.NanoCPUs, h.CapDrop, h.ReadonlyRootfs = 64<<20, 5e8, []string{"ALL"}, true
			h.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: 3}
		}))
	g.drive()
	scaler, _ := g.scaler()
	seen := following(t, scaler)
	name := g.begin(scaler, "report", job.Run{
		Args: []string{"$HOME", "a b"}, BackoffLimit: 2, RestartPolicy: job.RestartNever, Environments: []job.Variable{{Name: "PLACE", Value: "there"}},
		Resources: &job.Resources{Limits: map[string]string{"memory": "1Ti", "cpu": "100m"}},
	})
	if run := seen.until(t, name, "over", hasEnded); run.Output != "$HOME a b\n" {
		t.Errorf("it ended as %+v", run)
	}
	made := g.inspect(name)
	if made.Image != from.Image || made.Config.User != "65532" || made.Config.Labels["mine"] != "1" || !slices.Equal(made.HostConfig.CapDrop, []string{"ALL"}) || !made.HostConfig.ReadonlyRootfs {
		t.Errorf("its container is %+v %+v", made.Config, made.HostConfig)
	}
	if env := made.Config.Env; !slices.Contains(env, "PLACE=there") || slices.Contains(env, "PLACE=here") || !slices.Contains(env, "KEPT=yes") {
		t.Errorf("its variables are %q", env)
	}
	if h := made.HostConfig; h.Memory != 64<<20 || h.NanoCPUs != 1e8 || h.RestartPolicy.MaximumRetryCount != 2 {
		t.Errorf("its limits are %d bytes, %d cores/10⁹, %+v", h.Memory, h.NanoCPUs, h.RestartPolicy)
	}
	configuration := seen.jobs["report"].Configuration
	if *configuration.BackoffLimit != 3 || len(configuration.Environments) != 2 || configuration.Environments[0] != (job.Variable{Name: "PLACE"}) {
		t.Errorf("its configuration is told as %+v", configuration)
	}
	for what, bad := range map[string]job.Run{
		"another image":         {Image: "private/thing:1"},
		"a secret":              {Environments: []job.Variable{{Name: "A", SecretRef: &job.KeyRef{Name: "s", Key: "k"}}}},
		"too many more tries":   {BackoffLimit: job.MaxBackoffLimit + 1},
		"a variable with a NUL": {Environments: []job.Variable{{Name: "A", Value: "\x00"}}},
	} {
		if err := scaler.StartRun(t.Context(), request("report", bad)); !errors.Is(err, orchestrator.ErrRefused) {
			t.Errorf("%s: %v", what, err)
		}
	}
	other := request("report", job.Run{})
	other.Name = "report-" + g.space // the job's own container
	if err := scaler.StartRun(t.Context(), other); !errors.Is(err, orchestrator.ErrRefused) {
		t.Errorf("a name of its own choice: %v", err)
	}
	if err := scaler.DropRun(t.Context(), other.Name, 1); err != nil || g.inspect(other.Name) == nil {
		t.Errorf("dropping what is no run: %v", err)
	}
}

// A run that has had its time is stopped, also by a driver that has begun meanwhile.
func TestARunHasItsTime(t *testing.T) {
	g := newGround(t)
	g.job("endless", "sleep", "10m")
	stop := g.drive()
	scaler, _ := g.scaler()
	seen := following(t, scaler)
	late := func(of string) {
		t.Helper()
		run := seen.until(t, of, "over", hasEnded)
		took, says := run.Ended.Sub(run.Started), strings.HasPrefix(run.Detail, job.PastDeadline)
		if run.Phase != orchestrator.RunFailed || !says || took < 2*time.Second {
			t.Errorf("after %v it ended as %+v", took, run)
		}
	}
	late(g.begin(scaler, "endless", job.Run{BackoffLimit: 3, ActiveDeadlineSeconds: 2}))
	left := g.begin(scaler, "endless", job.Run{ActiveDeadlineSeconds: 4})
	seen.until(t, left, "running", func(r orchestrator.Run) bool { return r.Phase == orchestrator.RunRunning })
	watches := orchestratortest.Watch(t, scaler) // so that the driver leaves the run to its successor
	watches.WaitReset(t, 0)
	stop()
	g.drive()
	late(left)
}

// What a run lacks holds back that run alone, and is said.
func TestRunsThatCannotBegin(t *testing.T) {
	g := newGround(t)
	g.jobs = job.Configurations{}
	for name, image := range map[string]string{"fine": testImage, "imageless": "127.0.0.1:9/nowhere:1"} {
		complete, _ := job.Configuration{Image: image}.Complete()
		g.jobs[name] = complete
	}
	g.create("wordless", map[string]string{labelFunction: "", job.AnnotationJob: "true"}, func(c *container.Config, _ *container.HostConfig) {
		c.Entrypoint = []string{"/no-such-program"}
	})
	g.drive()
	scaler, _ := g.scaler()
	seen := following(t, scaler)
	imageless, wordless := g.begin(scaler, "imageless", job.Run{}), g.begin(scaler, "wordless", job.Run{})
	if run := seen.until(t, g.begin(scaler, "fine", job.Run{Args: []string{"echo", "fine"}}), "over", hasEnded); run.Output != "fine\n" {
		t.Errorf("it ended as %+v", run)
	}
	run := seen.until(t, imageless, "without an image", func(r orchestrator.Run) bool { return r.NoImage })
	if run.Phase != orchestrator.RunPending || !strings.Contains(run.Detail, "127.0.0.1:9/nowhere:1") {
		t.Errorf("without an image it is %+v", run)
	}
	if run := seen.until(t, wordless, "over", hasEnded); run.Phase != orchestrator.RunFailed || !strings.Contains(run.Detail, "no-such-program") {
		t.Errorf("without a program it is %+v", run)
	}
}

// A run goes on while docker-driver is replaced. How it ended meanwhile is known afterwards, and a container that the last one has made and
// not started begins.
func TestRunsOutliveTheDriver(t *testing.T) {
	g := newGround(t)
	g.job("brief", "sleep", "1s")
	g.job("endless", "sleep", "10m")
	stop := g.drive()
	scaler, _ := g.scaler()
	seen := following(t, scaler)
	brief, endless := g.begin(scaler, "brief", job.Run{}), g.begin(scaler, "endless", job.Run{})
	running := func(r orchestrator.Run) bool { return r.Phase == orchestrator.RunRunning }
	seen.until(t, brief, "running", running)
	seen.until(t, endless, "running", running)
	watches := orchestratortest.Watch(t, scaler) // so that the driver leaves the runs to its successor
	watches.WaitReset(t, 0)
	stop()
	lives := g.inspect(endless).State.StartedAt
	half := request("brief", job.Run{})
	made, err := g.driver.runs.templates["brief"].runSpec(half.Name, half.ID, g.space, "", half.Run, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := g.engine.createContainer(t.Context(), made); err != nil {
		t.Fatal(err)
	}
	g.await(brief)
	g.drive()
	if run := seen.until(t, brief, "over", hasEnded); run.Phase != orchestrator.RunSucceeded || run.Attempts != 1 {
		t.Errorf("it ended as %+v", run)
	}
	if run := seen.until(t, half.Name, "over", hasEnded); run.Phase != orchestrator.RunSucceeded {
		t.Errorf("it ended as %+v", run)
	}
	seen.until(t, endless, "running", running)
	if now := g.inspect(endless).State.StartedAt; now != lives {
		t.Errorf("it began at %s, and again at %s", lives, now)
	}
}

// When SlimFaas is stopped, no container of a run stays. The next driver still knows how the runs have ended, for the queue may not.
func TestEndsOutliveTheirContainers(t *testing.T) {
	g := newGround(t)
	g.job("brief", "echo", "done")
	stop := g.drive()
	scaler, _ := g.scaler()
	brief := g.begin(scaler, "brief", job.Run{})
	following(t, scaler).until(t, brief, "over", hasEnded)
	stop()
	if left, err := g.engine.inspectContainer(t.Context(), brief); err != nil || left != nil {
		t.Errorf("left is %+v, %v", left, err)
	}
	g.drive()
	scaler, _ = g.scaler()
	seen := following(t, scaler)
	if run := seen.until(t, brief, "over", hasEnded); run.Phase != orchestrator.RunSucceeded || run.Output == "" {
		t.Errorf("it ended as %+v", run)
	}
	if err := scaler.DropRun(t.Context(), brief, 1); err != nil {
		t.Error(err)
	}
	seen.untilGone(t, brief)
}

// await waits until a container has ended.
func (g *ground) await(name string) {
	g.t.Helper()
	ended := g.engine.api().ContainerWait(g.t.Context(), name,
		client.ContainerWaitOptions{Condition: container.WaitConditionNotRunning})
	select {
	case <-ended.Result:
	case err := <-ended.Error:
		g.t.Fatal(err)
	}
}

// The functions among the services in depends_on are those that a run needs, unless its user names others.
func TestAJobDependsOnTheFunctionsOfItsServices(t *testing.T) {
	g := newGround(t)
	of := func(service string, more map[string]string) map[string]string {
		labels := map[string]string{composeProject: "shop-" + g.space, composeService: service}
		maps.Copy(labels, more)
		return labels
	}
	g.create("library", of("books", nil), nil)
	needs := map[string]string{
		labelFunction: "", job.AnnotationJob: "true",
		composeDepends: "books:service_started:false,database:service_healthy:false,paper:service_started:false",
	}
	g.create("report", of("report", needs), nil)
	needs[job.AnnotationDependsOn] = "another"
	g.create("picky", of("picky", needs), nil)
	g.drive()
	scaler, _ := g.scaler()
	seen := following(t, scaler)
	seen.untilJobNeeds(t, "report", "library")
	seen.untilJobNeeds(t, "picky", "another")
	g.create("printer", of("paper", nil), nil) // after the job was read
	seen.untilJobNeeds(t, "report", "library", "printer")
}

// untilJobNeeds waits until a job depends on these functions, and on no others.
func (f *follower) untilJobNeeds(t *testing.T, name string, functions ...string) {
	t.Helper()
	for late := time.After(10 * time.Second); ; { // before the next look at everything
		f.mu.Lock()
		one, there := f.jobs[name]
		f.mu.Unlock()
		if there && slices.Equal(one.Configuration.DependsOn, functions) {
			return
		}
		select {
		case <-f.news:
		case <-late:
			t.Fatalf("job %s is told as %+v, and not with the dependencies %v", name, one, functions)
		}
	}
}
