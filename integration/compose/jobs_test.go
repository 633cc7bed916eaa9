//go:build compose

package compose

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// jobRun is the part of the GET /job/{name}/{id} response that the tests use.
type jobRun struct {
	Name, State, Reason, Output string
	Attempts                    int
}

// startJob starts a run, retrying until SlimFaas has discovered the job.
func startJob(t *testing.T, job, body string) (id string) {
	t.Helper()
	eventually(t, "a run of "+job+" is accepted", func() error {
		status, respBody, _, err := sendRequest(http.MethodPost, edgeURL+"/job/"+job, body, "Content-Type",
			"application/json")
		var accepted struct {
			ID string `json:"Id"`
		}
		if err == nil && (status != http.StatusAccepted || json.Unmarshal([]byte(respBody), &accepted) != nil) {
			err = fmt.Errorf("%d %s", status, respBody)
		}
		id = accepted.ID
		return err
	})
	return id
}

// waitForJobState polls the internal port until the run is in one of the given states.
func waitForJobState(t *testing.T, job, id string, states ...string) (run jobRun) {
	t.Helper()
	eventually(t, fmt.Sprintf("run %s of %s is %v", id, job, states), func() error {
		status, respBody, _, err := sendRequest(http.MethodGet, operatorURL+"/job/"+job+"/"+id+"?wait=2s", "")
		run = jobRun{}
		if err == nil && (json.Unmarshal([]byte(respBody), &run) != nil || !slices.Contains(states, run.State)) {
			err = fmt.Errorf("%d %s", status, respBody)
		}
		return err
	})
	return run
}

// testJobsExample runs the Docker example in docs/guides/jobs.md. It substitutes the demo image for busybox, which
// cannot be pulled here.
func testJobsExample(t *testing.T, s *stack) {
	testkit.SkipIfShort(t)
	page, err := os.ReadFile("../../docs/guides/jobs.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## With Docker\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, composeYAML, _ := strings.Cut(section, "```yaml\n")
	composeYAML, _, _ = strings.Cut(composeYAML, "```")
	composeYAML = strings.NewReplacer("image: busybox", "image: "+demoImage, "entrypoint: [echo, hello]",
		"entrypoint: [/demo-function, echo, hello]",
		`labels: {`, `labels: {SlimFaas/JobImagesWhitelist: "127.0.0.1:9/*", SlimFaas/NumberParallelJob: "2", `).Replace(
		composeYAML)
	path := filepath.Join(t.TempDir(), "docker-compose.yml")
	if err := os.WriteFile(path, []byte(composeYAML), 0o600); err != nil {
		t.Fatal(err)
	}
	argv := append(strings.Fields(os.Getenv("COMPOSE")), "-p", project+"-jobs", "-f", path)
	compose := func(args ...string) {
		if _, err := s.runCommand(nil, argv[0], append(argv[1:], args...)...); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(func() { compose("down") })
	id, commandsRun := "", 0
	for _, match := range regexp.MustCompile(`(?m)^((?:docker|curl) .*?)(?: +# (.*))?$`).FindAllStringSubmatch(
		section, -1) {
		command, wantOutput := match[1], match[2]
		commandsRun++
		if upArgs, ok := strings.CutPrefix(command, "docker compose up "); ok {
			compose(append([]string{"up"}, strings.Fields(upArgs)...)...)
			startJob(t, "greet", `{}`) // waits until the job is discovered
			continue
		}
		if run, ok := strings.CutPrefix(command, "docker compose exec slimfaas "); ok {
			if out := s.compose(t, append([]string{"exec", "-T", "edge"}, strings.Fields(run)...)...); out != wantOutput {
				t.Errorf("output of %s = %q, want %q", command, out, wantOutput)
			}
			continue
		}
		command = strings.NewReplacer("http://localhost:30021", edgeURL, "<that id>", id).Replace(command)
		out, err := exec.CommandContext(t.Context(), "sh", "-c", command+` -sS -w ' %{http_code}'`).CombinedOutput()
		if _, rest, found := strings.Cut(string(out), `{"Id":"`); found && id == "" {
			id, _, _ = strings.Cut(rest, `"`)
		}
		if status, _, _ := strings.Cut(wantOutput, " "); err != nil || !strings.Contains(string(out), status) {
			t.Errorf("%s printed %s %v, want %s", command, out, err, wantOutput)
		}
	}
	if commandsRun != 4 {
		t.Errorf("ran %d documented commands, want 4", commandsRun)
	}
	if run := waitForJobState(t, "greet", id, "Succeeded"); run.Output != "hello world\n" || run.Attempts != 1 {
		t.Errorf("unexpected run result: %+v", run)
	}
	missingImageID := startJob(t, "greet", `{"Image":"127.0.0.1:9/nowhere:1"}`)
	if run := waitForJobState(t, "greet", missingImageID, "Queued"); run.Reason != "" &&
		!strings.Contains(run.Reason, "127.0.0.1:9/nowhere:1") {
		t.Errorf("without an image it is %+v", run)
	}
	if out := s.compose(t, "exec", "-T", "edge", "/edge", "run", "greet", "again", "--wait"); out != "hello again" {
		t.Errorf("the command printed %q", out)
	}
	run := waitForJobState(t, "greet", missingImageID, "Queued")
	if !strings.Contains(run.Reason, "127.0.0.1:9/nowhere:1") {
		t.Errorf("without an image it is %+v", run)
	}
	if status, respBody, _ := sendIgnoringError(http.MethodDelete, edgeURL+"/job/greet/"+missingImageID,
		""); status != http.StatusOK {
		t.Errorf("deleting a run: %d %s", status, respBody)
	}
}
