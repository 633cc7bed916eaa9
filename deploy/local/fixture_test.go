package main

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

// binDir holds the real supervisor (`local`, the program under test) and demo function, and one stub that
// stands in for the programs it supervises: edge, queue and scaler. See runStub.
var binDir string

func TestMain(m *testing.M) {
	if slices.Contains(stubbedPrograms, filepath.Base(os.Args[0])) {
		runStub()
		syscall.Exit(0) // os.Exit waits for a second under the race detector
	}
	os.Exit(testMain(m))
}

func testMain(m *testing.M) int {
	var err error
	binDir, err = os.MkdirTemp("", "local")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(binDir)
	flag.Parse()
	if testing.Short() { // skips the tests that need the programs
		return m.Run()
	}
	for name, source := range map[string]string{"local": ".", "demo-function": "./demo-function"} {
		if err := installProgram(name, source); err != nil {
			panic(err)
		}
	}
	self, err := os.Executable()
	if err != nil {
		panic(err)
	}
	for _, name := range stubbedPrograms {
		if err := os.Symlink(self, filepath.Join(binDir, name)); err != nil {
			panic(err)
		}
	}
	return m.Run()
}

// installProgram copies a program from $SLIMFAAS_BIN to binDir, or builds it from source if that is not set. A symbolic
// link would not do, because the supervisor runs the programs that lie beside its own file.
func installProgram(name, source string) error {
	dir := os.Getenv("SLIMFAAS_BIN")
	if dir == "" {
		return testkit.Build(filepath.Join(binDir, name), source)
	}
	content, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(binDir, name), content, 0o700)
}

// reserveEntryPorts reserves an entrypointPort, which it returns, and the following ports that a stack derives from it.
func reserveEntryPorts(t *testing.T) int {
	t.Helper()
	const count = 20
	for {
		addresses := testkit.FreeAddresses(t, count)
		first := netip.MustParseAddrPort(addresses[0]).Port()
		if netip.MustParseAddrPort(addresses[count-1]).Port() == first+count-1 {
			return int(first)
		}
	}
}

// testStack runs the supervisor, bin/local, as a child process. The supervisor and all that it starts form a
// stack.
type testStack struct {
	t            *testing.T
	stateDir     string
	manifestPath string
	// publicPort is where the first edge accepts callers: the manifest's entrypointPort.
	publicPort int
	cmd        *exec.Cmd
	ready      chan struct{}
	exited     chan struct{}
	output     *bytes.Buffer // stderr; read it only after exited is closed
}

// newTestStack writes a manifest with one function and one process, followed by extraYAML. It does not start the
// stack. Call it before t.Parallel, so that no other test takes ports or forks while it tries the entry ports.
func newTestStack(t *testing.T, extraYAML string) *testStack {
	t.Helper()
	basePort := reserveEntryPorts(t)
	dir := t.TempDir()
	s := &testStack{
		t:            t,
		stateDir:     filepath.Join(dir, "state"),
		manifestPath: filepath.Join(dir, "m.yaml"),
		publicPort:   basePort,
	}
	text := fmt.Sprintf(`
cluster: {nodes: 3, edges: 2, entrypointPort: %d}
processPorts: {from: 19400, to: 19599}
functions:
  hello:
    command: [%s/demo-function]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
processes:
  web: {command: [%s/demo-function], port: auto}
%s`, basePort, binDir, binDir, extraYAML)
	if err := os.WriteFile(s.manifestPath, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, pid := range s.stackPIDs() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
	return s
}

// start runs bin/local in the foreground. With -short, it skips the test.
func (s *testStack) start(args ...string) {
	s.t.Helper()
	testkit.SkipIfShort(s.t)
	s.cmd = exec.Command(filepath.Join(binDir, "local"),
		append([]string{"-f", s.manifestPath, "--state", s.stateDir}, args...)...)
	s.cmd.Env = append(os.Environ(), "EDGE_SOMETHING=passed", "QUEUE_SOMETHING=passed", "OTHER_SECRET=hidden")
	s.output, s.ready, s.exited = &bytes.Buffer{}, make(chan struct{}), make(chan struct{})
	s.cmd.Stderr = s.output
	stdout, err := s.cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	cmd, ready, exited := s.cmd, s.ready, s.exited
	go func() {
		defer close(exited)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if lines.Text() == fmt.Sprintf("ready http://127.0.0.1:%d", s.publicPort) {
				close(ready)
			}
		}
		_ = cmd.Wait() // tests read cmd.ProcessState
	}()
	s.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-exited
	})
}

func (s *testStack) awaitReady() {
	s.t.Helper()
	select {
	case <-s.ready:
	case <-s.exited:
		s.t.Fatalf("ended before it was ready:\n%s", s.output)
	case <-time.After(testkit.Deadline):
		_ = s.cmd.Process.Kill()
		<-s.exited
		s.t.Fatalf("not ready:\n%s", s.output)
	}
}

// stopWith sends a signal, waits for the supervisor to exit, and returns its exit code.
func (s *testStack) stopWith(signal syscall.Signal) int {
	s.t.Helper()
	_ = s.cmd.Process.Signal(signal)
	return s.awaitExit()
}

// awaitExit waits for the supervisor to exit, and returns its exit code.
func (s *testStack) awaitExit() int {
	s.t.Helper()
	select {
	case <-s.exited:
	case <-time.After(testkit.Deadline):
		s.t.Fatal("the supervisor did not exit")
	}
	return s.cmd.ProcessState.ExitCode()
}

// stackPIDs returns the running processes whose environment marks them as part of this stack.
func (s *testStack) stackPIDs() []int {
	var pids []int
	files, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, file := range files {
		content, _ := os.ReadFile(file)
		pid, _ := strconv.Atoi(strings.Split(file, "/")[2])
		if slices.Contains(strings.Split(string(content), "\x00"), "SLIMFAAS_LOCAL_STATE="+s.stateDir) && !hasExited(pid) {
			pids = append(pids, pid)
		}
	}
	return pids
}

func hasExited(pid int) bool {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return true
	}
	stat, err := proc.Stat()
	return err != nil || stat.State == "Z"
}

// pidOf returns the PID recorded for the named process of the stack, or 0 if there is none.
func (s *testStack) pidOf(name string) int {
	content, _ := os.ReadFile(filepath.Join(s.stateDir, "pids", name+".pid"))
	var pid int
	var startTime uint64
	_, _ = fmt.Sscan(string(content), &pid, &startTime) // 0 if the file does not exist
	return pid
}

// kill waits until the named process runs, kills it, and returns its PID.
func (s *testStack) kill(name string) (pid int) {
	s.t.Helper()
	s.eventually(name+" runs", func() bool {
		pid = s.pidOf(name)
		return pid > 0 // a signal to 0 would go to the test's own process group
	})
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		s.t.Fatal(err)
	}
	return pid
}

func (s *testStack) client() *agentapi.Client {
	s.t.Helper()
	token, err := secretfile.Read(filepath.Join(s.stateDir, "secrets"), keygen.AgentTokenFile)
	if err != nil {
		s.t.Fatal(err)
	}
	return agentapi.NewClient(s.stateDir, token)
}

func (s *testStack) eventually(description string, condition func() bool) {
	s.t.Helper()
	testkit.Eventually(s.t, 15*time.Second, description, condition)
}
