package web

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// attackPage sends requests that web pages must not be allowed to make, and reports what it could read.
//
//go:embed testdata/attack.html
var attackPage string

// Requests that web pages must not be allowed to make: operator routes and calls to a private function.
var (
	operatorRequests = []string{
		"GET /cluster", "GET /explain/closed", "PUT /scale/closed", "GET /dead-letters/closed",
		"POST /dead-letters/closed/redrive", "POST /async-calls/retry?function=closed",
		"DELETE /dead-letters/closed", "GET /async-calls", "DELETE /async-calls", "GET /live", "GET /activity/closed",
	}
	privateRequests = []string{
		"GET /function/closed/x", "POST /function/closed/x", "POST /async-function/closed/x", "POST /publish-event/inside",
	}
)

// TestWebPagesGetNoPrivilegedAccess runs a browser on the edge's machine, whose address is trusted as an
// operator's. Requests from another site, from a DNS-rebound name and from a function's own page must be
// refused on both listeners. The address bar, curl and the CLI must still work.
func TestWebPagesGetNoPrivilegedAccess(t *testing.T) {
	b := startBrowser(t)
	var privateRequestCount atomic.Int64 // requests that came to the private function
	privateFunction := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			privateRequestCount.Add(1)
		}
	}))
	defer privateFunction.Close()
	reports := make(chan string, 10)
	attacker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/report" {
			report, _ := io.ReadAll(r.Body)
			reports <- string(report)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, attackPage)
	}))
	defer attacker.Close()

	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  page: {debugUrl: %q, annotations: {SlimFaas/Function: "true"}}
  closed:
    debugUrl: %q
    annotations: {SlimFaas/Function: "true", SlimFaas/DefaultVisibility: Private, SlimFaas/SubscribeEvents: "Private:inside"}
`, attacker.URL, privateFunction.URL),
		// Default settings, plus the access log so that the test can see the edge's responses.
		Env: []string{"EDGE_PUBLIC_ADDRESS=", "EDGE_ACCESS_LOG=true"},
	})
	ports := c.Ports()["edge-0"]
	listeners := map[string]string{
		"public":   fmt.Sprintf("http://127.0.0.1:%d", ports["public"]),
		"internal": fmt.Sprintf("http://127.0.0.1:%d", ports["internal"]),
	}
	_, attackerPort, _ := net.SplitHostPort(attacker.Listener.Addr().String())

	for name, edge := range listeners {
		_, rebindingPort, _ := net.SplitHostPort(newRebindingServer(t, edge).Listener.Addr().String())
		for pageKind, page := range map[string]struct{ pageURL, target string }{
			"a page of another site":   {"http://page.example.org:" + attackerPort + "/", edge},
			"a page of a rebound name": {"http://evil.example:" + rebindingPort + "/", ""},
			"a page of a function":     {edge + "/function/page/", edge},
		} {
			b.openURL(page.pageURL + "?" + url.Values{
				"edge": {page.target}, "report": {attacker.URL + "/report"},
				"ask": append(append([]string{}, operatorRequests...), privateRequests...),
			}.Encode())
			select {
			case report := <-reports:
				lines := strings.Split(strings.TrimSpace(report), "\n")
				if len(lines) != len(operatorRequests)+len(privateRequests) {
					t.Errorf("%s on the %s listener reports\n%s", pageKind, name, report)
				}
				for _, line := range lines {
					if !strings.HasSuffix(line, " 404") && !strings.HasSuffix(line, " unreadable") {
						t.Errorf("%s on the %s listener: %s", pageKind, name, line)
					}
				}
			case <-time.After(time.Minute):
				t.Fatalf("%s on the %s listener has not reported", pageKind, name)
			}
		}
	}
	// A request can have an effect even if the page cannot read the response, so check the access log too.
	responses := countLoggedResponses(c, "Chrome")
	for _, request := range append(append([]string{}, operatorRequests...), privateRequests...) {
		request, _, _ = strings.Cut(request, "?") // the log has no queries
		if responses[request]["404"] == 0 {
			t.Errorf("no page's %s came to the edge", request)
		}
		for status, n := range responses[request] {
			if status != "404" {
				t.Errorf("the edge responded to %s from pages %d times with %s", request, n, status)
			}
		}
	}
	if n := privateRequestCount.Load(); n != 0 {
		t.Errorf("%d requests of pages came to the private function", n)
	}

	t.Run("the address bar", func(t *testing.T) {
		for _, edge := range listeners {
			for _, path := range []string{"/cluster", "/explain/closed", "/function/closed/x"} {
				b.openURL(edge + path)
			}
		}
		c.With(t).Eventually(30*time.Second, "the edge serves the typed URLs", func() error {
			current := countLoggedResponses(c, "Chrome")
			for _, request := range []string{"GET /cluster", "GET /explain/closed", "GET /function/closed/x"} {
				if n := current[request]["200"]; n != len(listeners) {
					return fmt.Errorf("%s returned 200 %d times: %v", request, n, current[request])
				}
			}
			return nil
		})
	})
	t.Run("curl and the command line", func(t *testing.T) {
		for _, edge := range listeners {
			for _, command := range [][]string{
				{"curl", "-fsS", edge + "/cluster"}, {"curl", "-fsS", edge + "/function/closed/x"},
				{filepath.Join(cluster.Bin(), "edge"), "explain", "closed"}, {filepath.Join(cluster.Bin(), "edge"), "ls"},
			} {
				cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
				cmd.Env = append(c.Env(), "SLIMFAAS_URL="+edge)
				if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrNotFound) {
					t.Errorf("command %q against %s failed: %v\n%s", command, edge, err, out)
				}
			}
		}
	})
	t.Run("listens only on loopback by default", func(t *testing.T) {
		externalIP := cluster.ExternalAddress(t)
		if externalIP == "" {
			t.Skip("this machine has no address but loopback")
		}
		for process, portsByPurpose := range c.Ports() {
			for purpose, port := range portsByPurpose {
				if conn, err := net.DialTimeout("tcp", fmt.Sprintf("%s:%d", externalIP, port), time.Second); err == nil {
					_ = conn.Close()
					t.Errorf("%s listens for %s on %s:%d", process, purpose, externalIP, port)
				}
			}
		}
	})
}

// newRebindingServer simulates DNS rebinding. It serves attackPage at "/" and forwards all other requests to
// the edge with the original Host header.
func newRebindingServer(t *testing.T, edge string) *httptest.Server {
	t.Helper()
	target, err := url.Parse(edge)
	if err != nil {
		t.Fatal(err)
	}
	edgeProxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Host = r.In.Host
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			w.Header().Set("Content-Type", "text/html")
			_, _ = io.WriteString(w, attackPage)
			return
		}
		edgeProxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server
}

// countLoggedResponses counts the entries for userAgent in edge 0's access log, by "METHOD path" and then by
// status.
func countLoggedResponses(c *cluster.Cluster, userAgent string) map[string]map[string]int {
	responses := map[string]map[string]int{}
	for line := range strings.Lines(c.Log("edge-0")) {
		if !strings.Contains(line, "msg=request") || !strings.Contains(line, userAgent) {
			continue
		}
		value := func(key string) string {
			_, rest, _ := strings.Cut(line, " "+key+"=")
			word, _, _ := strings.Cut(rest, " ")
			return word
		}
		request := value("method") + " " + value("path")
		if responses[request] == nil {
			responses[request] = map[string]int{}
		}
		responses[request][value("status")]++
	}
	return responses
}
