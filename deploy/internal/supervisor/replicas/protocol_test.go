package replicas

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestProtocolGuess(t *testing.T) {
	t.Parallel()
	closed, timeout, busy := probe.ErrClosed, context.DeadlineExceeded, &probe.StatusError{Code: 503}
	for _, c := range []struct {
		name    string
		results []error // one second apart
		direct  bool
		notHTTP bool
	}{
		{"other bytes", []error{probe.ErrNotHTTP}, true, true},
		{"other bytes through a forwarder", []error{closed, probe.ErrNotHTTP}, false, true},
		{"closes for one second", []error{closed, closed}, true, false},
		{"closes for two seconds", []error{closed, closed, closed}, true, true},
		{"a forwarder closes", []error{closed, closed, closed, closed}, false, false},
		{"slow server", []error{timeout, timeout, timeout, timeout}, true, false},
		{"a timeout ends the series", []error{closed, closed, timeout, closed}, true, false},
		{"HTTP server that fails later", []error{busy, closed, closed, closed, probe.ErrNotHTTP}, true, false},
	} {
		var g protocolGuess
		for i, err := range c.results {
			g.record(time.Unix(int64(i), 0), err, c.direct)
		}
		if g.notHTTP != c.notHTTP {
			t.Errorf("%s: notHTTP is %v", c.name, g.notHTTP)
		}
	}
}

func TestClosingServerGetsFewProbes(t *testing.T) {
	t.Parallel()
	var g protocolGuess
	begin := time.Unix(0, 0)
	now, probes := begin, 0
	for ; !g.notHTTP; now = now.Add(fastProbeInterval) {
		if g.cachedError(now) == nil {
			probes++
			g.record(now, probe.ErrClosed, true)
		}
	}
	if took := now.Sub(begin); probes > 10 || took > closeTolerance+2*fastProbeInterval {
		t.Errorf("%d probes in %v", probes, took)
	}
	if g.cachedError(now.Add(time.Hour)) == nil {
		t.Error("the port may be sent HTTP again")
	}
}

func TestGuessedPathIsRequestedRarely(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	h := &healthState{conf: function.DefaultHealth(), guessed: true, since: begin, probedAt: begin}
	expect := func(when string, after time.Duration, path string) {
		t.Helper()
		if got := h.dueCheck(begin.Add(after)).Path; got != path {
			t.Errorf("%s: path %q, want %q", when, got, path)
		}
	}
	expect("starting", time.Second, "/health")
	h.recordResult(begin, nil)
	expect("ready", guessedPeriod-time.Second, "")
	expect("ready for a period", guessedPeriod, "/health")
	h.guessed = false
	expect("named path", time.Second, "/health")
	h.guessed = true
	h.recordResult(begin, &probe.StatusError{Code: 503})
	expect("after a failure", time.Second, "/health")
}

// testServer is a Python program with the arguments LOG and PORT:BEHAVIOUR[:FILE]. It appends a line to LOG for
// each HTTP request. Port 0 is the one in PORT. With FILE, the port is opened once that file exists.
const testServer = `
import os, socket, sys, threading, time
def serve(c, port, kind):
    with c:
        if kind == 'greet': c.sendall(b'220 ready\r\n')
        if c.recv(4096).startswith(b'GET'):
            with open(sys.argv[1], 'a') as f: print(port, file=f)
            if kind == 'http': c.sendall(b'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n')
            if kind == 'silent': c.recv(1)
def accept(s, port, kind):
    while True: threading.Thread(target=serve, args=(s.accept()[0], port, kind)).start()
for arg in sys.argv[2:]:
    port, kind, *gate = arg.split(':')
    while gate and not os.path.exists(gate[0]): time.sleep(0.02)
    port = int(port) or int(os.environ['PORT'])
    threading.Thread(target=accept, args=(socket.create_server(('127.0.0.1', port)), port, kind)).start()
`

// startGuessed starts one replica of a command whose health check is guessed.
func startGuessed(t *testing.T, command []string, configure func(*manifest.Function)) *fleetFixture {
	t.Helper()
	if _, err := exec.LookPath(command[0]); err != nil {
		t.Skipf("this test needs %s: %v", command[0], err)
	}
	b := newFixture(t, func(f *manifest.Function, o *Options) {
		f.Command, f.Guessed = command, true
		o.Discovery = ReadDiscoveryCache(filepath.Join(t.TempDir(), "habits.json"), o.Log)
		if configure != nil {
			configure(f)
		}
	})
	b.scale(1, 1)
	return b
}

// startTestServer runs testServer and returns a function that counts its HTTP requests.
func startTestServer(
	t *testing.T, configure func(*manifest.Function), listeners ...string,
) (*fleetFixture, func() int) {
	t.Helper()
	log := filepath.Join(t.TempDir(), "requests")
	b := startGuessed(t, append([]string{"python3", "-c", testServer, log}, listeners...), configure)
	return b, func() int {
		content, _ := os.ReadFile(log)
		return bytes.Count(content, []byte("\n"))
	}
}

func (f *fleetFixture) sleepAndWake() {
	f.t.Helper()
	f.scale(0, 1)
	f.waitFor("asleep", func(w wire.LocalWorkload) bool { return len(w.Replicas) == 0 })
	f.scale(1, 1)
}

func (f *fleetFixture) awaitDetail(text string) {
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

func TestOtherProtocolsBecomeReadyAndGetNoMoreHTTP(t *testing.T) {
	t.Parallel()
	for kind, maxRequests := range map[string]int{"greet": 1, "close": 10} {
		for _, where := range []string{"PORT", "discovered", "annotation"} {
			t.Run(kind+"/"+where, func(t *testing.T) {
				t.Parallel()
				port := 0
				if where != "PORT" {
					port = reservePort(t)
				}
				b, requests := startTestServer(t, func(f *manifest.Function) {
					if where == "annotation" {
						f.Spec.Port = port
					}
				}, fmt.Sprintf("%d:%s", port, kind))
				b.waitFor("ready", exactlyReady("0"))
				testkit.Eventually(t, 10*time.Second, "a request is logged", func() bool { return requests() > 0 })
				first := requests()
				b.sleepAndWake()
				b.waitFor("ready again", exactlyReady("0"))
				if first > maxRequests || requests() != first {
					t.Errorf("%d requests at the first start, %d after the second", first, requests())
				}
				for _, state := range b.seen {
					for _, r := range state.Replicas {
						if r.Health != nil && r.Health.Path != "" {
							t.Fatalf("edges were given an HTTP check: %+v", r)
						}
					}
				}
			})
		}
	}
}

func TestRedisBecomesReady(t *testing.T) {
	t.Parallel()
	port := reservePort(t)
	b := startGuessed(t, []string{"redis-server", "--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--save", ""}, nil)
	b.waitFor("ready", exactlyReady("0"))
	if got := b.state.Replicas[0].Port; got != port {
		t.Errorf("ready on port %d, want %d", got, port)
	}
}

func TestHTTPPortIsPreferredToOtherProtocol(t *testing.T) {
	t.Parallel()
	other, web := reservePort(t), reservePort(t)
	b, _ := startTestServer(t, nil, fmt.Sprintf("%d:greet", other), fmt.Sprintf("%d:http", web))
	b.waitFor("ready", exactlyReady("0"))
	if got := b.state.Replicas[0].Port; got != web {
		t.Errorf("ready on port %d, want %d", got, web)
	}
}

// A JVM opens its debugger's port long before the HTTP port. That may mislead the first start only.
func TestSidePortIsNotRemembered(t *testing.T) {
	t.Parallel()
	side, gate := reservePort(t), filepath.Join(t.TempDir(), "gate")
	b, _ := startTestServer(t, nil, fmt.Sprintf("%d:greet", side), "0:http:"+gate)
	onMainPort := func(w wire.LocalWorkload) bool { return exactlyReady("0")(w) && w.Replicas[0].Port != side }
	openMainPort := func() {
		if err := os.WriteFile(gate, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		b.waitFor("ready on the main port", onMainPort)
	}
	b.waitFor("ready", exactlyReady("0"))
	openMainPort()
	if err := os.Remove(gate); err != nil {
		t.Fatal(err)
	}
	b.sleepAndWake()
	b.awaitDetail("does not speak HTTP/1")
	openMainPort()
}

func TestUnreadyServerGetsTCPHint(t *testing.T) {
	t.Parallel()
	for kind, guessed := range map[string]bool{"greet": false, "close": false, "silent": true} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			b, _ := startTestServer(t, func(f *manifest.Function) { f.Guessed = guessed }, "0:"+kind)
			b.awaitDetail("health: {tcp: true}")
			if state := b.state.Replicas[0].State; state != wire.LocalStarting {
				t.Errorf("state is %s", state)
			}
		})
	}
}

func TestCatchAllHandlerIsProbedOnce(t *testing.T) {
	t.Parallel()
	b, requests := startTestServer(t, func(f *manifest.Function) {
		f.Health.Period, f.Health.Timeout = time.Millisecond, time.Minute
	}, "0:http")
	b.waitFor("ready", exactlyReady("0"))
	// The start of another function lasts for many periods of the first.
	other, _ := startTestServer(t, nil, "0:close")
	other.waitFor("ready", exactlyReady("0"))
	if n := requests(); n != 1 {
		t.Errorf("%d requests, want 1", n)
	}
}

// A container engine accepts and closes connections until the application listens, at every start.
func TestForwarderIsNotReadyWhileItCloses(t *testing.T) {
	t.Parallel()
	port, started := reservePort(t), filepath.Join(t.TempDir(), "started")
	b := startGuessed(t, []string{"sh", "-c", "touch " + started + "; exec sleep 1000"}, func(f *manifest.Function) {
		f.Spec.Port = port
	})
	for _, closeFor := range []time.Duration{closeTolerance + time.Second, 2 * holdTime} {
		testkit.Eventually(t, 10*time.Second, "the process runs", func() bool { return os.Remove(started) == nil })
		engine, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
		if err != nil {
			t.Fatal(err)
		}
		var greeted atomic.Bool
		go func() {
			for listensAt := time.Now().Add(closeFor); ; {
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
		b.waitFor("ready", exactlyReady("0"))
		if !greeted.Load() {
			t.Errorf("ready within %v, before the application listened", closeFor)
		}
		_ = engine.Close()
		b.sleepAndWake()
	}
}

func TestRootlessEnginesAreForwarders(t *testing.T) {
	t.Parallel()
	python, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	if err != nil {
		t.Skipf("this test needs python3: %v", err)
	}
	dir := t.TempDir()
	forwarder := filepath.Join(dir, "rootlessport")
	if err := os.Symlink(string(python), forwarder); err != nil {
		t.Fatal(err)
	}
	b := startGuessed(t, []string{
		"sh", "-c", `"$@"; exit`, "sh", forwarder, "-c", testServer, filepath.Join(dir, "log"), "0:close",
	}, nil)
	b.awaitDetail("health: {tcp: true}")
}
