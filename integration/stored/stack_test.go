package stored

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// jobsYAML is the jobs section of the manifest.
const jobsYAML = `jobs:
  greet:
    command: [sh, -c, 'echo "hello $1"', sh]
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}
  waits:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public, SlimFaas/DependsOn: later}
`

// stack is a local SlimFaas that runs on a fixture, a directory with the stored state of an earlier release.
type stack struct {
	*cluster.Cluster
	t         *testing.T
	binDir    string
	dir       string
	functions *fakeFunctions
}

// startStack runs the binaries in binDir on the fixture in dir.
func startStack(
	t *testing.T, binDir, dir string, functions *fakeFunctions, queueNodeCount int, environment ...string,
) *stack {
	t.Helper()
	statePath := filepath.Join(dir, stateDir)
	if err := os.MkdirAll(statePath, 0o700); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{
		Queues:    queueNodeCount,
		Programs:  binDir,
		State:     statePath,
		Functions: functions.yaml,
		Extra:     jobsYAML,
		Env:       environment,
	})
	return &stack{c, t, binDir, dir, functions}
}

// send sends a request to the edge. It retries after errors, 503 and 429, which occur just after startup.
func (s *stack) send(
	method, path, body string, headers map[string]string,
) (status int, header http.Header, respBody []byte) {
	s.t.Helper()
	h := http.Header{}
	for name, value := range headers {
		h.Set(name, value)
	}
	s.Eventually(20*time.Second, method+" "+path+" is answered", func() (err error) {
		status, header, respBody, err = s.Send(0, method, path, h, []byte(body))
		if err == nil && (status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests) {
			err = fmt.Errorf("%d %s", status, respBody)
		}
		return err
	})
	return status, header, respBody
}

// getJSON returns the decoded response to a GET. Unless that is a 200 with JSON, it returns the status and
// body as a string.
func (s *stack) getJSON(path string) any {
	s.t.Helper()
	status, _, raw := s.send(http.MethodGet, path, "", nil)
	var value any
	if err := json.Unmarshal(raw, &value); err != nil || status != http.StatusOK {
		return fmt.Sprintf("%d %s", status, raw)
	}
	return value
}

// callState returns the state of an async call.
func (s *stack) callState(id string) string {
	s.t.Helper()
	fields, _ := s.getJSON("/async-calls/" + id).(map[string]any)
	state, _ := fields["State"].(string)
	return state
}

// formatMembers returns the QUEUE_MEMBERS value for the queue nodes in ports, which maps a process name to
// its ports by purpose.
func formatMembers(ports map[string]map[string]int) string {
	var members []string
	for name, p := range ports {
		if strings.HasPrefix(name, "queue-") {
			members = append(members, fmt.Sprintf("%s=127.0.0.1:%d:%d:%d", name, p["raft"], p["api"], p["routes"]))
		}
	}
	slices.Sort(members)
	return strings.Join(members, ",")
}

// runCommand runs a program and returns its standard output. It marks the test as failed if the program
// fails.
func runCommand(t *testing.T, environment []string, program string, args ...string) []byte {
	t.Helper()
	command := exec.CommandContext(t.Context(), program, args...)
	command.Env = append(os.Environ(), environment...)
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Errorf("command %s %s failed: %v\n%s%s", filepath.Base(program), strings.Join(args, " "), err, stderr.String(), out)
	}
	return out
}

// inspectReport is the output of `queue inspect --json` for a data directory or a backup.
type inspectReport struct {
	Installation string
	Functions    []any
	Directory    struct{ Problems []string }
}

// inspectQueue runs `queue inspect` on path. If the output cannot be decoded, it fails the test and returns
// nil.
func inspectQueue(t *testing.T, binDir, path string) *inspectReport {
	t.Helper()
	var report inspectReport
	out := runCommand(t, nil, filepath.Join(binDir, "queue"), "inspect", "--json", path)
	if err := json.Unmarshal(out, &report); err != nil {
		t.Errorf("queue inspect %s: %v", filepath.Base(path), err)
		return nil
	}
	return &report
}
