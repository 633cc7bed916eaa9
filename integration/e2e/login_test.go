package e2e

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/nginx"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// loginService admits the visitors who have a session.
const loginService = `require("http").createServer((request, response) => {
	const hasSession = request.url === "/verify" && request.headers.cookie === "session=ok";
	response.writeHead(hasSession ? 200 : 401, hasSession ? {"Remote-User": "alice"} : {}).end();
}).listen(process.env.PORT, "127.0.0.1")`

// loginVisitor has no session. Its headers could make the edge respond in the login service's place.
type loginVisitor struct {
	headers []string
	wakes   bool
}

var loginVisitors = map[string]loginVisitor{
	"respond-async": {[]string{"Prefer", "respond-async"}, true},
	"EventSource":   {[]string{"Accept", "text/event-stream", "Cache-Control", "no-cache"}, true},
	"monitor":       {[]string{"User-Agent", "UptimeRobot"}, false},
	"monitor's EventSource": {
		[]string{"User-Agent", "UptimeRobot", "Accept", "text/event-stream", "Cache-Control", "no-cache"}, false,
	},
	"monitor with its own X-Forwarded-Method": {
		[]string{"User-Agent", "UptimeRobot", "X-Forwarded-Method", "", "Connection", "X-Forwarded-Method"}, false,
	},
}

// loginRecipe is the manual's configuration of one proxy.
type loginRecipe struct {
	// setup asks the login service at loginURL, which has no scheme.
	setup func(loginURL string) frontSetup
	// unavailableStatus is what a visitor gets if the edge responds to the proxy with 503.
	unavailableStatus int
}

var nginxLogin = loginRecipe{
	setup: func(loginURL string) frontSetup {
		return func(t *testing.T, edgeAddr, port string) {
			blocks := docpage.Blocks(t, reverseProxyPage, "## Require a login", "nginx")
			nginx.Start(t, requireProgram(t, "nginx"), t.TempDir(), readExample(t, "nginx.conf",
				"listen 80;", "listen "+port+";\n"+replaceAll(t, blocks[0], "127.0.0.1:9091", loginURL),
				`proxy_set_header X-Forwarded-User "";`, blocks[1],
				"127.0.0.1:5000", edgeAddr))
		}
	},
	unavailableStatus: http.StatusInternalServerError,
}

var caddyLogin = loginRecipe{
	setup: func(loginURL string) frontSetup {
		return func(t *testing.T, edgeAddr, port string) {
			site := docpage.Blocks(t, reverseProxyPage, "## Require a login", "caddyfile")[0]
			startCaddy(t, requireProgram(t, "caddy"), t.TempDir(), replaceAll(t, site,
				"app.example.com {", "http://app.example.com:"+port+" {", "127.0.0.1:9091", loginURL, "127.0.0.1:5000", edgeAddr))
		}
	},
	unavailableStatus: http.StatusServiceUnavailable,
}

// loginFront is a proxy that requires a login for the function at proxyHost.
type loginFront struct {
	t       *testing.T
	cluster *cluster.Cluster
	address string
}

// TestLoginRecipe runs the manual's recipe with a login service outside SlimFaas, and with one that is a function and
// is awake, asleep and paused.
func TestLoginRecipe(t *testing.T) {
	externalIP := requireExternalIP(t)
	node := requireProgram(t, "node")
	parallelAfterSharedCluster(t)
	outsidePort, nginxPort, caddyPort := freePort(t), freePort(t), freePort(t)
	proxies.Start(t, "env", "PORT="+outsidePort, node, "-e", loginService)
	script := writeFile(t, t.TempDir(), "login.js", loginService)
	functions := harness.NewRecords(t).FunctionsYAML(
		harness.Function{Name: "app", DebugURL: newProbeFunction(t).URL, Annotations: map[string]string{"Host": proxyHost}})
	for name, listen := range map[string]string{
		"nginx-port": `, SlimFaas/Listen: "` + nginxPort + `"`,
		"caddy-port": `, SlimFaas/Listen: "` + caddyPort + `"`,
		"nginx-path": "",
	} {
		functions += fmt.Sprintf("  %s:\n    command: [%q, %q]\n    annotations: "+
			"{SlimFaas/Function: \"true\", SlimFaas/NoWakeUserAgents: UptimeRobot=200%s}\n", name, node, script, listen)
	}
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env: []string{
			"EDGE_TRUSTED_PROXIES=127.0.0.1/32", "EDGE_REJECT_UNKNOWN_HOSTS=true",
			"EDGE_LISTEN_PORTS=" + nginxPort + "," + caddyPort,
		},
		Functions: functions,
	})
	edgeAddr := strings.TrimPrefix(c.URL(0), "http://")
	type login struct {
		recipe     loginRecipe
		url        string
		isFunction bool
	}
	runConcurrently(t, map[string]login{
		"nginx-outside": {nginxLogin, "127.0.0.1:" + outsidePort, false},
		"caddy-outside": {caddyLogin, "127.0.0.1:" + outsidePort, false},
		"nginx-port":    {nginxLogin, "127.0.0.1:" + nginxPort, true},
		"caddy-port":    {caddyLogin, "127.0.0.1:" + caddyPort, true},
		"nginx-path":    {nginxLogin, edgeAddr + "/function/nginx-path", true},
	}, func(t *testing.T, name string, l login) {
		port := freePort(t)
		l.recipe.setup(l.url)(t, edgeAddr, port)
		front := loginFront{t: t, cluster: c.With(t), address: net.JoinHostPort(externalIP, port)}
		front.checkAwake()
		if l.isFunction {
			front.checkAsleep(name, l.recipe.unavailableStatus)
			front.checkPaused(name, l.recipe.unavailableStatus)
		}
	})
}

func (f loginFront) expect(state, visitorName, method string, want int, headers ...string) (body string) {
	f.t.Helper()
	got, body := sendAsVisitor(f.t, method, f.address, "/page", append([]string{"Host", proxyHost}, headers...)...)
	if got != want {
		f.t.Errorf("login %s, %s by %s = %d %s, want %d", state, method, visitorName, got, body, want)
	}
	return body
}

func (f loginFront) checkAwake() {
	awaitEcho(f.t, f.cluster, f.address, "/page", "Host", proxyHost, "Cookie", "session=ok")
	body := f.expect("awake", "a user", http.MethodPost, http.StatusOK, "Cookie", "session=ok", "X-Forwarded-User", "root")
	if want := `"X-Forwarded-User":["alice"]`; !strings.Contains(body, want) {
		f.t.Errorf("the application got %s, want it to contain %s", body, want)
	}
	for name, visitor := range loginVisitors {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			f.expect("awake", name, method, http.StatusUnauthorized, visitor.headers...)
		}
	}
}

func (f loginFront) checkAsleep(function string, unavailableStatus int) {
	for name, visitor := range loginVisitors {
		want := unavailableStatus
		if visitor.wakes {
			want = http.StatusUnauthorized
		}
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			f.putToSleep(function)
			f.expect("asleep", name, method, want, visitor.headers...)
		}
	}
	f.putToSleep(function)
	f.expect("asleep", "a user", http.MethodGet, http.StatusOK, "Cookie", "session=ok")
}

func (f loginFront) checkPaused(function string, unavailableStatus int) {
	f.cluster.Eventually(testkit.Deadline, function+" is paused", func() error {
		if _, _, err := f.cluster.Do(0, http.MethodPut, "/pause/"+function, nil, nil); err != nil {
			return err
		}
		status, body, err := f.cluster.Get(0, "/function/"+function+"/")
		if err := harness.CheckStatus(status, http.StatusServiceUnavailable, body, err); err != nil {
			return err
		}
		return harness.AsleepCondition(f.cluster, function)()
	})
	for name, visitor := range loginVisitors {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			f.expect("paused", name, method, unavailableStatus, visitor.headers...)
		}
	}
}

// putToSleep returns once the function has stopped, and the edge responds to a monitor in its place.
func (f loginFront) putToSleep(function string) {
	f.t.Helper()
	f.cluster.Eventually(testkit.Deadline, function+" is asleep", func() error {
		monitor := http.Header{"User-Agent": {"UptimeRobot"}}
		status, _, _ := f.cluster.Do(0, http.MethodGet, "/function/"+function+"/", monitor, nil)
		if status != http.StatusOK {
			output, err := harness.RunEdgeClient(f.t, f.cluster.URL(0), "", "sleep", function)
			return fmt.Errorf("a monitor got %d, and sleep says %q, %w", status, output, err)
		}
		return harness.AsleepCondition(f.cluster, function)()
	})
}
