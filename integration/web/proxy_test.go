package web

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/nginx"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// heldApp starts to listen once the file in its argument exists. Its service worker stores every response.
const heldApp = `
const worker = (preloads) => ` + "`" + `
  onactivate = (e) => e.waitUntil(Promise.all([
    clients.claim(), ${preloads} && registration.navigationPreload.enable()]));
  onfetch = (e) => e.respondWith(caches.open("pages").then(async (cache) => {
    const response = await cache.match(e.request) ?? await e.preloadResponse ?? await fetch(e.request);
    await cache.put(e.request, response.clone());
    return response;
  }));` + "`" + `;
const server = require("http").createServer((request, response) => {
  if (request.url.startsWith("/worker.js")) {
    response.writeHead(200, {"Content-Type": "text/javascript"}).end(worker(request.url.endsWith("preloading")));
  } else if (request.url === "/events") {
    response.writeHead(200, {
      "Content-Type": "text/event-stream",
      "Access-Control-Allow-Origin": request.headers.origin,
      "Access-Control-Allow-Credentials": "true",
    }).end("data: " + request.headers.cookie + "\n\n");
  } else {
    response.writeHead(200, {"Content-Type": "text/html"})
      .end("the application<script>parent.postMessage('up', '*')</script>");
  }
});
const timer = setInterval(() => {
  if (require("fs").existsSync(process.argv[2])) {
    clearInterval(timer);
    server.listen(process.env.PORT, "127.0.0.1");
  }
}, 20);`

// proxiedApps are instances of heldApp with a waiting page, behind deploy/proxies/nginx.conf.
type proxiedApps struct {
	cluster *cluster.Cluster
	dir     string
	port    string // of nginx
}

// startProxiedApps starts a function for each host name, named after its first label.
func startProxiedApps(t *testing.T, hosts ...string) proxiedApps {
	t.Helper()
	node, binary := proxies.Find("node"), proxies.Find("nginx")
	if node == "" || binary == "" {
		t.Skip("Node.js or nginx is not installed")
	}
	apps := proxiedApps{
		dir:  writeAppDir(t, map[string]string{"app.js": heldApp}),
		port: portOf(t, "http://"+testkit.FreeAddresses(t, 1)[0]),
	}
	var functions strings.Builder
	for _, host := range hosts {
		name, _, _ := strings.Cut(host, ".")
		fmt.Fprintf(&functions, "  %s:\n    command: [%q, %q, %q]\n    annotations: "+
			"{SlimFaas/Function: \"true\", SlimFaas/WaitingPage: \"true\", SlimFaas/Host: %s, "+
			"SlimFaas/NoWakePaths: /events}\n",
			name, node, filepath.Join(apps.dir, "app.js"), filepath.Join(apps.dir, name), host)
	}
	apps.cluster = cluster.Start(t, cluster.Options{
		Queues:    1,
		Env:       []string{"EDGE_TRUSTED_PROXIES=127.0.0.1/32"},
		Functions: functions.String(),
	})
	example, err := os.ReadFile("../../deploy/proxies/nginx.conf")
	if err != nil {
		t.Fatal(err)
	}
	nginx.Start(t, binary, t.TempDir(), strings.NewReplacer(
		"listen 80;", "listen 127.0.0.1:"+apps.port+";",
		"127.0.0.1:5000", strings.TrimPrefix(apps.cluster.URL(0), "http://"),
	).Replace(string(example)))
	apps.cluster.Eventually(waitTimeout, "nginx listens", func() error {
		response, err := testkit.Client.Get("http://127.0.0.1:" + apps.port + "/ready")
		if err != nil {
			return err
		}
		return response.Body.Close()
	})
	return apps
}

// letStart lets the function's replicas listen.
func (a proxiedApps) letStart(t *testing.T, name string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(a.dir, name), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestBrowserBehindNginx checks what frames, service workers and an EventSource make of a function that is not ready.
func TestBrowserBehindNginx(t *testing.T) {
	testkit.SkipIfShort(t)
	b := startBrowser(t)
	apps := startProxiedApps(t, "framed.localhost", "fetching.localhost", "preloading.localhost", "live.example.org")
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "<!doctype html><title>another origin</title><body>")
	}))
	defer site.Close()
	siteURL := "http://www.example.org:" + portOf(t, site.URL)

	t.Run("a frame reloads", func(t *testing.T) {
		page := browser{t, b.ctx}.openURL(siteURL)
		page.waitFor("the frame is added", `(window.loads = 0, onmessage = (e) => window.message = e.data,
			document.body.append(Object.assign(document.createElement("iframe"),
				{src: "http://framed.localhost:`+apps.port+`/", onload: () => loads++})), true)`)
		page.waitFor("the waiting page has reloaded", "loads >= 2")
		apps.letStart(t, "framed")
		page.waitFor("the frame shows the application", "window.message === 'up'")
	})
	for _, name := range []string{"fetching", "preloading"} {
		t.Run("a "+name+" service worker stores no waiting page", func(t *testing.T) {
			checkServiceWorker(t, browser{t, b.ctx}, apps, name)
		})
	}
	t.Run("an EventSource of another origin reconnects to a listed path", func(t *testing.T) {
		c := apps.cluster.With(t)
		apps.letStart(t, "live")
		c.Eventually(waitTimeout, "the function is paused", func() error {
			if _, _, err := c.Do(0, http.MethodPut, "/pause/live", nil, nil); err != nil {
				return err
			}
			if status, body, _ := c.Get(0, "/function/live/"); status != http.StatusServiceUnavailable {
				return fmt.Errorf("a call gets %d %s", status, body)
			}
			return nil
		})
		page := browser{t, b.ctx}.openURL(siteURL)
		page.waitFor("the stream is opened", `(document.cookie = "session=ok; domain=example.org", window.opens = 0,
			Object.assign(new EventSource("http://live.example.org:`+apps.port+`/events", {withCredentials: true}),
				{onopen: () => opens++, onmessage: (e) => window.message = e.data}), true)`)
		page.waitFor("it has reconnected during the pause", "opens >= 2")
		if _, _, err := c.Do(0, http.MethodDelete, "/pause/live", nil, nil); err != nil {
			t.Fatal(err)
		}
		c.Eventually(waitTimeout, "another request wakes the function", func() error {
			if status, body, _ := c.Get(0, "/function/live/"); status != http.StatusOK {
				return fmt.Errorf("a call gets %d %s", status, body)
			}
			return nil
		})
		page.waitFor("it gets the application's event", "window.message === 'session=ok'")
	})
}

func checkServiceWorker(t *testing.T, b browser, apps proxiedApps, name string) {
	c := apps.cluster.With(t)
	host := name + ".localhost"
	apps.letStart(t, name)
	page := b.openURL("http://" + host + ":" + apps.port + "/")
	page.waitFor("the application is shown", jsPageContains("the application"))
	page.waitFor("its worker is active", `navigator.serviceWorker.register("/worker.js?`+name+`")
		.then((r) => r.active?.state === "activated" && navigator.serviceWorker.controller !== null)`)

	if err := os.Remove(filepath.Join(apps.dir, name)); err != nil {
		t.Fatal(err)
	}
	c.Eventually(waitTimeout, "the function sleeps", func() error {
		sleep := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "sleep", name)
		sleep.Env = append(c.Env(), "SLIMFAAS_URL="+c.URL(0))
		if output, err := sleep.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, output)
		}
		if replicas := c.Replicas(name); replicas > 0 {
			return fmt.Errorf("it has %d replicas", replicas)
		}
		return nil
	})
	page.waitFor("a link is followed", `(setTimeout(() => location.assign("/next")), true)`)
	testkit.Eventually(t, waitTimeout, "the worker's request wakes the function",
		func() bool { return c.Replicas(name) > 0 })
	// A window that asks later gets the page, so the worker would have got it by then too.
	body := getAsNavigation(t, "http://127.0.0.1:"+apps.port+"/", host, "document")
	if !strings.Contains(body, "waking up") {
		t.Fatalf("a window got %s, want the waiting page", body)
	}
	apps.letStart(t, name)
	page.waitFor("the next page is the application's",
		`location.pathname === "/next" && `+jsPageContains("the application"))
	page.waitFor("the worker has stored it", `caches.match("/next").then((r) => r.status === 200)`)
}
