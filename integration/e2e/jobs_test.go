package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

const jobsManifest = `jobs:
  hello:
    command: [sh, -c, 'echo "hello $* from $PLACE"', sh]
    environment: {PLACE: here}
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public, SlimFaas/DependsOn: library}
  fails:
    command: [sh, -c, 'echo "no such book" >&2; exit 3']
    backoffLimit: 1
    annotations: {SlimFaas/Job: "true"}
  endless:
    command: [sleep, "600"]
    annotations: {SlimFaas/Job: "true"}
`

func TestJobs(t *testing.T) {
	parallelAfterSharedCluster(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Extra:  jobsManifest,
		Functions: fmt.Sprintf(`  library:
    command: [%s]
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(cluster.Bin(), "demo-function")),
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	c.Eventually(10*time.Second, "the jobs are known", func() error {
		if status, respBody, err := c.Get(0, "/jobs/status"); status != http.StatusOK ||
			strings.Count(string(respBody), `"NumberParallelJob":1`) != 3 {
			return fmt.Errorf("%d %s %w", status, respBody, err)
		}
		return nil
	})
	checkEmptyListsAreNotNull(t, c, "library", "endless")

	// A run wakes its dependencies, and its output is available afterwards.
	id := jobs.StartRun("hello", `{"Args":["a b","c"],"Environments":[{"Name":"PLACE","Value":"there"}]}`)
	if run := jobs.WaitForRun("hello", id, "Succeeded"); run.Output == nil || *run.Output != "hello a b c from there\n" ||
		run.Attempts != 1 || *run.ExitCode != 0 {
		t.Errorf("the run finished as %+v", run)
	}
	if c.Replicas("library") == 0 {
		t.Error("its dependency sleeps")
	}
	id = jobs.StartRun("fails", `{}`)
	if run := jobs.WaitForRun("fails", id, "Failed"); run.Output == nil || *run.Output != "no such book\n" ||
		run.Attempts != 2 || *run.ExitCode != 3 || *run.Reason != "exit status 3" {
		t.Errorf("the run finished as %+v", run)
	}

	// Runs can be deleted while queued, while running, and after they have finished.
	runningID, queuedID := jobs.StartRun("endless", `{}`), jobs.StartRun("endless", `{}`)
	run := jobs.WaitForRun("endless", runningID, "Running")
	var listedRuns []struct {
		Name, Status    string
		PositionInQueue int
		ID              string `json:"Id"`
	}
	jobs.Do(http.MethodGet, "/job/endless", "", &listedRuns)
	if len(listedRuns) != 2 || listedRuns[0].ID != runningID || listedRuns[0].Status != "Running" ||
		listedRuns[0].PositionInQueue != -1 ||
		listedRuns[0].Name != run.Name || listedRuns[1].Status != "Queued" {
		t.Errorf("the list is %+v", listedRuns)
	}
	// Clients of SlimFaas for .NET may depend on the order of the fields.
	fieldOrderPattern := regexp.MustCompile(
		`^\[\{"Name":"[^"]+","Status":"Running","Id":"[^"]+","PositionInQueue":-1,"InQueueTimestamp":\d+,"StartTimestamp":\d+\},`)
	if _, respBody, _ := c.Get(0, "/job/endless"); !fieldOrderPattern.Match(respBody) {
		t.Errorf("the list is %s", respBody)
	}
	c.Eventually(10*time.Second, "/explain reports why the second run waits", func() error {
		if status, respBody, err := c.Get(0, "/explain/job/endless"); status != http.StatusOK ||
			!strings.Contains(string(respBody), "reached its NumberParallelJob limit") {
			return fmt.Errorf("%d %s %w", status, respBody, err)
		}
		return nil
	})
	if status, respBody, _ := c.Get(0, "/explain/job/unheard-of"); status != http.StatusNotFound {
		t.Errorf("an unknown job is explained: %d %s", status, respBody)
	}
	for _, id := range []string{queuedID, runningID} {
		if status := jobs.Do(http.MethodDelete, "/job/endless/"+id, "", nil); status != http.StatusOK {
			t.Errorf("DELETE /job/endless/%s = %d, want 200", id, status)
		}
		jobs.WaitForRun("endless", id, "Cancelled")
	}
	c.Eventually(10*time.Second, "its process is gone", func() error {
		if remainingProcesses := c.Names(run.Name); len(remainingProcesses) > 0 {
			return fmt.Errorf("%v run", remainingProcesses)
		}
		return nil
	})
	if status := jobs.Do(http.MethodDelete, "/job/endless/"+runningID, "", nil); status != http.StatusOK ||
		jobs.Do(http.MethodGet, "/job/endless/"+runningID, "", nil) != http.StatusNotFound {
		t.Errorf("deleting a finished run: %d", status)
	}

	// A hung run does not occupy its concurrency slot forever.
	hungID := jobs.StartRun("endless", `{"ActiveDeadlineSeconds":1}`)
	nextID := jobs.StartRun("endless", `{"ActiveDeadlineSeconds":1}`)
	for _, id := range []string{hungID, nextID} {
		run := jobs.WaitForRun("endless", id, "Failed")
		if run.Reason == nil || !strings.Contains(*run.Reason, "ActiveDeadlineSeconds") || run.Attempts != 1 {
			t.Errorf("the run finished as %+v", run)
		}
	}

	// Rejected requests change nothing.
	_, statusBefore, _ := c.Get(0, "/jobs/status")
	for _, tc := range []struct {
		path, contentType, body string
		wantStatus              int
		wantBody                string
	}{
		{"/job/x", "application/json", `{}`, 400, "3 to 30"},
		{"/job/ab", "application/json", `{}`, 400, "3 to 30"}, // this and the next four are compatibility case E1
		{"/job/abcdefghijklmnopqrstuvwxyz12345", "application/json", `{}`, 400, "3 to 30"},
		{"/job/test.func", "application/json", `{}`, 400, "3 to 30"},
		{"/job/test%20func", "application/json", `{}`, 400, "3 to 30"},
		{"/job/test@func", "application/json", `{}`, 400, "3 to 30"},
		{"/job/..%2Fx", "application/json", `{}`, 400, "3 to 30"},
		{"/job/unknown", "application/json", `{}`, 404, "job unknown not found"},
		{"/job/hello", "text/plain", `{}`, 415, "application/json"},
		{"/job/hello", "application/json", `null`, 400, "null"},
		{"/job/hello", "application/json", `{"Args":"42"}`, 400, "Args"},
		{"/job/hello", "application/json", `{"Args":` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + `}`,
			400, "Args"},
		{"/job/hello", "application/json", `{"Args":["` + strings.Repeat("x", 10<<20) + `"]}`, 413, ""},
		{"/job/hello", "application/json", `{"Image":"somebody/else"}`, 400, "Image"},
		{"/job/hello", "application/json", `{"Resources":{"Limits":{"cpu":"5 cores"}}}`, 400, "Resources.Limits.cpu"},
	} {
		status, respBody, err := c.Do(0, http.MethodPost, tc.path, http.Header{"Content-Type": {tc.contentType}},
			[]byte(tc.body))
		if err != nil || status != tc.wantStatus || !strings.Contains(string(respBody), tc.wantBody) {
			t.Errorf("POST %s %.40s: %d %.300s %v, want %d with %q", tc.path, tc.body, status, respBody, err, tc.wantStatus,
				tc.wantBody)
		}
	}
	// A cross-site browser request counts as external, so it cannot see the private job.
	crossSiteHeader := http.Header{"Content-Type": {"application/json"}, "Sec-Fetch-Site": {"cross-site"}}
	if status, respBody, err := c.Do(0, http.MethodPost, "/job/endless", crossSiteHeader, []byte(`{}`)); err != nil ||
		status != http.StatusNotFound || !strings.Contains(string(respBody), "job endless not found") {
		t.Errorf("a private job from an external address: %d %s %v", status, respBody, err)
	}
	if _, statusAfter, _ := c.Get(0, "/jobs/status"); string(statusAfter) != string(statusBefore) {
		t.Errorf("before bad requests %s\nafter them %s", statusBefore, statusAfter)
	}

	// The same idempotency key returns the same run.
	headerWithKey := http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {"order-1"}}
	_, firstBody, _ := c.Do(0, http.MethodPost, "/job/hello", headerWithKey, []byte(`{}`))
	_, repeatedBody, _ := c.Do(0, http.MethodPost, "/job/hello", headerWithKey, []byte(`{}`))
	if conflictStatus, _, _ := c.Do(0, http.MethodPost, "/job/hello", headerWithKey,
		[]byte(`{"Args":["2"]}`)); string(firstBody) != string(repeatedBody) ||
		conflictStatus != http.StatusUnprocessableEntity {
		t.Errorf("under one key: %s, %s, and another request is %d", firstBody, repeatedBody, conflictStatus)
	}

	t.Run("CLI", func(t *testing.T) { testCLICommands(t, c) })
}
