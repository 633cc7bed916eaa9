package laptop

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// fileWritingApp writes into its own directory on every request, and responds with its PID.
const fileWritingApp = `const fs = require('node:fs')
require('node:http').createServer((req, res) => {
  fs.appendFileSync('calls.txt', req.url + '\n')
  fs.writeFileSync('data.json', JSON.stringify({ last: req.url }))
  fs.writeFileSync('upload' + Date.now() % 3 + '.png', Buffer.alloc(50000))
  res.end('version 1 in process ' + process.pid)
}).listen(process.env.PORT)
`

// TestWatch checks that --watch restarts a function when its source changes, but not for files that it writes
// itself.
func TestWatch(t *testing.T) {
	harness.LimitedParallel(t)
	for _, program := range []string{"node", "npm"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed here", program)
		}
	}
	dir := writeApp(t, "writer", map[string]string{
		"package.json": `{"scripts": {"start": "node server.js"}}`, "server.js": fileWritingApp,
	})
	up := Machine{Flags: []string{"--watch"}}.Up(t, dir)
	up.Get("/", "version 1")
	_, initialBody, err := get(t.Context(), up.URL+"/")
	if err != nil {
		t.Fatal(err)
	}
	_ = testkit.Poll(t.Context(), 3*time.Second, pollInterval, func() error {
		if status, body, err := get(t.Context(), up.URL+"/"); status != http.StatusOK || body != initialBody || err != nil {
			t.Fatalf("%q became %q (%d, %v) though nobody changed a file:\n%s", initialBody, body, status, err, up.Output())
		}
		return errors.New("unchanged") // keep checking until the timeout
	})
	newSource := strings.Replace(fileWritingApp, "version 1", "version 2", 1)
	if err := os.WriteFile(filepath.Join(dir, "server.js"), []byte(newSource), 0o600); err != nil {
		t.Fatal(err)
	}
	if !waitUntil(waitTimeout, func() bool {
		_, body, _ := get(t.Context(), up.URL+"/")
		return strings.Contains(body, "version 2")
	}) {
		t.Fatalf("the change of a file was not seen:\n%s", up.Output())
	}
	if n := strings.Count(up.Output(), "server.js has changed"); n != 1 {
		t.Errorf("started again %d times:\n%s", n, up.Output())
	}
}

// versionedApp responds with its version, its TOKEN and the content of config.json. It logs constantly and
// serves an event stream. It writes no file, because that could not be told from a save at the same moment.
const versionedApp = `const fs = require('node:fs'), who = process.argv[2]
const state = ['version 1', process.env.TOKEN, fs.readFileSync('config.json')].join(' ')
setInterval(() => console.log('polling'), 20)
if (who === 'web') require('node:http').createServer((req, res) => {
  if (req.url === '/events') res.writeHead(200, { 'Content-Type': 'text/event-stream' }).write(': open\n\n')
  else res.end(state)
}).listen(process.env.PORT)
console.log(who, state)
`

func TestWatchRestartsForEverySave(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	up := Machine{Flags: []string{"--watch"}}.Up(t, writeApp(t, "shop", map[string]string{
		"app.js": versionedApp, "config.json": "{}", ".env": "TOKEN=old", ".gitignore": ".env\n",
		"assets.sh": "echo assets with $TOKEN; cat",
		"Procfile":  "web: node app.js web\nworker: node app.js worker\ncss: sh assets.sh --watch\n",
	}))
	expectState := func(state string) {
		t.Helper()
		up.awaitOutput("web " + regexp.QuoteMeta(state))
		up.awaitOutput("worker " + regexp.QuoteMeta(state))
		up.Get("/", state)
	}
	expectState("version 1 old {}")
	up.awaitOutput("assets with old")

	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, up.URL+"/events", nil)
	stream, err := Client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	savedAt := time.Now()
	writeFile(t, up.dir, "app.js", strings.Replace(versionedApp, "version 1", "version 2", 1))
	expectState("version 2 old {}")
	// The scaler would wait 30 s for the stream.
	testkit.CheckDuration(t, "restart with an open event stream", time.Since(savedAt), 20*time.Second)

	writeFile(t, up.dir, ".env", "TOKEN=new")
	expectState("version 2 new {}")
	up.awaitOutput("assets with new")

	writeFile(t, up.dir, "config.json", "[]")
	expectState("version 2 new []")

	// The restarting worker must not see an empty file, because it would exit with 0 and be done.
	replaceApp := func(source string) {
		writeFile(t, up.dir, "app.tmp", source)
		harness.Must(t, os.Rename(filepath.Join(up.dir, "app.tmp"), filepath.Join(up.dir, "app.js")))
	}
	replaceApp("a typo(")
	up.awaitOutput("crash 3, restarting in 4s")
	replaceApp("process.exit(7)")
	up.awaitOutput("exit status 7.*crash 1,") // an edit resets the crash count, so the restart is not delayed
	replaceApp(strings.Replace(versionedApp, "version 1", "version 3", 1))
	expectState("version 3 new []")

	if events := up.Output(); strings.Count(events, "assets with") != 2 {
		t.Errorf("a process that watches by itself was restarted for more than its env file:\n%s", events)
	}
}

// webSocketApp accepts upgrades, and logs how many are still open shortly after its stop signal.
const webSocketApp = `let open = 0
require('node:http').createServer((req, res) => res.end('version 1')).on('upgrade', (req, socket) => {
  open++
  socket.on('close', () => open--).on('end', () => socket.destroy()).on('error', () => {}).resume()
  socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
}).listen(process.env.PORT)
process.on('SIGTERM', () => setTimeout(() => { console.log('open at the stop: ' + open); process.exit() }, 1000))
`

// openWebSocket holds an upgraded connection until the test ends.
func openWebSocket(t *testing.T, up *Up) {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, up.URL+"/", nil)
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	request.Host = request.URL.Host
	request.URL.Host = "127.0.0.1:" + request.URL.Port()
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("WebSocket handshake = %v, %v, want 101", response, err)
	}
	t.Cleanup(func() { _ = response.Body.Close() })
}

func TestWatchClosesWebSockets(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	dir := writeApp(t, "chat", map[string]string{"app.js": webSocketApp, "Procfile": "web: node app.js\n"})
	up := Machine{Flags: []string{"--watch"}}.Up(t, dir)
	up.Get("/", "version 1")
	openWebSocket(t, up)
	if err := os.WriteFile(filepath.Join(dir, "app.js"), []byte(webSocketApp+"// saved\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	waitUntil(waitTimeout, func() bool { return strings.Contains(up.Output(), "open at the stop") })
	if !strings.Contains(up.Output(), "open at the stop: 0") {
		t.Errorf("the edge did not close the WebSocket:\n%s", up.Output())
	}
}

// signalApp responds with its name and PID, and logs the signal that stops it.
const signalApp = `const name = process.argv[2]
require('node:http').createServer((req, res) => res.end(name + ' ' + process.pid)).listen(process.env.PORT)
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, () => { console.log(name, 'got', signal); process.exit() })
}
`

func TestWatchSkipsExcludedFunctionAndSendsStopSignal(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	dir := writeApp(t, "shop", map[string]string{"app.js": signalApp, "slimfaas.local.yaml": `functions:
  db: {command: node app.js db, watch: false, annotations: {SlimFaas/ReplicasMin: "1"}}
  hot: {command: node app.js hot --hot}
  web: {command: node app.js web, shutdown: {signal: SIGINT}, annotations: {SlimFaas/DependsOn: db}}
`})
	up := Machine{Flags: []string{"--watch"}}.Up(t, dir)
	_, port, _ := strings.Cut(strings.TrimPrefix(up.URL, "http://"), ":")
	call := func(name string) string {
		status, body, err := get(t.Context(), "http://"+name+".localhost:"+port+"/")
		if status != http.StatusOK {
			t.Fatalf("GET / of %s = %d %s, %v, want 200\n%s", name, status, body, err, up.Output())
		}
		return body
	}
	web := call("web")
	untouched := map[string]string{"db": call("db"), "hot": call("hot")} // hot reloads itself
	if err := os.WriteFile(filepath.Join(dir, "app.js"), []byte(signalApp+"// saved\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if !waitUntil(waitTimeout, func() bool { return strings.Contains(up.Output(), "web got SIGINT") }) || call("web") == web {
		t.Fatalf("web was not restarted with its signal:\n%s", up.Output())
	}
	for name, before := range untouched {
		if call(name) != before || strings.Contains(up.Output(), "restarting "+name) {
			t.Errorf("%s was restarted:\n%s", name, up.Output())
		}
	}
}

// pageApp reads .env and a template when it starts, as most frameworks do.
const pageApp = `const read = name => require('node:fs').readFileSync(name)
const state = read('.env.local') + ' ' + read('page.html')
require('node:http').createServer((req, res) => res.end(state)).listen(process.env.PORT)
console.log(process.argv[2], 'has', state)
`

func TestWatchAppliesEditsThatAReloaderIgnores(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	up := Machine{Flags: []string{"--watch"}}.Up(t, writeApp(t, "shop", map[string]string{
		"app.js": pageApp, ".env.local": "A=1", "page.html": "old", ".gitignore": ".env*\n",
		"slimfaas.local.yaml": `
functions:
  shop: {command: node --watch app.js shop}
processes:
  worker: {command: node --watch app.js worker, port: auto}
  live: {command: node app.js live --hot, port: auto}
`}))
	awaitState := func(state string, programs ...string) {
		t.Helper()
		for _, program := range programs {
			up.awaitOutput(program + " has " + state)
		}
		up.Get("/", state)
	}
	awaitState("A=1 old", "shop", "worker", "live")
	writeFile(t, up.dir, "page.html", "new")
	awaitState("A=1 new", "shop", "worker")
	writeFile(t, up.dir, ".env.local", "A=2")
	awaitState("A=2 new", "shop", "worker", "live")
	if got := up.Output(); strings.Contains(got, "restarting live: page.html") {
		t.Errorf("a server with hot updates was restarted for a template:\n%s", got)
	}
}

func TestWatchRestartsCrashedFunctionThatReloadsItself(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	const app = `const fs = require('node:fs')
if (fs.existsSync('../crashed')) process.exit(1)
require('node:http').createServer((req, res) => res.end('version 1')).listen(process.env.PORT)
setInterval(() => fs.existsSync('../crashed') && process.exit(1), 50)
`
	dir := writeApp(t, "shop", map[string]string{"app.js": app, "Procfile": "web: node app.js --hot\n"})
	up := Machine{Flags: []string{"--watch"}}.Up(t, dir)
	up.Get("/", "version 1")
	if err := os.WriteFile(filepath.Join(dir, "..", "crashed"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	awaitOutput := func(want string) {
		t.Helper()
		if !waitUntil(waitTimeout, func() bool { return strings.Contains(up.Output(), want) }) {
			t.Fatalf("output = %q, want it to contain %q", up.Output(), want)
		}
	}
	awaitOutput("crash 1")
	if err := os.WriteFile(filepath.Join(dir, "app.js"), []byte(app+"// saved\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	awaitOutput("app.js has changed")
}

func TestWatchSeesSaveAtStart(t *testing.T) {
	harness.LimitedParallel(t)
	files := map[string]string{"z/config.json": "{}", "Procfile": "web: exec sleep 600\n"}
	dir := writeApp(t, "early", files)
	for i := range 1000 { // the watcher reaches z last
		if err := os.Mkdir(filepath.Join(dir, strconv.Itoa(i)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	up := Machine{Flags: []string{"--watch"}}.Up(t, dir)
	writeFile(t, dir, "z/config.json", "[]")
	up.awaitOutput("restarting early: z/config.json has changed")
}
