package jobs

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRunRestartsWhenItsJobIsAddedAgain(t *testing.T) {
	t.Parallel()
	// startScriptRun defines a job named "script" with the given shell command, and starts one run
	// (execution) of it, here named "leaves".
	r, waitForState := startScriptRun(t, "leaves", "trap 'exit 3' TERM; while :; do sleep 0.05; done", job.Request{})
	waitForState(wire.LocalRunRunning)
	script := r.jobs["script"]
	r.Remove([]string{"script"})
	if run := waitForState(wire.LocalRunPending); run.EndedUnixMs != 0 || run.Detail == "" {
		t.Errorf("without its job the run is %+v", run)
	}
	script.Command = []string{"true"}
	if err := r.Add([]manifest.Job{script}); err != nil {
		t.Fatal(err)
	}
	// The attempt that the removal interrupted does not count.
	if run := waitForState(wire.LocalRunSucceeded); run.Attempts != 1 {
		t.Errorf("the run has ended as %+v", run)
	}
	if err := r.Add([]manifest.Job{script}); err == nil {
		t.Error("a job was added twice")
	}
}

func TestInterruptedRunWithDependenciesIsLeftToTheScaler(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "needs-db", "sleep 60", job.Request{DependsOn: []string{"db"}})
	waitForState(wire.LocalRunRunning)
	script := r.jobs["script"]
	r.Remove([]string{"script"})
	if err := r.Add([]manifest.Job{script}); err != nil {
		t.Fatal(err)
	}
	if got := r.runStates.Run("needs-db").State; got != "" {
		t.Errorf("state after the job has returned = %q, want no run", got)
	}
}

func TestRunOfRemovedJobCanBeDropped(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "dropped-meanwhile", "sleep 60", job.Request{})
	waitForState(wire.LocalRunRunning)
	r.Remove([]string{"script"})
	waitForState(wire.LocalRunPending)
	// DropRun stops and deletes a run. 1<<40 is the caller's epoch (leadership term), high enough not to be
	// stale.
	if err := r.DropRun("dropped-meanwhile", 1<<40); err != nil {
		t.Fatal(err)
	}
	waitForState(wire.LocalEventRunDeleted)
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

// A scaler may still be watching, and would store the result.
func TestStopGivesAnInterruptedRunNoResult(t *testing.T) {
	t.Parallel()
	r, waitForState := startScriptRun(t, "stack-stops", "sleep 60", job.Request{})
	waitForState(wire.LocalRunRunning)
	r.Stop()
	if got := r.runStates.Run("stack-stops").State; got != wire.LocalRunPending {
		t.Errorf("state after Stop = %q, want %q", got, wire.LocalRunPending)
	}
}
