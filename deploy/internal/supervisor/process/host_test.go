package process

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

var testManager *Manager // shared by all tests, because a Manager reaps every child of the program

func TestMain(m *testing.M) { os.Exit(testMain(m)) }

func testMain(m *testing.M) int {
	dir, err := os.MkdirTemp("", "proc")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	testManager, err = NewManager(Options{
		StateDir:      dir,
		PidDir:        dir,
		LogDir:        dir,
		Log:           slog.New(slog.DiscardHandler),
		SpareDetached: runtime.GOOS == "linux", // elsewhere, every use of setsid would be spared
	})
	if err != nil {
		panic(err)
	}
	code := m.Run()
	if err := testManager.Close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if _, err := testManager.Start(Spec{Name: "late", Argv: []string{"true"}, Dir: dir, Env: os.Environ()}); err == nil {
		fmt.Fprintln(os.Stderr, "Start succeeded on a closed host")
		return 1
	}
	return code
}

// nameCounter numbers the processes that the tests start, to make their names unique.
var nameCounter atomic.Int64

// startCommand starts a process under a unique name. Logs are appended to, so names must differ even with
// -count.
func startCommand(t *testing.T, name string, argv ...string) *Process {
	t.Helper()
	return startSpec(t, Spec{Name: name, Argv: argv, Dir: testManager.opts.StateDir, GracePeriod: time.Minute})
}

// startSpec starts spec under a unique name, as a function's process with the environment of the test.
func startSpec(t *testing.T, spec Spec) *Process {
	t.Helper()
	spec.Name = fmt.Sprintf("%s-%d", spec.Name, nameCounter.Add(1))
	spec.Owner, spec.Env = notice.FunctionOwner(spec.Name), os.Environ()
	p, err := testManager.Start(spec)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func waitForExit(t *testing.T, p *Process) {
	t.Helper()
	select {
	case <-p.Done():
	case <-time.After(testkit.Deadline):
		t.Fatalf("%s did not exit", p.Name)
	}
}

func TestExitDescription(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		"exit 0": "exit status 0", "exit 3": "exit status 3", "kill -9 $$": "killed by signal: killed",
	} {
		p := startCommand(t, "ends-"+fmt.Sprint(len(script)), "sh", "-c", script)
		waitForExit(t, p)
		if got := p.ExitDescription(); got != want {
			t.Errorf("%s: ExitDescription() = %q, want %q", script, got, want)
		}
		if got, wantFailed := p.Failed(), want != "exit status 0"; got != wantFailed {
			t.Errorf("%s: Failed() = %t, want %t", script, got, wantFailed)
		}
	}
}

func TestProcessIgnoringSIGTERMIsKilledAfterGracePeriod(t *testing.T) {
	t.Parallel()
	p := startSpec(t, Spec{
		Name:        "ignores",
		Dir:         t.TempDir(),
		GracePeriod: 200 * time.Millisecond,
		Argv:        []string{"sh", "-c", "trap '' TERM; echo set; while true; do sleep 1; done"},
	})
	// The script prints "set" once its trap is installed.
	waitForLog(t, p.Name, "set")
	startedAt := time.Now()
	// Without a channel that forces the stop, Stop waits for the whole grace period.
	p.Stop(nil)
	elapsed := time.Since(startedAt)
	testkit.CheckDuration(t, "stopping", elapsed, 5*time.Second)
	if elapsed < 200*time.Millisecond {
		t.Errorf("stopping took %v, want at least 200ms", elapsed)
	}
	if got, want := p.ExitDescription(), "killed by signal: killed"; got != want {
		t.Errorf("ExitDescription() = %q, want %q", got, want)
	}
}

func TestLogTellsRequestedStopFromCrash(t *testing.T) {
	t.Parallel()
	p := startCommand(t, "idle", "sh", "-c", "echo set; exec sleep 1000")
	waitForLog(t, p.Name, "set")
	p.Stop(nil)
	waitForLog(t, p.Name, "stopped by SlimFaas")
}

func TestSuspendedProcessHandlesSIGTERM(t *testing.T) {
	t.Parallel()
	p := startCommand(t, "paused", "sh", "-c",
		"trap 'exit 7' TERM; echo set; while true; do sleep 0.01; done")
	waitForLog(t, p.Name, "set")
	if err := syscall.Kill(p.PID, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	p.Stop(nil)
	if got, want := p.ExitDescription(), "exit status 7"; got != want {
		t.Errorf("ExitDescription() = %q, want %q", got, want)
	}
}

func TestPidFileHoldsPidAndStartTime(t *testing.T) {
	t.Parallel()
	p := startCommand(t, "named", "sleep", "1000")
	path := filepath.Join(testManager.opts.PidDir, p.Name+".pid")
	// startTicks is the start time that the kernel recorded. It distinguishes processes that had the same
	// pid.
	pid, startTicks, err := readPidFile(path)
	if err != nil || pid != p.PID || startTicks != p.StartTicks() || startTicks == 0 || !isAlive(pid, startTicks) ||
		isAlive(pid, startTicks+1) {
		t.Errorf("pid %d start %d, %v", pid, startTicks, err)
	}
	p.Stop(nil)
	if _, err := os.Stat(path); err == nil {
		t.Error("the pid file outlives its process")
	}
	if isAlive(pid, startTicks) {
		t.Error("an exited process is reported as alive")
	}
}

func TestStartExplainsInvalidCommand(t *testing.T) {
	t.Parallel()
	dir := testManager.opts.StateDir
	nonExecutable := filepath.Join(dir, "plain")
	if err := os.WriteFile(nonExecutable, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		argv []string
		dir  string
		want string
	}{
		{nil, dir, "no command"},
		{[]string{"true"}, "/nowhere", "working directory /nowhere does not exist"},
		{[]string{"./nothing"}, dir, "nothing does not exist"},
		{[]string{"./plain"}, dir, "plain is not executable"},
		{[]string{"no-such-program"}, dir, "no-such-program is not in PATH"},
	} {
		_, err := testManager.Start(Spec{Name: "mistake", Argv: c.argv, Dir: c.dir, Env: os.Environ()})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v in %s: %v, want %s", c.argv, c.dir, err, c.want)
		}
	}
}

func TestLogsRotate(t *testing.T) {
	t.Parallel()
	l := &logFile{path: filepath.Join(t.TempDir(), "x.log"), runs: &runIndex{}}
	line := []byte(strings.Repeat("x", 1<<20))
	for range 45 {
		if _, err := l.Write(line); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]bool{"": true, ".1": true, ".2": true, ".3": false} {
		info, err := os.Stat(l.path + name)
		if (err == nil) != want {
			t.Errorf("Stat(x.log%s) error = %v, want the file to exist: %t", name, err, want)
		}
		if err == nil && info.Size() > maxLogBytes {
			t.Errorf("x.log%s has %d bytes, want at most %d", name, info.Size(), maxLogBytes)
		}
	}
	l.close()
}

func TestReadProcessHandlesParenthesesInName(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "a ) R 1 (b")
	if err := os.Symlink("/bin/sleep", program); err != nil {
		t.Fatal(err)
	}
	p := startCommand(t, "odd", program, "1000")
	s, err := readProcess(p.PID)
	if err != nil || s.parentPID != os.Getpid() || s.groupID != p.PID {
		t.Errorf("readProcess() = %+v, %v, want parent %d and group %d", s, err, os.Getpid(), p.PID)
	}
	p.Stop(nil)
}

// The descendants are a plain child, one that has left the process group, and one whose parent has exited.
func TestTreePIDsFindsAllDescendants(t *testing.T) {
	t.Parallel()
	p := startCommand(t, "family", "sh", "-c", "sleep 1001 & setsid sleep 1002 & (setsid sleep 1003 &) ; echo set; wait")
	waitForLog(t, p.Name, "set")
	other := startCommand(t, "unrelated", "sleep", "1001")
	// With scanAll, TreePIDs examines every process on the machine.
	for _, scanAll := range []bool{false, true} {
		var found []string
		testkit.Eventually(t, 10*time.Second, "the tree has three sleep processes", func() bool {
			found = nil
			for _, pid := range p.TreePIDs(scanAll) {
				line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
				if number, ok := strings.CutPrefix(string(line), "sleep\x00"); ok {
					found = append(found, number[:4])
				}
				if pid == other.PID {
					t.Error("the tree includes an unrelated process")
				}
			}
			return len(found) >= 3
		})
		slices.Sort(found)
		if !slices.Equal(found, []string{"1001", "1002", "1003"}) {
			t.Errorf("thorough %v: found sleeps %v", scanAll, found)
		}
	}
	// The Manager marks each process with environment variables that hold the state directory and its name.
	if stateDir, name := ReadMark(other.PID); stateDir != testManager.opts.StateDir || name != other.Name {
		t.Errorf("started by %s as %s", stateDir, name)
	}
}

func waitForLog(t *testing.T, name, want string) {
	t.Helper()
	testkit.Eventually(t, 10*time.Second, fmt.Sprintf("the log of %s contains %q", name, want), func() bool {
		content, _ := os.ReadFile(filepath.Join(testManager.opts.LogDir, name+".log"))
		return strings.Contains(string(content), want)
	})
}

func TestLabelLine(t *testing.T) {
	for line, want := range map[string]string{
		"{\"level\":\"INFO\"}\n": "{\"process\":\"edge-0\",\"level\":\"INFO\"}\n",
		"panic: no\n":            "edge-0: panic: no\n",
		"cut off":                "edge-0: cut off\n",
		"{}\n":                   "edge-0: {}\n",
	} {
		if got := string(labelLine("edge-0", []byte(line))); got != want {
			t.Errorf("%q became %q, not %q", line, got, want)
		}
	}
}
