package agentclient_test

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/agentclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// binDir is where TestMain has put the demo function and the local supervisor, which runs functions as local processes.
var binDir string

func TestMain(m *testing.M) { os.Exit(testMain(m)) }

func testMain(m *testing.M) int {
	flag.Parse()
	if testing.Short() { // skips the tests that need the programs
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "process-driver")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	binDir = dir
	for binary, source := range map[string]string{"local": "local", "demo-function": "demo-function"} {
		if err := installProgram(binary, "../../../../deploy/"+source); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	// These tests need no queue, edge or scaler, so a script that sleeps stands in for each.
	for _, program := range []string{"queue", "edge", "scaler"} {
		if err := os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\nexec sleep 600\n"), 0o700); err != nil {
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

const manifestTemplate = `schemaVersion: 1
name: driver
cluster: {nodes: 1, edges: 1, scalers: 1, entrypointPort: %d}
functions:
  single:
    command: [%[2]s/demo-function]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "0", SlimFaas/ReplicasAtStart: "1"}
  pair:
    command: [%[2]s/demo-function]
    health: {path: /hello/you}
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "0", SlimFaas/ReplicasAtStart: "2"}
  gated:
    command: [%[2]s/demo-function]
    health: {command: [test, -e, "%[3]s/gate"]}
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "0", SlimFaas/ReplicasAtStart: "2"}
  writer:
    command: [sh, -c, "trap 'sleep 0.5' TERM; %[2]s/demo-function & wait"]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "0", SlimFaas/ReplicasAtStart: "1"}
  exits: {command: [%[2]s/demo-function, fail, broken], annotations: {SlimFaas/Function: "true"}}
  missing-command: {command: [%[2]s/missing], annotations: {SlimFaas/Function: "true"}}
  wrong-port: {command: [%[2]s/demo-function], annotations: {SlimFaas/Function: "true", SlimFaas/Port: "9"}}
  unhealthy:
    command: [%[2]s/demo-function]
    health: {path: /crash-reports/health}
    annotations: {SlimFaas/Function: "true"}
jobs:
  echoes: {command: [%[2]s/demo-function, echo], annotations: {SlimFaas/Job: "true"}}
  fails: {command: [%[2]s/demo-function, fail, no such book], annotations: {SlimFaas/Job: "true"}}
  endless: {command: [%[2]s/demo-function, sleep, 10m], annotations: {SlimFaas/Job: "true"}}
`

// startSupervisor runs the local supervisor with manifest until the test ends, and returns its state directory.
func startSupervisor(t *testing.T) string {
	t.Helper()
	port := netip.MustParseAddrPort(testkit.FreeAddresses(t, 1)[0]).Port()
	stateDir := t.TempDir()
	file := filepath.Join(t.TempDir(), "manifest.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, manifestTemplate, port, binDir, stateDir), 0o600); err != nil {
		t.Fatal(err)
	}
	supervisor := exec.Command(filepath.Join(binDir, "local"), "-f", file, "--state", stateDir, "--no-restart")
	var output strings.Builder
	supervisor.Stdout = &output
	supervisor.Stderr = &output
	if err := supervisor.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() { defer close(exited); _ = supervisor.Wait() }()
	t.Cleanup(func() {
		_ = supervisor.Process.Signal(syscall.SIGTERM)
		<-exited
		if t.Failed() {
			t.Log(output.String())
		}
	})
	testkit.Eventually(t, 30*time.Second, "bin/local listens on its socket", func() bool {
		select {
		case <-exited:
			t.Fatalf("bin/local exited: %s", output.String())
		default:
		}
		conn, err := net.Dial("unix", filepath.Join(stateDir, wire.LocalSocket))
		if err != nil {
			return false
		}
		conn.Close()
		return true
	})
	return stateDir
}

func newDriver(t *testing.T, socket, token string) *agentclient.Driver {
	t.Helper()
	d := agentclient.New(agentclient.Options{Socket: socket, Token: token})
	t.Cleanup(d.Close)
	return d
}

func readToken(t *testing.T, stateDir string) string {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(stateDir, "secrets", "token-local"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(token))
}

func TestConformanceOfCauses(t *testing.T) {
	testkit.SkipIfShort(t)
	stateDir := startSupervisor(t)
	driver := newDriver(t, filepath.Join(stateDir, wire.LocalSocket), readToken(t, stateDir))
	orchestratortest.RunCauseSuite(t, driver, "missing-image", "out-of-memory") // processes have no memory limit
}

func TestConformance(t *testing.T) {
	testkit.SkipIfShort(t)
	orchestratortest.Run(t, func(t *testing.T) orchestratortest.Fixture {
		stateDir := startSupervisor(t)
		relay := orchestratortest.NewRelay(t, "unix", filepath.Join(stateDir, wire.LocalSocket))
		return orchestratortest.Fixture{
			Orchestrator:        newDriver(t, relay.Address, readToken(t, stateDir)),
			OneReplicaFunction:  "single",
			TwoReplicaFunction:  "pair",
			LiveComponentName:   "edge-0",
			InterruptWatch:      func() { relay.Cut(0) },
			GatedFunction:       "gated",
			SharedFilesFunction: "writer",
			OpenReadinessGate: func(t *testing.T) {
				if err := os.WriteFile(filepath.Join(stateDir, "gate"), nil, 0o600); err != nil {
					t.Fatal(err)
				}
			},
		}
	})
}

func TestConformanceOfJobs(t *testing.T) {
	testkit.SkipIfShort(t)
	stateDir := startSupervisor(t)
	orchestratortest.RunJobSuite(t, orchestratortest.JobFixture{
		Runner:         newDriver(t, filepath.Join(stateDir, wire.LocalSocket), readToken(t, stateDir)),
		EchoJob:        "echoes",
		FailingJob:     "fails",
		LongRunningJob: "endless",
	})
}

func TestWrongTokenIsRefused(t *testing.T) {
	testkit.SkipIfShort(t)
	stateDir := startSupervisor(t)
	d := newDriver(t, filepath.Join(stateDir, wire.LocalSocket), "wrong")
	if _, err := d.Wake(t.Context(), "single", "", 1); !errors.Is(err, orchestrator.ErrRefused) {
		t.Errorf("got %v, want ErrRefused", err)
	}
}

func TestMissingSocketIsUnreachable(t *testing.T) {
	t.Parallel()
	d := newDriver(t, filepath.Join(t.TempDir(), "no.sock"), "")
	if _, err := d.Wake(t.Context(), "single", "", 1); !errors.Is(err, orchestrator.ErrUnreachable) {
		t.Errorf("got %v, want ErrUnreachable", err)
	}
}

// After a truncated response it is unknown whether the request was applied, which is what ErrUnreachable
// means.
func TestTruncatedResponseIsUnreachable(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "cut.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte(`{"wanted":`))
			panic(http.ErrAbortHandler)
		}),
		ReadHeaderTimeout: testkit.Deadline,
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(listener) })
	t.Cleanup(func() { _ = server.Close(); wg.Wait() })
	_, err = newDriver(t, socket, "").Scale(t.Context(), orchestrator.ScaleRequest{Function: "f", Replicas: 1})
	if !errors.Is(err, orchestrator.ErrUnreachable) {
		t.Errorf("got %v, want ErrUnreachable", err)
	}
}

func TestUsageCoversReadyReplicasAndOwnPrograms(t *testing.T) {
	testkit.SkipIfShort(t)
	if runtime.GOOS != "linux" {
		t.Skip("measures processes as Linux does")
	}
	t.Setenv("HOLD_MB", "100")
	stateDir := startSupervisor(t)
	d := newDriver(t, filepath.Join(stateDir, wire.LocalSocket), readToken(t, stateDir))
	_, err := d.Wake(t.Context(), "pair", "", 2)
	var usage orchestrator.Usage
	testkit.Eventually(t, time.Minute, "the function was measured twice", func() bool {
		if err != nil {
			t.Fatal(err)
		}
		usage, err = d.Usage(t.Context())
		return len(usage.PerReplica) > 0 && usage.PerReplica["pair"].Cores >= 0 && usage.SlimFaasTotal.MemoryBytes > 0
	})
	perReplica := usage.PerReplica["pair"].MemoryBytes
	if len(usage.PerReplica) != 1 || perReplica < 100e6 || perReplica > 120e6 || usage.SlimFaasTotal.MemoryBytes > 100e6 {
		t.Errorf("each replica of pair holds 100 MB: %+v", usage)
	}
}
