package process

import (
	"cmp"
	"fmt"
	"math"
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

	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// scriptPrelude defines the programs $IDLE and $LISTEN, which write their pid to a file and stay. The latter takes
// $PORT, which it closes long before it exits.
const scriptPrelude = `export IDLE="sh idle.sh" LISTEN="python3 listen.py"
echo 'echo $$ >pid; exec sleep 1000' >idle.sh
echo 'import os, signal, socket, time
s = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
signal.signal(signal.SIGTERM, lambda *_: (s.close(), time.sleep(0.2), os._exit(0)))
open("pid", "w").write(str(os.getpid()))
time.sleep(1000)' >listen.py
`

var detachCases = map[string]struct {
	script     string
	wantSpared bool
}{
	"a browser":                    {`setsid $IDLE >/dev/null 2>&1 &`, true},
	"a daemon with a log":          {`(setsid $IDLE >log 2>&1 &)`, true},
	"a daemon without the mark":    {`(env -i PATH="$PATH" setsid $IDLE >log 2>&1 &)`, true},
	"its child with a pipe":        {`(setsid sh -c 'x=$(setsid $IDLE)' >log 2>&1 &)`, true},
	"its orphan with a pipe":       {`(setsid sh -c 'x=$($IDLE &)' >log 2>&1 &)`, true},
	"output through cat":           {`(setsid bash -c 'exec > >(exec cat); echo x; until [ -s log ]; do sleep 0.01; done; exec $IDLE' >log 2>&1 &)`, true},
	"a daemon on another port":     {`(PORT=0 setsid $LISTEN >log 2>&1 &)`, true},
	"a worker with our output":     {`setsid $IDLE &`, false},
	"a worker with our stderr":     {`setsid $IDLE >log &`, false},
	"a worker in our session":      {`nohup $IDLE >log 2>&1 &`, false},
	"a daemon on the port":         {`(setsid $LISTEN >log 2>&1 &)`, false},
	"a daemon's child on the port": {`setsid sh -c 'setsid $LISTEN; :' >log 2>&1 &`, false},
}

// startDetaching runs a script after scriptPrelude, and returns the process that has written its pid.
func startDetaching(t *testing.T, script string, spec Spec) (p *Process, child procInfo) {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil && strings.Contains(script, "$LISTEN") {
		t.Skip("python3 is not installed")
	}
	port := int(netip.MustParseAddrPort(testkit.FreeAddresses(t, 1)[0]).Port())
	spec.GracePeriod, spec.Ports = cmp.Or(spec.GracePeriod, time.Minute), []int{port}
	p, dir := startScript(t, fmt.Sprintf("export PORT=%d\n%s%s", port, scriptPrelude, script), spec)
	testkit.Eventually(t, testkit.Deadline, "the pid is written", func() bool {
		text, _ := os.ReadFile(filepath.Join(dir, "pid"))
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		child, _ = readProcess(pid)
		return err == nil
	})
	t.Cleanup(func() {
		if isAlive(child.pid, child.startTicks) {
			syscall.Kill(child.pid, syscall.SIGKILL)
		}
	})
	// During an exec, the environment reads as empty, so the process seems to have no mark.
	testkit.Eventually(t, testkit.Deadline, "the process has completed its last exec", func() bool {
		if !isAlive(child.pid, child.startTicks) {
			return true
		}
		return !slices.Contains(readArgv(child.pid), "idle.sh") && len(readEnviron(child.pid)) > 0
	})
	return p, child
}

func wantAlive(t *testing.T, info procInfo, want bool) {
	t.Helper()
	if got := isAlive(info.pid, info.startTicks); got != want {
		t.Fatalf("process %d is alive: %t, want %t", info.pid, got, want)
	}
}

func TestStopSparesOnlyDetachedProcesses(t *testing.T) {
	t.Parallel()
	for name, c := range detachCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, child := startDetaching(t, c.script+"\nexec sleep 1000", Spec{})
			testkit.Eventually(t, testkit.Deadline, "the script has reached its last line", func() bool {
				return slices.Equal(readArgv(p.PID), []string{"sleep", "1000"}) // so a daemon has lost its parent
			})
			p.Stop(nil)
			wantAlive(t, child, c.wantSpared)
			if toKill, _ := newLeftoverSearch(testManager.StateDir()).scan(); toKill[child.pid].pid != 0 {
				t.Errorf("a later sweep kills %s, want it to leave out pid %d", describeProcesses(toKill), child.pid)
			}
			if c.wantSpared && !strings.Contains(c.script, "env -i") { // without a mark, it may be another test's
				waitForLog(t, notice.LogName, p.Name+": detached processes were left running")
			}
		})
	}
}

// If the command exits during a search, its children move to the supervisor, and the search can miss them.
func TestOrphanStaysSparedWhenSearchMissesItsSessionLeader(t *testing.T) {
	t.Parallel()
	p, orphan := startDetaching(t, detachCases["its orphan with a pipe"].script+"\nexec sleep 1000", Spec{})
	testkit.Eventually(t, testkit.Deadline, "the orphan is adopted", func() bool {
		info, _ := readProcess(orphan.pid)
		return info.parentPID == os.Getpid()
	})
	tree := &processTree{root: p, scope: p.newStopScope(Spec{Owner: p.owner})}
	testkit.Eventually(t, testkit.Deadline, "the orphan is spared", func() bool {
		tree.refresh()
		return tree.spared[orphan.pid].pid != 0
	})
	// A search from an unused pid finds the orphans with p's mark, but not the children of p.
	tree.root = &Process{PID: math.MaxInt32, manager: p.manager, mark: p.mark}
	tree.refresh()
	if tree.spared[orphan.pid].pid == 0 {
		t.Errorf("the stop spares %q, want pid %d among them", describeProcesses(tree.spared), orphan.pid)
	}
}

// In a sandbox or under a minimal init, the supervisor's session has the ID 0.
func TestDetachedProcessesAreSparedInAnotherPIDNamespace(t *testing.T) {
	t.Parallel()
	tests, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	const unshare = "unshare --map-root-user --pid --fork --mount-proc"
	script := unshare + " true || exit 77; exec " + unshare + ` sh -c '"$@"; exit $?' sh "$@"`
	p := startCommand(t, "sandbox", "sh", "-c", script, "sh", tests, "-test.run=SparesOnlyDetachedProcesses/^a_browser$")
	waitForExit(t, p)
	if p.ExitDescription() == "exit status 77" {
		t.Skip("this user cannot create namespaces")
	}
	if p.Failed() {
		output, _ := os.ReadFile(filepath.Join(testManager.opts.LogDir, p.Name+".log"))
		t.Errorf("the tests in the namespace ended with %s, want success:\n%s", p.ExitDescription(), output)
	}
}

func TestStopEndsUnmarkedDaemonOnThePort(t *testing.T) {
	t.Parallel()
	p, child := startDetaching(t, `(env -i PATH="$PATH" PORT=$PORT setsid $LISTEN >log 2>&1 &); exec sleep 1000`, Spec{})
	p.Stop(nil)
	wantAlive(t, child, false)
}

// PHP-FPM starts a session in the foreground too, and makes its log its standard error.
func TestStopEndsChildThatLogsToAFile(t *testing.T) {
	t.Parallel()
	for _, script := range []string{
		"setsid $IDLE >/dev/null 2>log & exec sleep 1000",
		"setsid $IDLE >log 2>/dev/null & wait",
		"setsid sh -c 'setsid $IDLE & wait' >log 2>&1 & exec sleep 1000",
		"setsid sh -c '$IDLE >/dev/null 2>&1 & wait' >log 2>&1 & exec sleep 1000",
	} {
		p, child := startDetaching(t, script, Spec{})
		p.Stop(nil)
		wantAlive(t, child, false)
	}
}

func TestStopEndsWorkerInItsWrappersTerminal(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	p, child := startDetaching(t, `trap '' HUP; exec python3 -c 'import pty; pty.spawn(["sh", "idle.sh"])'`, Spec{})
	p.Stop(nil)
	wantAlive(t, child, false)
}

func TestDaemonOutlivesItsCommandUnlessThatIsRestarted(t *testing.T) {
	t.Parallel()
	const daemonize = "setsid $IDLE >log 2>&1 & until [ -s pid ]; do sleep 0.01; done; "
	for _, c := range []struct {
		script               string
		restarts, wantSpared bool
	}{
		{"setsid $IDLE >log 2>&1 &", false, true}, // the shell exits before its child has detached
		{daemonize + "exit 1", true, true},
		{daemonize + "exit 0", true, false},
	} {
		p, child := startDetaching(t, c.script, Spec{RestartsAfterSuccess: c.restarts})
		waitForExit(t, p)
		wantAlive(t, child, c.wantSpared)
	}
}

// killLeftoversOf runs KillLeftovers on a directory that has only the given member record.
func killLeftoversOf(t *testing.T, record []byte) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "fn-web-0.1"+membersSuffix), record, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := KillLeftovers(dir, dir); err != nil {
		t.Fatal(err)
	}
}

func TestKillLeftoversSparesOnlyDetachedProcesses(t *testing.T) {
	t.Parallel()
	for name, c := range detachCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, child := startDetaching(t, c.script+"\nexec sleep 1000", Spec{})
			p.RecordDescendants(append(p.TreePIDs(false), child.pid))
			record, err := os.ReadFile(p.membersPath())
			if err != nil {
				t.Fatal(err)
			}
			killLeftoversOf(t, record)
			wantAlive(t, child, c.wantSpared)
		})
	}
}

// Earlier releases wrote this format, and so does a Manager without SpareDetached.
func TestRecordWithoutSessionSparesNothing(t *testing.T) {
	t.Parallel()
	_, child := startDetaching(t, "setsid $IDLE >log 2>&1 & exec sleep 1000", Spec{})
	killLeftoversOf(t, fmt.Appendf(nil, `{"bootId":%q,"startTicks":{"%d":%d}}`, bootID(), child.pid, child.startTicks))
	wantAlive(t, child, false)
}

func TestShortLivedChildrenDoNotEndangerADetachedProcess(t *testing.T) {
	t.Parallel()
	p, child := startDetaching(t, `setsid sh -c 'echo $$ >pid; while env true; do :; done' >/dev/null 2>&1 & exec sleep 1000`, Spec{})
	p.Stop(nil)
	for range 20 {
		if _, spared := newLeftoverSearch(testManager.StateDir()).scan(); spared[child.pid].pid == 0 {
			t.Fatalf("a sweep spares %q, want pid %d among them", describeProcesses(spared), child.pid)
		}
	}
}
