package orchestratortest

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// JobFixture is the fixture for RunJobSuite: a Runner with three jobs reserved for the test.
type JobFixture struct {
	Runner orchestrator.Runner
	// These are job names. EchoJob prints its arguments and exits. FailingJob prints "no such book" and
	// fails. LongRunningJob runs for minutes.
	EchoJob, FailingJob, LongRunningJob string
}

// RunJobSuite runs the conformance suite for orchestrator.Runner, which starts and deletes runs (single
// executions) of jobs.
func RunJobSuite(t *testing.T, jobs JobFixture) {
	t.Helper()
	recorder := &runRecorder{
		changed: make(chan struct{}, 1),
		jobs:    map[string]orchestrator.Job{},
		runs:    map[string]orchestrator.Run{},
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	wg.Go(func() { _ = jobs.Runner.WatchRuns(ctx, recorder) })
	for _, name := range []string{jobs.EchoJob, jobs.FailingJob, jobs.LongRunningJob} {
		recorder.waitUntil(t, "job "+name+" is published", func() bool {
			return recorder.jobs[name].Configuration.NumberParallelJob == 1
		})
	}
	newRequest := func(name string, args ...string) orchestrator.RunRequest {
		id := uuid.New()
		return orchestrator.RunRequest{
			Name:  job.RunName(name, id),
			Job:   name,
			ID:    id.String(),
			Epoch: 7,
			Spec:  job.Run{Args: args, BackoffLimit: 1, TtlSecondsAfterFinished: 600, RestartPolicy: job.RestartNever},
		}
	}
	mustStart := func(t *testing.T, r orchestrator.RunRequest) {
		t.Helper()
		if err := jobs.Runner.StartRun(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}

	failingRequest := newRequest(jobs.FailingJob)
	mustStart(t, failingRequest) // started early, because Kubernetes waits ten seconds before a retry

	t.Run("a run starts once and reports its output", func(t *testing.T) {
		r := newRequest(jobs.EchoJob, "a b", "c")
		mustStart(t, r)
		mustStart(t, r)
		run := recorder.waitForEnd(t, r.Name)
		if run.Phase != orchestrator.RunSucceeded || run.ID != r.ID || run.Job != r.Job || run.Attempts != 1 ||
			run.Output != "a b c\n" || run.StartedAt.IsZero() || run.EndedAt.Before(run.StartedAt) {
			t.Errorf("published run = %+v", run)
		}
		mustStart(t, r) // repeat the start, like a new leader that has not yet seen the run end
		var output strings.Builder
		if err := jobs.Runner.CopyRunOutput(t.Context(), &output, r.Name, logquery.Options{TailLines: 10}); err != nil ||
			!strings.Contains(output.String(), "a b c\n") {
			t.Errorf("its output is %q, %v", output.String(), err)
		}
		checkLogTimes(t, jobs.Runner, run)
		if afterRestart := recorder.waitForEnd(t, r.Name); afterRestart != run {
			t.Errorf("run was started again: %+v", afterRestart)
		}
		recorder.deleteRunAndWait(t, jobs.Runner, r)
	})
	t.Run("a running run can be dropped", func(t *testing.T) {
		r := newRequest(jobs.LongRunningJob)
		mustStart(t, r)
		recorder.waitUntil(t, "it runs", func() bool { return recorder.runs[r.Name].Phase == orchestrator.RunRunning })
		recorder.deleteRunAndWait(t, jobs.Runner, r)
		if err := jobs.Runner.DeleteRun(t.Context(), r.Name, r.Epoch); err != nil {
			t.Errorf("dropping it again: %v", err)
		}
	})
	t.Run("a failing run is retried and reports the reason", func(t *testing.T) {
		run := recorder.waitForEnd(t, failingRequest.Name)
		if run.Phase != orchestrator.RunFailed || run.Attempts != 2 || run.ExitCode != 1 || run.Detail != "exit status 1" ||
			!strings.Contains(run.Output, "no such book") {
			t.Errorf("published run = %+v", run)
		}
		recorder.deleteRunAndWait(t, jobs.Runner, failingRequest)
	})
	t.Run("unknown jobs and stale epochs are refused", func(t *testing.T) {
		if err := jobs.Runner.StartRun(t.Context(), newRequest("unheard-of")); !errors.Is(err, orchestrator.ErrNotFound) {
			t.Errorf("an unknown job: %v", err)
		}
		staleRequest := newRequest(jobs.EchoJob)
		staleRequest.Epoch--
		if err := jobs.Runner.StartRun(t.Context(), staleRequest); !errors.Is(err, orchestrator.ErrStaleEpoch) {
			t.Errorf("a start of an old epoch: %v", err)
		}
		if err := jobs.Runner.DeleteRun(t.Context(), staleRequest.Name, staleRequest.Epoch); !errors.Is(err,
			orchestrator.ErrStaleEpoch) {
			t.Errorf("a drop of an old epoch: %v", err)
		}
	})
}

// runRecorder is a RunSink that records the current jobs and runs.
type runRecorder struct {
	changed chan struct{}

	mu   sync.Mutex
	jobs map[string]orchestrator.Job
	runs map[string]orchestrator.Run
}

func (rr *runRecorder) applyChange(change func()) {
	rr.mu.Lock()
	change()
	rr.mu.Unlock()
	select {
	case rr.changed <- struct{}{}:
	default:
	}
}

func (rr *runRecorder) ResetRuns(jobs []orchestrator.Job, runs []orchestrator.Run) {
	rr.applyChange(func() {
		clear(rr.jobs)
		clear(rr.runs)
		for _, job := range jobs {
			rr.jobs[job.Name] = job
		}
		for _, run := range runs {
			rr.runs[run.Name] = run
		}
	})
}
func (rr *runRecorder) JobChanged(job orchestrator.Job) {
	rr.applyChange(func() { rr.jobs[job.Name] = job })
}
func (rr *runRecorder) JobDeleted(name string) { rr.applyChange(func() { delete(rr.jobs, name) }) }
func (rr *runRecorder) RunChanged(run orchestrator.Run) {
	rr.applyChange(func() { rr.runs[run.Name] = run })
}
func (rr *runRecorder) RunDeleted(name string) { rr.applyChange(func() { delete(rr.runs, name) }) }
func (rr *runRecorder) RunWatchLost(error)     {}

// waitUntil waits until condition, which is called with mu held after each change, returns true.
func (rr *runRecorder) waitUntil(t *testing.T, description string, condition func() bool) {
	t.Helper()
	for timeout := time.After(testkit.Deadline); ; {
		rr.mu.Lock()
		done := condition()
		rr.mu.Unlock()
		if done {
			return
		}
		select {
		case <-rr.changed:
		case <-timeout:
			rr.mu.Lock()
			defer rr.mu.Unlock()
			t.Fatalf("timed out after %v waiting until %s: %+v", testkit.Deadline, description, rr.runs)
		}
	}
}

func (rr *runRecorder) waitForEnd(t *testing.T, name string) (run orchestrator.Run) {
	t.Helper()
	rr.waitUntil(t, name+" has ended", func() bool {
		run = rr.runs[name]
		return run.Phase.IsTerminal()
	})
	return run
}

func (rr *runRecorder) deleteRunAndWait(t *testing.T, runner orchestrator.Runner, r orchestrator.RunRequest) {
	t.Helper()
	if err := runner.DeleteRun(t.Context(), r.Name, r.Epoch); err != nil {
		t.Fatal(err)
	}
	rr.waitUntil(t, r.Name+" is deleted", func() bool { _, exists := rr.runs[r.Name]; return !exists })
}

// checkLogTimes checks the options Since and Timestamps on an ended run that has printed "a b c".
func checkLogTimes(t *testing.T, runner orchestrator.Runner, run orchestrator.Run) {
	t.Helper()
	stampedLine := regexp.MustCompile(`(?m)^\d{4}-\d\d-\d\dT\S+ a b c$`)
	before, after := run.StartedAt.Add(-time.Hour), run.EndedAt.Add(time.Hour)
	for since, wantLine := range map[time.Time]bool{before: true, after: false} {
		var output strings.Builder
		options := logquery.Options{TailLines: 10, Since: since, Timestamps: true}
		err := runner.CopyRunOutput(t.Context(), &output, run.Name, options)
		if err != nil || stampedLine.MatchString(output.String()) != wantLine || (!wantLine && output.Len() > 0) {
			t.Errorf("its output since %v is %q, %v", since, output.String(), err)
		}
	}
}
