package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/telemetry"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var stackProcessNames = []string{
	"queue-0", "queue-1", "queue-2", "edge-0", "edge-1", "scaler-0", "fn-hello-0", "process-web",
}

func TestStackStartsAndStopsInOrderWithoutLeftovers(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	s.start()
	s.awaitReady()
	for _, name := range stackProcessNames {
		s.eventually(name+" runs", func() bool { return s.pidOf(name) > 0 })
	}
	content, err := os.ReadFile(filepath.Join(s.stateDir, "ports.json"))
	if err != nil {
		t.Fatal(err)
	}
	var assignedPorts map[string]map[string]int
	if err := json.Unmarshal(content, &assignedPorts); err != nil {
		t.Fatal(err)
	}
	if assignedPorts["edge-1"]["public"] != s.publicPort+1 || assignedPorts["queue-2"]["raft"] == 0 ||
		assignedPorts["scaler-0"]["api"] == 0 {
		t.Errorf("ports.json is %s", content)
	}
	targets, err := os.ReadFile(filepath.Join(s.stateDir, "prometheus.json"))
	want := fmt.Sprintf(`{"targets":["127.0.0.1:%d"],"labels":{"instance":"queue-2"}}`, assignedPorts["queue-2"]["admin"])
	if err != nil || !strings.Contains(string(targets), want) {
		t.Errorf("prometheus.json is %s (%v), without %s", targets, err, want)
	}
	// The stub prints its environment to its log.
	log, err := os.ReadFile(filepath.Join(s.stateDir, "logs", "edge-0.log"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"EDGE_SOMETHING=passed", "EDGE_INTERNAL_ON_PUBLIC=true",
		fmt.Sprintf("EDGE_PUBLIC_ADDRESS=127.0.0.1:%d", s.publicPort), "EDGE_SECRETS_DIR=",
	} {
		if !strings.Contains(string(log), want) {
			t.Errorf("the environment of edge-0 lacks %s", want)
		}
	}
	token, _ := secretfile.Read(filepath.Join(s.stateDir, "secrets"), "token-edge")
	for _, forbidden := range []string{"QUEUE_SOMETHING", "OTHER_SECRET", token} {
		if strings.Contains(string(log), forbidden) {
			t.Errorf("the environment of edge-0 has %s", forbidden)
		}
	}
	out, err := exec.Command(filepath.Join(binDir, "local"), "status", "--state", s.stateDir).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "fn-hello-0") || !strings.Contains(string(out), "edge-1") {
		t.Errorf("status says %v:\n%s", err, out)
	}
	out, err = exec.Command(filepath.Join(binDir, "local"), "status", "-state", s.stateDir, "-json").CombinedOutput()
	if err != nil || !strings.Contains(string(out), `"healthPath": "/health"`) ||
		!strings.Contains(string(out), `"Path": "/health"`) {
		t.Errorf("status --json says %v:\n%s", err, out)
	}
	if code := s.stopWith(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d:\n%s", code, s.output)
	}
	if leftoverPIDs := s.stackPIDs(); len(leftoverPIDs) > 0 {
		t.Errorf("processes %v are left", leftoverPIDs)
	}
	if pids, _ := filepath.Glob(filepath.Join(s.stateDir, "pids", "*")); len(pids) > 0 {
		t.Errorf("pid files are left: %v", pids)
	}
	// Each stub appends its program name to the file "order" when it gets SIGTERM.
	stopOrder, _ := os.ReadFile(filepath.Join(s.stateDir, "order"))
	if got := strings.Fields(string(stopOrder)); !slices.Equal(got,
		[]string{"EDGE", "EDGE", "SCALER", "QUEUE", "QUEUE", "QUEUE"}) {
		t.Errorf("they ended in the order %v", got)
	}
}

func TestKilledComponentRestartsWithinASecond(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	s.start()
	s.awaitReady()
	for _, name := range []string{"edge-0", "queue-1", "scaler-0"} {
		startedAt := time.Now()
		before := s.kill(name)
		s.eventually(name+" is back", func() bool { newPID := s.pidOf(name); return newPID > 0 && newPID != before })
		testkit.CheckDuration(t, "restarting "+name, time.Since(startedAt), time.Second)
	}
	s.stopWith(syscall.SIGINT)
	if leftoverPIDs := s.stackPIDs(); len(leftoverPIDs) > 0 {
		t.Errorf("processes %v are left", leftoverPIDs)
	}
}

func TestNoRestartLeavesKilledProcessesDown(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	s.start("--no-restart")
	s.awaitReady()
	for _, name := range []string{"edge-0", "queue-1", "fn-hello-0"} {
		s.kill(name)
	}
	s.eventually("exactly the killed processes are reported as down", func() bool {
		status, err := s.client().Status(t.Context())
		// The only workload is the function hello. LocalBackoff means that its replica has exited and is not
		// running.
		return err == nil && status.Workloads[0].Replicas[0].State == wire.LocalBackoff &&
			!slices.ContainsFunc(status.Components, func(p wire.LocalComponent) bool {
				dead := p.Name == "edge-0" || p.Name == "queue-1"
				return p.Alive == dead
			})
	})
}

func TestNextStartKillsLeftoversOfKilledSupervisor(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	s.start()
	s.awaitReady()
	// Each of the 6 stubs starts one child in a session of its own.
	s.eventually("grandchildren run", func() bool { return len(s.stackPIDs()) >= len(stackProcessNames)+6 })
	before := s.stackPIDs()
	if err := s.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	s.awaitExit()
	// The parent-death signal kills the children at once. Grandchildren that left their groups survive until
	// the next start.
	s.eventually("children are dead", func() bool { return len(s.stackPIDs()) <= 6 })
	s.start()
	s.awaitReady()
	for _, pid := range before {
		if slices.Contains(s.stackPIDs(), pid) {
			t.Errorf("process %d of the killed run is still there", pid)
		}
	}
	s.stopWith(syscall.SIGTERM)
	if leftoverPIDs := s.stackPIDs(); len(leftoverPIDs) > 0 {
		t.Errorf("processes %v are left", leftoverPIDs)
	}
	if !strings.Contains(s.output.String(), "killed processes left by an earlier run") {
		t.Errorf("the second start did not log the cleanup:\n%s", s.output)
	}
}

func TestSecondSupervisorIsRefusedWithPidOfFirst(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	s.start()
	s.awaitReady()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Deadline)
	defer cancel()
	out, err := exec.CommandContext(ctx, filepath.Join(binDir, "local"), "-f", s.manifestPath,
		"--state", s.stateDir).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("second supervisor ended with %v, want exit status 1; output:\n%s", err, out)
	}
	if want := fmt.Sprintf("pid %d", s.cmd.Process.Pid); !strings.Contains(string(out), want) {
		t.Errorf("output of the second supervisor = %q, want it to contain %q", out, want)
	}
	if s.pidOf("edge-0") == 0 {
		t.Error("the refused supervisor disturbed the running one")
	}
}

func TestBusyEntryPortErrorNamesItsListener(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", s.publicPort))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s.start()
	s.awaitExit()
	want := fmt.Sprintf("port %d for edge-0 (public) is in use by", s.publicPort)
	if code := s.cmd.ProcessState.ExitCode(); code != 1 || !strings.Contains(s.output.String(), want) ||
		!strings.Contains(s.output.String(), fmt.Sprintf("pid %d", os.Getpid())) {
		t.Errorf("exit code %d:\n%s", code, s.output)
	}
}

func TestInvalidSettingAbortsStartup(t *testing.T) {
	// This makes the edge stub log the given error and exit.
	t.Setenv("EDGE_REFUSES", "reading EDGE_FRONT: expected true/false")
	s := newTestStack(t, "")
	s.start()
	select {
	case <-s.exited:
	case <-s.ready:
		t.Fatal("the stack is ready")
	case <-time.After(testkit.Deadline):
		t.Fatal("startup was not aborted")
	}
	if status, text := s.cmd.ProcessState.ExitCode(), s.output.String(); status != 1 ||
		!strings.Contains(text, ": it keeps exiting (exit status 1): reading EDGE_FRONT: expected true/false") {
		t.Errorf("supervisor ended with status %d, want 1 and a report that EDGE_FRONT keeps the edge exiting:\n%s",
			status, text)
	}
}

func TestEphemeralStateIsEmptyAtTheEnd(t *testing.T) {
	s := newTestStack(t, "state: {mode: ephemeral}\n")
	t.Parallel()
	s.start()
	s.awaitReady()
	if _, err := os.Stat(filepath.Join(s.stateDir, "queue-0", "data")); err != nil {
		t.Fatal(err)
	}
	s.stopWith(syscall.SIGTERM)
	if leftoverDirs, _ := filepath.Glob(filepath.Join(s.stateDir, "queue-*")); len(leftoverDirs) > 0 {
		t.Errorf("data is left: %v", leftoverDirs)
	}
}

func TestChangedQueueNodeCountRequiresCleanFlag(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	s.start()
	s.awaitReady()
	s.stopWith(syscall.SIGTERM)
	overlay := filepath.Join(filepath.Dir(s.manifestPath), "over.yaml")
	if err := os.WriteFile(overlay, []byte("cluster: {nodes: 1}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.start("-f", overlay)
	s.awaitExit()
	if code := s.cmd.ProcessState.ExitCode(); code != 1 ||
		!strings.Contains(s.output.String(), "holds the data of 3 queue nodes, but the manifest specifies 1") {
		t.Errorf("exit code %d:\n%s", code, s.output)
	}
	s.start("-f", overlay, "--clean")
	s.awaitReady()
	s.stopWith(syscall.SIGTERM)
}

// The agent API is what the supervisor serves on a Unix socket, so that the scaler can start and stop
// replicas. In a deep state directory, the socket's absolute path exceeds the length limit for socket
// addresses.
func TestAgentAPIWorksInDeepDirectoryAndRequiresToken(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	s.stateDir = filepath.Join(s.stateDir, strings.Repeat("deep/", 30))
	s.stateDir = filepath.Clean(s.stateDir)
	s.start()
	s.awaitReady()
	if _, err := agentapi.NewClient(s.stateDir, "wrong").Status(t.Context()); err == nil ||
		!strings.Contains(err.Error(), "401") {
		t.Errorf("a wrong token: %v", err)
	}
	log, err := os.ReadFile(filepath.Join(s.stateDir, "logs", "scaler-0.log"))
	if err != nil || !strings.Contains(string(log), "SCALER_PROCESS_SOCKET=local.sock\n") {
		t.Errorf("the scaler did not get a socket path that is short enough to dial: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Deadline)
	defer cancel()
	var workload *wire.LocalWorkload
	pings := 0
	err = s.client().Watch(ctx, func(e wire.LocalEvent) bool {
		if e.Workload != nil {
			workload = e.Workload
		}
		if e.Type == wire.LocalEventPing {
			pings++
		}
		return pings < 1
	})
	if err != nil || workload == nil {
		t.Fatalf("watching the workloads gave %v, %v, want a workload", workload, err)
	}
	// Epoch is the scaler's fencing token: once 5 has been seen, 4 is rejected. IfRevision makes the request
	// conditional on the function's state being unchanged.
	code, scaled, err := s.client().PostScaleRequest(ctx, wire.LocalPathScale, wire.LocalScale{
		Function:   "hello",
		Replicas:   2,
		Epoch:      5,
		IfRevision: workload.Revision,
	})
	if err != nil || code != http.StatusOK || scaled.DesiredReplicas != 2 {
		t.Fatalf("scaling = status %d, %+v, %v, want status 200 and 2 wanted replicas", code, scaled, err)
	}
	for _, c := range []struct {
		path    string
		request any
		want    int
	}{
		{wire.LocalPathScale, wire.LocalScale{
			Function:   "hello",
			Epoch:      5,
			IfRevision: workload.Revision,
		}, http.StatusConflict},
		{wire.LocalPathScale, wire.LocalScale{
			Function:   "hello",
			Epoch:      4,
			IfRevision: scaled.Revision,
		}, http.StatusPreconditionFailed},
		{wire.LocalPathScale, wire.LocalScale{Function: "nobody", Epoch: 5}, http.StatusNotFound},
		{wire.LocalPathScale, map[string]any{"function": "hello", "bogus": 1}, http.StatusBadRequest},
		{wire.LocalPathWake, wire.LocalWake{Function: "hello"}, http.StatusOK},
	} {
		if code, got, err := s.client().PostScaleRequest(ctx, c.path, c.request); err != nil || code != c.want ||
			code == http.StatusConflict && (got.DesiredReplicas != 2 || got.Revision != scaled.Revision) {
			t.Errorf("%s %+v: %d %+v %v, want %d", c.path, c.request, code, got, err, c.want)
		}
	}
}

func TestSecondSignalSkipsGracePeriod(t *testing.T) {
	s := newTestStack(t, `  stubborn:
    command: [sh, -c, "trap '' TERM; echo trapped; while true; do sleep 1; done"]
    shutdown: {timeoutSeconds: 300}
`)
	t.Parallel()
	s.start()
	s.awaitReady()
	s.eventually("the process that ignores SIGTERM runs", func() bool {
		log, _ := os.ReadFile(filepath.Join(s.stateDir, "logs", "process-stubborn.log"))
		return strings.Contains(string(log), "trapped")
	})
	startedAt := time.Now()
	_ = s.cmd.Process.Signal(syscall.SIGINT)
	s.eventually("the edges are gone", func() bool { return s.pidOf("edge-0") == 0 })
	s.stopWith(syscall.SIGINT)
	testkit.CheckDuration(t, "stopping", time.Since(startedAt), 4*time.Second)
	if leftoverPIDs := s.stackPIDs(); len(leftoverPIDs) > 0 {
		t.Errorf("processes %v are left", leftoverPIDs)
	}
}

func TestCommandLines(t *testing.T) {
	s := newTestStack(t, "")
	t.Parallel()
	invalidManifest := filepath.Join(filepath.Dir(s.manifestPath), "broken.yaml")
	if err := os.WriteFile(invalidManifest, []byte("functions: {hello: {annotations: {SlimFaas/ReplicasMin: many}}}\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	missingProgramManifest := filepath.Join(t.TempDir(), "copied.yaml")
	if err := os.WriteFile(missingProgramManifest, []byte(
		"functions: {shop: {command: [./bin/shop], annotations: {SlimFaas/Function: \"true\"}}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args         []string
		wantExitCode int
		want         string
	}{
		{[]string{"validate", "-f", missingProgramManifest}, 0,
			"warning: functions.shop: " + filepath.Dir(missingProgramManifest) + "/bin/shop does not exist\nok: "},
		{[]string{"validate", "-f", s.manifestPath}, 0, "ok: slimfaas-local with 1 function, 1 process,"},
		{[]string{"validate", "-f", s.manifestPath + "," + invalidManifest}, 2,
			"functions.hello.annotations.SlimFaas/ReplicasMin"},
		{[]string{"validate", "-f", "/nowhere.yaml"}, 2, "/nowhere.yaml: cannot be read"},
		{[]string{"validate", "-f", s.manifestPath, "--env-file", "/nowhere.env"}, 2, "/nowhere.env"},
		{[]string{"validate", "--clean", "-f", s.manifestPath}, 2, "unknown flag: --clean"},
		{[]string{"bogus"}, 2, `unknown command "bogus"`},
		{[]string{"--bogus"}, 2, "bogus"},
		{[]string{"up", "-f", invalidManifest, "--state", s.stateDir}, 2, "command is missing"},
		{[]string{"status", "--state", s.stateDir}, 1, "nothing has run in"},
		{[]string{"status", "-state", s.stateDir}, 1, "nothing has run in " + s.stateDir},
		{[]string{"-state", s.stateDir, "-file", invalidManifest}, 2, "command is missing"},
		{[]string{"--help"}, 0, "--no-restart"},
		{[]string{"help"}, 0, "--no-restart"},
		{[]string{"version"}, 0, telemetry.Version},
	} {
		var out bytes.Buffer
		if code := local.Main(t.Context(), c.args, program.Terminal{Out: &out, Err: &out}); code != c.wantExitCode ||
			!strings.Contains(out.String(), c.want) {
			t.Errorf("%v: exit code %d, want %d:\n%s", c.args, code, c.wantExitCode, out.String())
		}
	}
}
