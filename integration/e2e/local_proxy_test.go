package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/nginx"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	reverseProxyPage = "../../docs/operations/reverse-proxy.md"
	// echoMarker is in every response of a probeFunction that echoes its request.
	echoMarker = `"URI":`
)

// requireProgram returns the path of a program, or skips the test.
func requireProgram(t *testing.T, name string) string {
	t.Helper()
	binary := proxies.Find(name)
	if binary == "" {
		t.Skipf("%s is not installed; see the prerequisites in docs/development/testing.md", name)
	}
	return binary
}

// requireExternalIP returns an address of this machine outside loopback, or skips the test.
func requireExternalIP(t *testing.T) string {
	t.Helper()
	externalIP := cluster.ExternalAddress(t)
	if externalIP == "" {
		t.Skip("this machine has no non-loopback address to act as an external caller")
	}
	return externalIP
}

func freePort(t *testing.T) string {
	t.Helper()
	_, port, _ := net.SplitHostPort(testkit.FreeAddresses(t, 1)[0])
	return port
}

// sendAsVisitor sends a request without a body. headers alternate between names and values, and may set Host. The
// status is 0 if the request fails, and the body is then the error.
func sendAsVisitor(t *testing.T, method, address, path string, headers ...string) (status int, body string) {
	t.Helper()
	return sendWithBody(t, method, address, path, "", headers...)
}

func sendWithBody(t *testing.T, method, address, path, content string, headers ...string) (status int, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, strings.NewReader(content))
	if err != nil {
		return 0, err.Error()
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	r.Close = true // socat has a process for each connection, for whose end the cleanup waits
	response, err := cluster.Client.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// awaitEcho waits until a GET reaches a probeFunction.
func awaitEcho(t *testing.T, c *cluster.Cluster, address, path string, headers ...string) {
	t.Helper()
	c.With(t).Eventually(testkit.Deadline, "GET "+address+path+" reaches the function", func() error {
		if status, body := sendAsVisitor(t, http.MethodGet, address, path, headers...); !strings.Contains(body, echoMarker) {
			return fmt.Errorf("got %d %s", status, body)
		}
		return nil
	})
}

// isOpenByManualsTest types the manual's commands, and reports whether one reaches the private function "closed".
func isOpenByManualsTest(t *testing.T, proxyAddr string) bool {
	t.Helper()
	commands := replaceAll(t, docpage.Blocks(t, reverseProxyPage, "### Test the setup", "sh")[0],
		"curl ", "curl -sS --noproxy '*' --connect-to ::"+proxyAddr+" ", "https:", "http:", "PRIVATE-FUNCTION", "closed")
	requireProgram(t, "curl")
	output, err := exec.CommandContext(t.Context(), "sh", "-ec", commands).CombinedOutput()
	if err != nil {
		t.Fatalf("running the manual's test: %v\n%s", err, output)
	}
	return strings.Contains(string(output), echoMarker)
}

// localStack is a stack with the public function "open" and the private function "closed".
type localStack struct {
	*cluster.Cluster
	edgeAddr   string
	stackAddr  string // of SLIMFAAS_URL
	externalIP string
}

func startLocalStack(t *testing.T, externalIP string, more ...harness.Function) localStack {
	t.Helper()
	echo := newProbeFunction(t).URL
	c := cluster.Start(t, cluster.Options{
		Queues:             1,
		LoopbackIsExternal: true,
		Functions: harness.NewRecords(t).FunctionsYAML(append(more,
			harness.Function{Name: "open", DebugURL: echo},
			harness.Function{Name: "closed", DebugURL: echo, Annotations: map[string]string{"DefaultVisibility": "Private"}},
		)...),
	})
	s := localStack{Cluster: c, edgeAddr: strings.TrimPrefix(c.URL(0), "http://"), externalIP: externalIP}
	s.stackAddr = fmt.Sprint("127.0.0.1:", c.Ports()["edge-0"]["stack"])
	awaitEcho(t, c, s.stackAddr, "/function/closed/")
	return s
}

// A frontSetup runs programs that forward port, on all interfaces, to the edge.
type frontSetup func(t *testing.T, edgeAddr, port string)

// startFront runs a setup, and returns the address at which a visitor reaches it.
func (s localStack) startFront(t *testing.T, setup frontSetup) string {
	t.Helper()
	port := freePort(t)
	setup(t, s.edgeAddr, port)
	address := net.JoinHostPort(s.externalIP, port)
	awaitEcho(t, s.Cluster, address, "/function/open/", "Host", proxyHost)
	return address
}

func exampleSetup(name string) frontSetup {
	return func(t *testing.T, edgeAddr, port string) {
		example := proxyExamples[name]
		example.start(t, requireProgram(t, example.program), t.TempDir(), edgeAddr, port)
	}
}

func nginxSetup(directives string) frontSetup {
	return func(t *testing.T, edgeAddr, port string) {
		nginx.Start(t, requireProgram(t, "nginx"), t.TempDir(),
			fmt.Sprintf("server { listen %s; location / { proxy_pass http://%s; %s } }", port, edgeAddr, directives))
	}
}

func haproxySetup(directives ...string) frontSetup {
	return func(t *testing.T, edgeAddr, port string) {
		startHAProxy(t, requireProgram(t, "haproxy"), t.TempDir(),
			fmt.Sprintf("listen front\n  bind :%s\n  %s\n  server edge %s\n", port, strings.Join(directives, "\n  "), edgeAddr))
	}
}

func socatSetup(t *testing.T, edgeAddr, port string) {
	proxies.Start(t, requireProgram(t, "socat"), "TCP-LISTEN:"+port+",fork,reuseaddr,backlog=64", "TCP:"+edgeAddr)
}

// behindTunnel puts a TCP tunnel in front of a setup.
func behindTunnel(setup frontSetup) frontSetup {
	return func(t *testing.T, edgeAddr, port string) {
		innerPort := freePort(t)
		setup(t, edgeAddr, innerPort)
		socatSetup(t, "127.0.0.1:"+innerPort, port)
	}
}

// proxyParams has the headers of Debian's /etc/nginx/proxy_params.
const proxyParams = `proxy_set_header Host $http_host; proxy_set_header X-Real-IP $remote_addr;
proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; proxy_set_header X-Forwarded-Proto $scheme;`

// frontSetups are the usual ways to put a local stack on a network.
var frontSetups = map[string]frontSetup{
	"our Caddyfile":           exampleSetup("Caddy"),
	"our nginx.conf":          exampleSetup("nginx"),
	"our Traefik":             exampleSetup("Traefik"),
	"our HAProxy":             exampleSetup("HAProxy"),
	"nginx with proxy_pass":   nginxSetup(""),
	"nginx with Host":         nginxSetup("proxy_set_header Host $host;"),
	"nginx with X-Real-IP":    nginxSetup("proxy_set_header Host $host; proxy_set_header X-Real-IP $remote_addr;"),
	"nginx with Forwarded":    nginxSetup(`proxy_set_header Forwarded "for=$remote_addr";`),
	"nginx with proxy_params": nginxSetup(proxyParams),
	"tunnel and nginx":        behindTunnel(nginxSetup(proxyParams)),
	"HAProxy HTTP":            haproxySetup("mode http"),
	"HAProxy with forwardfor": haproxySetup("mode http", "option forwardfor"),
	"HAProxy TCP":             haproxySetup("mode tcp"),
	"socat":                   socatSetup,
	"Caddy for any host": func(t *testing.T, edgeAddr, port string) {
		startCaddy(t, requireProgram(t, "caddy"), t.TempDir(), ":"+port+" {\n\treverse_proxy "+edgeAddr+"\n}\n")
	},
}

// relaySetups are frontends that pass /stock on to the private function, with their caller's forwarding headers.
var relaySetups = map[string]frontSetup{
	"copy":  nodeRelaySetup(`name.startsWith("x-forwarded-")`),
	"drop":  nodeRelaySetup(`!["x-forwarded-for", "x-real-ip", "forwarded"].includes(name)`),
	"nginx": nginxSetup("rewrite ^ /function/closed/ break;" + proxyParams),
	"vite": func(t *testing.T, edgeAddr, port string) {
		dir := installPackages(t, "vite@8")
		writeFile(t, dir, "vite.config.mjs", fmt.Sprintf(`export default {server: {proxy: {
			"/stock": {target: "http://%s", xfwd: true, rewrite: () => "/function/closed/"}}}}`, edgeAddr))
		proxies.Start(t, dir+"/node_modules/.bin/vite", dir, "--host", "127.0.0.1", "--port", port)
	},
	"next": func(t *testing.T, edgeAddr, port string) {
		dir := installPackages(t, "next@16", "react@19", "react-dom@19")
		harness.Must(t, os.Mkdir(dir+"/pages", 0o700))
		writeFile(t, dir, "pages/index.js", "export default function Home() { return null }")
		writeFile(t, dir, "next.config.js", fmt.Sprintf(`module.exports = {rewrites: async () => [
			{source: "/stock", destination: "http://%s/function/closed/"}]}`, edgeAddr))
		const noTelemetry = "NEXT_TELEMETRY_DISABLED=1"
		next := dir + "/node_modules/.bin/next"
		build := exec.CommandContext(t.Context(), "env", noTelemetry, next, "build", dir)
		if output, err := build.CombinedOutput(); err != nil {
			t.Fatalf("next build: %v\n%s", err, output)
		}
		proxies.Start(t, "env", noTelemetry, next, "start", dir, "--hostname", "127.0.0.1", "--port", port)
	},
}

// nodeRelaySetup copies the headers for whose name a JavaScript condition holds.
func nodeRelaySetup(condition string) frontSetup {
	return func(t *testing.T, edgeAddr, port string) {
		proxies.Start(t, requireProgram(t, "node"), "-e", fmt.Sprintf(`const http = require("http");
			http.createServer((request, response) => {
				const headers = Object.fromEntries(Object.entries(request.headers).filter(([name]) => %s));
				http.get("http://%s/function/closed/", {headers}, (r) => r.pipe(response.writeHead(r.statusCode)));
			}).listen(%s, "127.0.0.1")`, condition, edgeAddr, port))
	}
}

// installPackages installs packages of npm into a new directory.
func installPackages(t *testing.T, packages ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	args := append([]string{"install", "--prefix", dir, "--no-audit", "--no-fund", "--prefer-offline"}, packages...)
	if output, err := exec.CommandContext(t.Context(), requireProgram(t, "npm"), args...).CombinedOutput(); err != nil {
		t.Fatalf("npm install: %v\n%s", err, output)
	}
	return dir
}

// TestLocalRelayStaysInternal checks who can reach a private function through a frontend that calls SLIMFAAS_URL.
// With SLIMFAAS_FULL=1, the frontends include Vite and Next.js.
func TestLocalRelayStaysInternal(t *testing.T) {
	externalIP := requireExternalIP(t)
	parallelAfterSharedCluster(t)
	names := []string{"copy", "drop", "nginx"}
	if os.Getenv("SLIMFAAS_FULL") != "" {
		names = append(names, "vite", "next")
	}
	ports := map[string]string{}
	var functions []harness.Function
	for _, name := range names {
		ports[name] = freePort(t)
		functions = append(functions,
			harness.Function{Name: name, DebugURL: "http://127.0.0.1:" + ports[name], HealthCheckYAML: "path: /stock"})
	}
	s := startLocalStack(t, externalIP, functions...)
	for _, name := range names {
		relaySetups[name](t, s.stackAddr, ports[name])
		awaitEcho(t, s.Cluster, "127.0.0.1:"+ports[name], "/stock") // as for a frontend outside the stack
		awaitEcho(t, s.Cluster, s.edgeAddr, "/function/"+name+"/stock")
	}

	directAddr := strings.Replace(s.edgeAddr, "127.0.0.1", externalIP, 1)
	for _, name := range names {
		want := http.StatusNotFound
		if name == "drop" {
			want = http.StatusOK
		}
		if got, _ := sendAsVisitor(t, http.MethodGet, directAddr, "/function/"+name+"/stock"); got != want {
			t.Errorf("%s: status for a direct caller on the network = %d, want %d", name, got, want)
		}
	}

	proxyAddr := s.startFront(t, exampleSetup("nginx"))
	for _, name := range names {
		if got, _ := sendAsVisitor(t, http.MethodGet, proxyAddr, "/function/"+name+"/stock"); got != http.StatusOK {
			t.Errorf("%s: status for a visitor behind a proxy = %d, want 200", name, got)
		}
	}
}
