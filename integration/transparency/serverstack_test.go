package transparency

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/nginx"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A realServer is a third-party server that runs a small application from testdata/servers.
type realServer struct {
	name           string // function name
	command        string // items of the manifest's YAML list; {port} is replaced
	versionCommand string // command line that succeeds if the server is installed
	debianPackage  string // package that provides the server
	annotations    string // extra entries of the manifest's YAML map, with a leading comma
}

// skipOrFailMissingProgram skips a test whose program is not installed. It fails the test instead when CI runs as root
// with apt-get, because CI should have installed the program.
func skipOrFailMissingProgram(t *testing.T, program, debianPackage string) {
	t.Helper()
	text := fmt.Sprintf("%s is not installed (apt-get install %s)", program, debianPackage)
	if _, err := exec.LookPath("apt-get"); err == nil && os.Getenv("CI") == "true" && os.Getuid() == 0 {
		t.Fatal(text)
	}
	t.Skip(text)
}

func (s realServer) skipUnlessInstalled(t *testing.T) {
	t.Helper()
	if !s.isInstalled() {
		skipOrFailMissingProgram(t, strings.Fields(s.versionCommand)[0], s.debianPackage)
	}
}

func (s realServer) isInstalled() bool {
	words := strings.Fields(s.versionCommand)
	return exec.Command(words[0], words[1:]...).Run() == nil
}

// A serverStack is a running SlimFaas whose functions are the test servers.
type serverStack struct {
	*cluster.Cluster
}

// startServerStack starts SlimFaas with those of the servers that are installed.
func startServerStack(t *testing.T, servers ...realServer) serverStack {
	t.Helper()
	testdataDir, err := filepath.Abs("testdata/servers")
	if err != nil {
		t.Fatal(err)
	}
	var functions strings.Builder
	for _, s := range servers {
		if s.isInstalled() {
			fmt.Fprintf(&functions, "  %s:\n    command: [%s]\n    workingDirectory: %s\n", s.name, s.command, testdataDir)
			fmt.Fprintf(&functions, "    annotations: {SlimFaas/Function: \"true\"%s}\n", s.annotations)
		}
	}
	if functions.Len() == 0 {
		functions.WriteString("  {}")
	}
	return serverStack{cluster.Start(t, cluster.Options{
		Queues:    1,
		Programs:  basePrograms,
		Functions: functions.String(),
		Env:       []string{"EDGE_PUBLIC_ADDRESS="}, // selects the default for local use
	})}
}

// forSubtest returns the same stack, reporting failures to t.
func (s serverStack) forSubtest(t *testing.T) serverStack { return serverStack{s.With(t)} }

// functionURL returns the URL of a function through SlimFaas.
func (s serverStack) functionURL(function string) string { return s.URL(0) + "/function/" + function }

// wakeReplica wakes a function and returns the direct URL of its only replica.
func (s serverStack) wakeReplica(t *testing.T, function string) string {
	t.Helper()
	s.Eventually(3*time.Minute, function+" is awake", func() error { // Java compiles first
		if status, body, err := s.Get(0, "/wake-function/"+function+"?wait=60s"); err != nil || status >= 300 {
			return fmt.Errorf("%d %s %w", status, body, err)
		}
		return nil
	})
	localBinary := filepath.Join(cluster.Bin(), "local")
	out, err := exec.CommandContext(t.Context(), localBinary, "status", "--state", s.State, "--json").Output()
	if err != nil {
		t.Fatalf("asking where the replicas are: %v", err)
	}
	var status wire.LocalStatus
	if err := json.Unmarshal(out, &status); err != nil {
		t.Fatal(err)
	}
	for _, w := range status.Workloads {
		if w.Name == function && len(w.Replicas) == 1 && w.Replicas[0].Port > 0 {
			return fmt.Sprintf("http://127.0.0.1:%d", w.Replicas[0].Port)
		}
	}
	t.Fatalf("%s does not have exactly one replica: %s", function, out)
	return ""
}

// A namedURL is a base URL that leads to a server, directly or through a proxy.
type namedURL struct{ name, url string }

// referenceEndpoints returns the endpoints that SlimFaas is compared with: direct, through Go's ReverseProxy,
// and through nginx.
func referenceEndpoints(t *testing.T, directURL string) []namedURL {
	t.Helper()
	address, err := url.Parse(directURL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(address)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxyServer := httptest.NewServer(proxy)
	t.Cleanup(proxyServer.Close)
	return []namedURL{
		{"alone", directURL}, {"through ReverseProxy", proxyServer.URL}, {"through nginx", startNginx(t, directURL)},
	}
}

// startNginx runs nginx with its default settings in front of upstreamURL, and returns nginx's URL.
func startNginx(t *testing.T, upstreamURL string) string {
	t.Helper()
	binary := proxies.Find("nginx")
	if binary == "" {
		skipOrFailMissingProgram(t, "nginx", "nginx-light")
	}
	address := testkit.FreeAddresses(t, 1)[0]
	listenIPv6 := ""
	if _, port, err := net.SplitHostPort(address); err == nil && hasIPv6() {
		listenIPv6 = "listen [::1]:" + port + "; " // like nginx's default site
	}
	nginx.Start(t, binary, t.TempDir(),
		fmt.Sprintf("server { listen %s; %slocation / { proxy_pass %s; } }", address, listenIPv6, upstreamURL))
	awaitListener(t, "nginx", address)
	return "http://" + address
}

// hasIPv6 reports whether this machine has the IPv6 loopback address.
func hasIPv6() bool {
	l, err := net.Listen("tcp6", "[::1]:0")
	return err == nil && l.Close() == nil
}

// response is a fully read HTTP response.
type response struct {
	status int
	header http.Header
	body   string
}

func doRequest(t *testing.T, method, url string, body io.Reader) (response, error) {
	req, err := http.NewRequestWithContext(t.Context(), method, url, body)
	if err != nil {
		return response{}, err
	}
	res, err := cluster.Client.Do(req)
	if err != nil {
		return response{}, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return response{res.StatusCode, res.Header, string(text)}, err
}
