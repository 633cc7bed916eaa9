//go:build compose

package compose

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	edgeURL       = "http://127.0.0.1:30021"
	secondEdgeURL = "http://127.0.0.1:30022" // the engine decides which edge gets which port
	operatorURL   = "http://127.0.0.1:30031"
	waitTimeout   = time.Minute // applies to every wait; actual durations are logged
	project       = "slimfaas-e2e"
	demoImage     = "slimfaas/demo-function:dev"
)

// isFullRun reports whether to use the sizes quoted in docs/reference/benchmarks.md, not the smaller CI sizes.
func isFullRun() bool { return os.Getenv("SLIMFAAS_FULL") != "" }

// sizeForRun returns fullSize in a full run and ciSize otherwise.
func sizeForRun(ciSize, fullSize int) int {
	if isFullRun() {
		return fullSize
	}
	return ciSize
}

// stack is an installation of docker-compose.yaml with two edges. It reaches the engine through a
// dockerSocketProxy.
type stack struct{ socket *dockerSocketProxy }

// runCommand runs a command in the repository root and returns its standard output.
func (s *stack) runCommand(env []string, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*waitTimeout) // must also work during cleanup
	defer cancel()
	command := exec.CommandContext(ctx, name, args...)
	command.Dir = "../.."
	command.Env = append(os.Environ(), env...)
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, stderr.String())
	}
	return strings.TrimSpace(string(out)), nil
}

func (s *stack) docker(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.runCommand(nil, "docker", args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// compose runs the Compose command that the Makefile put in $COMPOSE.
func (s *stack) compose(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.tryComposeWithEnv(nil, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (s *stack) tryComposeWithEnv(env []string, args ...string) (string, error) {
	argv := append(strings.Fields(os.Getenv("COMPOSE")), "-p", project)
	return s.runCommand(append(s.composeEnv(), env...), argv[0], append(argv[1:], args...)...)
}

// composeEnv returns the variables that docker-compose.yaml needs for this installation.
func (s *stack) composeEnv() []string {
	return []string{
		"DOCKER_SOCKET_PATH=" + s.socket.path, "EDGE_PORTS=30021-30022", "EDGE_OPERATOR_PORTS=30031-30032",
		"COMPOSE_FILE=docker-compose.yaml:integration/compose/testdata/public-data.yaml",
	}
}

// up is like `make up EDGES=2` but uses the existing images.
func (s *stack) up(t *testing.T) {
	t.Helper()
	s.compose(t, "up", "-d", "--no-build", "--scale", "edge=2")
}

// listContainers returns the sorted IDs of a service's containers, clones included. An empty state matches
// all.
func (s *stack) listContainers(t *testing.T, service, state string) []string {
	t.Helper()
	args := []string{
		"ps", "-aq", "--no-trunc", "--filter", "label=com.docker.compose.project=" + project, "--filter",
		"label=com.docker.compose.service=" + service,
	}
	if state != "" {
		args = append(args, "--filter", "status="+state)
	}
	ids := strings.Fields(s.docker(t, args...))
	slices.Sort(ids)
	return ids
}

// listHealthy returns the IDs of the healthy containers whose names contain prefix.
func (s *stack) listHealthy(t *testing.T, prefix string) []string {
	t.Helper()
	return strings.Fields(s.docker(t, "ps", "-q", "--filter", "health=healthy", "--filter", "name="+prefix))
}

// container is the part of the `docker inspect` output that the tests use.
type container struct {
	ID    string `json:"Id"`
	Name  string
	State struct {
		Status    string
		Pid       int
		StartedAt string
	}
	Config          struct{ Hostname string }
	NetworkSettings struct {
		Networks map[string]struct{ IPAddress string }
	}
}

func (s *stack) inspect(t *testing.T, id string) container {
	t.Helper()
	var containers []container
	if err := json.Unmarshal([]byte(s.docker(t, "inspect", id)), &containers); err != nil || len(containers) != 1 {
		t.Fatalf("inspecting %s: %v", id, err)
	}
	return containers[0]
}

// killProcess simulates a crash by killing the container's process from the host. `docker kill` would not do,
// because it suppresses the restart policy.
func (s *stack) killProcess(t *testing.T, id string) {
	t.Helper()
	pid := s.inspect(t, id).State.Pid
	if pid == 0 { // pid 0 would signal our own process group
		t.Fatalf("container %s does not run", id)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatalf("killing container %s: %v", id, err)
	}
}

// containerSpec is the part of the engine's create-container request that the tests use.
type containerSpec struct {
	Image        string
	Entrypoint   []string            `json:",omitempty"`
	Cmd          []string            `json:",omitempty"`
	Env          []string            `json:",omitempty"`
	Labels       map[string]string   `json:",omitempty"`
	ExposedPorts map[string]struct{} `json:",omitempty"`
	StopSignal   string              `json:",omitempty"`
	Healthcheck  *healthCheck        `json:",omitempty"`
	HostConfig   struct {
		NetworkMode string
		Binds       []string `json:",omitempty"`
		// RestartPolicy has the single key "Name".
		RestartPolicy map[string]string `json:",omitempty"`
	}
}

type healthCheck struct {
	Test     []string
	Interval time.Duration
}

// createFunction creates a function container outside the Compose project. It is not started, so the function
// is asleep. If editSpec is not nil, it may modify the spec first.
func (s *stack) createFunction(t *testing.T, name string, editSpec func(*containerSpec)) (id string) {
	t.Helper()
	c := &containerSpec{
		Image:  demoImage,
		Labels: map[string]string{"SlimFaas/Function": "true", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "600"},
	}
	c.HostConfig.NetworkMode = "slimfaas"
	if editSpec != nil {
		editSpec(c)
	}
	body, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	response, err := s.socket.engineClient.Post("http://docker/containers/create?name="+name, "application/json",
		bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var created struct {
		ID      string `json:"Id"`
		Message string
	}
	if err := json.NewDecoder(response.Body).Decode(&created); err != nil || created.ID == "" {
		t.Fatalf("creating %s: %v %s", name, err, created.Message)
	}
	t.Cleanup(func() {
		if _, err := s.runCommand(nil, "docker", "rm", "-f", "-v", created.ID); err != nil {
			t.Error(err)
		}
	})
	return created.ID
}

// eventually polls a condition until it holds.
func eventually(t *testing.T, description string, check func() error) {
	t.Helper()
	if err := cluster.Await(t.Context(), waitTimeout, check); err != nil {
		t.Fatalf("%s did not hold within %v: %v", description, waitTimeout, err)
	}
}

var client = &http.Client{Timeout: waitTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}

// sendRequest sends a request and reads the response. headers alternates names and values.
func sendRequest(
	method, url, body string, headers ...string,
) (status int, respBody string, header http.Header, err error) {
	request, err := http.NewRequestWithContext(context.Background(), method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", nil, err
	}
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	response, err := client.Do(request)
	if err != nil {
		return 0, "", nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, string(text), response.Header, err
}

// sendIgnoringError is like sendRequest but reports an error as status 0, with the error text as the body.
func sendIgnoringError(method, url, body string, headers ...string) (status int, respBody string, header http.Header) {
	status, respBody, header, err := sendRequest(method, url, body, headers...)
	if err != nil {
		return 0, err.Error(), nil
	}
	return status, respBody, header
}

// callHello calls a demo function and verifies its response.
func callHello(function string) error {
	status, respBody, _, err := sendRequest(http.MethodGet, edgeURL+"/function/"+function+"/hello/x", "")
	if err == nil && (status != http.StatusOK || respBody != "Hello x\n") {
		err = fmt.Errorf("%s returned %d %s", function, status, respBody)
	}
	return err
}

// waitUntilDiscovered waits until both edges know the named functions.
func waitUntilDiscovered(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		for _, edge := range []string{edgeURL, secondEdgeURL} {
			eventually(t, "an edge knows "+name, func() error {
				status, respBody, _, err := sendRequest(http.MethodGet, edge+"/status-function/"+name, "")
				if err == nil && status != http.StatusOK {
					err = fmt.Errorf("%d %s", status, respBody)
				}
				return err
			})
		}
	}
}

// fetchExplanationJSON repeats its request while the edge says that the scaler has not responded in time.
func (s *stack) fetchExplanationJSON(t *testing.T, function string) (text string) {
	t.Helper()
	var status int
	eventually(t, "the scaler explains "+function, func() error {
		status, text, _ = sendIgnoringError(http.MethodGet, operatorURL+"/explain/"+function, "")
		if status == http.StatusServiceUnavailable {
			return errors.New(text)
		}
		return nil
	})
	if status != http.StatusOK {
		t.Fatalf("explanation of %s = %d %s, want 200", function, status, text)
	}
	return text
}

// down removes the installation and checks that it left no container, network or volume behind.
func (s *stack) down(t *testing.T) {
	t.Helper()
	if _, err := s.tryComposeWithEnv(nil, "down", "-v"); err != nil {
		t.Error(err)
	}
	for _, listArgs := range [][]string{{"container", "ls", "-aq"}, {"network", "ls", "-q"}, {"volume", "ls", "-q"}} {
		remaining, err := s.runCommand(nil, "docker",
			append(listArgs, "--filter", "label=com.docker.compose.project="+project)...)
		if err != nil || remaining != "" {
			t.Errorf("down left a %s: %s %v", listArgs[0], remaining, err)
		}
	}
}

var errNotYet = errors.New("not yet")

// processCPUTime returns the CPU time that a process has used.
func processCPUTime(t *testing.T, pid int) time.Duration {
	t.Helper()
	used, err := testkit.CPUTime(pid)
	if err != nil {
		t.Fatal(err)
	}
	return used
}

// processPSS returns a process's proportional set size in bytes, which divides shared pages among their
// users.
func processPSS(t *testing.T, pid int) int {
	t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		if fields := strings.Fields(line); fields[0] == "Pss:" {
			kilobytes, err := strconv.Atoi(fields[1])
			if err != nil {
				t.Fatal(err)
			}
			return kilobytes << 10
		}
	}
	return 0
}
