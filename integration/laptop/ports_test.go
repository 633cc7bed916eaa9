package laptop

import (
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// portURL returns the URL of the first function's HTTP port.
func (u *Up) portURL() string { return u.awaitOutput(`also at (http://127\.0\.0\.1:[0-9]+)\n`)[1] }

func TestApplicationKeepsItsPortAndItsRules(t *testing.T) {
	harness.LimitedParallel(t)
	machine := Machine{Command: localCommands(t)}
	other := machine.Up(t, writeApp(t, "other", map[string]string{"index.html": "other"}))
	dir := writeApp(t, "stable-port", map[string]string{"index.html": "at the root"})
	up := machine.Up(t, dir)
	up.URL = up.portURL()
	up.Get("/", "at the root")
	for host, wantStatus := range map[string]int{
		"localhost": http.StatusOK, "stable-port.localhost": http.StatusOK, "other.example": http.StatusForbidden,
	} {
		for range 10 { // repeated, because later requests on a connection take the proxy's fast path
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, up.URL, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Host = host
			r.Header.Set("Origin", "http://page.example")
			response, err := Client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			_ = response.Body.Close()
			if allowed := response.Header.Get("Access-Control-Allow-Origin"); response.StatusCode != wantStatus ||
				allowed != "" {
				t.Fatalf("%s: got %d, allowing the origin %q; want %d", host, response.StatusCode, allowed, wantStatus)
			}
		}
	}
	// Another loopback address of the same port is free only if the edge does not listen on all addresses.
	listener, err := net.Listen("tcp", strings.Replace(up.URL, "http://127.0.0.1", "127.0.0.2", 1))
	if err != nil {
		t.Fatalf("the port is open on more than 127.0.0.1: %v", err)
	}
	_ = listener.Close()

	restart := func(whileStopped func()) {
		t.Helper()
		firstURL := up.URL
		up.CtrlC()
		whileStopped()
		up = machine.Up(t, dir)
		up.URL = up.portURL()
		if up.URL != firstURL {
			t.Fatalf("the application moved from %s to %s:\n%s", firstURL, up.URL, up.Output())
		}
		up.Get("/", "at the root")
	}
	restart(func() {})   // in the stack that the other project keeps running
	restart(other.CtrlC) // in a new stack
	up.Sleep()
	up.Get("/", "at the root")
}

func TestReloadKeepsASubstitutePort(t *testing.T) {
	harness.LimitedParallel(t)
	const manifest = "functions: {displaced: {command: [slimfaas, files, .]}}"
	start := func(machine Machine) *Up {
		return machine.Up(t, writeApp(t, "app", map[string]string{"index.html": "x", "slimfaas.local.yaml": manifest}))
	}
	machine := Machine{Command: localCommands(t)}
	up := start(machine)
	usualURL := up.portURL()
	up.CtrlC()
	rival := start(Machine{Command: localCommands(t)}) // the same name wants the same port
	rival.portURL()

	up = machine.Up(t, up.dir)
	defer requireAvailable(t, up.portURL())()
	rival.CtrlC()
	want := []string{"no function has changed"}
	if up.portURL() != usualURL { // they are equal if a parallel test had taken the first choice
		want = append(want, "its usual port is "+strings.TrimPrefix(usualURL, "http://127.0.0.1:"))
	}
	wantCLI(t, up, "up --reload", 0, want...)
	writeFile(t, up.dir, "slimfaas.local.yaml", strings.Replace(manifest, "command:", "environment: {A: b}, command:", 1))
	wantCLI(t, up, "up --reload", 0, "restarted displaced", "also at "+up.portURL())
}

func TestPortFlag(t *testing.T) {
	requirePrograms(t, "node")
	port := unusedPort(t)
	machine := Machine{Command: localCommands(t), Flags: []string{"--port", strconv.Itoa(port)}}
	const server = `require('node:http').createServer((req, res) => res.end('hello')).listen(%s)`
	up := machine.Up(t, writeApp(t, "flag", nil), "node", "-e", fmt.Sprintf(server, "process.env.PORT"))
	up.URL = up.portURL()
	if want := fmt.Sprint("http://127.0.0.1:", port); up.URL != want {
		t.Fatalf("got %s, want %s", up.URL, want)
	}
	up.Get("/", "hello")

	out, err := machine.Command(t.Context(), writeApp(t, "second", map[string]string{"index.html": ""}),
		append([]string{"slimfaas", "up"}, machine.Flags...)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "choose another one with --port") {
		t.Errorf("a second application on the same port: %v\n%s", err, out)
	}

	port = unusedPort(t)
	machine.Flags[1] = strconv.Itoa(port)
	machine.Up(t, writeApp(t, "fixed", map[string]string{
		"app.js":   fmt.Sprintf(server, machine.Flags[1]),
		"Procfile": "web: node app.js\nhelper: sleep 1000\n", // Up waits to see a process, and node exits at once
	})).awaitOutput(fmt.Sprintf("cannot both listen on port %d: make the application listen on", port))
}
