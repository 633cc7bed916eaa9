package laptop

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// checkoutManifest describes an application whose parts print the file `who`, and record their SLIMFAAS_URL.
const checkoutManifest = `functions:
  api: {command: 'cat who; echo $SLIMFAAS_URL >api.url; exec slimfaas files .'}
  billing: {command: 'cat who; exec slimfaas files .', environment: {VERSION: v0}}
processes:
  worker: {command: 'cat who; echo $SLIMFAAS_URL >worker.url; exec sleep 1000'}
jobs:
  reset-db: {command: 'cat who; echo $SLIMFAAS_URL >job.url; echo v0 | tee -a runs'}
`

// checkout is a project directory that runs with `up -d`.
type checkout struct {
	*Up
	who       string
	dashboard string // the address of the internal port, once it has started
}

func newCheckout(t *testing.T, m Machine, dir string) *checkout {
	t.Helper()
	c := &checkout{Up: &Up{t: t, machine: m, dir: dir}, who: "I-am-" + filepath.Base(dir)}
	writeFile(t, dir, "who", c.who+"\n")
	writeFile(t, dir, c.who, "only here")
	t.Cleanup(func() { c.in("/").runCLI("down", dir) })
	return c
}

func writeCheckout(t *testing.T, m Machine, name, manifest string) *checkout {
	t.Helper()
	return newCheckout(t, m, writeApp(t, name, map[string]string{"slimfaas.local.yaml": manifest, "src/x": ""}))
}

// moveTo tells the checkout that its directory has been renamed.
func (c *checkout) moveTo(dir string) {
	c.dir = dir
	c.t.Cleanup(func() { c.in("/").runCLI("down", dir) })
}

// in returns a handle that runs commands in another directory, which may be relative to the checkout.
func (c *checkout) in(dir string) *Up {
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(c.dir, dir)
	}
	return &Up{t: c.t, machine: c.machine, dir: dir}
}

// start runs `up -d`, and waits for the application.
func (c *checkout) start(flags ...string) string {
	c.t.Helper()
	c.forget("api.url")
	c.forget("worker.url")
	output := c.runCLI(append([]string{"up", "-d"}, flags...)...)
	if match := regexp.MustCompile(dashboardPattern).FindStringSubmatch(output); match != nil {
		c.dashboard = match[1]
	}
	c.URL = c.awaitFile("api.url")
	if url := c.awaitFile("worker.url"); url != c.URL {
		c.t.Fatalf("the function has SLIMFAAS_URL %s, and the worker %s", c.URL, url)
	}
	return output
}

func (c *checkout) forget(file string) { _ = os.Remove(filepath.Join(c.dir, file)) }

func (c *checkout) read(file string) string {
	text, _ := os.ReadFile(filepath.Join(c.dir, file))
	return strings.TrimSpace(string(text))
}

func (c *checkout) awaitFile(file string) (text string) {
	c.t.Helper()
	if !waitUntil(waitTimeout, func() bool { text = c.read(file); return text != "" }) {
		c.t.Fatalf("%s has not written %s", c.who, file)
	}
	return text
}

// awaitJob waits for the checkout's job, for which `up` waits only briefly.
func (c *checkout) awaitJob() {
	waitUntil(waitTimeout, func() bool {
		_, code := c.tryCLI("jobs", "reset-db")
		return code == 0
	})
}

// wantOwn fails unless text has output of this checkout, and of no other.
func (c *checkout) wantOwn(text string) {
	c.t.Helper()
	if own := strings.Count(text, c.who); own == 0 || own != strings.Count(text, "I-am-") {
		c.t.Fatalf("want only output of %s, got:\n%s", c.who, text)
	}
}

func (c *checkout) wantOwnLogs(args ...string) {
	c.t.Helper()
	var text string
	waitUntil(waitTimeout, func() bool {
		text, _ = c.tryCLI(append([]string{"logs"}, args...)...)
		return strings.Contains(text, "I-am-")
	})
	c.wantOwn(text)
}

// wantOwnAt fails unless the application at url is this checkout's.
func (c *checkout) wantOwnAt(url string) {
	c.t.Helper()
	(&Up{t: c.t, URL: url}).Get("/who", c.who)
}

// submit sends a request through the checkout's SLIMFAAS_URL, and returns the ID under which it was accepted.
func (c *checkout) submit(method, path, body string) string {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.URL+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	r.Close = true // the stack may have been restarted
	r.Header.Set("Content-Type", "application/json")
	resp, err := Client.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusAccepted {
		c.t.Fatalf("%s %s = %s, want 202", method, r.URL, resp.Status)
	}
	return resp.Header.Get("SlimFaas-Element-Id")
}

// hookApp records each request in the file hits, and responds with the file who.
const hookApp = `const fs = require('node:fs')
require('node:http').createServer((req, res) => req.toArray().then(body => {
  fs.appendFileSync('hits', req.url + ' ' + body.join('') + '\n')
  res.end(fs.readFileSync('who'))
})).listen(process.env.PORT)
`

// worktreeManifest adds a database on a declared port, a host name, callbacks and schedules to checkoutManifest.
var worktreeManifest = strings.Replace(checkoutManifest, "processes:\n", `  db:
    command: exec ${POSTGRES} -h 127.0.0.1 -p $PORT
    health: {tcp: true}
    shutdown: {signal: SIGINT}
    annotations: {SlimFaas/Listen: '${DB_PORT}/tcp'}
  hook:
    command: node hook.js
    health: {tcp: true}
    annotations: {SlimFaas/Host: shop.localhost, SlimFaas/Schedules: [{Schedule: '* * * * *', Path: '/cron/${WHO}'}]}
processes:
`, 1) + `  tick:
    command: cat who
    annotations: {SlimFaas/JobCallbackFunction: hook/tick, SlimFaas/Schedules: [{Schedule: '* * * * *'}]}
  sign:
    command: >-
      until pg_isready -q; do sleep 0.1; done; psql -qAt -c "create table if not exists t (who text);
      insert into t values ('$(cat who)'); select who from t"
    environment: {PGHOST: 127.0.0.1, PGPORT: '${DB_PORT}', PGUSER: postgres}
    annotations: {SlimFaas/DependsOn: db, SlimFaas/JobCallbackFunction: hook/signed}
`

// worktree is a checkout with the state that the test expects of it.
type worktree struct {
	*checkout
	isUp, isPaused bool
	version, runs  int
	upLog          string
	dbPort         int
	formerDBPort   int      // a port that it has given up, and that nobody has taken since
	dbPortText     string   // how the manifest names dbPort
	sentCalls      []string // the paths of the async calls that hook must get
	keptCallIDs    []string // calls that stay pending throughout the test
	other          *worktree
}

func newWorktree(t *testing.T, m Machine, dir string) *worktree {
	t.Helper()
	port := unusedPort(t)
	m = m.withEnv("POSTGRES="+harness.NewPostgres(t), fmt.Sprint("DB_PORT=", port), "WHO=I-am-"+filepath.Base(dir))
	return &worktree{checkout: newCheckout(t, m, dir), dbPort: port, dbPortText: "${DB_PORT}"}
}

func (w *worktree) manifest() string {
	return strings.NewReplacer("v0", fmt.Sprint("v", w.version), "${DB_PORT}", w.dbPortText).Replace(worktreeManifest)
}

func (w *worktree) awaitHits(path string, count int) {
	w.t.Helper()
	if !waitUntil(2*waitTimeout, func() bool { return strings.Count(w.read("hits"), path) >= count }) {
		w.t.Fatalf("%s has not got %d requests for %s:\n%s", w.who, count, path, w.read("hits"))
	}
}

// sendDelayedCalls stores a call that is due soon, and one that stays pending. It returns the name under which they are
// stored.
func (w *worktree) sendDelayedCalls() (name string) {
	w.t.Helper()
	path := fmt.Sprintf("/delayed/%s/%d/", w.who, len(w.sentCalls))
	w.sentCalls = append(w.sentCalls, path)
	w.runCLI("call", "hook", path, "--async", "-H", "SlimFaas-Delay: 2s")
	id, _, _ := strings.Cut(w.runCLI("call", "hook", "/kept/"+w.who, "--async", "-H", "SlimFaas-Delay: 20h"), "\n")
	w.keptCallIDs = append(w.keptCallIDs, id)
	var call struct{ Function string }
	if err := json.Unmarshal([]byte(w.runCLI("calls", id, "--json")), &call); err != nil {
		w.t.Fatal(err)
	}
	return call.Function
}

// wantNoCallLost fails unless the worktree has got each call that was due, and has exactly its own pending ones.
func (w *worktree) wantNoCallLost() {
	w.t.Helper()
	for _, path := range w.sentCalls {
		w.awaitHits(path, 1)
	}
	pending := w.runCLI("calls", "hook", "--json")
	wantSubstrings(w.t, pending, w.keptCallIDs...)
	if strings.Contains(pending, w.other.who) {
		w.t.Errorf("the pending calls of %s include some of %s:\n%s", w.who, w.other.who, pending)
	}
}

// rename renames the directory while calls are pending. The main worktree contains the other one, which moves with it.
func (w *worktree) rename() {
	moved := []*worktree{w}
	if strings.HasPrefix(w.other.dir, w.dir+"/") {
		moved = append(moved, w.other)
	}
	names := map[*worktree]string{}
	for _, m := range moved {
		if !m.isUp {
			m.up()
		}
		names[m] = m.sendDelayedCalls()
		m.runCLI("down")
		m.isUp = false
	}
	from := w.dir
	to := from + "-r"
	if err := os.Rename(from, to); err != nil {
		w.t.Fatal(err)
	}
	for _, m := range moved {
		m.moveTo(to + strings.TrimPrefix(m.dir, from))
	}
	for _, m := range moved {
		wantSubstrings(w.t, m.up("--name", names[m]), "adopted from "+from)
		m.wantNoCallLost()
	}
}

// editPort moves the database to another port with a reload, if possible to the one that the other worktree has left.
func (w *worktree) editPort() {
	w.sendDelayedCalls()
	w.formerDBPort = w.dbPort
	w.dbPort = w.other.formerDBPort
	w.other.formerDBPort = 0
	if w.dbPort == 0 {
		w.dbPort = unusedPort(w.t)
	}
	w.dbPortText = strconv.Itoa(w.dbPort)
	w.machine = w.machine.withEnv(fmt.Sprint("DB_PORT=", w.dbPort))
	writeFile(w.t, w.dir, "slimfaas.local.yaml", w.manifest())
	wantSubstrings(w.t, w.runCLI("up", "--reload"), "tcp://127.0.0.1:"+w.dbPortText)
	w.wantOwnDatabase()
	w.wantNoCallLost()
}

func (w *worktree) wantOwnDatabase() {
	w.t.Helper()
	w.awaitJob()
	callbacks := strings.Count(w.read("hits"), "/signed")
	w.wantOwn(w.in("src").runCLI("run", "sign", "--wait"))
	w.awaitHits("/signed", callbacks+1)
}

func (w *worktree) up(flags ...string) (output string) {
	w.dbPortText = "${DB_PORT}"
	writeFile(w.t, w.dir, "slimfaas.local.yaml", w.manifest())
	if w.other.isUp {
		onSamePort := &Up{t: w.t, dir: w.dir, machine: w.machine.withEnv(fmt.Sprint("DB_PORT=", w.other.dbPort))}
		if output, code := onSamePort.tryCLI("up", "-d"); code != 1 || !strings.Contains(output, "of "+w.other.dir+".") {
			w.t.Fatalf("up with the other's port exits with %d:\n%s", code, output)
		}
	}
	output = w.start(flags...)
	_, w.upLog, _ = strings.Cut(strings.TrimSpace(output), "Output: ")
	w.isUp = true
	for _, url := range functionURLPattern.FindAllString(output, -1) {
		if !w.isPaused || !strings.Contains(url, "billing") {
			w.wantOwnAt(url)
		}
	}
	if !strings.Contains(output, "http://shop.localhost") && !strings.Contains(output, " of "+w.other.dir+", which had") {
		w.t.Fatalf("up prints neither the host name nor its holder:\n%s", output)
	}
	return output
}

func (w *worktree) apply(t *testing.T, operation string, stackIsUp bool) {
	if !w.isUp && stackIsUp { // without a stack, the command would try the default ports
		if output, code := w.tryCLI("call", "api", "/who"); code == 0 {
			t.Fatalf("a call in the stopped %s got: %s", w.who, output)
		} else if strings.Contains(output, "did you mean") {
			t.Fatalf("the stopped %s was offered another project's function: %s", w.who, output)
		}
	}
	if !w.isUp {
		w.up()
	}
	if w.isPaused && operation != "down" && operation != "reload" {
		wantCLI(t, w.Up, "call billing /who", 1, "paused")
		w.runCLI("resume", "billing")
		w.isPaused = false
	}
	switch operation {
	case "pause":
		w.in("src").runCLI("pause", "billing")
		w.isPaused = true
		if w.other.isUp && !w.other.isPaused {
			w.other.Get("/function/billing/who", w.other.who)
		}
	case "database":
		if w.other.isUp {
			writeFile(t, w.dir, "slimfaas.local.yaml", strings.ReplaceAll(w.manifest(), w.dbPortText, strconv.Itoa(w.other.dbPort)))
			wantCLI(t, w.Up, "up --reload", 2, "nothing was changed", "of "+w.other.dir+".")
			writeFile(t, w.dir, "slimfaas.local.yaml", w.manifest())
		}
		w.wantOwnDatabase()
	case "rename":
		w.rename()
	case "port":
		w.editPort()
	case "down":
		w.in("src").runCLI("down")
		w.isUp = false
	case "reload":
		w.version++
		writeFile(t, w.dir, "slimfaas.local.yaml", w.manifest())
		wantSubstrings(t, w.in("src").runCLI("up", "--reload"), "updated job/reset-db")
	case "call":
		w.Get("/function/billing/who", w.who)
		w.wantOwn(w.in("src").runCLI("call", "api", "/who"))
		id := w.submit(http.MethodGet, "/async-function/billing/"+w.who, "")
		wantSubstrings(t, w.runCLI("calls", id, "--wait"), "200")
	case "run":
		w.awaitJob()
		w.submit(http.MethodPost, "/job/reset-db", `{"DependsOn": ["billing"]}`)
		w.runs += 2
		waitUntil(waitTimeout, func() bool { return strings.Count(w.read("runs"), "v") >= w.runs-1 })
		wantSubstrings(t, w.in("src").runCLI("run", "reset-db", "--wait"), w.who, fmt.Sprint("v", w.version))
		wantSubstrings(t, w.read("job.url"), w.URL)
		w.wantOwnLogs("reset-db")
	case "logs":
		w.wantOwnLogs("worker")
		w.wantOwnLogs("billing")
		w.wantOwnLogs("--functions", "api,worker")
	}
}

// SLIMFAAS_SEED selects another order of the operations.
func TestWorktreesStayApart(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("there is no program git")
	}
	requirePrograms(t, "node", "psql", "pg_isready")
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	dir := writeApp(t, "main", map[string]string{"slimfaas.local.yaml": worktreeManifest, "hook.js": hookApp, "src/x": ""})
	git := m.Command(t.Context(), dir, "sh", "-c", "git init -q && git add . && git -c user.name=t "+
		"-c user.email=t@example.com -c commit.gpgsign=false commit -qm start && git worktree add -q trees/branch")
	if output, err := git.CombinedOutput(); err != nil {
		t.Fatalf("creating the repository and its worktree: %v\n%s", err, output)
	}
	trees := []*worktree{newWorktree(t, m, dir), newWorktree(t, m, dir+"/trees/branch")}
	trees[0].other = trees[1]
	trees[1].other = trees[0]
	for _, w := range trees {
		w.up()
	}
	operations := []string{"down", "reload", "call", "run", "logs", "database", "pause", "rename", "port"}
	count := len(trees) * len(operations)
	if isFullRun() {
		count = 50
	}
	seed, _ := strconv.ParseUint(os.Getenv("SLIMFAAS_SEED"), 10, 64)
	for _, n := range rand.New(rand.NewPCG(seed, 1)).Perm(count) {
		w := trees[n%len(trees)]
		t.Log(w.who, operations[n%len(operations)])
		w.apply(t, operations[n%len(operations)], trees[0].isUp || trees[1].isUp)
	}
	for _, w := range trees {
		if isFullRun() { // a schedule takes up to a minute
			w.apply(t, "logs", false)
			w.awaitHits("/cron/", 1)
			w.awaitHits("/tick", 1)
		}
	}
	for _, w := range trees {
		if !w.isUp {
			w.up()
		}
		w.wantNoCallLost()
		w.runCLI("down")
		w.isUp = false
		w.wantOwn(w.read("hits"))
		if got := strings.Count(w.read("runs"), "v"); got != w.runs {
			t.Errorf("%s has had %d runs, want %d", w.who, got, w.runs)
		}
		text, _ := os.ReadFile(w.upLog)
		w.wantOwn(string(text))
	}
}

func TestNamesAreNotSentWhileTheSupervisorHangs(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	manifest := strings.Replace(checkoutManifest, "exec sleep", "echo $PPID >supervisor.pid; exec sleep", 1)
	first := writeCheckout(t, m, "first", manifest)
	second := writeCheckout(t, m, "second", manifest)
	first.start()
	second.start()
	pid, err := strconv.Atoi(second.awaitFile("supervisor.pid"))
	harness.Must(t, err)
	harness.Must(t, syscall.Kill(pid, syscall.SIGSTOP))
	output, _ := second.tryCLI("run", "reset-db")
	harness.Must(t, syscall.Kill(pid, syscall.SIGCONT))
	wantSubstrings(t, output, "nothing was sent")
}
