package replicas

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// protocolEvidence decides from probe results whether a port speaks HTTP. A forwarder, such as a container
// engine, accepts connections on the application's behalf, so it proves nothing when it closes them.
func TestProtocolEvidence(t *testing.T) {
	t.Parallel()
	closed, timeout, busy := probe.ErrClosed, context.DeadlineExceeded, &probe.StatusError{Code: 503}
	for _, c := range []struct {
		name               string
		results            []error // one second apart
		isDirectConnection bool
		wantNotHTTP        bool
	}{
		{"non-HTTP response", []error{probe.ErrNotHTTP}, true, true},
		{"non-HTTP response through a forwarder", []error{closed, probe.ErrNotHTTP}, false, true},
		{"closes connections for one second", []error{closed, closed}, true, false},
		{"closes connections for two seconds", []error{closed, closed, closed}, true, true},
		{"a forwarder closes connections", []error{closed, closed, closed, closed}, false, false},
		{"slow server", []error{timeout, timeout, timeout, timeout}, true, false},
		{"a timeout interrupts the closed connections", []error{closed, closed, timeout, closed}, true, false},
		{"HTTP server that fails later", []error{busy, closed, closed, closed, probe.ErrNotHTTP}, true, false},
	} {
		var evidence protocolEvidence
		for i, err := range c.results {
			evidence.record(time.Unix(int64(i), 0), err, c.isDirectConnection)
		}
		if evidence.notHTTP != c.wantNotHTTP {
			t.Errorf("%s: notHTTP is %v", c.name, evidence.notHTTP)
		}
	}
}

func TestServerThatClosesConnectionsGetsFewProbes(t *testing.T) {
	t.Parallel()
	var evidence protocolEvidence
	startedAt := time.Unix(0, 0)
	now, probes := startedAt, 0
	for ; !evidence.notHTTP; now = now.Add(earlyStartupProbeInterval) {
		// cachedError is nil when the port may be probed again.
		if evidence.cachedError(now) == nil {
			probes++
			evidence.record(now, probe.ErrClosed, true)
		}
	}
	if elapsed := now.Sub(startedAt); probes > 10 || elapsed > nonHTTPDetectionTime+2*earlyStartupProbeInterval {
		t.Errorf("%d probes in %v", probes, elapsed)
	}
	if evidence.cachedError(now.Add(time.Hour)) == nil {
		t.Error("the port may be sent HTTP again")
	}
}

func TestDefaultHealthPathIsRequestedRarely(t *testing.T) {
	t.Parallel()
	startedAt := time.Unix(0, 0)
	h := &healthState{
		check:           defaultHealth(),
		usesDefaultPath: true,
		notReadySince:   startedAt,
		lastHTTPProbeAt: startedAt,
	}
	expectProbePath := func(when string, after time.Duration, path string) {
		t.Helper()
		if got := h.nextCheck(startedAt.Add(after)).Path; got != path {
			t.Errorf("%s: path %q, want %q", when, got, path)
		}
	}
	expectProbePath("starting", time.Second, "/health")
	h.recordResult(startedAt, nil)
	expectProbePath("ready", defaultPathProbeInterval-time.Second, "")
	expectProbePath("ready for a period", defaultPathProbeInterval, "/health")
	h.usesDefaultPath = false
	expectProbePath("configured path", time.Second, "/health")
	h.usesDefaultPath = true
	h.recordResult(startedAt, &probe.StatusError{Code: 503})
	expectProbePath("after a failure", time.Second, "/health")
}

// testServerScript is a Python program with the arguments LOG and PORT:BEHAVIOUR[:FILE]. It appends a line to
// LOG for each HTTP request. Port 0 is the one in $PORT. With FILE, the port is opened once that file exists.
// The other sockets are created in the order given but start listening in reverse, so that a scan in between
// never finds the first one alone.
//
// BEHAVIOUR is "http" (respond with 200), "greet" (send a banner, like an SMTP server), "close" (close the
// connection without a response), "silent" (keep it open without a response) or "slow" ("http" after 3 s).
const testServerScript = `
import os, socket, sys, threading, time
def serve(c, port, kind):
    with c:
        if kind == 'greet': c.sendall(b'220 ready\r\n')
        if c.recv(4096).startswith(b'GET'):
            with open(sys.argv[1], 'a') as f: print(port, file=f)
            if kind == 'http': c.sendall(b'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n')
            if kind == 'silent': c.recv(1)
def accept(s, port, kind):
    if kind == 'slow': time.sleep(3); kind = 'http'
    while True: threading.Thread(target=serve, args=(s.accept()[0], port, kind)).start()
def listen(s, port, kind):
    s.listen()
    threading.Thread(target=accept, args=(s, port, kind)).start()
immediate, gated = [], []
for arg in sys.argv[2:]:
    port, kind, *gate = arg.split(':')
    port = int(port) or int(os.environ['PORT'])
    s = socket.socket()
    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    s.bind(('127.0.0.1', port))
    (gated if gate else immediate).append((s, port, kind, *gate))
for entry in reversed(immediate): listen(*entry)
for *entry, gate in gated:
    while not os.path.exists(gate): time.sleep(0.02)
    listen(*entry)
`

// startWithoutHealthCheck starts one replica of a function whose manifest configures no health check.
func startWithoutHealthCheck(t *testing.T, command []string, configure func(*manifest.Function)) *fleetFixture {
	t.Helper()
	if _, err := exec.LookPath(command[0]); err != nil {
		t.Skipf("this test needs %s: %v", command[0], err)
	}
	fixture := newFixture(t, func(f *manifest.Function, o *Options) {
		f.Command = command
		f.Guessed = true
		o.DiscoveryCache = LoadDiscoveryCache(filepath.Join(t.TempDir(), "habits.json"), o.Log)
		if configure != nil {
			configure(f)
		}
	})
	// The arguments are the replica count and the scaler's epoch (its fencing token).
	fixture.scale(1, 1)
	return fixture
}

// startTestServer runs testServerScript and returns a function that counts its HTTP requests. Each listener
// has the form PORT:BEHAVIOUR[:FILE].
func startTestServer(
	t *testing.T, configure func(*manifest.Function), listeners ...string,
) (*fleetFixture, func() int) {
	t.Helper()
	log := filepath.Join(t.TempDir(), "requests")
	fixture := startWithoutHealthCheck(t,
		append([]string{"python3", "-c", testServerScript, log}, listeners...), configure)
	return fixture, func() int {
		content, _ := os.ReadFile(log)
		return bytes.Count(content, []byte("\n"))
	}
}

// sleepAndWake scales the function to zero and back, so that a new process starts.
func (f *fleetFixture) sleepAndWake() {
	f.t.Helper()
	f.scale(0, 1)
	f.waitFor("asleep", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
	f.scale(1, 1)
}

func (f *fleetFixture) waitForStatusDetail(text string) {
	f.t.Helper()
	f.waitFor(text, func(w wire.LocalWorkload) bool {
		return len(w.Replicas) == 1 && strings.Contains(w.Replicas[0].Detail, text)
	})
}

func reservePort(t *testing.T) int {
	t.Helper()
	port, err := testPorts.Allocate()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { testPorts.Release(port) })
	return port
}

func TestNonHTTPServersBecomeReadyAndGetNoMoreHTTP(t *testing.T) {
	t.Parallel()
	for kind, maxRequests := range map[string]int{"greet": 1, "close": 10} {
		for _, portSource := range []string{"PORT", "discovered", "annotation"} {
			t.Run(kind+"/"+portSource, func(t *testing.T) {
				if kind == "close" || portSource == "discovered" { // detection takes two seconds
					testkit.SkipIfShort(t)
				}
				t.Parallel()
				port := 0
				if portSource != "PORT" {
					port = reservePort(t)
				}
				fixture, countRequests := startTestServer(t, func(f *manifest.Function) {
					if portSource == "annotation" {
						f.Spec.Port = port
					}
				}, fmt.Sprintf("%d:%s", port, kind))
				// "0" is the index of the only replica.
				fixture.waitFor("ready", exactlyReady("0"))
				testkit.Eventually(t, 10*time.Second, "a request is logged", func() bool { return countRequests() > 0 })
				firstStartRequests := countRequests()
				fixture.sleepAndWake()
				fixture.waitFor("ready again", exactlyReady("0"))
				if firstStartRequests > maxRequests || countRequests() != firstStartRequests {
					t.Errorf("%d requests at the first start, %d after the second", firstStartRequests, countRequests())
				}
				for _, state := range fixture.stateHistory {
					for _, r := range state.Replicas {
						if r.ReadinessProbe != nil && r.ReadinessProbe.Path != "" {
							t.Fatalf("edges were given an HTTP check: %+v", r)
						}
					}
				}
			})
		}
	}
}

func TestRedisBecomesReady(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	port := reservePort(t)
	fixture := startWithoutHealthCheck(t, []string{
		"redis-server", "--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--save", "",
	}, nil)
	fixture.waitFor("ready", exactlyReady("0"))
	if got := fixture.state.Replicas[0].Port; got != port {
		t.Errorf("ready on port %d, want %d", got, port)
	}
}

func TestHTTPPortIsPreferredToOtherProtocol(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for _, kind := range []string{"http", "slow"} {
		other, web := reservePort(t), reservePort(t)
		// The first probe of the slow port times out.
		fixture, _ := startTestServer(t, func(f *manifest.Function) { f.Health.Timeout = 2 * time.Second },
			fmt.Sprintf("%d:greet", other), fmt.Sprintf("%d:%s", web, kind))
		fixture.waitFor("ready", exactlyReady("0"))
		if got := fixture.state.Replicas[0].Port; got != web {
			t.Errorf("%s: ready on port %d, want %d", kind, got, web)
		}
	}
}

// A JVM opens its debugger's port long before the HTTP port. That may mislead the first start only.
func TestAuxiliaryPortIsNotRemembered(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	debuggerPort, gateFile := reservePort(t), filepath.Join(t.TempDir(), "gate")
	fixture, _ := startTestServer(t, nil, fmt.Sprintf("%d:greet", debuggerPort), "0:http:"+gateFile)
	onMainPort := func(w wire.LocalWorkload) bool { return exactlyReady("0")(w) && w.Replicas[0].Port != debuggerPort }
	openMainPort := func() {
		openGate(t, gateFile)
		fixture.waitFor("ready on the main port", onMainPort)
	}
	fixture.waitFor("ready", exactlyReady("0"))
	openMainPort()
	if err := os.Remove(gateFile); err != nil {
		t.Fatal(err)
	}
	fixture.sleepAndWake()
	fixture.waitForStatusDetail("does not speak HTTP/1")
	openMainPort()
}

func TestUnreadyServerGetsTCPHint(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for kind, usesDefaultPath := range map[string]bool{"greet": false, "close": false, "silent": true} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			fixture, _ := startTestServer(t, func(f *manifest.Function) {
				f.Guessed = usesDefaultPath
				if kind == "silent" {
					f.Health.Timeout = 2 * time.Second
					f.Health.StartupTimeout = 30 * time.Second // for the first half of it, the server may be compiling
				}
			}, "0:"+kind)
			fixture.waitForStatusDetail("health: {tcp: true}")
			if state := fixture.state.Replicas[0].State; state != wire.LocalStarting {
				t.Errorf("state is %s", state)
			}
		})
	}
}

// An application with one handler for all paths does real work for each request to /health.
func TestCatchAllHandlerIsProbedOnce(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	fixture, countRequests := startTestServer(t, func(f *manifest.Function) {
		f.Health.Period = time.Millisecond
		f.Health.Timeout = time.Minute
	}, "0:http")
	fixture.waitFor("ready", exactlyReady("0"))
	// Let time pass: starting a second function takes many health check periods of the first.
	other, _ := startTestServer(t, nil, "0:close")
	other.waitFor("ready", exactlyReady("0"))
	if n := countRequests(); n != 1 {
		t.Errorf("%d requests, want 1", n)
	}
}

// A container engine accepts and closes connections until the application listens, at every start.
func TestForwarderIsNotReadyWhileItClosesConnections(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	port, started := reservePort(t), filepath.Join(t.TempDir(), "started")
	fixture := startWithoutHealthCheck(t, []string{"sh", "-c", "touch " + started + "; exec sleep 1000"}, func(
		f *manifest.Function,
	) {
		f.Spec.Port = port
	})
	for _, closingPeriod := range []time.Duration{nonHTTPDetectionTime + time.Second, 2 * minConnectionLifetime} {
		testkit.Eventually(t, 10*time.Second, "the process runs", func() bool { return os.Remove(started) == nil })
		engine, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
		if err != nil {
			t.Fatal(err)
		}
		var greeted atomic.Bool
		go func() {
			for listensAt := time.Now().Add(closingPeriod); ; {
				conn, err := engine.Accept()
				if err != nil {
					return
				}
				if time.Now().After(listensAt) {
					greeted.Store(true)
					_, _ = io.WriteString(conn, "220 ready\r\n")
				}
				_ = conn.Close()
			}
		}()
		fixture.waitFor("ready", exactlyReady("0"))
		if !greeted.Load() {
			t.Errorf("ready within %v, before the application listened", closingPeriod)
		}
		_ = engine.Close()
		fixture.sleepAndWake()
	}
}

// A container engine may also hold connections while the application does not listen.
func TestEveryStartBehindAForwarderWaitsForAResponse(t *testing.T) {
	testkit.SkipIfShort(t) // it starts real processes several times
	t.Parallel()
	port, started := reservePort(t), filepath.Join(t.TempDir(), "started")
	fixture := startWithoutHealthCheck(t, []string{"sh", "-c", "touch " + started + "; exec sleep 1000"}, func(
		f *manifest.Function,
	) {
		f.Spec.Port = port
	})
	for start := range 2 {
		testkit.Eventually(t, 10*time.Second, "the process runs", func() bool { return os.Remove(started) == nil })
		listener, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
		if err != nil {
			t.Fatal(err)
		}
		var hasResponded atomic.Bool
		engine := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			hasResponded.Store(true)
			http.NotFound(w, r)
		})}
		go func() { _ = engine.Serve(listener) }()
		fixture.waitFor("ready", exactlyReady("0"))
		if !hasResponded.Load() {
			t.Errorf("start %d was ready without a request, want it to wait for a response", start+1)
		}
		_ = engine.Close()
		fixture.sleepAndWake()
	}
}

// The port forwarder of a rootless container engine can be a descendant of the function's process, so it is
// recognized by its name, here Podman's rootlessport. Its closed connections must not make the replica ready.
func TestRootlessEnginesAreForwarders(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	// os/exec cannot wait for a child here, because the process manager reaps them all.
	python, err := processManager.Start(process.Spec{
		Name:            "find-python",
		Argv:            []string{"python3", "-c", "import sys; print(sys.executable, end='')"},
		Dir:             testDir,
		Env:             os.Environ(),
		OutputTailBytes: 4096,
	})
	if err != nil {
		t.Skipf("this test needs python3: %v", err)
	}
	dir := t.TempDir()
	forwarder := filepath.Join(dir, "rootlessport")
	if err := os.Symlink(string(python.WaitOutputTail()), forwarder); err != nil {
		t.Fatal(err)
	}
	fixture := startWithoutHealthCheck(t, []string{
		"sh", "-c", `"$@"; exit`, "sh", forwarder, "-c", testServerScript, filepath.Join(dir, "log"), "0:close",
	}, nil)
	fixture.waitForStatusDetail("health: {tcp: true}")
}
