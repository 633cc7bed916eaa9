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

	"github.com/slimfaas/slimfaas/integration/cluster"
)

const (
	entry    = "http://127.0.0.1:30021"
	patience = time.Minute // of everything that is waited for; the figures are logged
	system   = "slimfaas/slimfaas:dev"
	function = "slimfaas/demo-function:dev"
	nobody   = 65532
)

// socket is the engine's, on this machine.
func socket() string {
	if path, ok := strings.CutPrefix(os.Getenv("DOCKER_HOST"), "unix://"); ok {
		return path
	}
	return "/var/run/docker.sock"
}

// run carries out a command in a folder and gives what it wrote.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 3*patience) // also while a test is cleaned up
	defer cancel()
	command := exec.CommandContext(ctx, name, args...)
	command.Dir = dir
	var complaint bytes.Buffer
	command.Stderr = &complaint
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, complaint.String())
	}
	return strings.TrimSpace(string(out))
}

func docker(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, "", "docker", args...)
}

// start runs a container until the end of the test.
func start(t *testing.T, name string, args ...string) {
	t.Helper()
	docker(t, append([]string{"run", "-d", "--name", name}, args...)...)
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.CommandContext(context.WithoutCancel(t.Context()), "docker", "logs", "--tail", "40", name).CombinedOutput()
			t.Logf("the log of %s:\n%s", name, out)
		}
		docker(t, "rm", "-f", "-v", name)
	})
}

// eventually polls a condition until it holds, and says how long that took.
func eventually(t *testing.T, what string, check func() error) time.Duration {
	t.Helper()
	began := time.Now()
	if err := cluster.Poll(t.Context(), patience, check); err != nil {
		t.Fatalf("%s did not hold within %v: %v", what, patience, err)
	}
	return time.Since(began).Round(time.Millisecond)
}

// ask sends one request. Without an answer the status is 0.
func ask(t *testing.T, method, path string) (status int, answer string, header http.Header) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, entry+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := (&http.Client{Timeout: patience}).Do(request)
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

// hello says what is wrong with a function's answer.
func hello(t *testing.T, name string) func() error {
	return func() error {
		if status, answer, _ := ask(t, http.MethodGet, "/function/"+name+"/hello/x"); status != http.StatusOK || answer != "Hello x\n" {
			return fmt.Errorf("%s answers %d %s", name, status, answer)
		}
		return nil
	}
}

// accepted makes an async call and waits until it has succeeded.
func accepted(t *testing.T, name string) (id string) {
	t.Helper()
	status, answer, header := ask(t, http.MethodPost, "/async-function/"+name+"/hello/later")
	id = header.Get("SlimFaas-Element-Id")
	if status != http.StatusAccepted || id == "" {
		t.Fatalf("an async call: %d %s", status, answer)
	}
	succeeded(t, id)
	return id
}

func succeeded(t *testing.T, id string) {
	t.Helper()
	var call struct{ State string }
	status, answer, _ := ask(t, http.MethodGet, "/async-calls/"+id+"?wait=30s")
	if err := json.Unmarshal([]byte(answer), &call); err != nil || call.State != "Succeeded" {
		t.Errorf("call %s: %d %s, %v", id, status, answer, err)
	}
}

// state is where the engine says that a container is; "" where there is none.
func state(t *testing.T, name string) string {
	t.Helper()
	return docker(t, "ps", "-a", "--filter", "name=^"+name+"$", "--format", "{{.State}}")
}

func clones(t *testing.T) []string {
	t.Helper()
	return strings.Fields(docker(t, "ps", "-aq", "--filter", "label=slimfaas.io/clone-of"))
}

func TestOneContainerIsTheWholeSystem(t *testing.T) {
	began := time.Now()
	docker(t, "volume", "create", "slimfaas-e2e")
	t.Cleanup(func() { docker(t, "volume", "rm", "slimfaas-e2e") })
	start(t, "slimfaas-e2e", "-v", socket()+":/var/run/docker.sock", "-v", "slimfaas-e2e:/data", "-p", "30021:5000", system)
	start(t, "hello-e2e", "--label", "SlimFaas/Function=true", "--label", "SlimFaas/ReplicasAtStart=2",
		"--label", "SlimFaas/TimeoutSecondBeforeSetReplicasMin=3", function)
	eventually(t, "the function answers", hello(t, "hello-e2e"))
	t.Logf("figure from docker run to the first answer: %s", time.Since(began).Round(time.Millisecond))
	call := accepted(t, "hello-e2e")

	t.Run("the host is no operator unless somebody says so", func(t *testing.T) {
		home, live := browse(t, entry), browse(t, internal(t, "slimfaas-e2e")+"/live?once")
		if home != "200" || live != "404" {
			t.Errorf("/ answers %s, and /live %s", home, live)
		}
	})
	t.Run("only docker-driver is root", func(t *testing.T) { onlyDriverIsRoot(t, "slimfaas-e2e") })
	eventually(t, "the function sleeps", func() error {
		if now := state(t, "hello-e2e"); now != "exited" || len(clones(t)) > 0 {
			return fmt.Errorf("it is %s, with the clones %q", now, clones(t))
		}
		return nil
	})
	t.Run("it costs little while functions sleep", func(t *testing.T) { idles(t, "slimfaas-e2e") })
	t.Logf("figure cold call: %s", eventually(t, "a call wakes it", hello(t, "hello-e2e")))
	eventually(t, "a clone runs", func() error {
		if found := clones(t); len(found) != 1 {
			return fmt.Errorf("clones: %q", found)
		}
		return nil
	})

	clone := clones(t)[0]
	t.Run("kill -9 leaves the clones to the next start, and loses no call", func(t *testing.T) {
		docker(t, "kill", "slimfaas-e2e")
		docker(t, "start", "slimfaas-e2e")
		eventually(t, "the function answers", hello(t, "hello-e2e"))
		if now := clones(t); len(now) != 1 || now[0] != clone {
			t.Errorf("clone %s became %q", clone, now)
		}
		succeeded(t, call)
	})
	t.Run("docker stop removes the clones", func(t *testing.T) {
		began := time.Now()
		docker(t, "stop", "slimfaas-e2e")
		took := time.Since(began)
		t.Logf("figure docker stop: %s", took.Round(time.Millisecond))
		if left := clones(t); len(left) > 0 {
			t.Errorf("clones are left: %q", left)
		}
		if code := docker(t, "inspect", "-f", "{{.State.ExitCode}}", "slimfaas-e2e"); code != "0" {
			t.Errorf("it ended with code %s", code)
		}
		if state(t, "hello-e2e") != "running" {
			t.Error("the user's own container was stopped, too")
		}
	})
	t.Run("a volume keeps the calls", func(t *testing.T) {
		docker(t, "rm", "slimfaas-e2e")
		docker(t, "run", "-d", "--name", "slimfaas-e2e", "-v", socket()+":/var/run/docker.sock", "-v", "slimfaas-e2e:/data", "-p", "30021:5000", system)
		eventually(t, "the function answers", hello(t, "hello-e2e"))
		succeeded(t, call)
	})
}

// onlyDriverIsRoot looks at every process of the container, and tries to open the engine's socket as the user of the others.
func onlyDriverIsRoot(t *testing.T, name string) {
	seen := 0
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
		seen++
		user := fmt.Sprint(nobody, nobody, nobody, nobody)
		if status["Uid"] != user || status["Gid"] != user || status["Groups"] != "" || strings.Trim(status["CapEff"]+status["CapPrm"]+status["CapAmb"], "0") != "" {
			t.Errorf("%s runs as user %s, groups %s %s, with the capabilities %s", command, status["Uid"], status["Gid"], status["Groups"], status["CapPrm"])
		}
	}
	if seen != 4 {
		t.Errorf("%d processes beside docker-driver, expected the supervisor, queue, edge and scaler", seen)
	}
	stranger := exec.CommandContext(t.Context(), "docker", "ps")
	stranger.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if out, err := stranger.CombinedOutput(); err == nil || !strings.Contains(string(out), "permission denied") {
		t.Errorf("user %d asks the engine: %v %s", nobody, err, out)
	}
}
