package jobs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRemovingAJobInterruptsItsRun(t *testing.T) {
	t.Parallel()
	begunFile := filepath.Join(t.TempDir(), "begun")
	r, waitForState := startScriptRun(t, "leaves", `trap 'echo saved; exit 0' TERM; (: >"$1"; exec sleep 600) & wait`,
		job.Request{Args: []string{begunFile}})
	testkit.Eventually(t, testkit.Deadline, "the script has begun", func() bool { return os.Remove(begunFile) == nil })
	script := r.jobs["script"]
	r.Remove([]string{"script"})
	if run := waitForState(wire.LocalRunFailed); !run.Interrupted || run.Attempts != 1 || run.Output != "saved\n" {
		t.Errorf("run = %+v, want one interrupted attempt with its output, although it exited with 0", run)
	}
	if err := r.DropRun("leaves", 5); err != nil {
		t.Fatal(err)
	}
	script.Command = []string{"true"}
	if err := r.Add([]manifest.Job{script}); err != nil {
		t.Fatal(err)
	}
	request := newStartRequest(t, script.Configuration, "leaves", job.Request{})
	request.PriorAttempts = 1
	if _, err := r.StartRun(request); err != nil {
		t.Fatal(err)
	}
	if run := waitForState(wire.LocalRunSucceeded); run.Attempts != 2 {
		t.Errorf("Attempts after the second start = %d, want 2", run.Attempts)
	}
	if err := r.Add([]manifest.Job{script}); err == nil {
		t.Error("a job was added twice")
	}
}

func TestWaitingRunWithDependenciesIsLeftToTheScaler(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "before-db", "true", job.Request{})
	waitForState(wire.LocalRunSucceeded)
	script := r.jobs["script"]
	r.Remove([]string{"script"})
	r.opts.AllowUnknownJobs = true
	_, err := r.StartRun(newStartRequest(t, script.Configuration, "needs-db", job.Request{DependsOn: []string{"db"}}))
	if err := errors.Join(err, r.Add([]manifest.Job{script})); err != nil {
		t.Fatal(err)
	}
	if got := r.runStates.Run("needs-db").State; got != "" {
		t.Errorf("state after the job has returned = %q, want no run", got)
	}
}

func TestRunThatIsDroppedBetweenAttemptsKeepsItsOutput(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "dropped-meanwhile", "echo failed; exit 3", job.Request{BackoffLimit: new(9)})
	waitForState(wire.LocalRunRetrying)
	if err := r.DropRun("dropped-meanwhile", 5); err != nil {
		t.Fatal(err)
	}
	if run := waitForState(wire.LocalEventRunDeleted); run.Output != "failed\n" {
		t.Errorf("Output of the dropped run = %q, want that of its last attempt", run.Output)
	}
}

// After a restart of the stack, the queue may request a run before the project that defines the job has been
// added to the stack again.
func TestRunRequestedBeforeItsJobIsAddedWaits(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "first", "true", job.Request{})
	waitForState(wire.LocalRunSucceeded)
	script := r.jobs["script"]
	r.Remove([]string{"script"})
	r.opts.AllowUnknownJobs = true
	request := newStartRequest(t, script.Configuration, "early", job.Request{})
	if run, err := r.StartRun(request); err != nil || run.State != wire.LocalRunPending || run.Detail == "" {
		t.Errorf("without its job: %+v, %v", run, err)
	}
	if err := r.Add([]manifest.Job{script}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the run has succeeded", func() bool {
		run, err := r.StartRun(request) // returns the existing run
		return err == nil && run.State == wire.LocalRunSucceeded
	})
}

func TestAttemptCountsEvenIfTheSupervisorIsKilled(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "stack-dies", "sleep 60", job.Request{})
	waitForState(wire.LocalRunRunning)
	if run := New(r.opts, nil).runStates.Run("stack-dies"); !run.Interrupted || run.Attempts != 1 || run.StartedUnixMs == 0 {
		t.Errorf("the next supervisor finds %+v, want one interrupted attempt", run)
	}
}
