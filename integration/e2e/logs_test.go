package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Operators, and only operators, can read and follow the output of functions and job runs.
func TestLogs(t *testing.T) {
	parallelAfterSharedCluster(t)
	fifoPath := filepath.Join(t.TempDir(), "gate") // the run continues when this FIFO is written to
	if err := syscall.Mkfifo(fifoPath, 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{
		Functions: fmt.Sprintf(`  library:
    command: [sh, -c, 'printf "\033[31mred\033[0m shelf %%s\n" $SLIMFAAS_REPLICA_INDEX; exec %s']
    annotations: {SlimFaas/Function: "true"}
`, filepath.Join(cluster.Bin(), "demo-function")),
		Extra: fmt.Sprintf(`jobs:
  reader:
    command: [sh, -c, 'echo chapter one; cat %s; echo the end']
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}
`, fifoPath),
	})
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
	stamped, err := http.Get(c.URL(0) + "/job/reader/" + runID + "/logs?follow&timestamps&since=1h&tail=1")
	if err != nil {
		t.Fatal(err)
	}
	defer stamped.Body.Close()
	stampedLines := bufio.NewReader(stamped.Body)
	_, err = stampedLines.Peek(1) // the header may arrive before the last line has been looked up
	harness.Must(t, err)
	if err := os.WriteFile(fifoPath, []byte("chapter two\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	expectNextLine("chapter two")
	expectNextLine("the end")
	expectNextLine("") // the response ends with the run
	if text, err := io.ReadAll(stampedLines); err != nil ||
		!regexp.MustCompile(`^\S+Z chapter one\n\S+Z chapter two\n\S+Z the end\n`).Match(text) {
		t.Errorf("following with timestamps gave %q, %v", text, err)
	}
	jobs.WaitForRun("reader", runID, "Succeeded")
	waitForBody("/job/reader/"+runID+"/logs?tail=3", http.StatusOK, "the end")

	waitForBody("/logs/library", http.StatusNotFound, `of library: \"fn-library-0\" has printed nothing`)
	if status, respBody, err := c.Do(0, http.MethodPut, "/scale/library", harness.JSONHeader,
		[]byte(`{"Replicas":2}`)); status != http.StatusOK {
		t.Fatalf("PUT /scale/library = %d %s, %v, want 200", status, respBody, err)
	}
	waitForBody("/logs/library", http.StatusOK, "fn-library-0 | red shelf 0\n")
	waitForBody("/logs/library", http.StatusOK, "fn-library-1 | red shelf 1\n")
	waitForBody("/logs/library?replica=fn-library-1", http.StatusOK, "\nred shelf 1\n")
	waitForBody("/logs/library?replica=edge-0", http.StatusNotFound, "edge-0")
	waitForBody("/logs/library?replica=fn-library-../edge-0", http.StatusNotFound, "")
	waitForBody("/logs/library?tail=-1", http.StatusBadRequest, "tail must be a number")
	waitForBody("/logs/nobody", http.StatusNotFound, "")
	waitForBody("/job/reader/"+strings.Repeat("0", 8)+runID[8:]+"/logs", http.StatusNotFound, "")

	cli := harness.NewCLI(t, c)
	checkLogTimes(t, cli, "logs reader "+runID, "chapter one", "chapter two")
	cli.Run("logs library -t --since 1h", 0, "Z red shelf 1\n")
	cli.Run("logs queue -t --since 1h", 0, "Z --- ")
	for _, name := range []string{"library", "reader", "queue"} {
		if out := cli.Run("logs "+name+" --since 2200-01-01T00:00:00Z", 0, ""); out != "" {
			t.Errorf("%s has lines from the future: %s", name, out)
		}
	}
	waitForBody("/logs/library?since=yesterday", http.StatusBadRequest, "since must be a duration")

	// A cross-site browser request does not count as an operator's, wherever the browser runs.
	for _, path := range []string{"/logs/library", "/job/reader/" + runID + "/logs"} {
		if status, respBody, _ := c.Do(0, http.MethodGet, path, http.Header{"Sec-Fetch-Site": {"cross-site"}},
			nil); status != http.StatusNotFound {
			t.Errorf("a cross-site request to %s got %d %s", path, status, respBody)
		}
	}
}

// checkLogTimes checks that --since, given the time that --timestamps prints for the line later, starts there.
func checkLogTimes(t *testing.T, cli harness.CLI, command, earlier, later string) {
	t.Helper()
	match := regexp.MustCompile(`(\S+) ` + later).FindStringSubmatch(cli.Run(command+" --timestamps", 0, earlier))
	if match == nil {
		t.Fatalf("%s prints no time for %q", command, later)
	}
	if out := cli.Run(command+" --since "+match[1], 0, later); !strings.HasPrefix(out, later) {
		t.Errorf("output of %s --since %s = %q, want the prefix %q", command, match[1], out, later)
	}
}
