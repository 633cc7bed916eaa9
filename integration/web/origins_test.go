package web

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/laptop"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// crossOriginProbe is a script that sends requests to an address, and reports for each what the
// page can see of the response.
const crossOriginProbe = `(async (address) => {
	const seen = {};
	for (const [name, options] of Object.entries({
		"read": {},
		"read with credentials": {credentials: "include"},
		"read with a header": {headers: {"X-Probe": "1"}},
		"simple POST": {method: "POST", body: "x"},
		"DELETE": {method: "DELETE"},
	})) {
		try {
			const response = await fetch(address, {...options, cache: "no-store"});
			const exposed = ["X-Exposed", "X-Hidden", "Server-Timing"].map((name) => response.headers.get(name));
			seen[name] = response.status + " " + JSON.stringify(exposed) + " " + await response.text();
		} catch {
			seen[name] = "blocked";
		}
	}
	return seen;
})(%s)`

// runSlimFaasUp runs `slimfaas up` in dir, with a separate state directory.
func runSlimFaasUp(t *testing.T, dir string, command ...string) *laptop.Up {
	t.Helper()
	t.Setenv("PATH", cluster.Bin()+string(filepath.ListSeparator)+os.Getenv("PATH"))
	return laptop.Machine{}.Up(t, dir, command...)
}

func writeAppDir(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "app")
	if err := os.Mkdir(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func portOf(t *testing.T, address string) string {
	t.Helper()
	stack, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return stack.Port()
}

// navigationStatus returns the HTTP status of the document that a tab shows.
func navigationStatus(p tab) int {
	p.t.Helper()
	status, err := evaluate[int](p, `performance.getEntriesByType("navigation")[0].responseStatus`)
	if err != nil {
		p.t.Fatal(err)
	}
	return status
}

// compareWithDirectAccess checks that pages of other origins get the same from an application behind
// `slimfaas up` as from its own port. The application must allow origins on localhost and no others,
// refuse unknown host names, and serve a text with the word "secret" at path.
func compareWithDirectAccess(t *testing.T, b browser, stack *laptop.Up, directPort, path string) {
	t.Helper()
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "<!doctype html><title>another origin</title>")
	}))
	defer site.Close()
	stack.Get(path, "secret")
	edgePort := portOf(t, stack.URL)

	for host, allowed := range map[string]bool{"localhost": true, "page.example.org": false} {
		page := b.openURL("http://" + host + ":" + portOf(t, site.URL) + "/")
		probe := func(address string) map[string]string {
			results, err := evaluate[map[string]string](page, fmt.Sprintf(crossOriginProbe, jsString(address)))
			if err != nil {
				t.Fatalf("probing %s from %s: %v", address, host, err)
			}
			return results
		}
		directResults := probe("http://127.0.0.1:" + directPort + path)
		if strings.Contains(directResults["read"], "secret") != allowed || (directResults["DELETE"] != "blocked") != allowed {
			t.Fatalf("without SlimFaas, a page at %s gets %q; want allowed = %v", host, directResults, allowed)
		}
		for _, base := range []string{stack.URL, "http://127.0.0.1:" + edgePort + "/function/" + stack.Name} {
			if got := probe(base + path); !maps.Equal(got, directResults) {
				t.Errorf("a page at %s gets from %s\n%q\nbut without SlimFaas\n%q", host, base, got, directResults)
			}
		}
	}

	// Simulate DNS rebinding, in which another site's name resolves to this machine.
	for _, address := range []string{directPort + path, edgePort + "/function/" + stack.Name + path} {
		page := b.openURL("http://evil.example:" + address)
		if status := navigationStatus(page); status != http.StatusForbidden {
			t.Errorf("evil.example:%s: got %d, want 403\n%s", address, status, page.visibleText())
		}
	}
}

func TestUpKeepsCORSOfPlainServer(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	var allowedDeletes, foreignDeletes atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.Host)
		if host != "127.0.0.1" && !strings.HasSuffix(host, ".localhost") {
			http.Error(w, "unknown host", http.StatusForbidden)
			return
		}
		origin, deletes := r.Header.Get("Origin"), &foreignDeletes
		if strings.HasPrefix(origin, "http://localhost:") {
			deletes = &allowedDeletes
			w.Header().Set("Access-Control-Allow-Origin", origin)
			w.Header().Set("Access-Control-Allow-Methods", "DELETE")
			w.Header().Set("Access-Control-Expose-Headers", "X-Exposed")
		}
		if r.Method == http.MethodDelete {
			deletes.Add(1)
		}
		w.Header().Set("X-Exposed", "1")
		w.Header().Set("X-Hidden", "1")
		_, _ = io.WriteString(w, "secret")
	}))
	defer server.Close()
	stack := runSlimFaasUp(t, writeAppDir(t, map[string]string{
		"slimfaas.local.yaml": fmt.Sprintf("functions:\n  app: {debugUrl: %q}\n", server.URL),
	}))
	compareWithDirectAccess(t, b, stack, portOf(t, server.URL), "/event")
	if allowedDeletes.Load() != 3 || foreignDeletes.Load() != 0 {
		t.Errorf("the server got %d DELETEs from the allowed origin and %d from others, want 3 and 0",
			allowedDeletes.Load(), foreignDeletes.Load())
	}
}

// In Chromium, a page from another origin must get the same from Vite behind `slimfaas up` as from Vite alone.
func TestUpKeepsCORSOfVite(t *testing.T) {
	testkit.SkipIfShort(t)
	if os.Getenv("SLIMFAAS_FULL") == "" {
		t.Skip("installs Vite from npm: set SLIMFAAS_FULL=1")
	}
	b := startBrowser(t)
	dir := writeAppDir(t, map[string]string{
		"package.json": `{"name": "app", "type": "module", "scripts": {"dev": "vite --host 127.0.0.1"}}`,
		"index.html":   `<script type="module" src="/main.js"></script>`,
		"main.js":      `console.log("secret")`,
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*waitTimeout)
	defer cancel()
	npm := exec.CommandContext(ctx, "npm", "install", "--save-dev", "--prefer-offline", "--no-audit", "--no-fund", "vite")
	npm.Dir = dir
	if out, err := npm.CombinedOutput(); err != nil {
		t.Fatalf("npm install vite: %v\n%s", err, out)
	}
	stack := runSlimFaasUp(t, dir)
	var port []string
	err := cluster.Await(t.Context(), waitTimeout, func() error {
		port = viteAddress.FindStringSubmatch(stack.Output())
		if port == nil {
			return fmt.Errorf("no address of Vite in:\n%s", stack.Output())
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	compareWithDirectAccess(t, b, stack, port[1], "/main.js")
}

// viteAddress matches the line in which Vite prints its port, with or without colors.
var viteAddress = regexp.MustCompile(`Local.*http://127\.0\.0\.1:(?:\x1b\[\d+m)?(\d+)`)
