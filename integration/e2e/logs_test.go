package e2e

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

// Operators, and only operators, can read and follow the output of functions and job runs.
func TestLogs(t *testing.T) {
	parallelAfterSharedCluster(t)
	fifoPath := filepath.Join(t.TempDir(), "gate") // the run continues when this FIFO is written to
	if err := syscall.Mkfifo(fifoPath, 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{Functions: fmt.Sprintf(`  library:
    command: [sh, -c, 'printf "\033[31mred\033[0m shelf %%s\n" $SLIMFAAS_REPLICA_INDEX; exec %s']
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(cluster.Bin(), "demo-function")), Extra: fmt.Sprintf(`jobs:
  reader:
    command: [sh, -c, 'echo chapter one; cat %s; echo the end']
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}
`, fifoPath)})
	jobs := harness.JobClient{T: t, Cluster: c}
	waitForBody := func(path string, status int, want string) {
		t.Helper()
		c.Eventually(20*time.Second, path+" shows "+want, func() error {
			if got, text, err := c.Get(0, path); got != status || !strings.Contains(string(text), want) {
				return fmt.Errorf("%d %s %w", got, text, err)
			}
			return nil
		})
	}

	c.Eventually(10*time.Second, "the job is known", func() error {
		if status, respBody, err := c.Get(0, "/jobs/status"); status != http.StatusOK ||
			!strings.Contains(string(respBody), "reader") {
			return fmt.Errorf("%d %s %w", status, respBody, err)
		}
		return nil
	})
	runID := jobs.StartRun("reader", `{}`)
	response, err := http.Get(c.URL(0) + "/job/reader/" + runID + "/logs?follow")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	expectNextLine := func(want string) {
		t.Helper()
		for lines.Scan() {
			if !strings.HasPrefix(lines.Text(), "--- ") { // skip the supervisor's start and exit lines
				break
			}
		}
		if lines.Text() != want {
			t.Fatalf("the next line is %q (%v), not %q", lines.Text(), lines.Err(), want)
		}
	}
	expectNextLine("chapter one")
	if err := os.WriteFile(fifoPath, []byte("chapter two\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	expectNextLine("chapter two")
	expectNextLine("the end")
	expectNextLine("") // the response ends with the run
	jobs.WaitForRun("reader", runID, "Succeeded")
	waitForBody("/job/reader/"+runID+"/logs?tail=3", http.StatusOK, "the end")

	waitForBody("/logs/library", http.StatusNotFound, "has printed nothing")
	if status, respBody, err := c.Do(0, http.MethodPut, "/scale/library", harness.JSONHeader,
		[]byte(`{"Replicas":2}`)); status != http.StatusOK {
		t.Fatalf("%d %s %v", status, respBody, err)
	}
	waitForBody("/logs/library", http.StatusOK, "fn-library-0 | red shelf 0\n")
	waitForBody("/logs/library", http.StatusOK, "fn-library-1 | red shelf 1\n")
	waitForBody("/logs/library?replica=fn-library-1", http.StatusOK, "\nred shelf 1\n")
	waitForBody("/logs/library?replica=edge-0", http.StatusNotFound, "edge-0")
	waitForBody("/logs/library?replica=fn-library-../edge-0", http.StatusNotFound, "")
	waitForBody("/logs/library?tail=-1", http.StatusBadRequest, "tail is a number")
	waitForBody("/logs/nobody", http.StatusNotFound, "")
	waitForBody("/job/reader/"+strings.Repeat("0", 8)+runID[8:]+"/logs", http.StatusNotFound, "")

	// A cross-site browser request does not count as an operator's, wherever the browser runs.
	for _, path := range []string{"/logs/library", "/job/reader/" + runID + "/logs"} {
		if status, respBody, _ := c.Do(0, http.MethodGet, path, http.Header{"Sec-Fetch-Site": {"cross-site"}},
			nil); status != http.StatusNotFound {
			t.Errorf("a cross-site request to %s got %d %s", path, status, respBody)
		}
	}
}
