package replicas

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// All tests share one process manager, because it reaps every child of this program.
var (
	processManager *process.Manager
	testDir        string
	stubExecutable string
	testPorts      *ports.Allocator
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == stubName {
		runStubFunction()
		syscall.Exit(0) // os.Exit waits for a second under the race detector
	}
	os.Exit(testMain(m))
}

func testMain(m *testing.M) int {
	var err error
	testDir, err = os.MkdirTemp("", "fleet")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(testDir)
	self, err := os.Executable()
	if err != nil {
		panic(err)
	}
	stubExecutable = filepath.Join(testDir, stubName)
	if err := os.Symlink(self, stubExecutable); err != nil {
		panic(err)
	}
	for _, name := range []string{"pids", "logs"} {
		if err := os.Mkdir(filepath.Join(testDir, name), 0o700); err != nil {
			panic(err)
		}
	}
	processManager, err = process.NewManager(process.Options{
		StateDir: testDir,
		PidDir:   filepath.Join(testDir, "pids"),
		LogDir:   filepath.Join(testDir, "logs"),
		Log:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		panic(err)
	}
	testPorts = ports.NewAllocator(19000, 19399)
	code := m.Run()
	if err := processManager.Close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	return code
}

// fleetFixture is a Fleet with one function, and a watch that records the function's states.
type fleetFixture struct {
	t            *testing.T
	fleet        *Fleet
	watcher      *agentapi.Watcher
	functionName string
	state        wire.LocalWorkload
	stateHistory []wire.LocalWorkload
}

// newFixture starts a fleet with one function that runs the stub function. By default the function has no
// replicas, and waking it starts two (ReplicasAtStart). configure may be nil.
func newFixture(t *testing.T, configure func(*manifest.Function, *Options)) *fleetFixture {
	t.Helper()
	f := manifest.Function{
		Name:    strings.ToLower(fmt.Sprintf("f%x", time.Now().UnixNano())),
		Command: []string{stubExecutable},
		Dir:     testDir,
		Health:  function.Health{Path: "/health", Period: time.Second, Timeout: time.Hour, StartupTimeout: time.Hour},
		Spec:    function.Specification{ReplicasAtStart: 2, ProbeEarly: true},
	}
	f.Shutdown.Timeout = testkit.Deadline
	o := Options{
		Namespace:      "test",
		ProcessManager: processManager,
		Ports:          testPorts,
		Environ:        os.Environ(),
		URL:            "http://127.0.0.1:1",
		Log:            slog.New(slog.DiscardHandler),
	}
	if configure != nil {
		configure(&f, &o)
	}
	fixture := &fleetFixture{t: t, fleet: New(o, []manifest.Function{f}), functionName: f.Name}
	fixture.watcher = fixture.fleet.Watch()
	for _, line := range fixture.watcher.First {
		fixture.applyEvent(line)
	}
	fixture.fleet.Start()
	t.Cleanup(fixture.fleet.Stop)
	return fixture
}

func (f *fleetFixture) applyEvent(line []byte) {
	var e wire.LocalEvent
	if err := json.Unmarshal(line, &e); err != nil {
		f.t.Fatalf("event %q: %v", line, err)
	}
	if e.Type == wire.LocalEventWorkload {
		f.state = *e.Workload
		f.stateHistory = append(f.stateHistory, f.state)
	}
}

// waitFor applies events until the state satisfies condition.
func (f *fleetFixture) waitFor(description string, condition func(wire.LocalWorkload) bool) {
	f.t.Helper()
	deadline := time.After(testkit.Deadline)
	for !condition(f.state) {
		select {
		case line, open := <-f.watcher.Next:
			if !open {
				f.t.Fatalf("waiting for %s: the watch was cut", description)
			}
			f.applyEvent(line)
		case <-deadline:
			f.t.Fatalf("waiting for %s: the state is %+v", description, f.state)
		}
	}
}

// indexesInState returns the index of each replica that is in the given state.
func indexesInState(w wire.LocalWorkload, state string) []string {
	var out []string
	for _, r := range w.Replicas {
		if r.State == state {
			out = append(out, r.Name[strings.LastIndexByte(r.Name, '-')+1:])
		}
	}
	return out
}

// exactlyReady returns a condition that holds if the workload has just these replicas, and all are ready.
func exactlyReady(indexes ...string) func(wire.LocalWorkload) bool {
	return func(w wire.LocalWorkload) bool {
		return slices.Equal(indexesInState(w, wire.LocalReady), indexes) && len(w.Replicas) == len(indexes)
	}
}

// scale requests n replicas, as a scaler would. epoch is the scaler's leadership term: the fleet rejects one that is
// lower than the highest it has seen. When scaling down, replicasToStop go first.
func (f *fleetFixture) scale(n int, epoch uint64, replicasToStop ...string) {
	f.t.Helper()
	_, workloads := f.fleet.Status()
	scaled, err := f.fleet.Scale(wire.LocalScale{
		Function:   f.functionName,
		Replicas:   n,
		Epoch:      epoch,
		IfRevision: workloads[0].Revision,
		Victims:    replicasToStop,
	})
	if err != nil || scaled.DesiredReplicas != n {
		f.t.Fatalf("scaling to %d: %+v, %v", n, scaled, err)
	}
}

func TestScaleStopsNamedReplicasThenHighestAndReusesLowestIndex(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, nil)
	fixture.scale(3, 1)
	fixture.waitFor("three ready", exactlyReady("0", "1", "2"))
	fixture.scale(2, 1, "fn-"+fixture.functionName+"-0")
	fixture.waitFor("the victim gone", exactlyReady("1", "2"))
	fixture.scale(3, 1)
	fixture.waitFor("the free index reused", exactlyReady("0", "1", "2"))
	fixture.scale(1, 1)
	fixture.waitFor("the highest gone", exactlyReady("0"))
	fixture.scale(0, 1)
	fixture.waitFor("all gone", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 && w.DesiredReplicas == 0 })
}

// A replica that started next to its stopping predecessor would read data that has not been saved yet.
func TestWakeWaitsForTheStoppingReplica(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, nil)
	fixture.scale(1, 1)
	fixture.waitFor("ready", exactlyReady("0"))
	// An open request keeps the stopping process alive.
	finishCall := holdCall(t, fixture.state.Replicas[0].Port)
	fixture.scale(0, 1)
	fixture.waitFor("stopping", func(w wire.LocalWorkload) bool {
		return w.DesiredReplicas == 0 && len(indexesInState(w, wire.LocalStopping)) == 1
	})
	if _, err := fixture.fleet.Wake(wire.LocalWake{Function: fixture.functionName}); err != nil {
		t.Fatal(err)
	}
	testkit.Consistently(t, 200*time.Millisecond, "only the stopping replica exists", func() bool {
		_, workloads := fixture.fleet.Status()
		return len(workloads[0].Replicas) == 1
	})
	finishCall()
	fixture.waitFor("the successors", exactlyReady("0", "1"))
	for _, w := range fixture.stateHistory {
		if len(indexesInState(w, wire.LocalStopping)) > 0 && len(w.Replicas) > 1 {
			t.Fatalf("a replica started while its predecessor was stopping: %+v", w.Replicas)
		}
	}
}

func TestWakeScalesOnlyFromZero(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, nil)
	first, err := fixture.fleet.Wake(wire.LocalWake{Function: fixture.functionName, IfRevision: fixture.state.Revision})
	if err != nil || first.DesiredReplicas != 2 {
		t.Fatalf("waking: %+v, %v", first, err)
	}
	// A second scaler wakes the function too, with an outdated revision. The function is already awake, so
	// the request succeeds.
	again, err := fixture.fleet.Wake(wire.LocalWake{Function: fixture.functionName, IfRevision: fixture.state.Revision})
	if err != nil || again != first {
		t.Errorf("waking again: %+v, %v; want %+v", again, err, first)
	}
	fixture.waitFor("ready", exactlyReady("0", "1"))
	fixture.scale(0, 1)
	if _, err := fixture.fleet.Wake(wire.LocalWake{
		Function:   fixture.functionName,
		IfRevision: first.Revision,
	}); !errors.Is(err,
		agentapi.ErrConflict) {
		t.Errorf("waking under an old revision: %v, want a conflict", err)
	}
	if _, err := fixture.fleet.Wake(wire.LocalWake{Function: "nobody"}); !errors.Is(err, agentapi.ErrUnknownFunction) {
		t.Errorf("waking nobody: %v", err)
	}
}

func TestScaleRejectsStaleEpochAndRevision(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, nil)
	fixture.scale(1, 7)
	_, workloads := fixture.fleet.Status()
	current := workloads[0]
	for _, c := range []struct {
		name  string
		scale wire.LocalScale
		want  error
	}{
		{"stale epoch", wire.LocalScale{
			Function:   fixture.functionName,
			Replicas:   0,
			Epoch:      6,
			IfRevision: current.Revision,
		}, agentapi.ErrStaleEpoch},
		{"stale revision", wire.LocalScale{
			Function:   fixture.functionName,
			Replicas:   0,
			Epoch:      7,
			IfRevision: current.Revision - 1,
		}, agentapi.ErrConflict},
		{"revision missing", wire.LocalScale{Function: fixture.functionName, Replicas: 0, Epoch: 7}, agentapi.ErrConflict},
		{"negative replica count", wire.LocalScale{
			Function:   fixture.functionName,
			Replicas:   -1,
			Epoch:      7,
			IfRevision: current.Revision,
		}, agentapi.ErrInvalid},
		{"unknown function", wire.LocalScale{Function: "nobody", Replicas: 1, Epoch: 7}, agentapi.ErrUnknownFunction},
		{"newer epoch, stale revision", wire.LocalScale{
			Function:   fixture.functionName,
			Replicas:   0,
			Epoch:      9,
			IfRevision: 1,
		}, agentapi.ErrConflict},
		{"epoch older than that of the rejected request", wire.LocalScale{
			Function:   fixture.functionName,
			Replicas:   0,
			Epoch:      8,
			IfRevision: current.Revision,
		}, agentapi.ErrStaleEpoch},
	} {
		scaled, err := fixture.fleet.Scale(c.scale)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		if !errors.Is(c.want, agentapi.ErrUnknownFunction) &&
			(scaled.DesiredReplicas != 1 || scaled.Revision != current.Revision) {
			t.Errorf("%s: returned %+v, want the current state", c.name, scaled)
		}
	}
}

// A function with a debugUrl is run by the user, typically in a debugger. The fleet starts no process for it,
// reports that URL as its only replica, and marks it as ExternallyManaged.
func TestADebugURLGivesOneReplicaThatIsNeverScaled(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, func(f *manifest.Function, _ *Options) { f.Spec.ReplicasMin = 1 })
	fixture.waitFor("the target of the debugUrl to be ready", exactlyReady("0"))
	url := fmt.Sprintf("http://127.0.0.1:%d", fixture.state.Replicas[0].Port)
	debugFixture := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Name = f.Name + "d"
		f.DebugURL = url
		f.Command = nil
		f.Health.Period = 50 * time.Millisecond
	})
	debugFixture.waitFor("the virtual replica ready", func(w wire.LocalWorkload) bool {
		return w.ExternallyManaged && w.DesiredReplicas == 1 && len(w.Replicas) == 1 &&
			w.Replicas[0].State == wire.LocalReady &&
			w.Replicas[0].Name == debugFixture.functionName+"-debug"
	})
	if _, err := debugFixture.fleet.Scale(wire.LocalScale{
		Function:   debugFixture.functionName,
		Replicas:   0,
		Epoch:      1,
		IfRevision: debugFixture.state.Revision,
	}); !errors.Is(err, agentapi.ErrInvalid) {
		t.Errorf("scaling it: %v", err)
	}
	fixture.scale(0, 1)
	debugFixture.waitFor("unready after its target has stopped", func(w wire.LocalWorkload) bool {
		return w.Replicas[0].State == wire.LocalNotReady
	})
}

func TestRevisionIsMonotonicAndUnchangedByNoOpScale(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t, nil)
	fixture.scale(1, 1)
	fixture.waitFor("ready", exactlyReady("0"))
	before := fixture.state.Revision
	fixture.scale(1, 1)
	if _, workloads := fixture.fleet.Status(); workloads[0].Revision != before {
		t.Errorf("a no-op scale changed the revision from %d to %d", before, workloads[0].Revision)
	}
	last := uint64(0)
	for _, w := range fixture.stateHistory {
		if w.Revision < last {
			t.Errorf("the revision went from %d to %d", last, w.Revision)
		}
		last = w.Revision
	}
}

// A container engine may listen on a function's assigned port on its behalf. The socket of another function
// must not be mistaken for such a port forwarder.
func TestPortForwarderIsAcceptedUnlessItIsAnotherFunction(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	startNonListening := func() (*fleetFixture, string) { // also returns the assigned port
		file := filepath.Join(t.TempDir(), "port")
		fixture := newFixture(t, func(f *manifest.Function, _ *Options) {
			f.Spec.ReplicasMin = 1
			f.Command = []string{"sh", "-c", "echo $PORT >" + file + ".new; mv " + file + ".new " + file + "; exec sleep 1000"}
			f.Health = function.Health{Period: 100 * time.Millisecond, Timeout: time.Hour, StartupTimeout: time.Hour}
		})
		var port []byte
		testkit.Eventually(t, 10*time.Second, "the process has started", func() bool {
			port, _ = os.ReadFile(file)
			return len(port) > 0
		})
		return fixture, strings.TrimSpace(string(port))
	}
	forwarded, port := startNonListening()
	engine, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	displaced, port := startNonListening()
	portTaker := newFixture(t, func(f *manifest.Function, _ *Options) {
		f.Spec.ReplicasMin = 1
		f.Command = []string{"sh", "-c", "PORT=" + port + " exec " + stubExecutable}
	})
	portTaker.waitFor("ready on the port that it took", exactlyReady("0"))
	if replica := portTaker.state.Replicas[0]; fmt.Sprint(replica.Port) != port || replica.PortReason == "" {
		t.Errorf("it is called at %+v, and listens on %s", replica, port)
	}
	forwarded.waitFor("ready through the proxy socket", exactlyReady("0"))
	for _, source := range forwarded.fleet.UsageSources(t.Context()) {
		if _, err := source.Read(t.Context()); source.Function != "" && !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("the client's usage is reported as the server's: %v", err)
		}
	}
	displaced.waitFor("the reason", func(w wire.LocalWorkload) bool {
		return len(w.Replicas) == 1 && w.Replicas[0].Detail != ""
	})
	if r := displaced.state.Replicas[0]; r.Port != 0 || r.State != wire.LocalStarting {
		t.Errorf("another function is called in its place: %+v", r)
	}
}
