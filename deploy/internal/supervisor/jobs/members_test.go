package jobs

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestARunWaitsForItsJob that goes in the middle of the run, and begins again when the job is back.
func TestARunWaitsForItsJob(t *testing.T) {
	t.Parallel()
	r, await := start(t, "leaves", "trap 'exit 3' TERM; while :; do sleep 0.05; done", job.Request{})
	await(wire.LocalRunRunning)
	script := r.jobs["script"]
	r.Remove([]string{"script"})
	if run := await(wire.LocalRunPending); run.EndedUnixMs != 0 || run.Detail == "" {
		t.Errorf("without its job the run is %+v", run)
	}
	script.Command = []string{"true"}
	if err := r.Add([]manifest.Job{script}); err != nil {
		t.Fatal(err)
	}
	if run := await(wire.LocalRunSucceeded); run.Attempts != 1 {
		t.Errorf("the run has ended as %+v", run)
	}
	if err := r.Add([]manifest.Job{script}); err == nil {
		t.Error("a job was added twice")
	}
}

// TestARunWithoutItsJobCanBeDropped: nothing runs that would have to end first.
func TestARunWithoutItsJobCanBeDropped(t *testing.T) {
	t.Parallel()
	r, await := start(t, "dropped-meanwhile", "sleep 60", job.Request{})
	await(wire.LocalRunRunning)
	r.Remove([]string{"script"})
	await(wire.LocalRunPending)
	if err := r.DropRun("dropped-meanwhile", 1<<40); err != nil {
		t.Fatal(err)
	}
	await(wire.LocalEventRunDeleted)
}

// TestARunIsAskedForBeforeItsJobIsBack, as by the queue after the end of the whole stack.
func TestARunIsAskedForBeforeItsJobIsBack(t *testing.T) {
	t.Parallel()
	r, await := start(t, "first", "true", job.Request{})
	await(wire.LocalRunSucceeded)
	script := r.jobs["script"]
	r.Remove([]string{"script"})
	r.o.Changes = true
	request := asked(t, script.Configuration, "early", job.Request{})
	if run, err := r.StartRun(request); err != nil || run.State != wire.LocalRunPending || run.Detail == "" {
		t.Errorf("without its job: %+v, %v", run, err)
	}
	if err := r.Add([]manifest.Job{script}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the run has succeeded", func() bool {
		run, err := r.StartRun(request) // finds it
		return err == nil && run.State == wire.LocalRunSucceeded
	})
}
