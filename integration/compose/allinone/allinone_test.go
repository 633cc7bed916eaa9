//go:build compose

package allinone

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	publicURL     = "http://127.0.0.1:30021"
	waitTimeout   = time.Minute // applies to every wait; actual durations are logged
	allInOneImage = "slimfaas/slimfaas:dev"
	demoImage     = "slimfaas/demo-function:dev"
	nonrootUID    = 65532
)

// engineSocket returns the path of the container engine's socket on the host.
func engineSocket() string {
	if path, ok := strings.CutPrefix(os.Getenv("DOCKER_HOST"), "unix://"); ok {
		return path
	}
	return "/var/run/docker.sock"
}

// runCommand runs a command in dir and returns its standard output.
func runCommand(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 3*waitTimeout) // must also work during cleanup
	defer cancel()
	command := exec.CommandContext(ctx, name, args...)
	command.Dir = dir
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("command %s %s failed: %v\n%s", name, strings.Join(args, " "), err, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

func docker(t *testing.T, args ...string) string {
	t.Helper()
	return runCommand(t, "", "docker", args...)
}

// startContainer runs a container until the test ends.
func startContainer(t *testing.T, name string, args ...string) {
	t.Helper()
	docker(t, append([]string{"run", "-d", "--name", name}, args...)...)
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.CommandContext(context.WithoutCancel(t.Context()), "docker", "logs", "--tail", "40",
				name).CombinedOutput()
			t.Logf("the log of %s:\n%s", name, out)
		}
		docker(t, "rm", "-f", "-v", name)
	})
}

// eventually polls check until it succeeds and returns how long that took.
func eventually(t *testing.T, description string, check func() error) time.Duration {
	t.Helper()
	startedAt := time.Now()
	if err := cluster.Await(t.Context(), waitTimeout, check); err != nil {
		t.Fatalf("%s did not hold within %v: %v", description, waitTimeout, err)
	}
	return time.Since(startedAt).Round(time.Millisecond)
}

// sendRequest sends a request to the public port. If it fails, status is 0 and body is the error.
func sendRequest(t *testing.T, method, path string) (status int, body string, header http.Header) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, publicURL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := (&http.Client{Timeout: waitTimeout}).Do(request)
	if err != nil {
		return 0, err.Error(), nil
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error(), nil
	}
	return response.StatusCode, string(text), response.Header
}

// helloCheck returns a check that calls the named demo function and verifies its response.
func helloCheck(t *testing.T, name string) func() error {
	return func() error {
		if status, body, _ := sendRequest(t, http.MethodGet, "/function/"+name+"/hello/x"); status != http.StatusOK ||
			body != "Hello x\n" {
			return fmt.Errorf("%s returned %d %s", name, status, body)
		}
		return nil
	}
}

// runAsyncCall makes an async call and waits for it to succeed.
func runAsyncCall(t *testing.T, name string) (id string) {
	t.Helper()
	status, body, header := sendRequest(t, http.MethodPost, "/async-function/"+name+"/hello/later")
	id = header.Get("SlimFaas-Element-Id")
	if status != http.StatusAccepted || id == "" {
		t.Fatalf("an async call: %d %s", status, body)
	}
	expectCallSucceeded(t, id)
	return id
}

func expectCallSucceeded(t *testing.T, id string) {
	t.Helper()
	var callID struct{ State string }
	status, body, _ := sendRequest(t, http.MethodGet, "/async-calls/"+id+"?wait=30s")
	if err := json.Unmarshal([]byte(body), &callID); err != nil || callID.State != "Succeeded" {
		t.Errorf("state of call %s = %d %s, %v, want Succeeded", id, status, body, err)
	}
}

// containerState returns the engine's state of a container, or "" if it does not exist.
func containerState(t *testing.T, name string) string {
	t.Helper()
	return docker(t, "ps", "-a", "--filter", "name=^"+name+"$", "--format", "{{.State}}")
}

// listClones returns the IDs of the containers that SlimFaas copied from a user's container to add replicas.
func listClones(t *testing.T) []string {
	t.Helper()
	return strings.Fields(docker(t, "ps", "-aq", "--filter", "label=slimfaas.io/clone-of"))
}

func TestAllInOneContainerLifecycle(t *testing.T) {
	testkit.SkipIfShort(t)
	startedAt := time.Now()
	docker(t, "volume", "create", "slimfaas-e2e")
	t.Cleanup(func() { docker(t, "volume", "rm", "slimfaas-e2e") })
	startContainer(t, "slimfaas-e2e", "-v", engineSocket()+":/var/run/docker.sock", "-v", "slimfaas-e2e:/data", "-p",
		"30021:5000", allInOneImage)
	startContainer(t, "hello-e2e", "--label", "SlimFaas/Function=true", "--label", "SlimFaas/ReplicasAtStart=2",
		"--label", "SlimFaas/TimeoutSecondBeforeSetReplicasMin=3", demoImage)
	eventually(t, "the function responds", helloCheck(t, "hello-e2e"))
	t.Logf("figure from docker run to the first answer: %s", time.Since(startedAt).Round(time.Millisecond))
	callID := runAsyncCall(t, "hello-e2e")

	t.Run("the host has no operator access by default", func(t *testing.T) {
		homeStatus, liveStatus := getAsBrowser(t, publicURL), getAsBrowser(t, internalURL(t, "slimfaas-e2e")+"/live?once")
		if homeStatus != "200" || liveStatus != "404" {
			t.Errorf("/ returned %s, and /live %s", homeStatus, liveStatus)
		}
	})
	t.Run("only docker-driver is root", func(t *testing.T) { checkOnlyDriverIsRoot(t, "slimfaas-e2e") })
	eventually(t, "the function sleeps", func() error {
		if current := containerState(t, "hello-e2e"); current != "exited" || len(listClones(t)) > 0 {
			return fmt.Errorf("it is %s, with the clones %q", current, listClones(t))
		}
		return nil
	})
	t.Run("idle CPU usage is low", func(t *testing.T) { checkIdleCPU(t, "slimfaas-e2e") })
	t.Logf("figure cold call: %s", eventually(t, "a call wakes it", helloCheck(t, "hello-e2e")))
	eventually(t, "a clone runs", func() error {
		if clones := listClones(t); len(clones) != 1 {
			return fmt.Errorf("clones: %q", clones)
		}
		return nil
	})

	clone := listClones(t)[0]
	t.Run("clones and calls survive kill -9", func(t *testing.T) {
		docker(t, "kill", "slimfaas-e2e")
		docker(t, "start", "slimfaas-e2e")
		eventually(t, "the function responds", helloCheck(t, "hello-e2e"))
		if current := listClones(t); len(current) != 1 || current[0] != clone {
			t.Errorf("clone %s became %q", clone, current)
		}
		expectCallSucceeded(t, callID)
	})
	t.Run("docker stop removes the clones", func(t *testing.T) {
		startedAt := time.Now()
		docker(t, "stop", "slimfaas-e2e")
		elapsed := time.Since(startedAt)
		t.Logf("figure docker stop: %s", elapsed.Round(time.Millisecond))
		if remaining := listClones(t); len(remaining) > 0 {
			t.Errorf("clones are left: %q", remaining)
		}
		if code := docker(t, "inspect", "-f", "{{.State.ExitCode}}", "slimfaas-e2e"); code != "0" {
			t.Errorf("it exited with code %s", code)
		}
		if containerState(t, "hello-e2e") != "running" {
			t.Error("the user's own container was stopped, too")
		}
	})
	t.Run("a volume keeps the calls", func(t *testing.T) {
		docker(t, "rm", "slimfaas-e2e")
		docker(t, "run", "-d", "--name", "slimfaas-e2e", "-v", engineSocket()+":/var/run/docker.sock", "-v",
			"slimfaas-e2e:/data", "-p", "30021:5000", allInOneImage)
		eventually(t, "the function responds", helloCheck(t, "hello-e2e"))
		expectCallSucceeded(t, callID)
	})
}

// checkOnlyDriverIsRoot checks that all processes except docker-driver are unprivileged, and that their user
// cannot open the engine's socket.
func checkOnlyDriverIsRoot(t *testing.T, name string) {
	checkedProcesses := 0
	for line := range strings.Lines(docker(t, "top", name, "-eo", "pid,args")) {
		pid, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		raw, err := os.ReadFile("/proc/" + pid + "/status")
		if err != nil {
			continue // the heading, or a health check that has ended
		}
		status := map[string]string{}
		for line := range strings.Lines(string(raw)) {
			key, value, _ := strings.Cut(line, ":")
			status[key] = strings.Join(strings.Fields(value), " ")
		}
		if strings.Contains(command, "docker-driver") {
			continue
		}
		if strings.Contains(command, "health") {
			continue // the engine runs the health check as the container's user
		}
		checkedProcesses++
		wantIDs := fmt.Sprint(nonrootUID, nonrootUID, nonrootUID, nonrootUID)
		if status["Uid"] != wantIDs || status["Gid"] != wantIDs || status["Groups"] != "" ||
			strings.Trim(status["CapEff"]+status["CapPrm"]+status["CapAmb"], "0") != "" {
			t.Errorf("%s runs as user %s, groups %s %s, with the capabilities %s",
				command, status["Uid"], status["Gid"], status["Groups"], status["CapPrm"])
		}
	}
	if checkedProcesses != 4 {
		t.Errorf("%d processes beside docker-driver, expected the supervisor, queue, edge and scaler", checkedProcesses)
	}
	unprivilegedCmd := exec.CommandContext(t.Context(), "docker", "ps")
	unprivilegedCmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nonrootUID, Gid: nonrootUID}}
	if out, err := unprivilegedCmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "permission denied") {
		t.Errorf("user %d was not denied access to the engine: %v %s", nonrootUID, err, out)
	}
}
