package replicas

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestAddressIsNotPublishedBeforeReplicaListens(t *testing.T) {
	t.Parallel()
	gate := filepath.Join(t.TempDir(), "gate")
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasAtStart = 1
		f.Environment = map[string]string{"LISTEN_GATE": gate}
	})
	if _, err := fixture.fleet.Wake(wire.LocalWake{Function: fixture.functionName}); err != nil {
		t.Fatal(err)
	}
	fixture.waitFor("starting", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 1 })
	openGate(t, gate)
	fixture.waitFor("ready", exactlyReady("0"))
	for _, state := range fixture.stateHistory {
		for _, r := range state.Replicas {
			if r.State != wire.LocalStarting {
				continue
			}
			if r.PID == 0 || r.Instance == "" || (r.Host == "") != (r.Port == 0) {
				t.Errorf("a starting replica was published as %+v", r)
			}
		}
	}
	if first := fixture.stateHistory[2].Replicas[0]; first.Port != 0 {
		t.Errorf("the first event of a replica already has an address: %+v", first)
	}
	if r := fixture.state.Replicas[0]; r.Port == 0 || r.Host != "127.0.0.1" ||
		r.ReadinessProbe == nil ||
		r.ReadinessProbe.Path != "/health" ||
		!r.WasReady {
		t.Errorf("it is ready as %+v", r)
	}
}

// The edges probe more often than the supervisor, so they get the address before the replica is ready.
func TestAddressIsPublishedWhenFirstProbeFailsOrIsSlow(t *testing.T) {
	t.Parallel()
	for name, path := range map[string]string{"responds with 503": "/unavailable", "responds slowly": "/hang"} {
		fixture := newFixture(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin, f.Health.Path = 1, path })
		fixture.waitFor(name+": an address", func(w wire.LocalWorkload) bool {
			return len(w.Replicas) == 1 && w.Replicas[0].Port != 0
		})
		if r := fixture.state.Replicas[0]; r.State != wire.LocalStarting ||
			r.ReadinessProbe == nil || r.ReadinessProbe.Path != path {
			t.Errorf("%s: published as %+v", name, r)
		}
	}
}

func TestCrashedReplicaRestartsAsNewInstance(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin = 1 })
	fixture.waitFor("ready at its minimum", exactlyReady("0"))
	before := fixture.state.Replicas[0]
	if err := syscall.Kill(before.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	fixture.waitFor("back-off", func(w wire.LocalWorkload) bool { return len(indexesInState(w, wire.LocalBackoff)) == 1 })
	if r := fixture.state.Replicas[0]; r.Port != 0 || r.PID != 0 || !strings.Contains(r.Detail, "killed") || r.WasReady {
		t.Errorf("a dead replica was published as %+v", r)
	}
	fixture.waitFor("ready again", exactlyReady("0"))
	if after := fixture.state.Replicas[0]; after.Instance == before.Instance || after.PID == before.PID {
		t.Errorf("the successor %+v looks like %+v", after, before)
	}
}

func TestNoRestartLeavesCrashedReplicaDown(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, o *Options) { f.Spec.ReplicasMin, o.NoRestart = 1, true })
	fixture.waitFor("ready", exactlyReady("0"))
	if err := syscall.Kill(fixture.state.Replicas[0].PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	fixture.waitFor("dead", func(w wire.LocalWorkload) bool { return len(indexesInState(w, wire.LocalBackoff)) == 1 })
	if detail := fixture.state.Replicas[0].Detail; !strings.Contains(detail, "--no-restart") {
		t.Errorf("the reason is %q", detail)
	}
	fixture.scale(0, 1)
	fixture.waitFor("gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
}

func TestCrashDetailQuotesLastOutputLine(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin = 1
		f.Command = []string{"sh", "-c", "echo starting; echo no such book >&2; exit 3"}
	})
	fixture.waitFor("a crash", func(w wire.LocalWorkload) bool { return len(indexesInState(w, wire.LocalBackoff)) == 1 })
	if detail := fixture.state.Replicas[0].Detail; !strings.HasPrefix(detail,
		`exit status 3, last error: "no such book"; crash `) {
		t.Errorf("the reason is %q", detail)
	}
}

func TestPythonIsUnbufferedByDefault(t *testing.T) {
	for _, c := range []struct {
		shellEnv    []string
		manifestEnv map[string]string
		want        string
	}{
		{nil, nil, "PYTHONUNBUFFERED=1"},
		{[]string{"PYTHONUNBUFFERED="}, nil, "PYTHONUNBUFFERED="},
		{[]string{"PYTHONUNBUFFERED=1"}, map[string]string{"PYTHONUNBUFFERED": "0"}, "PYTHONUNBUFFERED=0"},
	} {
		if got := mergeEnv(c.shellEnv, c.manifestEnv); !slices.Equal(got, []string{c.want}) {
			t.Errorf("shell %q, manifest %v: %q, want %s", c.shellEnv, c.manifestEnv, got, c.want)
		}
	}
}

func TestStartFailureIsReportedAndRetried(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin = 1
		f.Command = []string{"./nothing-here"}
	})
	fixture.waitFor("the second crash", func(w wire.LocalWorkload) bool {
		return len(w.Replicas) == 1 && strings.Contains(w.Replicas[0].Detail, "crash 2")
	})
	if !strings.Contains(fixture.state.Replicas[0].Detail, "nothing-here does not exist") {
		t.Errorf("the reason is %q", fixture.state.Replicas[0].Detail)
	}
}

func TestAReplicaThatNeverGetsReadyIsReplaced(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin = 1
		f.Command = []string{"sleep", "1000"}
		f.Health.StartupTimeout = 300 * time.Millisecond
	})
	fixture.waitFor("the startup timeout", func(w wire.LocalWorkload) bool {
		return len(w.Replicas) == 1 && strings.Contains(w.Replicas[0].Detail, "not ready for 300ms")
	})
	if detail := fixture.state.Replicas[0].Detail; !strings.Contains(detail, "start timed out") ||
		!strings.Contains(detail, "startupTimeoutSeconds") {
		t.Errorf("the reason does not name the timeout and its setting: %q", detail)
	}
}

func TestGrandchildrenDieWithTheirReplica(t *testing.T) {
	t.Parallel()
	timestamp := fmt.Sprint(time.Now().UnixNano())
	// Start two grandchildren: one in the replica's process group, and one that leaves it with setsid. Their
	// sleep durations end with the last digits of the timestamp, by which countSleeps recognizes them.
	script := "sleep 7" + timestamp[8:] + " & setsid sleep 8" + timestamp[8:] + " & exec " + stubExecutable
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin = 1
		f.Command = []string{"sh", "-c", script}
	})
	fixture.waitFor("ready", exactlyReady("0"))
	testkit.Eventually(t, testkit.Deadline, "two grandchildren run", func() bool {
		return countSleeps(timestamp[8:]) == 2
	})
	fixture.scale(0, 1)
	fixture.waitFor("gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
	testkit.Eventually(t, 5*time.Second, "the grandchildren have exited", func() bool {
		return countSleeps(timestamp[8:]) == 0
	})
}

// countSleeps counts the sleep processes whose argument ends with uniqueSuffix. It cannot run ps, because
// process.Manager reaps every child of this program.
func countSleeps(uniqueSuffix string) int {
	found := 0
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range lines {
		content, _ := os.ReadFile(path)
		words := strings.Split(strings.TrimRight(string(content), "\x00"), "\x00")
		if words[0] == "sleep" && strings.HasSuffix(words[len(words)-1], uniqueSuffix) {
			found++
		}
	}
	return found
}

func TestTheShutdownHookIsPostedBeforeTheSignal(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin = 1
		f.Shutdown.Path = "/shutdown"
	})
	fixture.waitFor("ready", exactlyReady("0"))
	name := fixture.state.Replicas[0].Name
	fixture.scale(0, 1)
	fixture.waitFor("gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
	// The stub function prints "shutting down" when it receives the signal.
	var log []byte
	testkit.Eventually(t, 10*time.Second, "its last line is copied into its log", func() (copied bool) {
		log, _ = os.ReadFile(filepath.Join(testDir, "logs", name+".log"))
		return strings.Contains(string(log), "shutting down")
	})
	if hook := strings.Index(string(log), "asked by the shutdown hook"); hook < 0 ||
		hook > strings.Index(string(log), "shutting down") {
		t.Errorf("want the hook, then the signal; the log is\n%s", log)
	}
}
