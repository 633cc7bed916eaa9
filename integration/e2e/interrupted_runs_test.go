package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// The job notes each start in the file $1. Its first attempt waits for SIGTERM, and then exits with 0.
const billingManifest = `jobs:
  billing:
    command:
      - sh
      - -c
      - 'trap "echo stopping; exit 0" TERM; echo begun; test -e "$1" && exit; (echo charged >"$1"; exec sleep 600) & wait'
      - sh
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public, SlimFaas/NumberParallelJob: "3"}
`

func TestInterruptedAndCancelledRuns(t *testing.T) {
	parallelAfterSharedCluster(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Extra: billingManifest})
	jobs := harness.JobClient{T: t, Cluster: c}
	jobs.WaitForJob("billing")
	start := func(backoffLimit string) (id string) {
		notes := filepath.Join(t.TempDir(), "notes")
		id = jobs.StartRun("billing", `{"Args":["`+notes+`"],"BackoffLimit":`+backoffLimit+`}`)
		c.Eventually(10*time.Second, "the run has begun", func() error {
			_, err := os.Stat(notes)
			return err
		})
		return id
	}
	wantRun := func(id, state string, attempts int, output string) harness.RunStatus {
		t.Helper()
		run := jobs.WaitForRun("billing", id, "Succeeded", "Failed", "Cancelled")
		if run.State != state || run.Attempts != attempts || run.Output == nil || *run.Output != output {
			t.Errorf("run = %+v, want %s after %d attempts with the output %q", run, state, attempts, output)
		}
		return run
	}
	cancelled, once, retried := start("0"), start("0"), start("1")

	for _, wantStatus := range []int{http.StatusOK, http.StatusConflict} {
		if status := jobs.Do(http.MethodPost, "/job/billing/"+cancelled+"/cancel", "", nil); status != wantStatus {
			t.Errorf("status of the cancellation = %d, want %d", status, wantStatus)
		}
		wantRun(cancelled, "Cancelled", 1, "begun\nstopping\n")
	}

	c.Stop(syscall.SIGTERM)
	c.Run()
	if run := wantRun(once, "Failed", 1, "begun\nstopping\n"); !strings.Contains(*run.Reason, "interrupted") {
		t.Errorf("Reason = %q, want it to say that the run was interrupted", *run.Reason)
	}
	wantRun(retried, "Succeeded", 2, "begun\n")
}
