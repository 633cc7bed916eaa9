package laptop

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// gracefulApp is a Node server, or a background worker if its argument is "worker", that takes a moment after
// SIGTERM to save its state. It appends each event to events.log in its working directory.
const gracefulApp = `const fs = require('node:fs'), who = process.argv[2]
const log = event => fs.appendFileSync('events.log', who + ' ' + event + '\n')
let stopping
process.on('SIGTERM', () => stopping ??= setTimeout(() => {
  log('saved'); console.log(who, 'says goodbye'); process.exit()
}, 300))
process.stdin.on('end', () => log('lost stdin')).resume()
if (who === 'worker') setInterval(() => {}, 1000)
else require('node:http').createServer((req, res) => res.end('ok')).listen(process.env.PORT)
log('started')
`

func requirePrograms(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			if os.Getenv("CI") == "true" {
				t.Fatalf("%s is not installed", program)
			}
			t.Skipf("%s is not installed", program)
		}
	}
}

func writeFile(t testing.TB, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func readEventLog(dir string) string {
	content, _ := os.ReadFile(filepath.Join(dir, "events.log"))
	return string(content)
}

// awaitEvent waits until events.log contains line at least count times.
func (u *Up) awaitEvent(line string, count int) {
	u.t.Helper()
	if !waitUntil(waitTimeout, func() bool { return strings.Count(readEventLog(u.dir), line+"\n") >= count }) {
		u.t.Fatalf("%q did not happen %d times:\n%s\nup printed:\n%s", line, count, readEventLog(u.dir), u.Output())
	}
}

// awaitOutput waits until `up` has printed a match of pattern, and returns the submatches.
func (u *Up) awaitOutput(pattern string) []string {
	u.t.Helper()
	var match []string
	if !waitUntil(waitTimeout, func() bool {
		match = regexp.MustCompile(pattern).FindStringSubmatch(u.Output())
		return match != nil
	}) {
		u.t.Fatalf("up did not print %q:\n%s", pattern, u.Output())
	}
	return match
}

func TestApplicationsStopGracefully(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node", "npm")
	for name, files := range map[string]map[string]string{
		"npm start":      {"package.json": `{"scripts": {"start": "node app.js web"}}`},
		"string command": {"slimfaas.local.yaml": "functions:\n  shop:\n    command: node app.js web\n"},
		"Procfile":       {"Procfile": "web: node app.js web\nworker: node app.js worker\n"},
	} {
		t.Run(name, func(t *testing.T) {
			files["app.js"] = gracefulApp
			up := Machine{}.Up(t, writeApp(t, "shop", files))
			up.Get("/", "ok")
			up.runCLI("restart", up.Name)
			up.Get("/", "ok")
			up.Sleep()
			up.Get("/", "ok")
			if files["Procfile"] != "" {
				up.awaitEvent("worker started", 1)
			}
			up.CtrlC()
			events := readEventLog(up.dir)
			webEvents := regexp.MustCompile(`(?m)^worker .*\n`).ReplaceAllString(events, "")
			if webEvents != strings.Repeat("web started\nweb saved\n", 3) || strings.Contains(events, "lost stdin") {
				t.Errorf("after a restart, a sleep and Ctrl-C:\n%s", events)
			}
			if files["Procfile"] != "" && !strings.Contains(events, "worker saved") {
				t.Errorf("the worker was killed in its SIGTERM handler:\n%s", events)
			}
			if strings.Count(up.Output(), "web says goodbye") != 3 || strings.Contains(up.Output(), "SIGKILL") {
				t.Errorf("up printed:\n%s", up.Output())
			}
		})
	}
}

func TestTerminalReportsSIGKILLAndExits(t *testing.T) {
	harness.LimitedParallel(t)
	const ignoreSIGTERMScript = `trap '' TERM; echo $0 started >>events.log; exec "$@"`
	up := Machine{}.Up(t, writeApp(t, "shop", map[string]string{
		"index.html": "ok", "stubborn.sh": ignoreSIGTERMScript,
		"slimfaas.local.yaml": `
functions:
  shop:
    command: sh stubborn.sh sleep 1000 & slimfaas files .
    shutdown: {timeoutSeconds: 1}
processes:
  worker:
    command: sh stubborn.sh sleep 1000; true
    shutdown: {timeoutSeconds: 1}
  flaky:
    command: exit 3
jobs:
  report:
    command: sh stubborn.sh sleep 1000; true
    shutdown: {timeoutSeconds: 1}
`}))
	// On a busy machine, other processes may also miss the timeout.
	const killedPattern = `: sent SIGKILL to .*sleep \(pid \d+\).*, still running 1s after SIGTERM; ` +
		`.*shutdown\.timeoutSeconds`
	up.Get("/", "ok")
	up.awaitOutput(`process flaky: keeps exiting \(exit status 3\)`)
	runID, _, _ := strings.Cut(up.runCLI("run", "report"), "\n")
	up.awaitEvent("stubborn.sh started", 3)
	runURL := up.dashboardURL() + "/job/report/" + runID
	cancelRequest, _ := http.NewRequestWithContext(t.Context(), http.MethodDelete, runURL, nil)
	response, err := Client.Do(cancelRequest)
	if err != nil || response.StatusCode >= 300 {
		t.Fatalf("cancelling the run: %v, %v", response, err)
	}
	response.Body.Close()
	up.awaitOutput("job report" + killedPattern)
	up.CtrlC()
	up.awaitOutput("function shop" + killedPattern)
	up.awaitOutput("process worker" + killedPattern)
}

func TestDependenciesStartFirstAndStopLast(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	for name, annotation := range map[string]string{"on demand": "", "always on": `, SlimFaas/ReplicasMin: "1"`} {
		t.Run(name, func(t *testing.T) {
			up := Machine{}.Up(t,
				writeApp(t, "shop", map[string]string{"app.js": gracefulApp, "slimfaas.local.yaml": fmt.Sprintf(`
functions:
  shop:
    command: echo shop launched >>events.log; node app.js shop
    annotations: {SlimFaas/DependsOn: db%s}
  db:
    command: sleep 1; echo db launched >>events.log; node app.js db
`, annotation)}))
			up.awaitEvent("shop started", 1) // starts without any request
			up.CtrlC()
			events := strings.Replace(readEventLog(up.dir), "db started\n", "", 1)
			if want := "db launched\nshop launched\nshop started\nshop saved\ndb saved\n"; events != want {
				t.Errorf("got:\n%swant:\n%s", events, want)
			}
		})
	}
}

func TestEnvFileIsReadAtEveryStart(t *testing.T) {
	harness.LimitedParallel(t)
	up := Machine{}.Up(t, writeApp(t, "shop", map[string]string{
		"index.html": "ok", ".env": "TOKEN=old\nGONE=here\n",
		"Procfile": "web: echo web $TOKEN $GONE${SELF#$PORT}. >>events.log; slimfaas files .\n" +
			"release: echo job $TOKEN $GONE. >>events.log\n",
	}))
	up.Get("/", "ok")
	up.awaitEvent("web old here.", 1)
	writeFile(t, up.dir, ".env", "TOKEN=#new\nnot a variable\nSELF=${PORT}\n")
	up.Sleep()
	up.Get("/", "ok")
	up.awaitEvent("web #new .", 1)
	up.awaitOutput(`function shop: .*\.env:2: `)
	up.runCLI("run", "release")
	up.awaitEvent("job #new .", 1)

	writeFile(t, up.dir, "Procfile", "web: slimfaas files .\n")
	up.awaitOutput("Procfile has changed.*run `slimfaas up --reload`")
}

func TestDetachAndDown(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	m := Machine{Command: localCommands(t)}
	other := m.Up(t, writeApp(t, "other", map[string]string{"index.html": "the other"}))
	shop := &Up{t: t, machine: m, dir: writeApp(t, "shop", map[string]string{"app.js": gracefulApp})}
	t.Cleanup(func() { shop.runCLI("down") })

	upOutput := shop.runCLI("up", "-d", "--name", "store", "--", "node", "app.js", "web")
	shop.URL = functionURLPattern.FindString(upOutput)
	dashboard := regexp.MustCompile(`dashboard: (http://\S+)`).FindStringSubmatch(upOutput)
	if !strings.Contains(shop.URL, "//store.localhost") || dashboard == nil {
		t.Fatalf("up -d printed:\n%s", upOutput)
	}
	shop.Get("/", "ok")
	if status, body, err := get(t.Context(), dashboard[1]+"/cluster"); status != http.StatusOK {
		t.Errorf("the dashboard's address is not that of the operator port: %d %q, %v", status, body, err)
	}
	output, err := m.Command(t.Context(), shop.dir, "slimfaas", "up", "-d", "--name", "store", "--", "node",
		"app.js").CombinedOutput()
	if err == nil || !strings.Contains(string(output), "slimfaas down") {
		t.Errorf("a second up -d: %v\n%s", err, output)
	}

	if upOutput := shop.runCLI("down"); !strings.Contains(upOutput, "web says goodbye") ||
		!strings.Contains(readEventLog(shop.dir), "web saved") {
		t.Errorf("down returned before the application had stopped:\n%s", upOutput)
	}
	waitForNotFound(t, shop.URL+"/")
	if upOutput := shop.runCLI("down"); !strings.Contains(upOutput, "nothing is running") ||
		!strings.Contains(upOutput, other.dir) {
		t.Errorf("a second down printed %q", upOutput)
	}
	other.Get("/", "the other")
	other.runCLI("down") // `down` also stops an `up` that runs in the foreground
	<-other.exited
}

// A function name belongs to one directory while that directory is running or has stored calls. Another
// directory that asks for the name gets a numbered one instead, with an explanation.
func TestRequestedNameIsHonouredWhenItIsFree(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	writeSite := func(name string) string { return writeApp(t, name, map[string]string{"index.html": name}) }
	m.Up(t, writeSite("anchor")) // keeps the stack running
	machineWithNameFlag := Machine{Command: m.Command, Flags: []string{"--name", "shop"}}
	oldDir, newDir := writeSite("shop"), writeSite("current")
	startAndExpectName := func(m Machine, dir, name, wantOutputPattern string) *Up {
		t.Helper()
		up := m.Up(t, dir)
		if up.Name != name {
			t.Fatalf("the function is %s, want %s:\n%s", up.Name, name, up.Output())
		}
		up.awaitOutput(wantOutputPattern)
		up.Get("/", filepath.Base(dir))
		return up
	}

	first := startAndExpectName(m, oldDir, "shop", "")
	stopUpInSharedStack(t, startAndExpectName(machineWithNameFlag, newDir, "shop-2",
		regexp.QuoteMeta(oldDir)+" is running.*`slimfaas down`"), syscall.SIGINT)

	first.runCLI("call", "shop", "/missing", "--async", "-H", "SlimFaas-Delay: 1h")
	deadCallID, _, _ := strings.Cut(first.runCLI("call", "shop", "/missing", "--async"), "\n")
	if !waitUntil(waitTimeout, func() bool {
		return strings.Contains(first.runCLI("dead-letters", "list", "shop"), deadCallID)
	}) {
		t.Fatal("the call did not become a dead letter")
	}
	stopUpInSharedStack(t, first, syscall.SIGINT)
	second := startAndExpectName(machineWithNameFlag, newDir, "shop-2", regexp.QuoteMeta(oldDir))
	for _, command := range second.awaitOutput("`slimfaas (calls [^`]+)` and `slimfaas (dead-letters [^`]+)`")[1:] {
		second.runCLI(strings.Fields(command)...)
	}
	stopUpInSharedStack(t, second, syscall.SIGINT)

	stopUpInSharedStack(t, startAndExpectName(machineWithNameFlag, newDir, "shop", ""), syscall.SIGINT)
	stopUpInSharedStack(t, startAndExpectName(m, oldDir, "shop-2", regexp.QuoteMeta(newDir)+".*--name shop"),
		syscall.SIGINT)
}

const dashboardPattern = `dashboard: (http://[^/\s]+)`

// dashboardURL returns the address of the internal port, as `up` prints it.
func (u *Up) dashboardURL() string {
	u.t.Helper()
	return u.awaitOutput(dashboardPattern)[1]
}
