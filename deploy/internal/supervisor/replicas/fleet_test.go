package replicas

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// One host for all tests: it reaps every child of this program.
var (
	host   *process.Host
	folder string
	demo   string // the demo function's program
	spare  *ports.Range
)

func TestMain(m *testing.M) { os.Exit(testMain(m)) }

func testMain(m *testing.M) int {
	var err error
	if folder, err = os.MkdirTemp("", "fleet"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(folder)
	demo = filepath.Join(folder, "demo-function")
	if out, err := exec.Command("go", "build", "-o", demo, "../../../local/demo-function").CombinedOutput(); err != nil {
		panic(fmt.Sprintf("building the demo function: %v\n%s", err, out))
	}
	for _, name := range []string{"pids", "logs"} {
		if err := os.Mkdir(filepath.Join(folder, name), 0o700); err != nil {
			panic(err)
		}
	}
	host, err = process.NewHost(process.Options{StateDir: folder, PidDir: filepath.Join(folder, "pids"), LogDir: filepath.Join(folder, "logs"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	spare = ports.NewRange(19000, 19399)
	code := m.Run()
	if err := host.Close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	return code
}

// bundle is a fleet with one function and a watch on it.
type bundle struct {
	t     *testing.T
	fleet *Fleet
	watch *localapi.Watcher
	name  string
	state wire.LocalWorkload
	seen  []wire.LocalWorkload
}

// setup starts a fleet with one function of the demo program; alter may change it.
func setup(t *testing.T, alter func(*manifest.Function, *Options)) *bundle {
	t.Helper()
	f := manifest.Function{
		Name: strings.ToLower(fmt.Sprintf("f%x", time.Now().UnixNano())), Command: []string{demo}, Dir: folder,
		Health: function.Health{Path: "/health", Period: time.Second, Timeout: 2 * time.Second, StartupTimeout: time.Minute},
		Spec:   function.Specification{ReplicasAtStart: 2, ProbeEarly: true},
	}
	f.Shutdown.Timeout = 5 * time.Second
	o := Options{Namespace: "test", Host: host, Ports: spare, Environ: os.Environ(), URL: "http://127.0.0.1:1", Log: slog.New(slog.DiscardHandler)}
	if alter != nil {
		alter(&f, &o)
	}
	b := &bundle{t: t, fleet: New(o, []manifest.Function{f}), name: f.Name}
	b.watch = b.fleet.Watch()
	for _, line := range b.watch.First {
		b.take(line)
	}
	b.fleet.Start()
	t.Cleanup(b.fleet.Stop)
	return b
}

func (b *bundle) take(line []byte) {
	var e wire.LocalEvent
	if err := json.Unmarshal(line, &e); err != nil {
		b.t.Fatalf("event %q: %v", line, err)
	}
	if e.Type == wire.LocalEventWorkload {
		b.state = *e.Workload
		b.seen = append(b.seen, b.state)
	}
}

// await follows the watch until ok says so.
func (b *bundle) await(what string, ok func(wire.LocalWorkload) bool) {
	b.t.Helper()
	deadline := time.After(20 * time.Second)
	for !ok(b.state) {
		select {
		case line, open := <-b.watch.Next:
			if !open {
				b.t.Fatalf("waiting for %s: the watch was cut", what)
			}
			b.take(line)
		case <-deadline:
			b.t.Fatalf("waiting for %s: the state is %+v", what, b.state)
		}
	}
}

// names lists the replicas in a state.
func names(w wire.LocalWorkload, state string) []string {
	var out []string
	for _, r := range w.Replicas {
		if r.State == state {
			out = append(out, r.Name[strings.LastIndexByte(r.Name, '-')+1:])
		}
	}
	return out
}

func ready(indexes ...string) func(wire.LocalWorkload) bool {
	return func(w wire.LocalWorkload) bool {
		return slices.Equal(names(w, wire.LocalReady), indexes) && len(w.Replicas) == len(indexes)
	}
}

func (b *bundle) scale(n int, epoch uint64, victims ...string) {
	b.t.Helper()
	_, workloads := b.fleet.Status()
	scaled, err := b.fleet.Scale(wire.LocalScale{Function: b.name, Replicas: n, Epoch: epoch, IfRevision: workloads[0].Revision, Victims: victims})
	if err != nil || scaled.Wanted != n {
		b.t.Fatalf("scaling to %d: %+v, %v", n, scaled, err)
	}
}

func TestScalingStopsVictimsThenTheHighestAndFillsTheLowestFreePlaces(t *testing.T) {
	t.Parallel()
	b := setup(t, nil)
	b.scale(3, 1)
	b.await("three ready", ready("0", "1", "2"))
	b.scale(2, 1, "fn-"+b.name+"-0")
	b.await("the victim gone", ready("1", "2"))
	b.scale(3, 1)
	b.await("the free place filled", ready("0", "1", "2"))
	b.scale(1, 1)
	b.await("the highest gone", ready("0"))
	b.scale(0, 1)
	b.await("all gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 && w.Wanted == 0 })
}

// A replica that started next to its stopping predecessor would read data that has not been saved yet.
func TestWakeWaitsForTheStoppingReplica(t *testing.T) {
	t.Parallel()
	b := setup(t, nil)
	b.scale(1, 1)
	b.await("ready", ready("0"))
	// A request that runs holds the process for as long as it takes.
	res, err := testkit.Client.Get(fmt.Sprintf("http://127.0.0.1:%d/slow?ms=1500&early=1", b.state.Replicas[0].Port))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b.scale(0, 1)
	b.await("stopping", func(w wire.LocalWorkload) bool { return w.Wanted == 0 && len(names(w, wire.LocalStopping)) == 1 })
	if _, err := b.fleet.Wake(wire.LocalWake{Function: b.name}); err != nil {
		t.Fatal(err)
	}
	b.await("the successors", ready("0", "1"))
	for _, w := range b.seen {
		if len(names(w, wire.LocalStopping)) > 0 && len(w.Replicas) > 1 {
			t.Fatalf("a replica started while its predecessor was stopping: %+v", w.Replicas)
		}
	}
	if body, err := io.ReadAll(res.Body); err != nil || !strings.Contains(string(body), "waited") {
		t.Errorf("the request in the stopped replica ended with %q, %v", body, err)
	}
}

func TestAWakeRaisesZeroOnly(t *testing.T) {
	t.Parallel()
	b := setup(t, nil)
	first, err := b.fleet.Wake(wire.LocalWake{Function: b.name, IfRevision: b.state.Revision})
	if err != nil || first.Wanted != 2 {
		t.Fatalf("waking: %+v, %v", first, err)
	}
	// Another that heard the same wake, with the revision it saw before: what it wants is so already.
	again, err := b.fleet.Wake(wire.LocalWake{Function: b.name, IfRevision: b.state.Revision})
	if err != nil || again != first {
		t.Errorf("waking again: %+v, %v; want %+v", again, err, first)
	}
	b.await("ready", ready("0", "1"))
	b.scale(0, 1)
	if _, err := b.fleet.Wake(wire.LocalWake{Function: b.name, IfRevision: first.Revision}); !errors.Is(err, localapi.ErrConflict) {
		t.Errorf("waking under an old revision: %v, want a conflict", err)
	}
	if _, err := b.fleet.Wake(wire.LocalWake{Function: "nobody"}); !errors.Is(err, localapi.ErrUnknown) {
		t.Errorf("waking nobody: %v", err)
	}
}

func TestAnOldEpochAndAnOldRevisionChangeNothing(t *testing.T) {
	t.Parallel()
	b := setup(t, nil)
	b.scale(1, 7)
	_, workloads := b.fleet.Status()
	now := workloads[0]
	for _, c := range []struct {
		name  string
		scale wire.LocalScale
		want  error
	}{
		{"epoch below", wire.LocalScale{Function: b.name, Replicas: 0, Epoch: 6, IfRevision: now.Revision}, localapi.ErrEpoch},
		{"revision before", wire.LocalScale{Function: b.name, Replicas: 0, Epoch: 7, IfRevision: now.Revision - 1}, localapi.ErrConflict},
		{"revision missing", wire.LocalScale{Function: b.name, Replicas: 0, Epoch: 7}, localapi.ErrConflict},
		{"negative", wire.LocalScale{Function: b.name, Replicas: -1, Epoch: 7, IfRevision: now.Revision}, localapi.ErrInvalid},
		{"unknown", wire.LocalScale{Function: "nobody", Replicas: 1, Epoch: 7}, localapi.ErrUnknown},
		{"epoch above, revision before", wire.LocalScale{Function: b.name, Replicas: 0, Epoch: 9, IfRevision: 1}, localapi.ErrConflict},
		{"epoch below the refused one", wire.LocalScale{Function: b.name, Replicas: 0, Epoch: 8, IfRevision: now.Revision}, localapi.ErrEpoch},
	} {
		scaled, err := b.fleet.Scale(c.scale)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		if !errors.Is(c.want, localapi.ErrUnknown) && (scaled.Wanted != 1 || scaled.Revision != now.Revision) {
			t.Errorf("%s: the state %+v is not told", c.name, scaled)
		}
	}
}

func TestNoAddressIsToldBeforeTheReplicaListens(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasAtStart = 1
		f.Environment = map[string]string{"START_DELAY_MS": "300"}
	})
	if _, err := b.fleet.Wake(wire.LocalWake{Function: b.name}); err != nil {
		t.Fatal(err)
	}
	b.await("ready", ready("0"))
	for _, state := range b.seen {
		for _, r := range state.Replicas {
			if r.State != wire.LocalStarting {
				continue
			}
			if r.PID == 0 || r.Instance == "" || (r.Host == "") != (r.Port == 0) {
				t.Errorf("a starting replica is told as %+v", r)
			}
		}
	}
	if first := b.seen[2].Replicas[0]; first.Port != 0 {
		t.Errorf("the first word of a replica has an address already: %+v", first)
	}
	if r := b.state.Replicas[0]; r.Port == 0 || r.Host != "127.0.0.1" || r.Health == nil || r.Health.Path != "/health" || !r.WasReady {
		t.Errorf("it is ready as %+v", r)
	}
}

// TestEdgesAskWhereTheFirstAnswerIsNotGood: they ask more often than this program does.
func TestEdgesAskWhereTheFirstAnswerIsNotGood(t *testing.T) {
	t.Parallel()
	for name, path := range map[string]string{"it is not well": "/status/503", "it takes its time": "/slow?ms=300"} {
		b := setup(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin, f.Health.Path = 1, path })
		b.await(name+": an address", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 1 && w.Replicas[0].Port != 0 })
		if r := b.state.Replicas[0]; r.State != wire.LocalStarting || r.Health == nil || r.Health.Path != path {
			t.Errorf("%s: told as %+v", name, r)
		}
	}
}

func TestACrashedReplicaComesBackAsAnotherInstance(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin = 1 })
	b.await("ready at its minimum", ready("0"))
	before := b.state.Replicas[0]
	if err := syscall.Kill(before.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	b.await("back-off", func(w wire.LocalWorkload) bool { return len(names(w, wire.LocalBackoff)) == 1 })
	if r := b.state.Replicas[0]; r.Port != 0 || r.PID != 0 || !strings.Contains(r.Detail, "killed") || r.WasReady {
		t.Errorf("a dead replica is told as %+v", r)
	}
	b.await("ready again", ready("0"))
	if after := b.state.Replicas[0]; after.Instance == before.Instance || after.PID == before.PID {
		t.Errorf("the successor %+v looks like %+v", after, before)
	}
}

func TestWithoutRestartTheDeadStayDeadUntilScaled(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, o *Options) { f.Spec.ReplicasMin, o.NoRestart = 1, true })
	b.await("ready", ready("0"))
	if err := syscall.Kill(b.state.Replicas[0].PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	b.await("dead", func(w wire.LocalWorkload) bool { return len(names(w, wire.LocalBackoff)) == 1 })
	if detail := b.state.Replicas[0].Detail; !strings.Contains(detail, "--no-restart") {
		t.Errorf("the reason is %q", detail)
	}
	b.scale(0, 1)
	b.await("gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
}

func TestTheLastLineOfAProgramIsItsReasonToEnd(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin, f.Command = 1, []string{"sh", "-c", "echo starting; echo no such book >&2; exit 3"}
	})
	b.await("a crash", func(w wire.LocalWorkload) bool { return len(names(w, wire.LocalBackoff)) == 1 })
	if detail := b.state.Replicas[0].Detail; !strings.HasPrefix(detail, `exit status 3 after "no such book"; crash `) {
		t.Errorf("the reason is %q", detail)
	}
}

func TestPythonPrintsAtOnceUnlessItIsToldOtherwise(t *testing.T) {
	for _, c := range []struct {
		shell   []string
		written map[string]string
		want    string
	}{
		{nil, nil, "PYTHONUNBUFFERED=1"},
		{[]string{"PYTHONUNBUFFERED="}, nil, "PYTHONUNBUFFERED="},
		{[]string{"PYTHONUNBUFFERED=1"}, map[string]string{"PYTHONUNBUFFERED": "0"}, "PYTHONUNBUFFERED=0"},
	} {
		if got := environment(c.shell, c.written); !slices.Equal(got, []string{c.want}) {
			t.Errorf("shell %q, manifest %v: %q, want %s", c.shell, c.written, got, c.want)
		}
	}
}

func TestAProgramThatCannotStartIsToldAndTriedAgain(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin, f.Command = 1, []string{"./nothing-here"} })
	b.await("the second crash", func(w wire.LocalWorkload) bool {
		return len(w.Replicas) == 1 && strings.Contains(w.Replicas[0].Detail, "crash 2")
	})
	if !strings.Contains(b.state.Replicas[0].Detail, "nothing-here is not there") {
		t.Errorf("the reason is %q", b.state.Replicas[0].Detail)
	}
}

func TestAReplicaThatNeverGetsReadyIsReplaced(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin, f.Command, f.Health.StartupTimeout = 1, []string{"sleep", "1000"}, 300*time.Millisecond
	})
	b.await("given up", func(w wire.LocalWorkload) bool {
		return len(w.Replicas) == 1 && strings.Contains(w.Replicas[0].Detail, "not ready for 300ms")
	})
	if detail := b.state.Replicas[0].Detail; !strings.Contains(detail, "start timed out") || !strings.Contains(detail, "startupTimeoutSeconds") {
		t.Errorf("the reason does not name the timeout and its setting: %q", detail)
	}
}

func TestGrandchildrenDieWithTheirReplica(t *testing.T) {
	t.Parallel()
	mark := fmt.Sprint(time.Now().UnixNano())
	// One in the replica's group and one that left it (setsid).
	script := "sleep 7" + mark[8:] + " & setsid sleep 8" + mark[8:] + " & exec " + demo
	b := setup(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin, f.Command = 1, []string{"sh", "-c", script}
	})
	b.await("ready", ready("0"))
	if n := running(mark[8:]); n != 2 {
		t.Fatalf("%d grandchildren run, want 2", n)
	}
	b.scale(0, 1)
	b.await("gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
	for deadline := time.Now().Add(5 * time.Second); running(mark[8:]) > 0; {
		if time.Now().After(deadline) {
			t.Fatalf("%d grandchildren outlive their replica", running(mark[8:]))
		}
		time.Sleep(time.Millisecond)
	}
}

// running counts sleeps whose argument ends with mark. (No ps here: the host reaps every child.)
func running(mark string) int {
	found := 0
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range lines {
		content, _ := os.ReadFile(path)
		words := strings.Split(strings.TrimRight(string(content), "\x00"), "\x00")
		if words[0] == "sleep" && strings.HasSuffix(words[len(words)-1], mark) {
			found++
		}
	}
	return found
}

func TestTheShutdownHookIsPostedBeforeTheSignal(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin, f.Shutdown.Path = 1, "/shutdown"
	})
	b.await("ready", ready("0"))
	name := b.state.Replicas[0].Name
	b.scale(0, 1)
	b.await("gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
	var log []byte
	testkit.Eventually(t, 10*time.Second, "its last line is copied into its log", func() (copied bool) {
		log, _ = os.ReadFile(filepath.Join(folder, "logs", name+".log"))
		return strings.Contains(string(log), "told to end")
	})
	if hook := strings.Index(string(log), "asked by the shutdown hook"); hook < 0 || hook > strings.Index(string(log), "told to end") {
		t.Errorf("want the hook, then the signal; the log is\n%s", log)
	}
}

func TestADebugURLGivesOneReplicaThatIsNeverScaled(t *testing.T) {
	t.Parallel()
	b := setup(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin = 1 })
	b.await("something to point at", ready("0"))
	url := fmt.Sprintf("http://127.0.0.1:%d", b.state.Replicas[0].Port)
	d := setup(t, func(f *manifest.Function, _ *Options) { f.Name, f.DebugURL, f.Command = f.Name+"d", url, nil })
	d.await("the virtual replica ready", func(w wire.LocalWorkload) bool {
		return w.Fixed && w.Wanted == 1 && len(w.Replicas) == 1 && w.Replicas[0].State == wire.LocalReady && w.Replicas[0].Name == d.name+"-debug"
	})
	if _, err := d.fleet.Scale(wire.LocalScale{Function: d.name, Replicas: 0, Epoch: 1, IfRevision: d.state.Revision}); !errors.Is(err, localapi.ErrInvalid) {
		t.Errorf("scaling it: %v", err)
	}
	b.scale(0, 1)
	d.await("its end seen", func(w wire.LocalWorkload) bool { return w.Replicas[0].State == wire.LocalNotReady })
}

func TestRevisionsOnlyGrowAndAnUnchangedCountKeepsIts(t *testing.T) {
	t.Parallel()
	b := setup(t, nil)
	b.scale(1, 1)
	b.await("ready", ready("0"))
	before := b.state.Revision
	b.scale(1, 1)
	if _, workloads := b.fleet.Status(); workloads[0].Revision != before {
		t.Errorf("asking for what is so already moved the revision from %d to %d", before, workloads[0].Revision)
	}
	last := uint64(0)
	for _, w := range b.seen {
		if w.Revision < last {
			t.Errorf("the revision went from %d to %d", last, w.Revision)
		}
		last = w.Revision
	}
}

// TestOthersListenForAFunctionOnlyIfNobodyElseDoes: a container engine listens on the port that a function was given. What belongs to another function
// is not called in its place.
func TestOthersListenForAFunctionOnlyIfNobodyElseDoes(t *testing.T) {
	t.Parallel()
	waiting := func() (*bundle, string) { // a function that does not listen, and the port that it was given
		file := filepath.Join(t.TempDir(), "port")
		b := setup(t, func(f *manifest.Function, _ *Options) {
			f.Spec.ReplicasMin, f.Command = 1, []string{"sh", "-c", "echo $PORT >" + file + ".new; mv " + file + ".new " + file + "; exec sleep 1000"}
			f.Health = function.Health{Period: 100 * time.Millisecond, Timeout: time.Second, StartupTimeout: time.Minute}
		})
		var port []byte
		testkit.Eventually(t, 10*time.Second, "it begins", func() bool {
			port, _ = os.ReadFile(file)
			return len(port) > 0
		})
		return b, strings.TrimSpace(string(port))
	}
	lent, port := waiting()
	engine, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	robbed, port := waiting()
	thief := setup(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin, f.Command = 1, []string{"sh", "-c", "PORT=" + port + " exec " + demo}
	})
	thief.await("called where it listens", ready("0"))
	if at := thief.state.Replicas[0]; fmt.Sprint(at.Port) != port || at.PortReason == "" {
		t.Errorf("it is called at %+v, and listens on %s", at, port)
	}
	lent.await("ready, for somebody listens for it", ready("0"))
	robbed.await("the reason", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 1 && w.Replicas[0].Detail != "" })
	if r := robbed.state.Replicas[0]; r.Port != 0 || r.State != wire.LocalStarting {
		t.Errorf("another function is called in its place: %+v", r)
	}
}
