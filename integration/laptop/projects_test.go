package laptop

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// withEnv returns a machine whose commands have further variables.
func (m Machine) withEnv(variables ...string) Machine {
	return Machine{Command: func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
		cmd := m.Command(ctx, dir, argv...)
		cmd.Env = append(cmd.Env, variables...)
		return cmd
	}}
}

func wantCLI(t *testing.T, u *Up, command string, wantCode int, want ...string) string {
	t.Helper()
	output, code := u.tryCLI(strings.Fields(command)...)
	if code != wantCode {
		t.Fatalf("slimfaas %s: got exit code %d, want %d:\n%s", command, code, wantCode, output)
	}
	wantSubstrings(t, output, want...)
	return output
}

func TestDeclaredNamesAndRemedies(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	first := writeCheckout(t, m, "first", checkoutManifest+"  extra: {command: cat who}\n")
	second := writeCheckout(t, m, "second", checkoutManifest)
	first.start()
	wantCLI(t, second.Up, "run reset-db", 1, "is not running", "reset-db.slimfaas")
	wantSubstrings(t, second.start(), "job reset-db runs as reset-db-2", "stay shared", "--isolated")
	second.awaitJob()
	wantCLI(t, second.Up, "call api /who", 0, "using api-2", second.who)
	wantCLI(t, second.Up, "run extra --wait", 0, first.who)
	wantCLI(t, second.Up, "explain job reset-db", 0, "using reset-db-2")
	first.Get("/function/api-2/who", second.who)
	byHost := &Up{t: t, URL: strings.Replace(second.URL, "127.0.0.1", "api.localhost", 1)}
	byHost.Get("/who", second.who)
	script := &Up{t: t, dir: "/", machine: m.withEnv("SLIMFAAS_URL=" + second.URL)}
	wantCLI(t, script, "call api /who", 0, second.who)
	wantCLI(t, script, "call api.slimfaas /who", 0, first.who)

	first.runCLI("call", "api", "/missing", "--async")
	var remedy []string
	if !waitUntil(waitTimeout, func() bool {
		report, _ := first.tryCLI("doctor")
		remedy = regexp.MustCompile("`slimfaas (logs api[^`]*)`").FindStringSubmatch(report)
		return remedy != nil
	}) {
		t.Fatal("doctor does not report the dead letter")
	}
	first.wantOwn(wantCLI(t, second.Up, remedy[1], 0))
	first.runCLI("pause", "billing")
	wantCLI(t, first.Up, "explain billing", 0, "slimfaas resume billing.slimfaas")

	// A name is the project's own for as long as it declares it.
	for _, cron := range []string{"0 3 1 1 *", "0 4 1 1 *"} {
		writeFile(t, second.dir, "slimfaas.local.yaml",
			checkoutManifest+"  extra: {command: cat who, annotations: {SlimFaas/Schedules: [{Schedule: '"+cron+"'}]}}\n")
		wantCLI(t, second.Up, "up --reload", 0, "job/extra-2")
		if !waitUntil(waitTimeout, func() bool { return strings.Contains(second.runCLI("jobs"), cron) }) {
			t.Fatalf("the schedule %s is not applied", cron)
		}
	}
	wantCLI(t, second.Up, "run extra --wait", 0, second.who)
	writeFile(t, second.dir, "slimfaas.local.yaml", checkoutManifest)
	wantCLI(t, second.Up, "up --reload", 0, "removed job/extra-2")
	wantCLI(t, second.Up, "run extra --wait", 0, first.who)

	wantCLI(t, second.Up, "up -d --isolated", 2, "already running")
	wantCLI(t, second.Up, "down api", 0, "stopped")
	wantCLI(t, second.Up, "call api /who", 1, "using api-2")
	if output := second.start("--isolated"); strings.Contains(output, "runs as") || second.URL == first.URL {
		t.Errorf("the isolated project is at %s:\n%s", second.URL, output)
	}
	second.awaitJob()
	wantCLI(t, second.Up, "run reset-db --wait", 0, second.who)
	first.wantOwn(wantCLI(t, second.Up, remedy[1], 0))
	elsewhere := &Up{t: t, dir: first.dir, machine: m.withEnv("SLIMFAAS_URL=" + second.URL)}
	wantCLI(t, elsewhere, "call api /who", 0, second.who)
}

// tlsEnv returns the variables that give the edge a certificate, and a client that trusts it.
func tlsEnv(t *testing.T) ([]string, *http.Client) {
	server := httptest.NewTLSServer(nil)
	t.Cleanup(server.Close)
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := writeApp(t, "tls", map[string]string{
		"crt": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
		"key": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
	})
	return []string{"EDGE_TLS_CERT_FILE=" + dir + "/crt", "EDGE_TLS_KEY_FILE=" + dir + "/key"}, server.Client()
}

// The first project allows more than the second, so a rule that saw the declared name would open access.
func TestProjectPortHasTheRulesOfTheEdgesPort(t *testing.T) {
	harness.LimitedParallel(t)
	variables, client := tlsEnv(t)
	m := Machine{Command: localCommands(t)}.withEnv(variables...)
	open := m.withEnv("EDGE_CORS_ALLOW_ORIGIN=https://site.test", "EDGE_OWN_HOSTS=tunnel.test")
	first := writeCheckout(t, open, "first", checkoutManifest)
	second := writeCheckout(t, m, "second",
		strings.NewReplacer("  api:", "  web:", "billing", "pay", "reset-db", "seed").Replace(checkoutManifest))
	first.start()
	second.start()
	if second.URL != first.URL {
		t.Errorf("a project with only a renamed process has the URL %s, want %s", second.URL, first.URL)
	}
	second.forget("worker.url")
	writeFile(t, second.dir, "slimfaas.local.yaml", strings.Replace(checkoutManifest,
		"environment:", "annotations: {SlimFaas/DefaultVisibility: Private}, environment:", 1))
	wantCLI(t, second.Up, "up --reload", 0, "SLIMFAAS_URL")
	projectURL := second.awaitFile("worker.url")

	send := func(method, url string, header http.Header) string {
		r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header = header
		r.Host = header.Get("Host")
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.Status + resp.Header.Get("Access-Control-Allow-Origin")
	}
	if !waitUntil(waitTimeout, func() bool {
		return send("GET", projectURL+"/function/billing/"+second.who, http.Header{}) == "200 OK"
	}) {
		t.Fatalf("%s does not lead to the project's function", projectURL)
	}
	for _, header := range []http.Header{
		{}, {"Host": {"tunnel.test"}}, {"X-Forwarded-For": {"192.0.2.1"}}, {"Slimfaas-Api-Key": {"wrong"}},
		{"Origin": {"https://site.test"}, "Sec-Fetch-Site": {"cross-site"}, "Access-Control-Request-Method": {"GET"}},
		{"Sec-Fetch-Site": {"same-origin"}, "User-Agent": {"Mozilla/5.0"}},
	} {
		for _, path := range []string{
			"/function/api@/who", "/function/billing@/who", "/explain/api@", "/job/reset-db@", "/data/sets", "/cluster",
		} {
			for _, method := range []string{"GET", "OPTIONS"} {
				got := send(method, projectURL+strings.ReplaceAll(path, "@", ""), header)
				if want := send(method, first.URL+strings.ReplaceAll(path, "@", "-2"), header); got != want {
					t.Errorf("%s %s with %v: got %s, want %s", method, path, header, got, want)
				}
			}
		}
	}
}

func TestProcessesCanBeOperated(t *testing.T) {
	harness.LimitedParallel(t)
	up := Machine{Flags: []string{"--watch"}}.Up(t, writeApp(t, "shop", map[string]string{"slimfaas.local.yaml": `
functions:
  shop: {command: slimfaas files .}
processes:
  redis: {command: "echo started; exec sleep 1000", watch: false}
  migrate: {command: echo started, restartPolicy: never}
  worker: {command: "echo started; exec sleep 1000"}
`}))
	wantStarts := func(name string, want int) {
		t.Helper()
		if !waitUntil(waitTimeout, func() bool { return strings.Count(up.runCLI("logs", name), "\nstarted\n") == want }) {
			t.Fatalf("want %d starts of %s, got:\n%s", want, name, up.runCLI("logs", name))
		}
	}
	wantStarts("worker", 1)
	up.awaitOutput("migrate: is done")
	wantCLI(t, up, "ls", 0, "redis    Running", "migrate  Done")
	wantCLI(t, up, "logs --all", 0, "worker  | started")
	if list := up.runCLI("ls", "--json"); strings.Contains(list, "redis") {
		t.Errorf("a process is listed as a function: %s", list)
	}
	writeFile(t, up.dir, "app.py", "")
	wantStarts("worker", 2)
	for _, name := range []string{"redis", "migrate"} {
		wantStarts(name, 1)
		up.runCLI("restart", name)
		wantStarts(name, 2)
	}
}

func TestDownFindsItsProject(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	outer := m.Up(t, writeApp(t, "outer", map[string]string{"index.html": "x", "src/x": "", "tree/.git": ""}))
	in := func(dir string) *Up { return &Up{t: t, machine: m, dir: dir} }
	wantCLI(t, in(outer.dir+"/tree"), "down", 0, "nothing is running")
	wantCLI(t, outer, "down typo", 1, outer.dir)

	gone := writeCheckout(t, m, "gone", checkoutManifest)
	namesake := writeCheckout(t, m, "gone", checkoutManifest)
	gone.start()
	namesake.start()
	wantCLI(t, outer, "down gone", 2, gone.dir, namesake.dir)
	wantCLI(t, outer, "down api-2", 0, "stopped")
	if err := os.RemoveAll(gone.dir); err != nil {
		t.Fatal(err)
	}
	wantCLI(t, outer, "down gone", 0, "stopped")

	if err := outer.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	wantSubstrings(t, in(outer.dir+"/src").runCLI("down"), "stopped")
}

func TestCommandsFindAStackWithItsOwnStateDirectory(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	settings := fmt.Sprintf("cluster: {entrypointPort: %d}\nstate: {directory: '${STATE}'}\n", unusedPort(t))
	c := writeCheckout(t, m.withEnv("STATE=../state"), "shop", settings+checkoutManifest)
	c.start()
	wantCLI(t, c.in("src"), "ls", 0, "billing")
	wantCLI(t, &Up{t: t, machine: m, dir: c.dir}, "ls", 0, "billing") // in a shell without the variable
	c.wantOwnLogs("worker")
}
