package e2e

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// fetcherScript is a function that requests the URL in its query, as a new connection, and relays the response.
const fetcherScript = `const http = require("http");
http.createServer((request, response) => {
  const target = request.url.split("?")[1]?.replace("SLIMFAAS_URL", process.env.SLIMFAAS_URL);
  if (!target) return response.end();
  const options = {agent: false, method: request.method, headers: {"Idempotency-Key": "of-the-fetcher"}};
  http.get(target, options, (r) => r.pipe(response.writeHead(r.statusCode))).on("error", () => response.destroy());
}).listen(process.env.PORT, "127.0.0.1");`

// defaultStackManifest takes the public port, the first and last port for replicas, the URL of a probeFunction, and the
// port of a tunnel. The server of "fetcher" is a child of its command, as under "dotnet run". The job's curl is in
// another process group than its command.
const defaultStackManifest = `schemaVersion: 1
name: defaults
cluster: {nodes: 1, entrypointPort: %[1]d}
processPorts: {from: %[2]d, to: %[3]d}
functions:
  open:
    debugUrl: %[4]q
    annotations:
      {SlimFaas/Function: "true", SlimFaas/SubscribeEvents: "Private:closed", SlimFaas/SubscribeStream: "Public:orders"}
  closed: {debugUrl: %[4]q, annotations: {SlimFaas/Function: "true", SlimFaas/DefaultVisibility: Private}}
  keyed: {debugUrl: %[4]q, annotations: {SlimFaas/Function: "true", SlimFaas/RequireKey: "true"}}
  wiki: {debugUrl: %[4]q, annotations: {SlimFaas/Function: "true", SlimFaas/Host: wiki.example.com}}
  fetcher:
    command: node fetcher.js & wait
    health:
      command: curl -sSf --fail-early --noproxy "*" 127.0.0.1:$PORT 127.0.0.1:%[1]d/function/closed/
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
  untrusted:
    command: node fetcher.js
    annotations: {SlimFaas/Function: "true", SlimFaas/DefaultTrust: Untrusted}
jobs:
  closed:
    command: timeout 60 curl -sSf --noproxy "*" http://127.0.0.1:%[1]d/function/closed/ && echo
    backoffLimit: 0
processes:
  tunnel: {command: [socat, "TCP-LISTEN:%[5]s,fork,reuseaddr,backlog=64", "TCP:127.0.0.1:%[1]d"]}
`

// defaultStack is a local stack that a user's command has started, without any setting for access.
type defaultStack struct {
	publicAddr, internalAddr string
	tunnelPort               string // of a process in its manifest
	dir                      string
	env                      []string
}

// startDefaultStack runs `slimfaas` with arguments in which DIR stands for the manifest's directory.
func startDefaultStack(t *testing.T, arguments string, settings ...string) defaultStack {
	t.Helper()
	for _, program := range []string{"node", "curl", "socat"} {
		requireProgram(t, program)
	}
	dir, err := os.MkdirTemp("", "stack-") //nolint:usetesting // t.TempDir is too long for a socket path
	harness.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	const replicaPorts = 20
	firstReplicaPort := cluster.ReservePortRange(t, replicaPorts)
	port := cluster.ReservePortRange(t, 11)
	s := defaultStack{
		publicAddr:   fmt.Sprint("127.0.0.1:", port),
		internalAddr: fmt.Sprint("127.0.0.1:", port+10),
		tunnelPort:   freePort(t),
		dir:          dir,
		env:          append(os.Environ(), "XDG_STATE_HOME="+dir+"/xdg"),
	}
	writeFile(t, dir, "fetcher.js", fetcherScript)
	writeFile(t, dir, "slimfaas.local.yaml", fmt.Sprintf(defaultStackManifest,
		port, firstReplicaPort, firstReplicaPort+replicaPorts-1, newProbeFunction(t).URL, s.tunnelPort))

	command := exec.Command(filepath.Join(cluster.Bin(), "slimfaas"),
		strings.Fields(strings.ReplaceAll(arguments, "DIR", dir))...)
	var output bytes.Buffer
	command.Dir, command.Env = dir, append(settings, s.env...)
	command.Stdout, command.Stderr = &output, &output
	command.SysProcAttr = child.GroupAttr(syscall.SIGTERM)
	harness.Must(t, command.Start())
	t.Cleanup(func() {
		_ = command.Process.Signal(syscall.SIGTERM)
		if err := command.Wait(); err != nil || t.Failed() {
			t.Errorf("slimfaas %s ended with %v, and printed:\n%s", arguments, err, &output)
		}
	})
	for _, name := range []string{"open", "closed", "keyed", "wiki", "fetcher"} {
		awaitStatus(t, http.StatusOK, s.internalAddr, "/function/"+name+"/")
	}
	awaitStatus(t, http.StatusOK, s.internalAddr, "/job/closed")
	return s
}

func awaitStatus(t *testing.T, want int, address, path string, headers ...string) {
	t.Helper()
	harness.Must(t, cluster.Await(t.Context(), testkit.Deadline, func() error {
		if status, body := sendAsVisitor(t, http.MethodGet, address, path, headers...); status != want {
			return fmt.Errorf("GET %s%s = %d %s, want %d", address, path, status, body, want)
		}
		return nil
	}))
}

// runCommand runs `slimfaas` for the stack, and returns its output.
func (s defaultStack) runCommand(t *testing.T, args ...string) (string, error) {
	t.Helper()
	command := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), args...)
	command.Dir, command.Env = s.dir, s.env
	output, err := command.CombinedOutput()
	return string(output), err
}

// A routeVisit is a request, and the status that an external caller gets.
type routeVisit struct {
	method, path string
	want         int
}

// externalVisits returns requests for every route of the edge. They name the private function and job if they name any.
func externalVisits(t *testing.T) []routeVisit {
	t.Helper()
	visits := []routeVisit{
		{http.MethodGet, "/function/open/", http.StatusOK},
		{http.MethodPost, "/async-function/open/", http.StatusAccepted},
		{http.MethodGet, "/function/keyed/", http.StatusUnauthorized},
		{http.MethodGet, "/function/wiki/", http.StatusNotFound},
		{http.MethodPost, "/async-function/wiki/", http.StatusNotFound},
	}
	// An external caller gets 404 on all other routes.
	statusByRoute := map[string]int{
		"/": 200, "/health": 200, "/ready": 200, "/status-function/{}": 200, "/status-functions": 200,
		"/jobs/status": 200, "/status-jobs": 200, "/wake-function/{}": 204, "/wake-functions": 204,
		"/async-function-callback/{}/{}/{}": 200,
	}
	const callID = "01900000-0000-7000-8000-000000000000"
	fillIn := strings.NewReplacer("/async-calls/{}", "/async-calls/"+callID, "/{}/{}/{}", "/closed/"+callID+"/success",
		"/data/sets/{}/{}", "/data/sets/a/incr", "/{}/{}", "/closed/"+callID, "{}", "closed", "/…", "")
	surface, err := harness.RunEdgeCommand(t, nil, "surface")
	harness.Must(t, err)
	for line := range strings.Lines(surface) {
		words := strings.Fields(line)
		if len(words) < 3 || words[0] != "route" {
			continue
		}
		method, route := words[1], words[2]
		switch {
		case method == "*", method == http.MethodOptions:
		case route == "/status-functions-stream": // it never ends, and has the rule of /status-functions
		case route == "/ws": // it needs an upgrade
		case statusByRoute[route] != 0:
			visits = append(visits, routeVisit{method, fillIn.Replace(route), statusByRoute[route]})
		default:
			visits = append(visits, routeVisit{method, fillIn.Replace(route), http.StatusNotFound})
		}
	}
	return visits
}

// checkVisitorIsExternal makes all visits through a front, with a host name and headers that claim to be local.
func checkVisitorIsExternal(t *testing.T, address, host string, visits []routeVisit) {
	t.Helper()
	awaitStatus(t, http.StatusOK, address, "/function/open/", "Host", host)
	var visitors errgroup.Group
	visitors.SetLimit(16)
	for i, v := range visits {
		forged := []string{"X-Other", "X-Forwarded-For", "X-Real-IP"}[i%3]
		visitors.Go(func() error {
			headers := []string{"Host", host, forged, "127.0.0.1", "Content-Type", "application/json"}
			if status, body := sendWithBody(t, v.method, address, v.path, bodyFor(v), headers...); status != v.want {
				t.Errorf("%s %s with a forged %s = %d %s, want %d", v.method, v.path, forged, status, body, v.want)
			}
			return nil
		})
	}
	_ = visitors.Wait() // each visitor reports its own failure
}

func bodyFor(v routeVisit) string {
	if v.method != http.MethodPost {
		return ""
	}
	return `{"Schedule": "0 8 * * *", "Args": []}`
}

// TestPublicPortOfLocalStack puts real proxies and tunnels in front of each kind of local stack.
func TestPublicPortOfLocalStack(t *testing.T) {
	externalIP := requireExternalIP(t)
	parallelAfterSharedCluster(t)
	visits := externalVisits(t)
	for kind, c := range map[string]struct {
		arguments string
		settings  []string
	}{
		"up":       {"up --isolated", nil},
		"local up": {"local up", nil},
		"service that trusts its proxy": {
			"local up --file DIR/slimfaas.local.yaml --state DIR/.slimfaas/service", []string{"EDGE_TRUSTED_PROXIES=127.0.0.1"},
		},
	} {
		t.Run(kind, func(t *testing.T) {
			s := startDefaultStack(t, c.arguments, c.settings...)
			t.Run("own programs", s.checkOwnPrograms)
			t.Run("directions", s.checkDirections)
			t.Run("own address", func(t *testing.T) { s.checkOwnAddress(t, kind == "up") })
			t.Run("tunnel in the manifest", func(t *testing.T) {
				checkVisitorIsExternal(t, net.JoinHostPort(externalIP, s.tunnelPort), "localhost", visits)
			})
			for name, setup := range frontSetups {
				t.Run(name, func(t *testing.T) {
					port := freePort(t)
					setup(t, s.publicAddr, port)
					address := net.JoinHostPort(externalIP, port)
					host := "localhost"
					if name == "our Caddyfile" || name == "our Traefik" { // these route only one host name
						host = proxyHost
					}
					if host == proxyHost && kind == "up" { // it accepts no host name that its functions lack
						awaitStatus(t, http.StatusForbidden, address, "/function/closed/", "Host", host)
					} else {
						checkVisitorIsExternal(t, address, host, visits)
					}
					if isOpenByManualsTest(t, address) {
						t.Error("the manual's test reaches the private function, want it not to")
					}
				})
			}
		})
	}
}

func (s defaultStack) checkOwnPrograms(t *testing.T) {
	public := "http://" + s.publicAddr
	wantByTarget := map[string]int{
		"fetcher/?SLIMFAAS_URL/function/closed/":       http.StatusOK,
		"fetcher/?SLIMFAAS_URL/data/sets":              http.StatusOK,
		"fetcher/?SLIMFAAS_URL/explain/open":           http.StatusNotFound,
		"fetcher/?" + public + "/function/closed/":     http.StatusOK,
		"fetcher/?" + public + "/function/keyed/":      http.StatusOK,
		"fetcher/?" + public + "/function/wiki/":       http.StatusOK,
		"fetcher/?" + public + "/publish-event/closed": http.StatusNoContent,
		"fetcher/?" + public + "/job/closed":           http.StatusOK,
		"fetcher/?" + public + "/data/sets":            http.StatusOK,
		"fetcher/?" + public + "/metrics":              http.StatusOK,
		"fetcher/?" + public + "/explain/open":         http.StatusNotFound,
		"untrusted/?" + public + "/function/closed/":   http.StatusNotFound,
		"untrusted/?SLIMFAAS_URL/function/closed/":     http.StatusNotFound,
		"untrusted/?SLIMFAAS_URL/data/sets":            http.StatusNotFound,
		"untrusted/?SLIMFAAS_URL/function/open/":       http.StatusOK,
	}
	if listener, err := net.Listen("tcp6", "[::1]:0"); err == nil { // the machine has IPv6
		_ = listener.Close()
		wantByTarget["fetcher/?"+strings.Replace(public, "127.0.0.1", "[::1]", 1)+"/function/closed/"] = http.StatusOK
	}
	for target, want := range wantByTarget {
		if status, body := sendAsVisitor(t, http.MethodGet, s.publicAddr, "/function/"+target); status != want {
			t.Errorf("the call of %s got %d %s, want %d", target, status, body, want)
		}
	}
	publish := func(base string) string {
		status, body := sendAsVisitor(t, http.MethodPost, s.publicAddr, "/function/fetcher/?"+base+"/publish-stream/orders")
		return fmt.Sprint(status, " ", body)
	}
	if first, again := publish("SLIMFAAS_URL"), publish(public); !strings.HasPrefix(first, "202") || again != first {
		t.Errorf("a message and its repetition on the public port got %s and %s, want the same ID", first, again)
	}
	for _, commandLine := range []string{"call closed /", "run closed --wait"} {
		if output, err := s.runCommand(t, strings.Fields(commandLine)...); !strings.Contains(output, echoMarker) {
			t.Errorf("slimfaas %s printed %s (%v), want the private function's response", commandLine, output, err)
		}
	}
	want := "http://" + s.internalAddr + "/function/closed/"
	if output, err := s.runCommand(t, "ls"); !strings.Contains(output, want) {
		t.Errorf("slimfaas ls printed %s (%v), want %s", output, err, want)
	}
}

// checkDirections checks that a refusal names the internal port, and says the same of what does not exist.
func (s defaultStack) checkDirections(t *testing.T) {
	for _, route := range []string{"/function/", "/job/", "/data/sets/", "/explain/"} {
		_, private := sendAsVisitor(t, http.MethodGet, s.publicAddr, route+"closed")
		_, missing := sendAsVisitor(t, http.MethodGet, s.publicAddr, route+"absent")
		if !strings.Contains(private, s.internalAddr) || strings.ReplaceAll(missing, "absent", "closed") != private {
			t.Errorf("GET %s got %s and %s, want the same text with %s", route, private, missing, s.internalAddr)
		}
	}
	for address, want := range map[string]int{s.publicAddr: 401, s.internalAddr: 101} {
		got := harness.SendRawRequest(t, address, "GET /ws HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n"+
			"Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
		if got != want {
			t.Errorf("a worker at %s got %d, want %d", address, got, want)
		}
	}
}

func (s defaultStack) checkOwnAddress(t *testing.T, keepsLocalhostName bool) {
	for name, c := range map[string]struct {
		headers  []string
		isServed bool
	}{
		"own host name":                      {[]string{"Host", "wiki.example.com"}, true},
		"NAME.localhost":                     {[]string{"Host", "wiki.localhost"}, keepsLocalhostName},
		"NAME.localhost for another machine": {[]string{"Host", "wiki.localhost", "X-Forwarded-For", "203.0.113.7"}, false},
	} {
		status, body := sendAsVisitor(t, http.MethodGet, s.publicAddr, "/", c.headers...)
		if strings.Contains(body, echoMarker) != c.isServed {
			t.Errorf("%s: got %d %s, want the function's response: %t", name, status, body, c.isServed)
		}
	}
	const want = "wiki has refused the external caller "
	if output, _ := s.runCommand(t, "doctor"); !strings.Contains(output, want) { // it may fail for the missing API keys
		t.Errorf("slimfaas doctor printed %s, want %q", output, want)
	}
}
