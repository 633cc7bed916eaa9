// Package laptop tests SlimFaas the way a new user meets it: by installing it and running `slimfaas up` in
// the directory of an application. It also provides the helpers that drive `slimfaas up`.
package laptop

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/testnet"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	// waitTimeout bounds every wait. It is generous, to allow for a busy machine.
	waitTimeout = 60 * time.Second
	// pollInterval is the pause between two checks of a condition.
	pollInterval = 20 * time.Millisecond
)

// Machine is an environment in which slimfaas is installed, such as a chroot. The zero value is the local
// machine.
type Machine struct {
	// Command returns a command that runs on the machine in the given directory. argv[0] is a program in
	// PATH, and the command's Env must be its complete environment. If nil, commands run locally with a
	// temporary state directory.
	Command func(ctx context.Context, dir string, argv ...string) *exec.Cmd
	// Root is the local directory that is the machine's root directory. It is empty for the local machine.
	Root string
	// Flags are additional flags for `slimfaas up`.
	Flags []string
}

// RunSmokeTest runs the basic workflow: `slimfaas up`, a sync call, an async call, scaling to zero, a call
// that wakes the application, and Ctrl-C. It then checks that no processes or files are left behind. dir
// holds a web application whose response to GET / contains wantBody. command, if given, follows `--` on the
// command line.
func RunSmokeTest(t testing.TB, machine Machine, dir, wantBody string, command ...string) {
	t.Helper()
	filesBefore := listFiles(t, filepath.Join(machine.Root, dir))
	up := machine.Up(t, dir, command...)
	up.Get("/", wantBody)
	up.CallAsync("/")
	up.Sleep()
	up.Get("/", wantBody)
	up.CtrlC()
	if filesAfter := listFiles(t, filepath.Join(machine.Root, dir)); !slices.Equal(filesBefore, filesAfter) {
		t.Errorf("the directory held %q before, and holds %q now", filesBefore, filesAfter)
	}
}

// Up is a running `slimfaas up` process, which serves the applications in a directory. SlimFaas calls each
// application a function.
type Up struct {
	Name string // name of the first function
	URL  string // URL of the first function

	t         testing.TB
	machine   Machine
	dir       string
	envMarker string // NAME=value entry that all descendant processes inherit
	cmd       *exec.Cmd
	exited    chan struct{}
	mu        sync.Mutex
	output    bytes.Buffer // guarded by mu
}

// functionURLPattern matches the URL that `up` prints for a function, and captures the function's name.
var functionURLPattern = regexp.MustCompile(`http://([a-z0-9_-]+)\.localhost:[0-9]+`)

// tcpURLPattern matches the line for a function that has only TCP ports, and captures its name and first URL.
var tcpURLPattern = regexp.MustCompile(`^(\S+) starts with .*: (tcp://\S+)`)

// startMu makes parallel tests start their stacks in turn, which limits the load on the machine.
var startMu sync.Mutex

// Up runs `slimfaas up` in dir and waits until it prints the application's URL. The test's cleanup calls
// CtrlC.
func (m Machine) Up(t testing.TB, dir string, command ...string) *Up {
	t.Helper()
	if m.Command == nil {
		m.Command = localCommands(t)
	}
	startMu.Lock()
	defer startMu.Unlock()
	argv := append([]string{"slimfaas", "up"}, m.Flags...)
	if len(command) > 0 {
		argv = append(append(argv, "--"), command...)
	}
	u := &Up{
		t:         t,
		machine:   m,
		dir:       dir,
		envMarker: "INSTALL_TEST=" + strconv.FormatInt(time.Now().UnixNano(), 36),
		exited:    make(chan struct{}),
	}
	u.cmd = m.Command(context.WithoutCancel(t.Context()), dir, argv...) // stopped by CtrlC, not by the context
	u.cmd.Env = append(u.cmd.Env, u.envMarker)
	u.cmd.SysProcAttr = withProcessGroup(u.cmd.SysProcAttr)
	outputReader, outputWriter := io.Pipe()
	u.cmd.Stdout = outputWriter
	u.cmd.Stderr = outputWriter
	if err := u.cmd.Start(); err != nil {
		t.Fatalf("%v: %v", argv, err)
	}
	t.Cleanup(u.CtrlC)
	go func() {
		_ = u.cmd.Wait() // CtrlC checks the exit code
		outputWriter.Close()
	}()
	urlMatches := make(chan []string, 1)
	go func() {
		defer close(u.exited)
		for lines := bufio.NewReader(outputReader); ; {
			line, err := lines.ReadString('\n')
			u.mu.Lock()
			u.output.WriteString(line)
			u.mu.Unlock()
			match := functionURLPattern.FindStringSubmatch(line)
			if tcp := tcpURLPattern.FindStringSubmatch(line); tcp != nil {
				match = []string{tcp[2], tcp[1]}
			}
			if match != nil {
				select {
				case urlMatches <- match:
				default:
				}
			}
			if err != nil {
				return
			}
		}
	}()
	select {
	case match := <-urlMatches:
		u.URL = match[0]
		u.Name = match[1]
	case <-u.exited:
		t.Fatalf("%v in %s has ended:\n%s", argv, dir, u.Output())
	case <-time.After(waitTimeout):
		t.Fatalf("%v in %s did not print the application's URL:\n%s", argv, dir, u.Output())
	}
	// The check for leaked processes in CtrlC finds them by envMarker, so verify that both `up` and the
	// application have it in their environment. Poll, because a process shows no environment during exec.
	if m.Root == "" && !waitUntil(waitTimeout, func() bool { return len(processesWithEnv(u.envMarker)) >= 2 }) {
		t.Fatalf("only %v carry the environment marker, so leaked processes could not be detected",
			processesWithEnv(u.envMarker))
	}
	return u
}

// withProcessGroup gives a command its own process group, so that a test can signal it as a terminal would.
func withProcessGroup(attr *syscall.SysProcAttr) *syscall.SysProcAttr {
	if attr == nil {
		attr = &syscall.SysProcAttr{}
	}
	attr.Setpgid = true
	return attr
}

// localCommands returns a Machine.Command for the local machine. The commands share a state directory that is
// removed when the test ends.
func localCommands(t testing.TB) func(context.Context, string, ...string) *exec.Cmd {
	testnet.OccupyDefaultPorts(t)
	//nolint:usetesting // t.TempDir is long, and a unix socket's path has at most 107 bytes
	stateDir, err := os.MkdirTemp("", "up-é 100%-")
	if err != nil {
		t.Fatalf("making a state directory: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(stateDir) })
	return func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+stateDir)
		return cmd
	}
}

// Output returns the output of `up` so far.
func (u *Up) Output() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.output.String()
}

// Client is an HTTP client that resolves *.localhost to 127.0.0.1, as browsers do.
var Client = &http.Client{
	Timeout: waitTimeout,
	Transport: &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if host, port, err := net.SplitHostPort(address); err == nil && strings.HasSuffix(host, ".localhost") {
			address = net.JoinHostPort("127.0.0.1", port)
		}
		return (&net.Dialer{Timeout: waitTimeout}).DialContext(ctx, network, address)
	}},
}

// Get requests path from the application, and fails the test unless the response is a 200 that contains
// wantBody.
func (u *Up) Get(path, wantBody string) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if status, body, err := get(ctx, u.URL+path); err != nil || status != http.StatusOK ||
		!strings.Contains(body, wantBody) {
		u.t.Fatalf("GET %s%s: %d %q, %v; up has printed:\n%s", u.URL, path, status, body, err, u.Output())
	}
}

func get(ctx context.Context, url string) (status int, body string, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	resp, err := Client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	content, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(content), err
}

// runCLI runs another slimfaas command in the same directory and returns its standard output.
func (u *Up) runCLI(args ...string) string {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	cmd := u.machine.Command(ctx, u.dir, append([]string{"slimfaas"}, args...)...)
	var out, stderr bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		u.t.Fatalf("slimfaas %s: %v\n%s%s", strings.Join(args, " "), err, out.String(), stderr.String())
	}
	return out.String()
}

// CallAsync submits an async call and waits until it has finished.
func (u *Up) CallAsync(path string) {
	u.t.Helper()
	id, _, _ := strings.Cut(u.runCLI("call", u.Name, path, "--async"), "\n")
	u.runCLI("calls", id, "--wait")
}

// Sleep scales the application to zero and waits until its last process has exited.
func (u *Up) Sleep() {
	u.t.Helper()
	u.runCLI("scale", u.Name, "0")
	u.WaitUntilAsleep(waitTimeout)
}

// WaitUntilAsleep waits until `slimfaas ls` reports the application as asleep.
func (u *Up) WaitUntilAsleep(timeout time.Duration) {
	u.t.Helper()
	type function struct{ Name, State string }
	if !waitUntil(timeout, func() bool {
		var functions []function
		if err := json.Unmarshal([]byte(u.runCLI("ls", "--json")), &functions); err != nil {
			u.t.Fatalf("slimfaas ls --json: %v", err)
		}
		return slices.Contains(functions, function{u.Name, "Asleep"})
	}) {
		u.t.Fatalf("%s does not sleep after %v:\n%s", u.Name, timeout, u.runCLI("ls"))
	}
}

// waitUntil polls condition and reports whether it became true within the timeout. It ignores the test's
// context, so that cleanup functions can use it.
func waitUntil(timeout time.Duration, condition func() bool) bool {
	err := testkit.Await(context.Background(), timeout, pollInterval, func() error {
		if !condition() {
			return errors.New("condition not met")
		}
		return nil
	})
	return err == nil || condition()
}

// CtrlC interrupts `up` as a terminal would, and checks that it exits cleanly and leaves no processes behind.
// Further calls do nothing.
func (u *Up) CtrlC() {
	u.t.Helper()
	if u.envMarker == "" {
		return
	}
	_ = syscall.Kill(-u.cmd.Process.Pid, syscall.SIGINT)
	select {
	case <-u.exited:
	case <-time.After(waitTimeout):
		_ = syscall.Kill(-u.cmd.Process.Pid, syscall.SIGKILL)
		u.t.Errorf("`slimfaas up` did not end within %v of Ctrl-C:\n%s", waitTimeout, u.Output())
		<-u.exited
	}
	if code := u.cmd.ProcessState.ExitCode(); code != 0 {
		u.t.Errorf("`slimfaas up` has ended with %d after Ctrl-C:\n%s", code, u.Output())
	}
	var leftoverProcesses map[int]string
	if !waitUntil(waitTimeout, func() bool {
		leftoverProcesses = processesWithEnv(u.envMarker)
		return len(leftoverProcesses) == 0
	}) {
		u.t.Errorf("after Ctrl-C these are left: %q", slices.Collect(maps.Values(leftoverProcesses)))
		for pid := range leftoverProcesses {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	u.envMarker = ""
}

// processesWithEnv returns the command lines, by PID, of the processes whose environment contains entry.
func processesWithEnv(entry string) map[int]string {
	commandLines := map[int]string{}
	environFiles, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, file := range environFiles {
		content, err := os.ReadFile(file)
		if err != nil || !slices.Contains(strings.Split(string(content), "\x00"), entry) {
			continue
		}
		dir := filepath.Dir(file)
		pid, _ := strconv.Atoi(filepath.Base(dir)) // the pattern has digits only
		command, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
		commandLines[pid] = cmp.Or(strings.TrimSpace(strings.ReplaceAll(string(command), "\x00", " ")), "a process that ends")
	}
	return commandLines
}

// listFiles returns the paths of all files and directories under dir.
func listFiles(t testing.TB, dir string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		paths = append(paths, path)
		return err
	})
	if err != nil {
		t.Fatal(fmt.Errorf("listing the files of the application: %w", err))
	}
	return paths
}
