package install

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
)

// gracefulApp is a Node server, or a background worker if its argument is "worker", that takes a moment after
// SIGTERM to save its state. It appends each event to events.log in its working directory.
const gracefulApp = `const fs = require('node:fs'), who = process.argv[2]
const log = event => fs.appendFileSync('events.log', who + ' ' + event + '\n')
let stopping
process.on('SIGTERM', () => stopping ??= setTimeout(() => { log('saved'); console.log(who, 'says goodbye'); process.exit() }, 300))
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

func writeFile(t *testing.T, dir, name, content string) {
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
		u.t.Fatalf("%q did not happen %d times:\n%s\nup printed:\n%s", line, count, readEventLog(u.dir), u.Printed())
	}
}

// awaitOutput waits until `up` has printed a match of pattern, and returns the submatches.
func (u *Up) awaitOutput(pattern string) []string {
	u.t.Helper()
	var match []string
	if !waitUntil(waitTimeout, func() bool {
		match = regexp.MustCompile(pattern).FindStringSubmatch(u.Printed())
		return match != nil
	}) {
		u.t.Fatalf("up did not print %q:\n%s", pattern, u.Printed())
	}
	return match
}

func TestApplicationsStopGracefully(t *testing.T) {
	requirePrograms(t, "node", "npm")
	for name, files := range map[string]map[string]string{
		"npm start":      {"package.json": `{"scripts": {"start": "node app.js web"}}`},
		"string command": {"slimfaas.local.yaml": "functions:\n  shop:\n    command: node app.js web\n"},
		"Procfile":       {"Procfile": "web: node app.js web\nworker: node app.js worker\n"},
	} {
		t.Run(name, func(t *testing.T) {
			files["app.js"] = gracefulApp
			u := Machine{}.Up(t, writeApp(t, "shop", files))
			u.Get("/", "ok")
			u.runCLI("restart", u.Name)
			u.Get("/", "ok")
			u.Sleep()
			u.Get("/", "ok")
			if files["Procfile"] != "" {
				u.awaitEvent("worker started", 1)
			}
			u.CtrlC()
			events := readEventLog(u.dir)
			web := regexp.MustCompile(`(?m)^worker .*\n`).ReplaceAllString(events, "")
			if web != strings.Repeat("web started\nweb saved\n", 3) || strings.Contains(events, "lost stdin") {
				t.Errorf("after a restart, a sleep and Ctrl-C:\n%s", events)
			}
			if files["Procfile"] != "" && !strings.Contains(events, "worker saved") {
				t.Errorf("the worker was killed in its SIGTERM handler:\n%s", events)
			}
			if strings.Count(u.Printed(), "web says goodbye") != 3 || strings.Contains(u.Printed(), "SIGKILL") {
				t.Errorf("up printed:\n%s", u.Printed())
			}
		})
	}
}

func TestTerminalReportsSIGKILLAndExits(t *testing.T) {
	const stubborn = `trap '' TERM; echo $0 started >>events.log; exec "$@"`
	u := Machine{}.Up(t, writeApp(t, "shop", map[string]string{
		"index.html": "ok", "stubborn.sh": stubborn,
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
	const killed = `: sent SIGKILL to sleep \(pid \d+\), still running 1s after SIGTERM; .*shutdown\.timeoutSeconds`
	u.Get("/", "ok")
	u.awaitOutput(`process flaky: keeps exiting \(exit status 3\)`)
	run, _, _ := strings.Cut(u.runCLI("run", "report"), "\n")
	u.awaitEvent("stubborn.sh started", 3)
	entry := u.awaitOutput(`(http://\S+)/function/shop/`)[1]
	cancel, _ := http.NewRequestWithContext(t.Context(), http.MethodDelete, entry+"/job/report/"+run, nil)
	response, err := Client.Do(cancel)
	if err != nil || response.StatusCode >= 300 {
		t.Fatalf("cancelling the run: %v, %v", response, err)
	}
	response.Body.Close()
	u.awaitOutput("job report" + killed)
	u.CtrlC()
	u.awaitOutput("function shop" + killed)
	u.awaitOutput("process worker" + killed)
}

func TestDependenciesStartFirstAndStopLast(t *testing.T) {
	requirePrograms(t, "node")
	for name, annotation := range map[string]string{"on demand": "", "always on": `, SlimFaas/ReplicasMin: "1"`} {
		t.Run(name, func(t *testing.T) {
			u := Machine{}.Up(t,
				writeApp(t, "shop", map[string]string{"app.js": gracefulApp, "slimfaas.local.yaml": fmt.Sprintf(`
functions:
  shop:
    command: echo shop launched >>events.log; node app.js shop
    annotations: {SlimFaas/DependsOn: db%s}
  db:
    command: sleep 1; echo db launched >>events.log; node app.js db
`, annotation)}))
			u.awaitEvent("shop started", 1) // starts without any request
			u.CtrlC()
			events := strings.Replace(readEventLog(u.dir), "db started\n", "", 1)
			if want := "db launched\nshop launched\nshop started\nshop saved\ndb saved\n"; events != want {
				t.Errorf("got:\n%swant:\n%s", events, want)
			}
		})
	}
}

func TestEnvFileIsReadAtEveryStart(t *testing.T) {
	u := Machine{}.Up(t, writeApp(t, "shop", map[string]string{
		"index.html": "ok", ".env": "TOKEN=old\nGONE=here\n",
		"Procfile": "web: echo web $TOKEN $GONE${SELF#$PORT}. >>events.log; slimfaas files .\n" +
			"release: echo job $TOKEN $GONE. >>events.log\n",
	}))
	u.Get("/", "ok")
	u.awaitEvent("web old here.", 1)
	writeFile(t, u.dir, ".env", "TOKEN=#new\nnot a variable\nSELF=${PORT}\n")
	u.Sleep()
	u.Get("/", "ok")
	u.awaitEvent("web #new .", 1)
	u.awaitOutput(`function shop: .*\.env:2: `)
	u.runCLI("run", "release")
	u.awaitEvent("job #new .", 1)

	writeFile(t, u.dir, "Procfile", "web: slimfaas files .\n")
	u.awaitOutput("Procfile has changed.*run `slimfaas up` again")
}

func TestDetachAndDown(t *testing.T) {
	requirePrograms(t, "node")
	m := Machine{Command: localCommands(t)}
	other := m.Up(t, writeApp(t, "other", map[string]string{"index.html": "the other"}))
	shop := &Up{t: t, machine: m, dir: writeApp(t, "shop", map[string]string{"app.js": gracefulApp})}
	t.Cleanup(func() { shop.runCLI("down") })

	printed := shop.runCLI("up", "-d", "--name", "store", "--", "node", "app.js", "web")
	shop.URL = functionURLPattern.FindString(printed)
	dashboard := regexp.MustCompile(`dashboard: (http://\S+)`).FindStringSubmatch(printed)
	if !strings.Contains(shop.URL, "//store.localhost") || dashboard == nil {
		t.Fatalf("up -d printed:\n%s", printed)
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

	if printed := shop.runCLI("down"); !strings.Contains(printed, "web says goodbye") ||
		!strings.Contains(readEventLog(shop.dir), "web saved") {
		t.Errorf("down returned before the application had stopped:\n%s", printed)
	}
	waitForNotFound(t, shop.URL+"/")
	if printed := shop.runCLI("down"); !strings.Contains(printed, "nothing is running") ||
		!strings.Contains(printed, other.dir) {
		t.Errorf("a second down printed %q", printed)
	}
	other.Get("/", "the other")
	other.runCLI("down") // a foreground session
	<-other.exited
}

func TestRequestedNameIsHonouredWhenItIsFree(t *testing.T) {
	m := Machine{Command: localCommands(t)}
	site := func(name string) string { return writeApp(t, name, map[string]string{"index.html": name}) }
	m.Up(t, site("anchor")) // keeps the stack running
	named := Machine{Command: m.Command, Flags: []string{"--name", "shop"}}
	old, current := site("shop"), site("current")
	expect := func(m Machine, dir, name, explanation string) *Up {
		t.Helper()
		u := m.Up(t, dir)
		if u.Name != name {
			t.Fatalf("the function is %s, want %s:\n%s", u.Name, name, u.Printed())
		}
		u.awaitOutput(explanation)
		u.Get("/", filepath.Base(dir))
		return u
	}

	first := expect(m, old, "shop", "")
	leaveStack(t, expect(named, current, "shop-2", regexp.QuoteMeta(old)+" is running.*`slimfaas down`"), syscall.SIGINT)

	first.runCLI("call", "shop", "/missing", "--async", "-H", "SlimFaas-Delay: 1h")
	dead, _, _ := strings.Cut(first.runCLI("call", "shop", "/missing", "--async"), "\n")
	if !waitUntil(waitTimeout, func() bool {
		return strings.Contains(first.runCLI("dead-letters", "list", "shop"), dead)
	}) {
		t.Fatal("the call did not become a dead letter")
	}
	leaveStack(t, first, syscall.SIGINT)
	second := expect(named, current, "shop-2", regexp.QuoteMeta(old))
	for _, command := range second.awaitOutput("`slimfaas (calls [^`]+)` and `slimfaas (dead-letters [^`]+)`")[1:] {
		second.runCLI(strings.Fields(command)...)
	}
	leaveStack(t, second, syscall.SIGINT)

	leaveStack(t, expect(named, current, "shop", ""), syscall.SIGINT)
	leaveStack(t, expect(m, old, "shop-2", regexp.QuoteMeta(current)+".*--name shop"), syscall.SIGINT)
}
